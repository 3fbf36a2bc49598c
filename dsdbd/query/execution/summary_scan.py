"""Computes partial results from rows that have downsampling summaries (see ``model.summaries``).

A summary counts as a whole, in the time range and the bucket of its interval's last point. If the buckets are
shorter than the interval, it counts at the start of the interval.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import numpy as np
from msgspec.structs import replace

from dsdbd.errors import NeedsRawPoints
from dsdbd.model.columns import Column, Int64s, non_empty_columns
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk
from dsdbd.model.summaries import has_summaries, read_float_sums, read_state, stored_states
from dsdbd.model.summary_fields import interval_of
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.query.execution.aggregate_scan import TimeRange, aggregate_every_row, aggregate_rows
from dsdbd.query.execution.aggregate_state import AggregateStates, fold_states, segment_states
from dsdbd.query.execution.scan import ScannedRows
from dsdbd.query.functions.aggregates import returns_point
from dsdbd.query.logical_plan import CallPlan, MeasurementPlan, SelectPlan
from dsdbd.query.plan.subquery_scope import read_range
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.tables.column_ops import can_cast, cast_column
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
_CHANGES = frozenset({"difference", "non_negative_difference", "derivative", "non_negative_derivative"})
Reduced = tuple[AggregateStates | None, list[Table | None]]


def needs_raw_points(
    subject: str, measurement: str, advice: str = "use an aggregate such as mean, min or max directly on the field"
) -> NeedsRawPoints:
    """Return the error for a part of a query whose result on downsampled data would be misleading."""
    return NeedsRawPoints(
        f'{subject} needs raw points, but measurement "{measurement}" is downsampled in part of the time range; '
        f"query a more recent time range, or {advice}"
    )


def _summary_fields(plan: SelectPlan, measurement: MeasurementPlan, stored: Mapping[str, FieldType]) -> list[str]:
    """Return the marker fields that a plan's function calls need, given the stored fields of a measurement."""
    names = [name for field in measurement.filter_fields for name in stored_states(stored, field, ())]
    names += [name for ref in plan.refs if not ref.is_tag for name in stored_states(stored, ref.name, ())]
    for call in plan.calls:
        states = ("first", "fall", "sum") if call.function == "raw" else EXACT_FUNCTIONS.get(call.function, ())
        ages = (f"{call.function}age",) if returns_point(plan) else ()
        names += stored_states(stored, call.ref.name, (*states, *ages))
    return names


def reduce_summaries(
    plan: SelectPlan,
    measurement: MeasurementPlan,
    stored: Mapping[str, FieldType],
    reader: ShardReader,
    *,
    every_row: bool = False,
) -> Iterator[Reduced]:
    """Scan a measurement that may have summaries, and yield the partial result of each chunk. Raises RequestError.

    ``stored`` holds the fields of the measurement. ``every_row`` selects SQL semantics, where ``n`` counts all rows.
    """
    low, high = scanned = read_range(plan)
    needs_points = bool(plan.calls) and (returns_point(plan) or plan.calls[0].function == "raw")
    longer = (
        [] if needs_points or not plan.interval_ns else [key for key in stored if interval_of(key) > plan.interval_ns]
    )
    counters = list(filter(interval_of, stored)) if every_row else []
    markers = [*_summary_fields(plan, measurement, stored), *counters, *longer]
    wider = replace(measurement, filter_fields=[*measurement.filter_fields, *markers])
    fields = {ref.name for ref in (*plan.refs, *(call.ref for call in plan.calls)) if not ref.is_tag}
    high = min(high + max(map(interval_of, longer), default=0), MAX_TIME_NS)
    # The plan is checked before its filter can remove any summaries.
    for rows in ScannedRows.read(plan, wider, reader, low, high, every_row=every_row, is_filtered=False):
        chunk = rows.points
        summarized = {name for name in (*fields, *measurement.filter_fields) if has_summaries(chunk, name)}
        has_row_counts = bool(non_empty_columns({key: chunk.fields[key] for key in chunk.fields.keys() & counters}))
        if summarized or (measurement.filter_fields and has_row_counts):
            _check_supported(plan, measurement, chunk, summarized)
        passed = rows.filtered(measurement)
        passed = _at_interval_starts(passed, longer, scanned) if longer and len(passed) else passed
        if not len(passed):
            continue
        if not summarized and not has_row_counts:
            yield (aggregate_every_row(plan, passed), []) if every_row else aggregate_rows(plan, passed, scanned)
        elif needs_points:
            yield None, [_points(plan, call, passed, scanned) for call in plan.calls]
        else:
            yield _states(plan, passed, every_row=every_row), []


def _at_interval_starts(rows: ScannedRows, markers: list[str], scanned: TimeRange) -> ScannedRows:
    """Move the rows that have one of the row count ``markers`` to the start of their interval.

    This puts all series of an interval in the same short bucket. ``points`` keeps the original timestamps.
    """
    fields, time_ns = _columns(rows), rows.time_ns
    for name in fields.keys() & markers:
        valid = fields[name].valid
        time_ns = time_ns - time_ns % interval_of(name) * (True if valid is None else valid)
    points = ScanChunk(rows.points.series, rows.run_series, rows.run_starts, rows.time_ns, fields)
    moved = replace(rows, points=points, row_numbers=None, time_ns=time_ns)
    return moved.where((time_ns >= scanned[0]) & (time_ns <= scanned[1]))


