"""Computes the final rows from merged partial results: values, fill, transformations, LIMIT, and the joined columns."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.cancel import never_cancelled
from dsdbd.query.execution.aggregate_state import AggregateStates, final_values
from dsdbd.query.execution.fill import MAX_COMPILED_ROWS, carry_forward, fill_buckets, fill_calls
from dsdbd.query.execution.kernel import IS_COMPILED, compiled_buckets
from dsdbd.query.execution.partial_result import PartialResult
from dsdbd.query.functions import aggregates
from dsdbd.query.functions.expressions import evaluate, to_column
from dsdbd.query.functions.selectors import MULTI_POINT_SELECTORS
from dsdbd.query.functions.transforms import POINT_TIME, apply_transform
from dsdbd.query.functions.value_times import value_time
from dsdbd.query.logical_plan import CallPlan, FieldLeaf, SelectPlan, Slot, TagLeaf, range_starts
from dsdbd.query.plan.calls import known_call_type
from dsdbd.query.tables.column_ops import fill_missing, take_or_missing
from dsdbd.query.tables.series_rows import SeriesBlock
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import NO_SERIES_KEYS, Table, align_groups
from dsdbd.system.memory import query_memory

_KEEP_ORDER_IN_BUCKET = MULTI_POINT_SELECTORS | {"distinct"}


def finish(
    plan: SelectPlan, partial: PartialResult, cancelled: Callable[[], bool] = never_cancelled
) -> Iterator[SeriesBlock]:
    """Yield the final result in the order of InfluxDB 1.x: by measurement, tags and time.

    ORDER BY time DESC also reverses the groups. Raises RequestError if the bucket limit is exceeded, and QueryCancelled
    soon after ``cancelled`` returns True.
    """
    states, tables = partial.states, partial.tables
    if IS_COMPILED and states is not None and (chart := compiled_buckets.finish(plan, states, MAX_COMPILED_ROWS)):
        yield SeriesBlock(*chart)
        return
    if not states and not any(tables):
        return
    query_memory.reserve(partial.size_bytes())
    if not plan.calls:
        assert tables[0] is not None
        yield from _series_block(plan, _apply_limits(plan, _in_result_order(plan, tables[0])), {})
        return
    if states is not None:
        together = _finish_calls_together(plan, states)
        if together is not None:
            yield from _series_block(plan, *together)
            return
    finished, positions = [], []
    for position, (call, table) in enumerate(zip(plan.calls, tables, strict=True)):
        folded = aggregates.partial_form(plan, call) == "states"
        if folded and states and (rates := _compiled_rates(plan, position, states)) is not None:
            finished.append(rates)
            positions.append(position)
            continue
        rows = table if not folded or states is None else _call_table(plan, call, position, states)
        if rows is None or not len(rows):
            continue
        rows = rows if folded else aggregates.finish(plan, call, rows)
        finished.append(_apply_limits(plan, _finish_call(plan, call, rows, cancelled)))
        positions.append(position)
    if not finished:
        return
    rows, values = _join_calls(plan, finished)
    yield from _series_block(plan, rows, dict(zip(positions, values, strict=True)))


def _compiled_rates(plan: SelectPlan, position: int, states: AggregateStates) -> Table | None:
    if (
        not IS_COMPILED
        or len(states) > MAX_COMPILED_ROWS
        or not (found := compiled_buckets.rates(plan, position, states))
    ):
        return None
    group, bucket, value = found
    return Table(states.groups, NO_SERIES_KEYS, group, bucket, bucket, np.zeros(len(group), np.int32), {"value": value})


def _finish_calls_together(plan: SelectPlan, states: AggregateStates) -> tuple[Table, dict[int, Column]] | None:
    """Compute the final rows of all function calls in one pass, or return None if they need separate passes."""
    columns, has_gaps = {}, False
    for position, call in enumerate(plan.calls):
        if call.transforms or aggregates.partial_form(plan, call) != "states":
            return None
        columns[f"v{position}"] = value = final_values(call, position, states)
        has_gaps = has_gaps or value.valid is not None
    if has_gaps and (plan.limit or plan.offset or plan.slimit or plan.soffset or not plan.bounded_below):
        return None  # With missing values, LIMIT, OFFSET and the first bucket can differ between calls.
    rows = _table_of_states(states, columns)
    rows = fill_calls(plan, rows, has_gaps=has_gaps) if plan.interval_ns else _at_range_start(plan, rows)
    rows = _apply_limits(plan, _in_result_order(plan, rows))
    if not has_gaps:
        return rows, dict(enumerate(rows.columns.values()))
    return rows, {
        position: rows.columns[name]
        for position, (name, value) in enumerate(columns.items())
        if value.valid is None or np.count_nonzero(value.valid)
    }


def _table_of_states(states: AggregateStates, columns: Mapping[str, Column]) -> Table:
    no_series = np.zeros(len(states.group), np.int32)
    return Table(states.groups, NO_SERIES_KEYS, states.group, states.bucket, states.bucket, no_series, columns)


def _call_table(plan: SelectPlan, call: CallPlan, position: int, states: AggregateStates) -> Table:
    """Return the final values of one aggregate function, omitting the groups and time buckets without a value."""
    value = final_values(call, position, states)
    columns = {"value": Column(value.type, value.values)}
    has_points = call.function in ("first", "last") and plan.fill in ("null", "none") and call.input_time is None
    if plan.months and call.transforms and has_points:
        columns[POINT_TIME] = states.columns[f"{position}:time"]
    rows = _table_of_states(states, columns)
    return rows if value.valid is None else rows.where(value.valid)


def _at_range_start(plan: SelectPlan, table: Table) -> Table:
    start_ns = plan.min_ns if plan.bounded_below else 0
    return replace(table, time=np.full(len(table), start_ns, dtype=np.int64))


def _in_result_order(plan: SelectPlan, table: Table) -> Table:
    return table if plan.ascending else table.take(np.arange(len(table) - 1, -1, -1))


def _finish_call(plan: SelectPlan, call: CallPlan, table: Table, cancelled: Callable[[], bool]) -> Table:
    """Assign timestamps to one function call's rows, and apply ``fill()`` and transformations.

    The rows are returned in result order.
    """
    if call.function in aggregates.KEEP_POINT_TIMES:
        pass
    elif plan.interval_ns:
        table = fill_buckets(plan, call, replace(table, time=table.bucket))
    elif not plan.selector:
        table = _at_range_start(plan, table)
    if not plan.ascending and call.function in _KEEP_ORDER_IN_BUCKET:
        # Groups and buckets are reversed, but distinct values and selected points keep their order in a bucket.
        table = table.take(np.lexsort((np.arange(len(table)), -table.bucket, -table.group)))
    else:
        table = _in_result_order(plan, table)
    sequences = range_starts(plan.call_ranges(call)) if plan.parts and call.transforms else []
    if sequences:
        # Treat each time range as a separate sequence, so that transformations do not span the gaps.
        firsts = [plan.bucket_start(low) if plan.interval_ns else low for low in sequences]
        place = np.searchsorted(firsts, table.time, side="right")
        table = replace(table, group=table.group * (len(sequences) + 1) + place)
    for number, transform in enumerate(call.transforms):
        table = apply_transform(plan, transform, table, cancelled, value_time(plan, call, number))
    return replace(table, group=(table.group // (len(sequences) + 1)).astype(np.int32)) if sequences else table


def _apply_limits(plan: SelectPlan, table: Table) -> Table:
    """Apply LIMIT, OFFSET, SLIMIT and SOFFSET to rows that are in result order."""
    if plan.slimit or plan.soffset:
        starts = run_starts(table.group)
        firsts = run_starts(table.groups.name_codes[table.group[starts]])
        counts = run_lengths(firsts, len(starts))
        rank_in_measurement = np.arange(len(starts)) - np.repeat(firsts, counts)
        if not plan.ascending:
            rank_in_measurement = np.repeat(counts, counts) - 1 - rank_in_measurement
        last = plan.soffset + plan.slimit if plan.slimit else np.iinfo(np.int64).max
        keep = (rank_in_measurement >= plan.soffset) & (rank_in_measurement < last)
        table = table.where(np.repeat(keep, run_lengths(starts, len(table))))
    if plan.limit or plan.offset:
        starts = run_starts(table.group)
        place = np.arange(len(table)) - np.repeat(starts, run_lengths(starts, len(table)))
        last = plan.offset + plan.limit if plan.limit else np.iinfo(np.int64).max
        table = table.where((place >= plan.offset) & (place < last))
    return table


def _join_calls(plan: SelectPlan, tables: list[Table]) -> tuple[Table, list[Column]]:
    """Outer-join the results of the query's function calls on GROUP BY group and timestamp."""
    if len(tables) == 1:
        return tables[0], [tables[0].columns["value"]]
    tables = align_groups(tables)
    group = np.concatenate([table.group for table in tables])
    time = np.concatenate([table.time for table in tables])
    occurrence = np.concatenate([_occurrence(table) for table in tables])
    order = np.lexsort((occurrence, time, group)) if plan.ascending else np.lexsort((occurrence, -time, -group))
    starts = run_starts(group[order], time[order], occurrence[order])
    joined = np.empty(len(order), dtype=np.int64)
    joined[order] = np.repeat(np.arange(len(starts)), run_lengths(starts, len(order)))
    heads = order[starts]
    values = []
    offset = 0
    for table in tables:
        source = np.full(len(starts), -1, dtype=np.int64)
        source[joined[offset : offset + len(table)]] = np.arange(len(table))
        values.append(take_or_missing(table.columns["value"], source))
        offset += len(table)
    no_series = np.zeros(len(starts), dtype=np.int32)
    return Table(tables[0].groups, NO_SERIES_KEYS, group[heads], time[heads], time[heads], no_series, {}), values


