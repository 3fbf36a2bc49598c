"""Partial result formats for aggregates, and the merge and finish steps for aggregates that need raw points.

A call's partial result has one of four forms:

- ``states``: aggregate states.
- ``selected_point``: one point per bucket, if the result needs more than the point's value.
- ``top_points``: the highest-ranked points in each bucket (see ``dsdbd.query.functions.selectors``).
- ``all_points``: every point, if no fixed-size state is sufficient.

Selection is associative and commutative, so the result does not depend on how rows are split across shards and nodes.
All kernels are vectorised over runs of rows, without a Python loop per point, series or bucket.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Literal

import numpy as np

from dsdbd.model.columns import Bools, Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.functions import selectors
from dsdbd.query.functions.integral import integral
from dsdbd.query.functions.selectors import MULTI_POINT_SELECTORS
from dsdbd.query.logical_plan import CallPlan, SelectPlan
from dsdbd.query.tables.groups import group_order
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import Table, sort_table
from dsdbd.system.process.query_job import checkpoint

_NUMBERS = frozenset({FieldType.FLOAT, FieldType.INTEGER})
_COMPARABLE = _NUMBERS | {FieldType.BOOLEAN}
_ALL = frozenset(FieldType)
_MIN_ROWS_TO_SORT_PER_RUN = 64
PartialForm = Literal["states", "selected_point", "top_points", "all_points"]
_MAX_ROWS_WITHOUT_NUMPY = 256
_SINGLE_POINT_SELECTORS = frozenset({"min", "max", "first", "last"})
POINT_ORDER_MATTERS = frozenset({"raw", "integral"})
"""The functions that need their points sorted by timestamp, with ties broken by series."""
KEEP_POINT_TIMES = MULTI_POINT_SELECTORS | POINT_ORDER_MATTERS
"""The functions whose result rows keep the timestamps of the points, even with GROUP BY time."""

INPUT_TYPES: dict[str, frozenset[FieldType]] = {
    **dict.fromkeys(("sum", "mean", "spread", "median", "percentile", "stddev"), _NUMBERS),
    **dict.fromkeys(("top", "bottom", "integral"), _NUMBERS),
    **dict.fromkeys(("min", "max"), _COMPARABLE),
    **dict.fromkeys(("count", "first", "last", "distinct", "count_distinct", "mode", "sample"), _ALL),
}
"""All aggregates and the field types they accept."""
SELECTORS = frozenset({"min", "max", "first", "last", "percentile"}) | MULTI_POINT_SELECTORS
"""The aggregates that select points and can therefore return the points' timestamps and other fields."""


def result_type(function: str, input_type: FieldType) -> FieldType:
    """Return the result type of an aggregate function for the given input type."""
    if function in ("count", "count_distinct"):
        return FieldType.INTEGER
    if function in ("mean", "median", "stddev", "integral"):
        return FieldType.FLOAT
    return input_type


def value_ranks(column: Column) -> Int64s:
    """Return int64 sort keys that order values as InfluxQL does (false before true, strings by code point)."""
    if column.type is FieldType.INTEGER:
        values: Int64s = column.values
        return values
    if column.type is FieldType.STRING:
        encoded = column.values.dictionary_encode()
        texts = encoded.dictionary.to_pylist()
        order = np.empty(len(texts), dtype=np.int64)
        order[sorted(range(len(texts)), key=texts.__getitem__)] = np.arange(len(texts))
        ranks: Int64s = order[encoded.indices.to_numpy(zero_copy_only=False)]
        return ranks
    distinct, inverse = np.unique(column.values, return_inverse=True)
    del distinct
    return inverse.astype(np.int64)


def partial_form(plan: SelectPlan, call: CallPlan) -> PartialForm:
    """Return the form of a call's partial result: aggregate states, selected points or all points."""
    if call.function in ("count", "sum", "mean", "spread", "stddev"):
        return "states"
    if call.function in MULTI_POINT_SELECTORS:
        return "top_points"
    if call.function in _SINGLE_POINT_SELECTORS:
        return "selected_point" if returns_point(plan) else "states"
    return "all_points"


def returns_point(plan: SelectPlan) -> bool:
    """Return True if the result needs the timestamp, other fields or tags of a selected point, not only its value."""
    return plan.selector and (bool(plan.refs) or not plan.interval_ns)


