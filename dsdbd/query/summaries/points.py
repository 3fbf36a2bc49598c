"""Replaces summaries with their original number of points, evenly spaced between the true first and last point."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np

from dsdbd.limits import MAX_QUERY_ROWS
from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk
from dsdbd.model.summary_details import decode_runs, invalid_summary
from dsdbd.model.summary_fields import PREFIX
from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries.field import FieldSummaries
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
Outputs = Mapping[str, tuple[str, Shape]]
"""The field and the shape of each column to return."""


def estimate_points(
    chunk: ScanChunk, outputs: Outputs, times_ns: tuple[int, int], *, every_row: bool = False
) -> Iterator[ScanChunk]:
    """Yield the raw and the estimated points of stored rows in an inclusive time range, in chunks of bounded size.

    With ``every_row``, rows without any of the fields are included. Raises RequestError for an invalid summary.
    """
    outputs = {key: one for key, one in outputs.items() if one[0] in chunk.fields}
    if not row_ages(chunk).any():
        columns = {key: chunk.fields[name] for key, (name, _) in outputs.items()}
        yield ScanChunk(chunk.series, chunk.run_series, chunk.run_starts, chunk.time_ns, columns)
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
    for counts, ages, members in _aligned_fields(chunk, fields, every_row=every_row):
        if ((counts > MAX_QUERY_ROWS) | (counts - 1 > ages)).any():
            raise invalid_summary()
        chosen = np.flatnonzero(counts > 0)
        for rows in np.split(chosen, run_starts(np.cumsum(counts[chosen]) // step)[1:]) if len(chosen) else ():
            sizes = counts[rows]
            query_memory.reserve(int(sizes.max()) * _BYTES_PER_POINT)
            time_ns = _timestamps(chunk.time_ns[rows], ages[rows], sizes, units_ns)
            for spacing in spacings:
                _restore_spacing(time_ns, sizes, spacing.take(rows))
            columns = {
                key: _column(fields[name].take(rows), members[name][rows], sizes, time_ns, shape)
                for key, (name, shape) in outputs.items()
            }
            starts = run_starts(series[rows])
            offsets = (np.cumsum(sizes) - sizes)[starts]
            found = _in_time_order(ScanChunk(chunk.series, series[rows][starts], offsets, time_ns, columns))
            if (is_inside := (found.time_ns >= times_ns[0]) & (found.time_ns <= times_ns[1])).any():
                yield found.where(is_inside)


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
