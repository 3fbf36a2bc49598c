"""The ``fill()`` clause, which adds rows for GROUP BY time buckets that have no points."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.limits import MAX_QUERY_BUCKETS
from dsdbd.model.columns import Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.execution.kernel import IS_COMPILED, compiled_buckets
from dsdbd.query.logical_plan import CallPlan, SelectPlan
from dsdbd.query.tables.column_ops import fill_missing, take_or_missing
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import Table
from dsdbd.query.time_zones import day_numbers, has_local_days, list_bucket_starts
from dsdbd.system.memory import query_memory

_NUMBERS = (FieldType.FLOAT, FieldType.INTEGER)
MAX_COMPILED_ROWS = 16_384
"""The maximum number of rows that the compiled implementation of ``fill()`` may produce.

Larger results must first be checked against query limits.
"""


def lay_out_local_rows(
    plan: SelectPlan, ranges: Sequence[tuple[int, int]], table: Table
) -> tuple[Int64s, Int64s, Int64s]:
    """Compute the output rows of ``fill()`` for irregular time buckets, such as those of ``tz()``.

    The result is three int64 arrays. For each output row, they hold the original row index (-1 for an added row), the
    first row of the group, and the bucket start. Buckets are visited in order, as in InfluxDB 1.x: a row fills the next
    bucket's slot even if it precedes that bucket, which happens when the local clock is set back by less than the
    interval.
    """
    starts = run_starts(table.group)
    lengths = run_lengths(starts, len(table))
    due = _expected_buckets(plan, ranges, table)
    begins = np.zeros(len(starts), dtype=np.int64)
    if not plan.bounded_below:
        begins = np.searchsorted(due, table.bucket[starts])
    counts = len(due) - begins
    check_filled_rows(plan, int(counts.sum()))
    place = np.searchsorted(due, table.bucket)
    if bool((due[np.minimum(place, len(due) - 1)] == table.bucket).all()):
        offsets = np.cumsum(counts) - counts
        source = np.full(int(counts.sum()), -1, dtype=np.int64)
        source[np.repeat(offsets - begins, lengths) + place] = np.arange(len(table))
        step = np.arange(len(source)) - np.repeat(offsets - begins, counts)
        return source, np.repeat(starts, counts), due[step]
    parts = [
        _step_through(due[begin:], table.bucket[start : start + length], start, plan.ascending)
        for begin, start, length in zip(begins.tolist(), starts.tolist(), lengths.tolist(), strict=True)
    ]
    sources = np.concatenate([source for source, _ in parts])
    groups = np.repeat(starts, [len(source) for source, _ in parts])
    return sources, groups, np.concatenate([bucket for _, bucket in parts])


def _expected_buckets(plan: SelectPlan, ranges: Sequence[tuple[int, int]], table: Table) -> Int64s:
    """Return the start of every GROUP BY time bucket that overlaps the query's time ranges.

    If the query has no lower time bound, the buckets start at the first row.
    """
    found: list[Int64s] = []
    for low_ns, high_ns in ranges:
        bounded = plan.bounded_below or bool(found)
        first, last = plan.bucket_start(low_ns) if bounded else int(table.bucket.min()), plan.bucket_start(high_ns)
        check_filled_rows(plan, (last - first) // plan.interval_ns)
        if plan.months:
            found.append(plan.calendar.edges(first, last)[:-1])
        else:
            grid = plan.interval_ns, plan.offset_ns, plan.timezone
            found.append(list_bucket_starts(low_ns if bounded else first, high_ns, *grid, ascending=plan.ascending))
    return found[0] if len(found) == 1 else np.unique(np.concatenate(found))


def check_filled_rows(plan: SelectPlan, rows: int) -> None:
    """Reserve memory for the rows that ``fill()`` produces.

    Raises RequestError if there are too many rows, or Overloaded if the memory is not available.
    """
    if rows > MAX_QUERY_BUCKETS:
        raise RequestError(
            f"the query produces {rows} rows (groups times buckets), but the limit is {MAX_QUERY_BUCKETS}; use a "
            "longer interval, a shorter range, fewer groups or fill(none)"
        )
    query_memory.reserve(rows * 8 * (2 + len(plan.calls)))


def _step_through(due: Int64s, buckets: Int64s, start: int, ascending: bool) -> tuple[Int64s, Int64s]:
    """Match one group's rows to the time buckets that ``fill()`` must output, visiting them in result order.

    Returns the source row (-1 for an added row) and the timestamp of each output row, in ascending order.
    """
    sign = 1 if ascending else -1
    due_list, own = (due[::sign] * sign).tolist(), (buckets[::sign] * sign).tolist()
    source: list[int] = []
    times: list[int] = []
    taken = 0
    for bucket in due_list:
        if taken < len(own) and own[taken] <= bucket:
            source.append(taken)
            times.append(own[taken])
            taken += 1
        else:
            source.append(-1)
            times.append(bucket)
    source += range(taken, len(own))
    times += own[taken:]
    rows = np.array(source, dtype=np.int64)
    if not ascending:
        rows = np.where(rows < 0, -1, len(own) - 1 - rows)
    positions = np.where(rows < 0, -1, rows + start)
    return positions[::sign], np.array(times, dtype=np.int64)[::sign] * sign


class _FilledRows(msgspec.Struct, frozen=True):
    """The output rows of ``fill()``. ``source`` holds each row's index in the input, or -1 for an added row."""

    source: Int64s
    group: Int32s
    bucket: Int64s


