"""Reduces scanned rows to a partial result for each function call of a query.

The partial result consists of aggregate states, selected points or all points, depending on the function.
"""

from __future__ import annotations

import msgspec
import numpy as np

from dsdbd.model.columns import Bools, Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.execution.aggregate_state import AggregateStates, edge_rows, fold_states, segment_states
from dsdbd.query.execution.bucket_starts import split_into_buckets, split_into_months
from dsdbd.query.execution.kernel import IS_COMPILED, compiled_buckets
from dsdbd.query.execution.scan import ScannedRows
from dsdbd.query.functions import selectors
from dsdbd.query.functions.aggregates import (
    POINT_ORDER_MATTERS,
    partial_form,
    returns_point,
    select_rows,
    selection_criteria,
)
from dsdbd.query.logical_plan import CallPlan, SelectPlan
from dsdbd.query.tables.column_ops import dictionary_column
from dsdbd.query.tables.groups import group_order, tag_values
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import NO_SERIES_KEYS, Table, encode_series_keys

TimeRange = tuple[int, int]
_MAX_COMPILED_SEGMENT_ROWS = 4_096
"""The maximum average number of consecutive rows per series at which the compiled aggregation code is used.

NumPy is faster on longer runs of rows.
"""


class _Segments(msgspec.Struct, frozen=True):
    """Ranges of consecutive rows that share a series and a time bucket.

    ``starts`` holds the first row of each segment. ``series``, ``group`` and ``bucket`` have one entry per segment,
    with the same meaning as in ``Table``.
    """

    starts: Int64s
    series: Int32s
    group: Int32s
    bucket: Int64s


def aggregate_rows(
    plan: SelectPlan, rows: ScannedRows, scanned: TimeRange
) -> tuple[AggregateStates | None, list[Table | None]]:
    """Reduce scanned rows to aggregate states and to one table of points per function call in the query.

    The table is None for a function that uses aggregate states. ``scanned`` is the inclusive time range of the scan.
    """
    compiled = _aggregate_compiled(plan, rows, scanned)
    if compiled is not None:
        return compiled
    segments = _segments(plan, rows)
    states: dict[str, Column] = {}
    tables: list[Table | None] = [None] * len(plan.calls)
    has_row_counts = False
    for position, call in enumerate(plan.calls):
        column = rows.column(call.ref, cast=not call.any_type)
        mask = _value_mask(plan, call, column, rows, scanned)
        column = Column(column.type, column.values)
        if partial_form(plan, call) == "selected_point":
            tables[position] = _selected_points(plan, call, rows, segments, column, mask)
        elif partial_form(plan, call) == "top_points":
            tables[position] = _top_points(plan, call, rows, segments, column, mask)
        elif partial_form(plan, call) == "all_points":
            tables[position] = _all_points(plan, call, rows, segments, column, mask)
        else:
            has_row_counts = has_row_counts or mask is None
            call_states = segment_states(call, column, mask, segments.starts, rows.time_ns)
            states |= {f"{position}:{name}": state for name, state in call_states.items()}
    if all(partial_form(plan, call) != "states" for call in plan.calls):
        return None, tables
    lengths = run_lengths(segments.starts, len(rows))
    states_of_rows = AggregateStates(
        rows.groups, segments.group, segments.bucket, {"n": Column(FieldType.INTEGER, lengths), **states}
    )
    if not has_row_counts:
        states_of_rows = _with_values(states_of_rows)
    return _folded(plan, rows, states_of_rows), tables


def _folded(plan: SelectPlan, rows: ScannedRows, states: AggregateStates) -> AggregateStates:
    """Merge the aggregate states of different series that fall in the same GROUP BY group and time bucket."""
    # The buckets of a single series are already distinct and sorted, unless the local clock is set back.
    is_folded = len(rows.run_starts) == 1 and not plan.timezone
    return states if is_folded else fold_states(plan.calls, states, plan.grid_ns)


def _suits_compiled(plan: SelectPlan, rows: ScannedRows) -> bool:
    if not IS_COMPILED or plan.refs or rows.derived or plan.months or (plan.timezone and plan.interval_ns):
        return False
    return bool(plan.interval_ns) or len(rows.time_ns) <= _MAX_COMPILED_SEGMENT_ROWS * len(rows.run_starts)


