"""Replaces summaries with their original number of points, evenly spaced between the true first and last point."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.limits import MAX_QUERY_ROWS
from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk
from dsdbd.model.summary_details import decode_runs, invalid_summary
from dsdbd.model.summary_fields import PREFIX
from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries.field import FieldSummaries
from dsdbd.query.summaries.readings import Readings
from dsdbd.query.summaries.stored_rows import row_ages, row_counts
from dsdbd.query.summaries.values import estimate_values
from dsdbd.query.tables.column_ops import concat
from dsdbd.query.tables.long_strings import encode_dictionary
from dsdbd.query.tables.sorting import run_starts
from dsdbd.storage.nonblocking import check_may_wait
from dsdbd.system.memory import query_memory

_POINTS_AT_ONCE, _VALUES_AT_ONCE = 1 << 16, 1 << 20
_BYTES_PER_POINT = 40
_TIME_UNITS_NS = (10**9, 10**6, 10**3)
AREA_PREFIX = f"{PREFIX}area_"
Outputs = Mapping[str, tuple[str, Shape]]
"""The field and the shape of each column to return."""


class RowRules(NamedTuple):
    """Determines which rows ``estimate_points`` returns.

    Attributes:
        every_row: Rows without any of the fields are included.
        drops: The rows to drop if a shape omits values: those that lack ``any`` value, ``all`` values or the values of
            all ``real`` shapes, or none.
        condition: Returns a mask of the rows to keep. It is called before values are omitted.
        bounds_ns: See ``Demands.bounds_ns``.
    """

    every_row: bool = False
    drops: str = "all"
    condition: Callable[[ScanChunk], Any] | None = None
    bounds_ns: tuple[int, int] | None = None


_ALL_POINTS = RowRules()


def estimate_points(
    chunk: ScanChunk, outputs: Outputs, times_ns: tuple[int, int], rules: RowRules = _ALL_POINTS
) -> Iterator[ScanChunk]:
    """Yield the raw and the estimated points of stored rows in an inclusive time range, in chunks of bounded size.

    Raises RequestError for an invalid summary, and NeedsRawPoints.
    """
    outputs = {key: one for key, one in outputs.items() if one[0] in chunk.fields}
    if not row_ages(chunk).any():
        columns = {key: chunk.fields[name] for key, (name, _) in outputs.items()}
        yield from _kept(replace(chunk, fields=columns), outputs, {}, times_ns, rules)
        return
    check_may_wait()
    fields = {name: FieldSummaries(chunk.fields, name) for name, _ in outputs.values()}
    series, step = (
        np.repeat(chunk.run_series, chunk.run_lengths()),
        min(_POINTS_AT_ONCE, _VALUES_AT_ONCE // (len(outputs) + 1)),
    )
    spacings = [one for key, one in chunk.fields.items() if key.startswith(f"{PREFIX}spacing_")]
    units_ns: tuple[int, ...] = _TIME_UNITS_NS
    if any(shape.area for _, shape in outputs.values()):
        spacings, units_ns = [], (1,)  # The state ``area`` refers to evenly spaced points.
    for counts, ages, members in _aligned_fields(chunk, fields, every_row=rules.every_row):
        if ((counts > MAX_QUERY_ROWS) | (counts - 1 > ages)).any():
            raise invalid_summary()
        chosen, is_even = np.flatnonzero(counts > 0), _have_true_times(chunk, counts, ages, spacings)
        for rows in np.split(chosen, run_starts(np.cumsum(counts[chosen]) // step)[1:]) if len(chosen) else ():
            sizes = counts[rows]
            query_memory.reserve(int(sizes.max()) * _BYTES_PER_POINT)
            time_ns = _timestamps(chunk.time_ns[rows], ages[rows], sizes, units_ns)
            for spacing in spacings:
                _restore_spacing(time_ns, sizes, spacing.take(rows))
            taken = {name: one.take(rows) for name, one in fields.items()}
            own = {key: (taken[name], members[name][rows], shape) for key, (name, shape) in outputs.items()}
            readings = Readings(chunk.series.measurement, own, sizes, is_even[rows])
            time_ns, columns = readings.with_true_times(time_ns), {}
            for key, (summaries, is_member, shape) in own.items():
                column = _column(summaries, is_member, sizes, time_ns, shape)
                columns[key] = readings.with_true_values(key, column, time_ns, rules.bounds_ns)
            starts = run_starts(series[rows])
            offsets = (np.cumsum(sizes) - sizes)[starts]
            found = ScanChunk(chunk.series, series[rows][starts], offsets, time_ns, columns)
            yield from map(_in_time_order, _kept(found, outputs, readings.omitted(time_ns), times_ns, rules))


def _kept(
    points: ScanChunk, outputs: Outputs, omitted: Mapping[str, Any], times_ns: tuple[int, int], rules: RowRules
) -> Iterator[ScanChunk]:
    """Yield the points in the time range that satisfy the rules, if there are any, without the omitted values."""
    is_kept, fields = (points.time_ns >= times_ns[0]) & (points.time_ns <= times_ns[1]), dict(points.fields)
    if rules.condition is not None:
        is_kept &= rules.condition(points)
    for key, mask in omitted.items():
        fields[key] = replace(column := fields[key], valid=~mask if column.valid is None else column.valid & ~mask)
        if rules.drops == "any" or (rules.drops and outputs[key][1].times == "row"):
            is_kept &= ~mask
    if omitted and rules.drops:
        has_value = ~np.any(list(omitted.values()), axis=0)
        for key, (_, shape) in outputs.items():
            if shape.real if rules.drops == "real" else not shape.totals:
                has_value |= True if (valid := fields[key].valid) is None else valid
        is_kept &= has_value
    if is_kept.any():
        yield replace(points, fields=fields).where(is_kept)


def _have_true_times(chunk: ScanChunk, counts: Int64s, ages: Int64s, spacings: list[Column]) -> Any:
    """Return a mask of the summaries whose timestamps are restored, or show no sign of being irregular."""
    steps = np.maximum(counts - 1, 1)
    unit = np.select([(ages % one == 0) & (ages // one >= steps) for one in _TIME_UNITS_NS], _TIME_UNITS_NS, 1)
    is_even = ages // unit % steps == 0
    for key, column in chunk.fields.items():
        if key.startswith(AREA_PREFIX) and column.type is FieldType.FLOAT:
            is_even &= (column.values == 0) | (False if column.valid is None else ~column.valid)
    for column in spacings:
        is_even |= True if column.valid is None else column.valid
    return is_even


def _aligned_fields(
    chunk: ScanChunk, fields: Mapping[str, FieldSummaries], *, every_row: bool
) -> Iterator[tuple[Any, Any, dict[str, Any]]]:
    """Yield a number of points and an age for each row, and a mask of the rows in which each field has these points.

    There is more than one result only for summaries of version 0.3.0, in which each field has its own points.
    """
    left = {name: one.valid for name, one in fields.items()}
    counts, ages = row_counts(chunk) * every_row, row_ages(chunk)
    counts = np.minimum(counts, ages + 1)
    while counts.any() or any(mask.any() for mask in left.values()):
        for name, one in fields.items():
            counts, ages = np.where(left[name], one.counts, counts), np.where(left[name], one.ages, ages)
        members = {name: left[name] & (one.counts == counts) & (one.ages == ages) for name, one in fields.items()}
        yield counts, ages, members
        counts, left = np.zeros_like(counts), {name: mask & ~members[name] for name, mask in left.items()}


def _timestamps(last_ns: Int64s, ages: Int64s, counts: Int64s, units_ns: tuple[int, ...]) -> Any:
    """Return evenly spaced timestamps, with the precision of the first and the last timestamp."""
    steps = np.maximum(counts - 1, 1)
    fits = [(ages % one == 0) & ((ages % steps != 0) & (ages // one >= steps)) for one in units_ns]
    unit = np.select(fits, units_ns, 1)
    spacing, rest = np.divmod(ages // unit, steps)
    to_last = np.repeat(np.cumsum(counts) - 1, counts) - np.arange(counts.sum())
    time_ns = np.repeat(last_ns, counts) - to_last * np.repeat(spacing * unit, counts)
    if rest.any():
        time_ns -= to_last * np.repeat(rest, counts) // np.repeat(steps, counts) * np.repeat(unit, counts)
    return time_ns


def _restore_spacing(time_ns: Int64s, counts: Int64s, spacing: Column) -> None:
    """Replace the timestamps of the summaries that have the state ``spacing`` with the true timestamps."""
    is_chosen = (counts > 1) & (True if spacing.valid is None else spacing.valid) & (spacing.type is FieldType.STRING)
    if is_chosen.any():
        points, sizes = np.repeat(is_chosen, counts), counts[is_chosen]
        elapsed = np.cumsum(decode_runs(spacing.take(np.flatnonzero(is_chosen)).values, FieldType.INTEGER, sizes))
        time_ns[points] = elapsed + np.repeat((time_ns[points] - elapsed)[np.cumsum(sizes) - 1], sizes)


def _column(summaries: FieldSummaries, is_member: Any, counts: Int64s, time_ns: Int64s, shape: Shape) -> Column:
    kind, valid = summaries.last.type, None if is_member.all() else np.repeat(is_member, counts)
    if kind is FieldType.STRING:
        rows = np.repeat(np.arange(len(counts)), counts)
        rows[np.cumsum(counts) - counts] += len(counts)
        ends = concat([Column(kind, summaries[state], is_member) for state in ("last", "first")])
        return Column(kind, encode_dictionary(Column(kind, ends.to_arrow())).take(rows).values, valid)
    values, has_steps = np.repeat(summaries.last.values, counts), summaries.runs("steps")[0] & is_member
    if has_steps.any():
        strings = summaries.take(np.flatnonzero(has_steps)).runs("steps")[1]
        values[np.repeat(has_steps, counts)] = decode_runs(strings, kind, counts[has_steps])
    is_estimated = summaries.varies & is_member & ~has_steps
    if shape.increase == "reset":
        kind, values = FieldType.FLOAT, values.astype(np.float64)
    if is_estimated.any():
        points: Any = slice(None) if is_estimated.all() else np.repeat(is_estimated, counts)
        values[points] = estimate_values(summaries.take(np.flatnonzero(is_estimated)), time_ns[points], shape)
    return Column(kind, values, valid)


def _in_time_order(chunk: ScanChunk) -> ScanChunk:
    """Sort each run, because the summaries of fields that are written separately overlap."""
    goes_back = chunk.time_ns[1:] < chunk.time_ns[:-1]
    goes_back[chunk.run_starts[1:] - 1] = False
    if not goes_back.any():
        return chunk
    order = np.lexsort((chunk.time_ns, np.repeat(chunk.run_starts, chunk.run_lengths())))
    fields = {key: column.take(order) for key, column in chunk.fields.items()}
    return ScanChunk(chunk.series, chunk.run_series, chunk.run_starts, chunk.time_ns[order], fields)