def fill_buckets(plan: SelectPlan, call: CallPlan, table: Table) -> Table:
    """Add the missing time buckets of each group.

    ``table`` must be sorted by group and bucket, with at most one row for each pair. If the query has no lower time
    bound, each group starts at its first bucket. Raises RequestError if the bucket limit is exceeded.
    """
    if plan.fill == "none" or call.function == "distinct" or len(table) == 0:
        return table
    layout = _lay_out_rows(plan, plan.call_ranges(call), table, most=0 if call.transforms else _rows_shown(plan))
    columns = {
        name: take_or_missing(column, layout.source) for name, column in table.columns.items() if name != "value"
    }
    columns["value"] = _fill_column(plan, call, table.columns["value"], layout)
    no_series = np.zeros(len(layout.source), dtype=np.int32)
    return Table(table.groups, table.series_keys, layout.group, layout.bucket, layout.bucket, no_series, columns)


def fill_calls(plan: SelectPlan, table: Table, *, has_gaps: bool) -> Table:
    """Apply ``fill()`` in one pass to several function calls that share a time range.

    Their values are in columns ``v0``, ``v1``, etc. A call is not filled in a group in which it has no values at all.
    ``has_gaps`` must be true if a column has missing values.
    """
    if plan.fill == "none" or not len(table.time):
        return table
    layout = _lay_out_rows(plan, plan.ranges, table, most=plan.limit and _rows_shown(plan))
    if layout.bucket is table.bucket and not has_gaps:
        return table  # no bucket or value is missing
    columns = {}
    for position, call in enumerate(plan.calls):
        value = table.columns[f"v{position}"]
        if value.valid is None:
            columns[f"v{position}"] = _fill_column(plan, call, value, layout)
            continue
        present = np.flatnonzero(value.valid)
        number = np.full(len(value) + 1, -1, dtype=np.int64)
        number[present] = np.arange(len(present))
        own = replace(layout, source=number[layout.source])
        column = _fill_column(plan, call, Column(value.type, value.values).take(present), own)
        has_values = np.zeros(len(table.groups), dtype=np.bool_)
        has_values[table.group[value.valid]] = True
        valid = has_values[layout.group] if column.valid is None else column.valid & has_values[layout.group]
        columns[f"v{position}"] = Column(column.type, column.values, valid)
    no_series = np.zeros(len(layout.source), dtype=np.int32)
    return Table(table.groups, table.series_keys, layout.group, layout.bucket, layout.bucket, no_series, columns)


def _rows_shown(plan: SelectPlan) -> int:
    """Return the number of buckets per group that LIMIT and OFFSET require, or 0 if all buckets are needed."""
    return plan.limit + plan.offset if plan.limit and plan.fill != "linear" else 0


def _lay_out_rows(plan: SelectPlan, ranges: Sequence[tuple[int, int]], table: Table, most: int) -> _FilledRows:
    """Compute the output rows of ``fill()``, limited to the first ``most`` time buckets per group in result order.

    If ``most`` is 0, all buckets are included.
    """
    if plan.timezone or plan.parts or plan.months:
        source, of_group, bucket = lay_out_local_rows(plan, ranges, table)
        return _FilledRows(source, table.group[of_group], bucket)
    low_ns, high_ns = ranges[0]
    last = high_ns - (high_ns - plan.offset_ns) % plan.interval_ns
    if plan.bounded_below:
        first_of_all = low_ns - (low_ns - plan.offset_ns) % plan.interval_ns
        steps = (last - first_of_all) // plan.interval_ns + 1
        if (cells := steps * len(table.groups.name_codes)) == len(table.time) and not most:
            return _FilledRows(np.arange(cells), table.group, table.bucket)
        is_small = 0 < cells <= MAX_COMPILED_ROWS and -(2**62) < first_of_all <= last < 2**62
        if IS_COMPILED and is_small and not most:
            found = compiled_buckets.lay_out(table.group, table.bucket, first_of_all, plan.interval_ns, steps)
            if found is not None:
                return _FilledRows(*found)
    starts = run_starts(table.group)
    first = np.full(len(starts), first_of_all) if plan.bounded_below else table.bucket[starts]
    counts = (last - first) // plan.interval_ns + 1
    if int(counts.sum()) == len(table) and not most:
        return _FilledRows(np.arange(len(table)), table.group, table.bucket)
    lengths = run_lengths(starts, len(table))
    row_step = (table.bucket - np.repeat(first, lengths)) // plan.interval_ns
    if bool((row_step < 0).any()):
        # A subquery's buckets may start before the time range. InfluxDB 1.x puts them in the first bucket's slot.
        source, of_group, bucket = lay_out_local_rows(plan, ranges, table)
        return _FilledRows(source, table.group[of_group], bucket)
    if most:
        omitted = np.maximum(counts - most, 0)
        counts = counts - omitted
        if not plan.ascending:
            first = first + omitted * plan.interval_ns
            row_step -= np.repeat(omitted, lengths)
    total = int(counts.sum())
    check_filled_rows(plan, total)
    offsets = np.cumsum(counts) - counts
    shown = np.flatnonzero((row_step >= 0) & (row_step < np.repeat(counts, lengths)))
    source = np.full(total, -1, dtype=np.int64)
    source[(np.repeat(offsets, lengths) + row_step)[shown]] = shown
    step = np.arange(total) - np.repeat(offsets, counts)
    bucket = np.repeat(first, counts) + step * plan.interval_ns
    return _FilledRows(source, np.repeat(table.group[starts], counts), bucket)


