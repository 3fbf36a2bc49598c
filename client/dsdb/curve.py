"""Draws a table as a small SVG line chart over time, for notebooks."""

from __future__ import annotations

import functools
from html import escape
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.column_types import is_number, is_text

WIDTH, HEIGHT = 640, 160
_LEFT, _LINE = 60, 16
_COLOURS = ("#1f77b4", "#ff7f0e", "#2ca02c", "#d62728", "#9467bd", "#8c564b", "#e377c2", "#7f7f7f")

Points = list[tuple[int, float, float]]
"""The points of one chart line: the x position, minimum value and maximum value of each pixel column with data."""


def curve_of(table: Any) -> str:
    """Return an SVG line chart of a result table, with time on the x axis.

    Rows with the same values in their string columns form one line. If all rows have the same string values, each
    numeric column is a line. Returns an empty string if the table has no numeric column or fewer than two distinct
    timestamps.
    """
    time = next((field.name for field in table.schema if pa.types.is_timestamp(field.type)), None)
    numbers = [field.name for field in table.schema if is_number(field.type)]
    if time is None or not numbers:
        return ""
    first, last = pc.min_max(table[time]).values()
    if first == last:
        return ""
    thin, texts = _thinned(table, time, numbers)
    groups = thin.group_by(texts).aggregate([]).to_pylist() if texts else [{}]
    if len(groups) == 1:
        curves, title = {name: _points(thin, name) for name in numbers[: len(_COLOURS)]}, ""
    else:
        curves = {" ".join(group.values()): _points(_rows_with(thin, group), numbers[0]) for group in groups[:8]}
        title = f"{numbers[0]}:"
    if not any(curves.values()):
        return ""
    ends = [str(pc.cast(end, pa.timestamp("s"), safe=False)) for end in (first, last)]
    return _picture(curves, title, len(groups) - len(curves), ends)


def _thinned(table: Any, time: str, numbers: list[str]) -> tuple[Any, list[str]]:
    """Downsample a table for a chart, to the minimum and maximum of each chart line per pixel column.

    Returns the downsampled table and the names of the string columns that distinguish the lines. String columns with
    only one distinct value are not used for grouping.
    """
    at = pc.cast(table[time], pa.int64())
    ends = pc.min_max(at).as_py()
    part = pc.multiply(
        pc.cast(pc.subtract(at, ends["min"]), pa.float64(), safe=False), WIDTH / (ends["max"] - ends["min"])
    )
    columns = {"x": pc.cast(pc.floor(part), pa.int32())}
    texts = []
    for field in table.schema:
        if is_text(field.type):
            values = pc.fill_null(pc.cast(table[field.name], pa.string()), "")
            if pc.any(pc.not_equal(values, values[0])).as_py():
                texts.append(f"text {field.name}")
                columns[texts[-1]] = values
    for name in numbers:
        values = pc.cast(table[name], pa.float64(), safe=False)
        columns[f"number {name}"] = pc.if_else(pc.is_finite(values), values, None)
    wanted = [(f"number {name}", how) for name in numbers for how in ("min", "max")]
    rows = pa.table(columns).filter(pc.is_valid(columns["x"]))
    return rows.group_by([*texts, "x"]).aggregate(wanted).sort_by("x"), texts


def _rows_with(table: Any, texts: dict[str, str]) -> Any:
    return table.filter(functools.reduce(pc.and_, (pc.equal(table[name], text) for name, text in texts.items())))


def _points(thin: Any, name: str) -> Points:
    columns = thin.select(["x", f"number {name}_min", f"number {name}_max"]).to_pydict().values()
    return [(x, low, high) for x, low, high in zip(*columns, strict=True) if low is not None]


def _picture(curves: dict[str, Points], title: str, left_out: int, ends: list[str]) -> str:
    low = min(low for points in curves.values() for _, low, _ in points)
    high = max(high for points in curves.values() for _, _, high in points)
    scale = HEIGHT / ((high - low) or 1.0)

    def path(points: Points) -> str:
        places = (
            f"{_LEFT + x} {HEIGHT + _LINE - (y - low) * scale:.1f}" for x, *ys in points for y in dict.fromkeys(ys)
        )
        return f"M{'L'.join(places)}h0"  # The SVG command h0 makes a single point visible.

    coloured = list(zip(curves.items(), _COLOURS, strict=False))
    lines = "".join(
        f'<path d="{path(points)}" fill="none" stroke="{colour}" stroke-width="1.5" stroke-linecap="round"/>'
        for (_, points), colour in coloured
        if points
    )
    names = [f'<tspan fill="{colour}">{escape(name)}</tspan>' for (name, _), colour in coloured]
    more = [f"and {left_out} more"] if left_out > 0 else []
    bottom = HEIGHT + 2 * _LINE
    texts = "".join(
        f'<text x="{x}" y="{y}" text-anchor="{anchor}">{text}</text>'
        for x, y, anchor, text in (
            (_LEFT, _LINE - 5, "start", " ".join([escape(title), *names, *more])),
            (_LEFT - 5, _LINE + 8, "end", f"{high:.4g}"),
            (_LEFT - 5, HEIGHT + _LINE, "end", f"{low:.4g}"),
            (_LEFT, bottom, "start", ends[0]),
            (_LEFT + WIDTH, bottom, "end", ends[1]),
        )
    )
    width = _LEFT + WIDTH + 5
    return (
        f'<svg viewBox="0 0 {width} {bottom + 5}" width="{width}" fill="currentColor" font-size="11" '
        f'font-family="sans-serif" style="max-width:100%"><path d="M{_LEFT} {_LINE}v{HEIGHT}h{WIDTH}" fill="none" '
        f'stroke="currentColor" opacity="0.3"/>{lines}{texts}</svg>'
    )
