"""Computes exact partial results from summaries that lie entirely within one bucket of a plan."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.summaries import read_float_sums, read_state
from dsdbd.query.execution.aggregate_scan import TimeRange, aggregate_rows
from dsdbd.query.execution.aggregate_state import AggregateStates, fold_states, segment_states
from dsdbd.query.execution.scan import ScannedRows
from dsdbd.query.functions.aggregates import returns_point
from dsdbd.query.logical_plan import CallPlan, SelectPlan
from dsdbd.query.summaries.checks import needs_raw_points
from dsdbd.query.summaries.stored_rows import row_counts
from dsdbd.query.tables.column_ops import cast_column
from dsdbd.query.tables.table import Table

EXACT_FUNCTIONS: Mapping[str, tuple[str, ...]] = {
    "count": (),
    "sum": ("sum", "wraps"),
    "mean": ("sum", "wraps"),
    "min": ("min",),
    "max": ("max",),
    "spread": ("min", "max"),
    "stddev": ("sum", "wraps", "m2"),
    "first": ("first",),
    "last": (),
}
"""The aggregates that downsampling preserves, with the states that they need."""
Reduced = tuple[AggregateStates | None, list[Table | None]]


def reduce_whole(plan: SelectPlan, rows: ScannedRows, scanned: TimeRange, *, every_row: bool) -> Reduced:
    """Return the partial result of unfiltered rows. With ``every_row``, the state ``n`` counts all raw rows."""
    if not returns_point(plan):
        return _states(plan, rows, every_row=every_row), []
    chunk, name, function = rows.points, plan.calls[0].ref.name, plan.calls[0].function
    if name in chunk.fields:
        time_ns = chunk.time_ns - read_state(chunk.fields, name, f"{function}age").values
        # The result must stay in the time range and the bucket in which the summary counts.
        earliest_ns = plan.bucket_bounds(chunk.time_ns)[0] if plan.interval_ns else scanned[0]
        time_ns = np.maximum(time_ns, np.maximum(earliest_ns, scanned[0]))
        value = replace(read_state(chunk.fields, name, function), valid=chunk.fields[name].valid)
        chunk = replace(chunk, time_ns=time_ns, fields={**chunk.fields, name: value})
    return aggregate_rows(plan, replace(rows, points=chunk, time_ns=chunk.time_ns), scanned)


def _states(plan: SelectPlan, rows: ScannedRows, *, every_row: bool) -> AggregateStates:
    fields, counts = rows.points.fields, row_counts(rows.points)
    if plan.counts_rows and (counts < 0).any():
        raise needs_raw_points("after DROP FIELD, count(*)", rows.points.series.measurement, "use count(field)")
    columns, is_kept = {"n": Column(FieldType.INTEGER, counts)}, np.full(len(rows), every_row)
    for position, call in enumerate(plan.calls):
        states = _call_states(plan, call, rows, fields)
        is_kept |= states["n"].values > 0
        columns |= {f"{position}:{name}": column for name, column in states.items()}
    bucket = plan.bucket_bounds(rows.time_ns)[0] if plan.interval_ns else np.zeros(len(rows), np.int64)
    found = AggregateStates(rows.groups, rows.repeat_per_row(rows.run_group), bucket, columns)
    found = found if is_kept.all() else found.take(np.flatnonzero(is_kept))
    return fold_states(plan.calls, found, plan.grid_ns) if len(found) else found


def _call_states(
    plan: SelectPlan, call: CallPlan, rows: ScannedRows, fields: Mapping[str, Column]
) -> dict[str, Column]:
    """Return a call's aggregate states for each row."""
    name, kind, last = call.ref.name, call.ref.field_type, rows.column(call.ref, cast=not call.any_type)
    low, high = plan.call_range(call)
    mask = (rows.time_ns >= low) & (rows.time_ns <= high) & (True if last.valid is None else last.valid)
    # These states treat each row as one point. They remain in effect for the rows that do not count.
    states = segment_states(call, Column(last.type, last.values), mask, np.arange(len(rows)), rows.time_ns)
    if name not in fields or call.ref.is_tag or not mask.any():
        return states
    stored = {"n": "count", "low": "min", "high": "max", "m2": "m2", "sum": "sum"}
    found = {state: read_state(fields, name, stored[state]).values for state in states.keys() & stored.keys()}
    if "sum" in states and states["sum"].type is FieldType.FLOAT:
        found["sum"] = read_float_sums(fields, name)
    elif call.function == "mean":
        states["wraps"] = Column(FieldType.INTEGER, read_state(fields, name, "wraps").values * mask)
    if "time" in states:
        found["time"] = rows.points.time_ns - read_state(fields, name, f"{call.function}age").values
        states["value"] = cast_column(read_state(fields, name, call.function), kind)
    for state, values in found.items():
        states[state] = Column(states[state].type, np.where(mask, values, states[state].values))
    return states