def _check_supported(plan: SelectPlan, measurement: MeasurementPlan, chunk: ScanChunk, summarized: set[str]) -> None:
    if measurement.filter_fields:
        raise needs_raw_points("a function with a condition on field values", measurement.name, "remove the condition")
    for call in plan.calls:
        if call.function == "raw" and not call.transforms:  # see ``SelectPlan.by_time``
            raise needs_raw_points("a transformation over several time ranges", measurement.name)
        name = call.transforms[0].name if call.function == "raw" else call.function.removeprefix("count_")
        if name == "elapsed" or (call.function != "raw" and name not in EXACT_FUNCTIONS):
            raise needs_raw_points(f"{name}()", measurement.name)
        if (call.function == "raw") != (plan.calls[0].function == "raw"):
            raise needs_raw_points("a transformation together with an aggregate", measurement.name)
        if name != "last" and any(ref.type not in ("tag", "unknown") and ref != call.ref for ref in plan.refs):
            raise needs_raw_points(f"{name}() together with other fields of the selected point", measurement.name)
        is_float = call.ref.name in summarized and chunk.fields[call.ref.name].type is FieldType.FLOAT
        if is_float and call.ref.field_type is FieldType.INTEGER and name not in ("count", "first", "last"):
            raise needs_raw_points(f"{name}() of floats that are cast to integers", measurement.name)


def _columns(rows: ScannedRows) -> Mapping[str, Column]:
    fields, numbers = rows.points.fields, rows.row_numbers
    return fields if numbers is None else {name: column.take(numbers) for name, column in fields.items()}


def _integers(values: Int64s) -> Column:
    return Column(FieldType.INTEGER, values)


# --- aggregate states


def _states(plan: SelectPlan, rows: ScannedRows, *, every_row: bool) -> AggregateStates:
    fields, row_counts = _columns(rows), np.ones(len(rows), np.int64)
    for counts in (fields[name] for name in fields if interval_of(name) and fields[name].type is FieldType.INTEGER):
        row_counts = counts.values if counts.valid is None else np.where(counts.valid, counts.values, row_counts)
    if plan.counts_rows and (row_counts < 0).any():
        raise needs_raw_points("after DROP FIELD, count(*)", rows.points.series.measurement, "use count(field)")
    columns, is_kept = {"n": _integers(row_counts)}, np.full(len(rows), every_row)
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
        states["wraps"] = _integers(read_state(fields, name, "wraps").values * mask)
    if "time" in states:
        time_ns = rows.points.time_ns if rows.row_numbers is None else rows.points.time_ns[rows.row_numbers]
        found["time"] = time_ns - read_state(fields, name, f"{call.function}age").values
        states["value"] = cast_column(read_state(fields, name, call.function), kind)
    for state, values in found.items():
        states[state] = Column(states[state].type, np.where(mask, values, states[state].values))
    return states


# --- selected points and transformations of points


def _points(plan: SelectPlan, call: CallPlan, rows: ScannedRows, scanned: TimeRange) -> Table | None:
    """Run a selector or a transformation on the points that the summaries describe."""
    name = call.ref.name
    chunk = ScanChunk(
        rows.points.series,
        np.arange(len(rows.run_starts), dtype=np.int32),
        rows.run_starts,
        rows.time_ns,
        _columns(rows),
    )
    last = chunk.fields.get(name)
    if (
        last is None
        or not can_cast(last.type, call.ref.field_type)
        or (last.valid is not None and not last.valid.any())
    ):
        return None
    chunk = chunk if last.valid is None else chunk.where(last.valid)
    if call.function != "raw":
        earliest = np.maximum(plan.bucket_bounds(chunk.time_ns)[0], scanned[0]) if plan.interval_ns else scanned[0]
        time_ns = np.maximum(chunk.time_ns - read_state(chunk.fields, name, f"{call.function}age").values, earliest)
        value = read_state(chunk.fields, name, call.function)
        chunk = replace(chunk, time_ns=time_ns, fields={**chunk.fields, name: value})
    elif call.transforms[0].name == "cumulative_sum":
        chunk = replace(chunk, fields={name: read_state(chunk.fields, name, "sum")})
    elif call.transforms[0].name in _CHANGES:
        chunk = _with_changes(chunk, call, scanned[0], ascending=plan.ascending)
    series, group = rows.run_series[chunk.run_series], rows.run_group[chunk.run_series]
    described = ScannedRows(
        replace(chunk, run_series=series), rows.groups, None, series, group, chunk.run_starts, chunk.time_ns
    )
    return aggregate_rows(replace(plan, calls=[call]), described, scanned)[1][0]


def _with_changes(chunk: ScanChunk, call: CallPlan, min_ns: int, *, ascending: bool) -> ScanChunk:
    """Replace each summary with points that have the same total increase and decrease as the raw points.

    These are the first point, a peak if the transformation ignores decreases, and the last point.
    """
    name, last_ns = call.ref.name, chunk.time_ns
    first, age, fall, last = (
        read_state(chunk.fields, name, state).values for state in ("first", "firstage", "fall", "last")
    )
    first_ns = last_ns - age
    has_first = (age > 0) & (first_ns >= min_ns)
    has_peak = has_first & (fall > 0) & (age > 1) & call.transforms[0].name.startswith("non_negative")
    is_present = np.stack([has_first, has_peak, np.ones(len(chunk), np.bool_)], axis=1)
    time_ns = np.stack([first_ns, last_ns - 1 if ascending else first_ns + 1, last_ns], axis=1)[is_present]
    values = np.stack([first, last + fall, last], axis=1)[is_present]
    counts = is_present.sum(axis=1)
    starts = (np.cumsum(counts) - counts)[chunk.run_starts]
    return ScanChunk(chunk.series, chunk.run_series, starts, time_ns, {name: Column(chunk.fields[name].type, values)})