def _aggregate_compiled(
    plan: SelectPlan, rows: ScannedRows, scanned: TimeRange
) -> tuple[AggregateStates | None, list[Table | None]] | None:
    """Compute ``aggregate_rows`` with the compiled kernel, or return None if the kernel does not support the plan."""
    if not _suits_compiled(plan, rows):
        return None
    calls, is_point = plan.calls, returns_point(plan)
    if is_point and calls[0].function not in ("first", "last"):
        return None
    columns, functions, has_gaps = [], [], True
    for call in calls:
        if plan.call_range(call) != scanned:
            return None
        columns.append(column := rows.column(call.ref, cast=not call.any_type))
        functions.append(call.function)
        has_gaps = has_gaps and column.valid is not None
    found = compiled_buckets.aggregate(rows, functions, columns, plan.interval_ns, plan.offset_ns)
    if found is None:
        return None
    states = AggregateStates(rows.groups, *found)
    if has_gaps:
        states = _with_values(states)
    if not is_point:
        return states, [None] * len(calls)
    # The result needs no other column from the selected point, so the point's series is not needed.
    time, value = states.columns["0:time"].values, states.columns["0:value"]
    series, point = np.zeros(len(time), dtype=np.int32), {"value": Column(value.type, value.values)}
    return None, [Table(rows.groups, NO_SERIES_KEYS, states.group, states.bucket, time, series, point)]


def aggregate_every_row(plan: SelectPlan, rows: ScannedRows) -> AggregateStates:
    """Aggregate scanned rows per GROUP BY group and time bucket, keeping groups whose rows have no values.

    Every function in the plan must be computable from aggregate states.
    """
    if plan.calls and _suits_compiled(plan, rows):
        functions, inputs = [call.function for call in plan.calls], [rows.column(call.ref) for call in plan.calls]
        if compiled := compiled_buckets.aggregate(rows, functions, inputs, plan.interval_ns, plan.offset_ns):
            return AggregateStates(rows.groups, *compiled)
    segments = _segments(plan, rows)
    columns = {"n": Column(FieldType.INTEGER, run_lengths(segments.starts, len(rows)))}
    for position, call in enumerate(plan.calls):
        column = rows.column(call.ref)
        mask = None if column.valid is None or bool(column.valid.all()) else column.valid
        states = segment_states(call, column, mask, segments.starts, rows.time_ns)
        columns |= {f"{position}:{name}": state for name, state in states.items()}
    found = AggregateStates(rows.groups, segments.group, segments.bucket, columns)
    return _folded(plan, rows, found)


def _with_values(states: AggregateStates) -> AggregateStates:
    """Drop the aggregate state rows in which none of the query's functions has seen a value."""
    counts = [column.values for name, column in states.columns.items() if name.endswith(":n")]
    has_value = np.logical_or.reduce([count > 0 for count in counts])
    return states if bool(has_value.all()) else states.take(np.flatnonzero(has_value))


def _segments(plan: SelectPlan, rows: ScannedRows) -> _Segments:
    if not plan.interval_ns:
        bucket = np.zeros(len(rows.run_starts), dtype=np.int64)
        return _Segments(rows.run_starts, rows.run_series, rows.run_group, bucket)
    if plan.months:
        starts, run, bucket = split_into_months(rows.time_ns, rows.run_starts, plan.calendar)
    else:
        starts, run, bucket = split_into_buckets(
            rows.time_ns, rows.run_starts, plan.interval_ns, plan.offset_ns, plan.timezone, ascending=plan.ascending
        )
    return _Segments(starts, rows.run_series[run], rows.run_group[run], bucket)


def _value_mask(
    plan: SelectPlan, call: CallPlan, column: Column, rows: ScannedRows, scanned: TimeRange
) -> Bools | None:
    """Return a mask of the rows that have a value in a function call's time range, or None if all rows qualify."""
    mask = None if column.valid is None or bool(column.valid.all()) else column.valid
    low, high = plan.call_range(call)
    if (low, high) != scanned:
        inside = (rows.time_ns >= low) & (rows.time_ns <= high)
        mask = inside if mask is None else mask & inside
    return mask


