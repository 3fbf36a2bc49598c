"""Aggregate states: one row per group and time bucket, with numeric columns for each call.

A state is the minimal set of numbers that can be merged and from which the final value can be computed: ``n`` (the
number of values), ``sum``, ``wraps`` (the overflow count of an integer sum for a mean; see ``wide_sums``), ``low``,
``high``, ``m2`` (the sum of squared deviations from the mean), or the ``time`` and ``value`` of the first or last
point.

Merging is associative and commutative, so the result does not depend on how rows are split across chunks, shards and
nodes. Deviations are merged as in Chan, Golub, LeVeque, "Updating formulae and a pairwise algorithm for computing
sample variances" (1979).

A column name consists of the call's index and the state name, such as ``3:sum``. The column ``n`` counts rows and is
shared by all calls that have a value in every row. Any other call has a separate count, such as ``3:n``.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from operator import attrgetter
from typing import Any

import msgspec
import numpy as np

from dsdbd.model.columns import Bools, Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.execution.kernel import IS_COMPILED, compiled_buckets
from dsdbd.query.functions import wide_sums
from dsdbd.query.functions.aggregates import select_rows, selection_criteria
from dsdbd.query.logical_plan import CallPlan
from dsdbd.query.tables.column_ops import concat, take_or_missing
from dsdbd.query.tables.groups import GroupSet, group_order, merge_groups
from dsdbd.query.tables.sorting import run_lengths, run_starts

_EDGES = frozenset({"first", "last"})
_FOLDS: dict[str, Any] = {"n": np.add, "sum": np.add, "low": np.minimum, "high": np.maximum}
_VALUE_BYTES = attrgetter("values.nbytes")


class AggregateStates(msgspec.Struct, frozen=True):
    """Aggregate states with one row per group and time bucket.

    ``group`` (int32) holds each row's index into ``groups``, ``bucket`` (int64) the start of its time bucket, and
    ``columns`` the states.
    """

    groups: GroupSet
    group: Int32s
    bucket: Int64s
    columns: Mapping[str, Column]

    def __len__(self) -> int:
        return len(self.group)

    def size_bytes(self) -> int:
        """Return the memory used by the rows, in bytes."""
        state_bytes: int = sum(map(_VALUE_BYTES, self.columns.values()))
        return self.group.nbytes + self.bucket.nbytes + state_bytes

    def take(self, rows: Int64s) -> AggregateStates:
        """Return the rows at the given indices, in that order."""
        columns = {name: column.take(rows) for name, column in self.columns.items()}
        return AggregateStates(self.groups, self.group[rows], self.bucket[rows], columns)

    def counts(self, position: int) -> Int64s:
        """Return the number of values in each group and time bucket for the function call at index ``position``."""
        own = self.columns.get(f"{position}:n")
        counts: Int64s = (self.columns["n"] if own is None else own).values
        return counts


def state_names(calls: Sequence[CallPlan]) -> set[str]:
    """Return the names of the aggregate state columns that the given function calls always require."""
    needed = {"sum": ["sum"], "mean": ["sum"], "stddev": ["sum", "m2"], "spread": ["low", "high"]}
    names = {f"{at}:{name}" for at, call in enumerate(calls) for name in needed.get(call.function, ())}
    return names | {"n"}


def segment_states(
    call: CallPlan, column: Column, mask: Bools | None, starts: Int64s, time_ns: Int64s
) -> dict[str, Column]:
    """Compute the aggregate states of one function call, such as the sum for ``mean``, for each segment of rows.

    ``starts`` holds the first row of each segment. Segments are contiguous, non-empty and sorted by time. ``mask``
    marks the rows that have a value, or is None if all rows do. The result is keyed by state name, without the call's
    index as a prefix.
    """
    states: dict[str, Column] = {}
    if mask is not None:
        states["n"] = _integer_column(np.add.reduceat(mask, starts, dtype=np.int64))
    function, kind, values = call.function, column.type, column.values
    if function in ("sum", "mean"):
        values = values if mask is None else np.where(mask, values, values.dtype.type(0))
        states["sum"] = Column(kind, np.add.reduceat(values, starts))
        if function == "mean" and kind is FieldType.INTEGER and wide_sums.may_wrap(values, len(values)):
            states["wraps"] = _wraps(states["sum"], values.astype(np.float64), starts)
    elif function == "stddev":
        states["sum"], states["m2"] = _deviation_states(values.astype(np.float64, copy=False), mask, starts)
    if function in ("min", "spread"):
        states["low"] = Column(
            kind, np.minimum.reduceat(_replace_missing_by_neutral(values, mask, lowest=False), starts)
        )
    if function in ("max", "spread"):
        states["high"] = Column(
            kind, np.maximum.reduceat(_replace_missing_by_neutral(values, mask, lowest=True), starts)
        )
    if function in _EDGES:
        edges = edge_rows(function, mask, starts, len(time_ns))
        states["time"] = Column(FieldType.INTEGER, time_ns[np.maximum(edges, 0)])
        states["value"] = take_or_missing(column, edges)
    return states


def edge_rows(function: str, mask: Bools | None, starts: Int64s, size: int) -> Int64s:
    """Return the row that ``first`` or ``last`` selects in each range of rows, or -1 for a range without values.

    ``starts`` holds the first row of each range.
    """
    if mask is None:
        return starts if function == "first" else starts + run_lengths(starts, size) - 1
    rows = np.flatnonzero(mask)
    segment = np.searchsorted(starts, rows, side="right") - 1
    heads = run_starts(segment)
    edges = np.full(len(starts), -1, dtype=np.int64)
    edges[segment[heads]] = rows[heads if function == "first" else heads + run_lengths(heads, len(rows)) - 1]
    return edges


def _wraps(total: Column, values: Any, starts: Int64s) -> Column:
    return _integer_column(wide_sums.missing_multiples(total.values, np.add.reduceat(values, starts)))


def _integer_column(values: Any) -> Column:
    return Column(FieldType.INTEGER, values)


def _replace_missing_by_neutral(values: Any, mask: Bools | None, *, lowest: bool) -> Any:
    """Replace missing values with the lowest possible value if ``lowest`` is set, otherwise with the highest.

    The replacement values do not affect a maximum or a minimum, respectively.
    """
    if mask is None:
        return values
    if values.dtype == np.bool_:
        return np.where(mask, values, not lowest)
    if values.dtype == np.float64:
        return np.where(mask, values, -np.inf if lowest else np.inf)
    bounds = np.iinfo(np.int64)
    return np.where(mask, values, np.int64(bounds.min if lowest else bounds.max))


def _deviation_states(values: Any, mask: Bools | None, starts: Int64s) -> tuple[Column, Column]:
    lengths = run_lengths(starts, len(values))
    counts = lengths if mask is None else np.add.reduceat(mask, starts, dtype=np.int64)
    values = values if mask is None else np.where(mask, values, 0.0)
    total = np.add.reduceat(values, starts)
    distance = values - np.repeat(total / np.maximum(counts, 1), lengths)
    if mask is not None:
        distance = np.where(mask, distance, 0.0)
    return Column(FieldType.FLOAT, total), Column(FieldType.FLOAT, np.add.reduceat(distance * distance, starts))


def concat_states(parts: Sequence[AggregateStates]) -> AggregateStates:
    """Concatenate one or more sets of aggregate states that were computed for the same function calls."""
    if len(parts) == 1:
        return parts[0]
    groups, maps = merge_groups([part.groups for part in parts])
    names = {name: None for part in parts for name in part.columns}
    columns = {name: concat([_state_of(part, name) for part in parts]) for name in names}
    group = np.concatenate([places[part.group] for places, part in zip(maps, parts, strict=True)])
    return AggregateStates(groups, group, np.concatenate([part.bucket for part in parts]), columns)


def _state_of(part: AggregateStates, name: str) -> Column:
    """Return the aggregate state column ``name`` of ``part``.

    If the column is absent, a per-call count defaults to the row count, and an overflow count (``wraps``) defaults to
    0.
    """
    if name.endswith(":wraps") and name not in part.columns:
        return _integer_column(np.zeros(len(part), dtype=np.int64))
    return part.columns.get(name, part.columns["n"])


def fold_states(calls: Sequence[CallPlan], states: AggregateStates, interval_ns: int) -> AggregateStates:
    """Merge aggregate states that have the same GROUP BY group and time bucket, and sort the result by both."""
    order = group_order(states.groups, states.group, states.bucket, interval_ns)
    if order is not None:
        states = states.take(order)
    starts = run_starts(states.group, states.bucket)
    if len(starts) == len(states):
        return states
    columns: dict[str, Column] = {}
    for name, column in states.columns.items():
        state = name.rpartition(":")[2]
        if state in _FOLDS:
            columns[name] = Column(column.type, _FOLDS[state].reduceat(column.values, starts))
    for position, call in enumerate(calls):
        if call.function == "mean":
            columns |= _fold_wraps(states, columns, position, starts)
        elif call.function == "stddev" and f"{position}:m2" in states.columns:
            columns[f"{position}:m2"] = _fold_deviations(states, columns, position, starts)
        elif call.function in _EDGES and f"{position}:time" in states.columns:
            columns |= _fold_edges(call, states, position, starts)
    return AggregateStates(states.groups, states.group[starts], states.bucket[starts], columns)


def _fold_wraps(
    states: AggregateStates, columns: Mapping[str, Column], position: int, starts: Int64s
) -> dict[str, Column]:
    own, total, name = states.columns[f"{position}:sum"], columns[f"{position}:sum"], f"{position}:wraps"
    if own.type is not FieldType.INTEGER:
        return {}
    values = own.values.astype(np.float64)
    if name in states.columns:
        values = values + states.columns[name].values * 2.0**64
    elif not wide_sums.may_wrap(own.values, len(states)):
        return {}
    return {name: _wraps(total, values, starts)}


def _fold_deviations(states: AggregateStates, columns: Mapping[str, Column], position: int, starts: Int64s) -> Column:
    lengths = run_lengths(starts, len(states))
    counts = states.counts(position)
    totals = np.maximum(np.add.reduceat(counts, starts), 1)
    mean = np.repeat(columns[f"{position}:sum"].values / totals, lengths)
    apart = states.columns[f"{position}:sum"].values / np.maximum(counts, 1) - mean
    spread = states.columns[f"{position}:m2"].values + counts * apart * apart
    return Column(FieldType.FLOAT, np.add.reduceat(spread, starts))


def _fold_edges(call: CallPlan, states: AggregateStates, position: int, starts: Int64s) -> dict[str, Column]:
    time, value = states.columns[f"{position}:time"], states.columns[f"{position}:value"]
    rows = np.flatnonzero(states.counts(position))
    run = np.searchsorted(starts, rows, side="right") - 1
    winners, run_of = select_rows(rows, run, selection_criteria(call.function, value, time.values)[:2])
    heads = run_starts(run_of)
    edges = np.full(len(starts), -1, dtype=np.int64)
    edges[run_of[heads]] = winners[heads]
    return {
        f"{position}:time": _integer_column(time.values[np.maximum(edges, 0)]),
        f"{position}:value": take_or_missing(value, edges),
    }


def final_values(call: CallPlan, position: int, states: AggregateStates) -> Column:
    """Compute an aggregate function's final value for each group and time bucket from its merged states.

    The value is missing if the function aggregated no values.
    """
    counts, valid = states.columns["n"].values, None
    if f"{position}:n" in states.columns:
        counts = states.counts(position)
        present = counts > 0
        valid = None if bool(present.all()) else present

    def state(name: str) -> Any:
        return states.columns[f"{position}:{name}"].values

    match call.function:
        case "count":
            return Column(FieldType.INTEGER, counts, valid)
        case "sum":
            return Column(call.ref.field_type, state("sum"), valid)
        case "mean":
            sums, wraps = states.columns[f"{position}:sum"], states.columns.get(f"{position}:wraps")
            if IS_COMPILED and wraps is None and (means := compiled_buckets.means(sums, counts)) is not None:
                return Column(FieldType.FLOAT, means, valid)
            counts = counts if valid is None else np.maximum(counts, 1)
            if sums.type is not FieldType.INTEGER:
                return Column(FieldType.FLOAT, sums.values / counts, valid)
            means = wide_sums.means(state("sum"), None if wraps is None else wraps.values, counts)
            return Column(FieldType.FLOAT, means, valid)
        case "min":
            return Column(call.ref.field_type, state("low"), valid)
        case "max":
            return Column(call.ref.field_type, state("high"), valid)
        case "spread":
            with np.errstate(invalid="ignore"):
                return Column(call.ref.field_type, state("high") - state("low"), valid)
        case "stddev":
            with np.errstate(invalid="ignore", divide="ignore"):
                return Column(FieldType.FLOAT, np.sqrt(state("m2") / (counts - 1)), valid)
    value = states.columns[f"{position}:value"]
    return Column(value.type, value.values, valid)