def _occurrence(table: Table) -> Int64s:
    """Return each row's rank among the rows with the same GROUP BY group and timestamp.

    When the results of several function calls are joined, rows of equal rank are paired.
    """
    starts = run_starts(table.group, table.time)
    return np.arange(len(table)) - np.repeat(starts, run_lengths(starts, len(table)))


def _series_block(plan: SelectPlan, rows: Table, calls: Mapping[int, Column]) -> Iterator[SeriesBlock]:
    if (size := len(rows.time)) == 0:
        return

    def lookup(leaf: Slot | FieldLeaf | TagLeaf) -> Column | None:
        assert isinstance(leaf, Slot)
        if leaf.kind == "call":
            column = calls.get(leaf.index)
        else:
            column = None if plan.refs[leaf.index].type == "unknown" else rows.columns.get(f"r{leaf.index}")
        if plan.fill == "null":
            return column
        if column is None and leaf.kind == "call" and plan.fill == "number":
            # The output for a series must not depend on whether other series or pages have values.
            kind = known_call_type(plan.calls[leaf.index])
            column = None if kind is None else Column.missing(kind, len(rows))
        if column is not None and plan.fill == "number" and plan.fill_value is not None:
            return fill_missing(column, plan.fill_value)
        if column is not None and plan.fill == "previous":
            return carry_forward(column, rows.group)
        return column

    titles, data = [plan.time_name], [Column(FieldType.INTEGER, rows.time)]
    for column in plan.columns:
        expr = column.expr
        if type(expr) is not Slot or (values := lookup(expr)) is None:
            values = to_column(evaluate(expr, lookup), size)
        titles.append(column.name)
        data.append(nan_to_missing(values))
    if size == 1 or len(rows.groups.name_codes) == 1:
        starts, group = np.zeros(1, np.int64), rows.group[:1]
    else:
        group = rows.group[starts := run_starts(rows.group)]
    yield SeriesBlock(rows.groups, group, starts, tuple(plan.dimensions), tuple(titles), tuple(data), plan.timezone)


def nan_to_missing(column: Column) -> Column:
    """Replace NaN with a missing value, because JSON cannot represent NaN."""
    if column.type is not FieldType.FLOAT or (len(column.values) == 1 and not math.isnan(column.values.item())):
        return column
    bad = np.isnan(column.values)
    if 1 not in bad.tobytes():
        return column
    return Column(column.type, column.values, ~bad if column.valid is None else column.valid & ~bad)