def carry_forward(column: Column, group: Int32s) -> Column:
    """Replace each missing value with the previous value in the same group, if there is one."""
    if column.valid is None:
        return column
    return take_or_missing(column, _last_present(np.where(column.valid, np.arange(len(column)), -1), group))


def _fill_column(plan: SelectPlan, call: CallPlan, value: Column, layout: _FilledRows) -> Column:
    source = layout.source
    is_plain = IS_COMPILED and value.valid is None and value.type in _NUMBERS and len(source) <= MAX_COMPILED_ROWS
    take = compiled_buckets.take_or_missing if is_plain else take_or_missing
    column = take(value, source)
    if column.valid is None:
        return column
    if plan.fill == "null":
        return fill_missing(column, 0) if call.function in ("count", "count_distinct") else column
    if plan.fill == "number":
        assert plan.fill_value is not None
        return fill_missing(column, plan.fill_value)
    before = _last_present(source, layout.group)
    if plan.fill == "previous" and plan.ascending:
        return take(value, before)
    after = _last_present(source[::-1], layout.group[::-1])[::-1]
    if plan.fill == "previous":
        return take(value, after)
    return _interpolate(plan, value, source, layout.bucket, before, after)


def _last_present(source: Int64s, group: Int32s) -> Int64s:
    """Return, for each output row of ``fill()``, the latest input row of its group at or before it, or -1.

    ``source`` holds each output row's index in the input, or -1 for an added row.
    """
    place = np.where(source >= 0, np.arange(len(source)), -1)
    last = np.maximum.accumulate(place)
    starts = run_starts(group)
    start_of = np.repeat(starts, run_lengths(starts, len(group)))
    return np.where(last >= start_of, source[np.maximum(last, 0)], -1)


def _interpolate(
    plan: SelectPlan, value: Column, source: Int64s, bucket: Int64s, before: Int64s, after: Int64s
) -> Column:
    """Fill gaps in a numeric column by linear interpolation, without extrapolating.

    Integer results are truncated, so the arithmetic must follow InfluxDB 1.x exactly. Like InfluxDB, this starts from
    the previous row in result order, and uses timestamp / interval, rounded toward zero, as the x coordinate. For
    timestamps before 1970, that rounding can make adjacent buckets unevenly spaced.
    """
    column = take_or_missing(value, source)
    gaps = np.flatnonzero((source < 0) & (before >= 0) & (after >= 0))
    if value.type not in _NUMBERS or len(gaps) == 0:
        return column
    if plan.months:
        steps, _, _ = plan.calendar.locate(bucket)
    elif has_local_days(plan.interval_ns, plan.timezone):
        steps = day_numbers(bucket, plan.interval_ns, plan.offset_ns, plan.timezone)
    else:
        steps = np.where(bucket < 0, -(-bucket // plan.interval_ns), bucket // plan.interval_ns)
    known_steps = steps[np.flatnonzero(source >= 0)]
    left, right = before[gaps], after[gaps]
    if not plan.ascending:
        left, right = right, left
    rise = (value.values[right] - value.values[left]).astype(np.float64)
    slope = rise / (known_steps[right] - known_steps[left])
    line = slope * (steps[gaps] - known_steps[left]) + value.values[left].astype(np.float64)
    values = column.values.copy()
    values[gaps] = line.astype(values.dtype)
    valid = source >= 0 if column.valid is None else column.valid.copy()
    ends_valid = np.ones(len(gaps), dtype=np.bool_) if value.valid is None else value.valid[left] & value.valid[right]
    valid[gaps] = ends_valid
    return Column(column.type, values, valid)