def merge(plan: SelectPlan, call: CallPlan, table: Table) -> Table:
    """Merge one function call's points from several partial results, which are concatenated in ``table``.

    The result is sorted by GROUP BY group and time bucket, and by time and series if the function needs that order.
    """
    if partial_form(plan, call) == "selected_point":
        if len(table) <= _MAX_ROWS_WITHOUT_NUMPY and len(set(groups := table.group.tolist())) == len(groups):
            return table if groups == sorted(groups) else table.take(table.group.argsort())
        table = sort_table(table)
        starts = table.starts()
        if len(starts) == len(table):
            return table
        run = np.repeat(np.arange(len(starts)), run_lengths(starts, len(table)))
        criteria = selection_criteria(call.function, table.columns["value"], table.time, table.series)
        rows, run = select_rows(np.arange(len(table)), run, criteria)
        return table.take(rows[run_starts(run)])
    if call.function in MULTI_POINT_SELECTORS:
        return selectors.merge(call, table)
    if call.function in POINT_ORDER_MATTERS or returns_point(plan):
        return sort_table(table)
    order = group_order(table.groups, table.group, table.bucket, plan.grid_ns)
    return table if order is None else table.take(order)


def finish(plan: SelectPlan, call: CallPlan, table: Table) -> Table:
    """Compute a function call's final result from its merged points, and store it in the column ``value``.

    Points chosen by a selector keep their other columns.
    """
    function = call.function
    if len(table) == 0:
        kind = result_type(function, call.ref.field_type)
        return table.with_columns({**table.columns, "value": Column.missing(kind, 0)})
    if function in MULTI_POINT_SELECTORS:
        return selectors.sort_points(call, table, value_ranks(table.columns["value"]))
    if function in _SINGLE_POINT_SELECTORS or function == "raw":
        return table
    if function == "integral":
        return integral(plan, call, table)
    if function == "median" or (function == "percentile" and not returns_point(plan)):
        return _median_or_percentile(call, table)
    return _POINT_KERNELS[function](table, call.arg)


Criterion = tuple[Callable[[Int64s], Any], bool]
"""One criterion by which a selector such as ``max`` chooses a point.

It consists of a function that returns the sort keys of given rows, and a flag that is True if the largest key wins.
"""


def selection_criteria(function: str, value: Column, time: Int64s, series: Int32s | None = None) -> list[Criterion]:
    """Return the criteria by which a selector chooses one point, in order of priority.

    Among equal values, the earliest point wins. Among equal timestamps, ``first`` and ``last`` choose the larger value,
    except that ``first`` prefers false to true, as in InfluxDB 1.x. Remaining ties go to the smallest series key.
    """

    def by_value(rows: Int64s) -> Any:
        return value.values[rows].astype(np.int8) if value.type is FieldType.BOOLEAN else value.values[rows]

    def by_rank(rows: Int64s) -> Any:
        return by_value(rows) if value.type in _COMPARABLE else value_ranks(value.take(rows))

    def by_time(rows: Int64s) -> Any:
        return time[rows]

    by_series: list[Criterion] = [] if series is None else [(lambda rows: series[rows], False)]
    if function in ("first", "last"):
        is_first = function == "first"
        return [(by_time, not is_first), (by_rank, not (is_first and value.type is FieldType.BOOLEAN)), *by_series]
    return [(by_value, function == "max"), (by_time, False), *by_series]


def select_rows(rows: Int64s, run: Int64s, criteria: Sequence[Criterion]) -> tuple[Int64s, Int64s]:
    """Select the row that best meets a selector's criteria in each set of candidate rows.

    ``run`` holds the number of the set to which each entry of ``rows`` belongs, in ascending order. Returns the
    selected rows and their set numbers. A set keeps several rows only if they tie on all criteria.
    """
    for numbers, largest_wins in criteria:
        starts = run_starts(run)
        if len(starts) == len(rows):
            break
        numbers_of_rows = numbers(rows)
        extreme = (np.maximum if largest_wins else np.minimum).reduceat(numbers_of_rows, starts)
        keep = numbers_of_rows == np.repeat(extreme, run_lengths(starts, len(rows)))
        rows, run = rows[keep], run[keep]
    return rows, run


def _sort_by_value(table: Table) -> Table:
    """Sort rows by group, bucket, value and time."""
    ranks = table.columns["value"].values
    if table.columns["value"].type is FieldType.STRING or table.columns["value"].type is FieldType.BOOLEAN:
        ranks = value_ranks(table.columns["value"])
    return table.take(np.lexsort((table.time, ranks, table.bucket, table.group)))