def _selected_points(
    plan: SelectPlan, call: CallPlan, rows: ScannedRows, segments: _Segments, value: Column, mask: Bools | None
) -> Table:
    """Return the point that ``min``, ``max``, ``first`` or ``last`` selects in each group and bucket."""
    selected, segment = _select_in_segments(call, rows, segments, value, mask)
    order = group_order(rows.groups, segments.group[segment], segments.bucket[segment], plan.grid_ns)
    if order is not None:
        selected, segment = selected[order], segment[order]
    starts = run_starts(segments.group[segment], segments.bucket[segment])
    places = np.arange(len(selected))
    run = np.repeat(np.arange(len(starts)), run_lengths(starts, len(selected)))
    places, run = select_rows(
        places, run, selection_criteria(call.function, value.take(selected), rows.time_ns[selected])
    )
    series_keys, series = _series_keys(rows, segments.series[segment[places]])
    if len(places) > len(starts):
        # Break ties in value and timestamp by series key.
        remaining, run = select_rows(np.arange(len(places)), run, [(lambda which: series[which], False)])
        places, series = places[remaining], series[remaining]
    selected, segment = selected[places], segment[places]
    columns = {"value": value.take(selected)}
    columns |= {f"r{index}": rows.column(ref).take(selected) for index, ref in enumerate(plan.refs)}
    group, bucket = segments.group[segment], segments.bucket[segment]
    return Table(rows.groups, series_keys, group, bucket, rows.time_ns[selected], series, columns)


def _top_points(
    plan: SelectPlan, call: CallPlan, rows: ScannedRows, segments: _Segments, value: Column, mask: Bools | None
) -> Table:
    """Return the points that ``top``, ``bottom`` or ``sample`` selects in each group and bucket."""
    lengths = run_lengths(segments.starts, len(rows))
    places = np.arange(len(rows)) if mask is None else np.flatnonzero(mask)
    segment = np.repeat(np.arange(len(lengths)), lengths)[places]
    group, bucket, runs = segments.group[segment], segments.bucket[segment], run_starts(segment)
    series_keys, series_of_run = _series_keys(rows, rows.run_series)
    time, series, candidates = rows.time_ns[places], rows.repeat_per_row(series_of_run)[places], value.take(places)
    tags = [tag_values(rows.points.series, name, rows.run_series) for name in call.apart]
    apart = [rows.repeat_per_row(codes)[places] for _, codes in tags]
    selected = selectors.select_points(call, group, bucket, time, series, series_keys, candidates, apart, runs)
    columns = {"value": candidates.take(selected)}
    columns |= {f"r{index}": rows.column(ref).take(places[selected]) for index, ref in enumerate(plan.refs)}
    for place, ((texts, _), codes) in enumerate(zip(tags, apart, strict=True)):
        columns[f"b{place}"] = dictionary_column(texts, codes[selected])
    return Table(rows.groups, series_keys, group[selected], bucket[selected], time[selected], series[selected], columns)


def _select_in_segments(
    call: CallPlan, rows: ScannedRows, segments: _Segments, value: Column, mask: Bools | None
) -> tuple[Int64s, Int64s]:
    """Return the row that a selector such as ``min`` or ``first`` picks in each segment, and the segment's index.

    A segment is a range of rows with the same series and time bucket. Segments without a value are skipped.
    """
    if call.function in ("first", "last"):
        edges = edge_rows(call.function, mask, segments.starts, len(rows))
        segment = np.flatnonzero(edges >= 0)
        return edges[segment], segment
    number = np.repeat(np.arange(len(segments.starts)), run_lengths(segments.starts, len(rows)))
    selected = np.arange(len(rows)) if mask is None else np.flatnonzero(mask)
    # Timestamps ascend within a segment, so the first of several equal values is the earliest.
    selected, number = select_rows(
        selected, number[selected], selection_criteria(call.function, value, rows.time_ns)[:1]
    )
    heads = run_starts(number)
    return selected[heads], number[heads]


def _series_keys(rows: ScannedRows, series: Int32s) -> tuple[object, Int32s]:
    return encode_series_keys(rows.points.series.all_keys, rows.points.series.numbers[series])


def _all_points(
    plan: SelectPlan, call: CallPlan, rows: ScannedRows, segments: _Segments, value: Column, mask: Bools | None
) -> Table:
    """Return all points that have a value, with series keys only if they are needed to break timestamp ties."""
    lengths = run_lengths(segments.starts, len(rows))
    group, bucket = np.repeat(segments.group, lengths), np.repeat(segments.bucket, lengths)
    columns = {"value": value}
    if plan.selector:
        columns |= {f"r{index}": rows.column(ref) for index, ref in enumerate(plan.refs)}
    if call.function in POINT_ORDER_MATTERS or plan.selector:
        series_keys, series_of_run = _series_keys(rows, rows.run_series)
        series = rows.repeat_per_row(series_of_run)
    else:
        series_keys, series = NO_SERIES_KEYS, np.zeros(len(rows), dtype=np.int32)
    table = Table(rows.groups, series_keys, group, bucket, rows.time_ns, series, columns)
    return table if mask is None else table.where(mask)