def _median_or_percentile(call: CallPlan, table: Table) -> Table:
    """Compute a median or percentile by sorting only the values, without identifying the selected point.

    The median of an even number of values is the mean of the two middle values.
    """
    starts = table.starts()
    lengths = run_lengths(starts, len(table))
    column = table.columns["value"]
    values = _sorted_runs(column.values, starts, lengths)
    if call.function == "percentile":
        index, inside = _nearest_rank(lengths, call.arg)
        percentile = Column(column.type, values[(starts + index)[inside]])
        return table.take(starts[inside]).with_columns({"value": percentile})
    low, high = values[starts + (lengths - 1) // 2], values[starts + lengths // 2]
    apart = high - low
    if column.type is FieldType.INTEGER:
        apart = apart.view(np.uint64)  # the difference is non-negative but may overflow int64
    middle = low.astype(np.float64) + apart / 2
    return table.take(starts).with_columns({"value": Column(FieldType.FLOAT, middle)})


def _sorted_runs(values: Any, starts: Int64s, lengths: Int64s) -> Any:
    """Sort each of the consecutive ranges of ``values`` that ``starts`` and ``lengths`` describe."""
    if len(starts) * _MIN_ROWS_TO_SORT_PER_RUN > len(values):
        return values[np.lexsort((values, np.repeat(np.arange(len(starts)), lengths)))]
    values = values.copy()
    # For long runs, sorting each one costs less than sorting all rows by run and value.
    for start, length in zip(starts.tolist(), lengths.tolist(), strict=True):
        checkpoint()
        values[start : start + length].sort()
    return values


def _nearest_rank(lengths: Int64s, percent: float) -> tuple[Int64s, Any]:
    """Return the position of a percentile in sorted lists of the given lengths, and whether it is within each list.

    The nearest-rank method is used: the rank is floor(n·p/100 + 0.5).
    """
    index = np.floor(lengths * percent / 100.0 + 0.5).astype(np.int64) - 1
    return index, (index >= 0) & (index < lengths)


def _percentile(table: Table, percent: float) -> Table:
    """Return the point at the given percentile of each time bucket, using the nearest-rank method.

    Buckets in which that rank is out of range are omitted.
    """
    ordered = _sort_by_value(table)
    starts = ordered.starts()
    index, inside = _nearest_rank(run_lengths(starts, len(ordered)), percent)
    return ordered.take((starts + index)[inside])


def _first_of_each_value(table: Table) -> Table:
    """Return the earliest row for each distinct value per group and bucket, sorted by group, bucket and value."""
    ordered = _sort_by_value(table)
    return ordered.take(run_starts(ordered.group, ordered.bucket, value_ranks(ordered.columns["value"])))


def _distinct(table: Table, _: float) -> Table:
    """Return the distinct values in order of first occurrence, breaking timestamp ties by value."""
    unique = _first_of_each_value(table)
    return unique.take(np.lexsort((value_ranks(unique.columns["value"]), unique.time, unique.bucket, unique.group)))


def _count_distinct(table: Table, _: float) -> Table:
    unique = _first_of_each_value(table)
    starts = unique.starts()
    count = Column(FieldType.INTEGER, run_lengths(starts, len(unique)))
    return unique.take(starts).with_columns({"value": count})


def _mode(table: Table, _: float) -> Table:
    """Return the most frequent value in each bucket, resolving ties as InfluxDB 1.x does.

    If every value appears once, the smallest value wins. Otherwise, the tied values are visited in ascending order, and
    a value replaces the current winner if its first point is not later than the winner's last point. For booleans, true
    wins a tie.
    """
    ordered = _sort_by_value(table)
    values = run_starts(ordered.group, ordered.bucket, value_ranks(ordered.columns["value"]))
    frequency = run_lengths(values, len(ordered))
    buckets = run_starts(ordered.group[values], ordered.bucket[values])
    highest = np.repeat(np.maximum.reduceat(frequency, buckets), run_lengths(buckets, len(values)))
    tied = np.flatnonzero(frequency == highest)
    first_rows, frequency = values[tied], frequency[tied]
    starts = run_starts(ordered.group[first_rows], ordered.bucket[first_rows])
    winners = starts
    if len(starts) == len(tied):
        pass
    elif table.columns["value"].type is FieldType.BOOLEAN:
        winners = np.append(starts[1:], len(tied)) - 1
    elif bool((frequency > 1).any()):
        winners = _resolve_mode_ties(
            starts, ordered.time[first_rows], ordered.time[first_rows + frequency - 1], frequency > 1
        )
    return ordered.take(first_rows[winners])


def _resolve_mode_ties(starts: Int64s, first_ns: Int64s, last_ns: Int64s, may: Bools) -> Int64s:
    """Choose the result of ``mode()`` among equally frequent values, and return the index of each bucket's winner.

    ``starts`` holds the first candidate of each bucket. Only candidates marked in ``may`` can replace an earlier one.
    """
    winners: list[int] = starts.tolist()
    run = np.repeat(np.arange(len(starts)), run_lengths(starts, len(may)))
    # Each step depends on the previous step. The loop is short because few values tie for the highest frequency.
    for position in np.flatnonzero(may).tolist():
        if first_ns[position] <= last_ns[winners[run[position]]]:
            winners[run[position]] = position
    return np.array(winners, dtype=np.int64)


_POINT_KERNELS: dict[str, Callable[[Table, float], Table]] = {
    "percentile": _percentile,
    "distinct": _distinct,
    "count_distinct": _count_distinct,
    "mode": _mode,
}
