"""Scans a measurement that has summaries, and replaces those that a plan cannot use whole with estimated points."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np
from msgspec.structs import replace

from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import is_marker
from dsdbd.model.scan import Edge, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.summaries import has_summaries
from dsdbd.model.summary_fields import interval_of, intervals_in, may_have_summaries
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.query.execution.aggregate_scan import aggregate_every_row, aggregate_rows
from dsdbd.query.execution.scan import ScannedRows, row_limit
from dsdbd.query.execution.whole_summaries import EXACT_FUNCTIONS, Reduced, reduce_whole
from dsdbd.query.functions.aggregates import returns_point
from dsdbd.query.logical_plan import CallPlan, MeasurementPlan, SelectPlan, Shape, predicate_from_wire
from dsdbd.query.plan.subqueries import NestedPlan
from dsdbd.query.plan.subquery_scope import read_range
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.summaries.checks import check_reading, check_requirements, needs_raw_points
from dsdbd.query.summaries.conditions import undecided
from dsdbd.query.summaries.demands import AVERAGES, EXTREMES, READINGS, shape_for
from dsdbd.query.summaries.field import ALL_STATES, FieldSummaries
from dsdbd.query.summaries.influxql import bucket_length, demands_of, is_copy, selects_newest_row
from dsdbd.query.summaries.points import AREA_PREFIX, RowRules, estimate_points
from dsdbd.query.summaries.stored_rows import row_ages, row_counts, scan_overlapping, state_fields
from dsdbd.query.tables.groups import group_series


def _real_shape(bucket_ns: int) -> Shape:
    return Shape(real=True, states_ns=1, times="value", bucket_ns=bucket_ns)


class SummaryScan:
    """Reads one measurement for one plan. Methods raise RequestError.

    ``stored`` holds the measurement's fields. ``every_row`` selects SQL semantics, where rows without any of the plan's
    fields count too. ``is_aggregate`` is true if the result consists of aggregate states even without calls.
    """

    def __init__(
        self,
        plan: SelectPlan,
        measurement: MeasurementPlan,
        stored: Mapping[str, FieldType],
        *,
        every_row: bool = False,
        is_aggregate: bool = False,
    ) -> None:
        self._plan, self._measurement, self._stored, self._every_row = plan, measurement, stored, every_row
        self._demands, self._times = plan.demands or demands_of(NestedPlan(plan)), read_range(plan)
        self._is_aggregate = is_aggregate or bool(plan.calls)
        listed = {ref.name for ref in plan.refs if ref.type not in ("tag", "unknown")}
        called = {call.ref.name for call in plan.calls if call.ref.type not in ("tag", "unknown")}
        self._fields = listed | called | set(measurement.filter_fields)
        self._row_fields = self._fields | {name for name in stored if every_row and not is_marker(name)}
        real = {plan.refs[at] for at in plan.real_refs if plan.refs[at].name in self._demands.readings}
        self._selects_rows = self._demands.reads_points and not self._is_aggregate and not real
        self._selects_readings = self._demands.reads_points and bool(real)
        if plan.calls and returns_point(plan):
            self._selects_rows = plan.calls[0].function in READINGS and self._is_real(plan.calls[0])
        self._outputs = {name: (name, Shape(totals=True)) for name in measurement.filter_fields}
        shown = self._fields if self._demands.filters_states and not self._is_aggregate else listed
        self._outputs |= {name: (name, self._column_shape(name)) for name in shown}
        self._outputs |= {ref.real.name: (ref.name, _real_shape(self._demands.readings[ref.name])) for ref in real}
        self._estimating = replace(plan, calls=[self._with_output(call, called) for call in plan.calls])
        functions = {call.function for call in plan.calls}
        if self._is_aggregate:
            is_plain = listed <= called or functions == {"last"}
            self._uses_whole = is_plain and functions <= EXACT_FUNCTIONS.keys()
            self._is_exact = is_plain and functions <= {*EXACT_FUNCTIONS, "integral"}
        else:
            self._uses_whole = self._is_exact = selects_newest_row(plan) or self._demands.reads_last_points
        ranges = {self._times, *map(plan.call_range, plan.calls)}
        needs_only_last = functions == {"last"} if self._is_aggregate else self._uses_whole and not is_copy(plan)
        self._bounds = {high + 1 for _, high in ranges} | {low for low, _ in ranges if not needs_only_last}
        """The timestamps before which a summary must be divided."""
        # The review and the read can go to different owners, and 0.4.0 rejects queries only in the review.
        is_like_0_4_0 = not (self._demands.reads_real or self._demands.reads_stored or is_copy(plan))
        is_reading = is_like_0_4_0 and bool(self._fields) and functions <= READINGS and not plan.interval_ns
        ends = {"first": self._times[0], "last": self._times[1] + 1}
        selectors = {"last"} if needs_only_last else functions
        self._reading_bounds = {ends[one] for one in selectors} if is_reading else set()
        """The time bounds at which an owner that runs 0.4.0 would estimate a single point."""
        is_related = self._demands.combines_rows or any(len(one.fields) > 1 for one in self._demands.requirements)
        is_combined = is_related and not self._is_aggregate and not self._uses_whole
        is_joined = (every_row or len(self._fields) > 1) and (bool(measurement.filter_fields) or is_combined)
        self._joins_fields = is_joined and not is_copy(plan)
        self._needs_same_points = self._joins_fields and (
            self._is_aggregate or self._demands.combines_rows or is_like_0_4_0
        )
        self._checks_all = bool(self._demands.requirements or measurement.filter_fields) or is_joined
        self._grouped: tuple[SeriesSet, Any, Any] | None = None

    def _is_real(self, call: CallPlan) -> bool:
        """Return False if another function reads a call's buckets, so that they must not be empty."""
        demands, interval_ns = self._demands, self._plan.interval_ns
        if demands.computes_with(call.ref.name, interval_ns) and not (call.is_real and demands.reads_real):
            return False
        return not interval_ns or (demands.reads_real and not call.transforms)

    def _column_shape(self, name: str) -> Shape:
        """Return the shape of a field that the plan reads without a call."""
        shape = Shape() if self._plan.calls else self._demands.shapes.get(name, Shape())
        if not self._selects_rows:
            return shape
        return _real_shape(shape.ends_ns % MAX_TIME_NS)

    def _call_shape(self, call: CallPlan) -> Shape:
        plan, transformation = self._plan, call.transforms[0].name if call.transforms else ""
        bucket_ns = self._demands.bucket_ns or bucket_length(plan)
        if call.function in READINGS and self._is_real(call):
            return _real_shape(0 if returns_point(plan) else bucket_ns)
        if call.function == "raw" and transformation.startswith("non_negative"):
            return Shape(increase="fall")
        shape = shape_for(call.function, bucket_ns)
        if not self._demands.reads_real:
            return shape
        if call.function in (*READINGS, *EXTREMES) or (call.function == "raw" and transformation != "cumulative_sum"):
            return replace(shape, states_ns=1)
        # SQL also takes its sums from the states of a mean.
        has_totals = self._every_row and self._demands.shapes.get(call.ref.name, Shape()).totals
        is_shown = call.function in AVERAGES and call.ref.name not in self._demands.derived and not has_totals
        return replace(shape, states_ns=bucket_ns) if is_shown else shape

    def _with_output(self, call: CallPlan, called: set[str]) -> CallPlan:
        """Make a call read a column of estimated points that has the shape for its function."""
        name, shape = call.ref.name, self._call_shape(call)
        if call.ref.is_tag or name not in called:
            return call
        key = name if returns_point(self._plan) else f"{name}\n{shape}"
        self._outputs[key] = name, shape
        return replace(call, ref=replace(call.ref, name=key))

    def rows(self, reader: ShardReader) -> Iterator[ScannedRows]:
        """Yield the rows of a plan without aggregates."""
        return (rows for rows, _ in self._read(reader))

    def reduce(self, reader: ShardReader) -> Iterator[Reduced]:
        """Yield the partial results of a plan with aggregates."""
        if self._plan.demands is None and self._checks_all:
            self.review(reader)  # The coordinator has not requested a review.
        for rows, is_whole in self._read(reader):
            if is_whole:
                yield reduce_whole(self._plan, rows, self._times, every_row=self._every_row)
            elif self._every_row:
                yield aggregate_every_row(self._estimating, rows), []
            else:
                yield aggregate_rows(self._estimating, rows, self._times)

    def review(self, reader: ShardReader, *, is_estimate: bool = False) -> bool:
        """Return True if the result is an estimate, which ``is_estimate`` states for the readers so far.

        Raises NeedsRawPoints if the estimate would be misleading.
        """
        if not may_have_summaries(reader.summary(self._measurement.name).fields):
            return is_estimate
        for bound_ns in self._reading_bounds:
            if bound_ns <= MAX_TIME_NS and reader.between(bound_ns - 1, bound_ns) is not None:
                for chunk in self._scan(reader, ALL_STATES, None, (bound_ns, bound_ns)):
                    check_reading(chunk, self._summaries(chunk), bound_ns, is_start=bound_ns == self._times[0])
        if not self._checks_all and (is_estimate or (self._is_exact and self._is_aligned(reader))):
            return is_estimate
        for stored in self._scan(reader, ALL_STATES if self._checks_all else (), None):
            if self._needs_same_points:
                self._require_same_points(stored)
            elif self._joins_fields:  # In a later summary than those of 0.3.0, other points are those of a new field.
                are_later = np.any([one.has_details for one in self._summaries(stored).values()], axis=0)
                if are_later.any():
                    self._require_same_points(stored.where(are_later))
            is_summary = row_ages(stored) > 0
            if not is_summary.any() or (found := self._candidates(stored.where(is_summary))) is None:
                continue
            chunk, is_whole = found
            check_requirements(self._demands, chunk, self._summaries(chunk), self._rows(chunk).matches)
            is_estimate = is_estimate or not (self._is_exact and is_whole.all())
            if is_estimate and not self._checks_all:
                break
        return is_estimate

    def _read(self, reader: ShardReader) -> Iterator[tuple[ScannedRows, bool]]:
        """Yield the rows that pass the filter, and whether they are whole summaries instead of points."""
        plan, states = self._plan, list(ALL_STATES)
        if self._uses_whole and not self._measurement.filter_fields and self._is_aligned(reader):
            states = [state for call in plan.calls for state in EXACT_FUNCTIONS[call.function]]
            states += [f"{plan.calls[0].function}age"] if returns_point(plan) else []
        for stored in self._scan(reader, states, row_limit(plan, self._measurement, reader, self._fields)):
            if (found := self._candidates(stored)) is None:
                continue
            chunk, is_whole = found
            self._check_values(chunk)
            is_whole &= self._uses_whole & ((row_ages(chunk) > 0) | (row_counts(chunk) != 1))
            if is_whole.any():
                yield self._rows(chunk.where(is_whole)), True
            if is_whole.all():
                continue
            yield from ((self._rows(points), False) for points in self._estimate(chunk.where(~is_whole)))
            if plan.counts_rows:
                self._require_same_points(chunk.where(~is_whole))

    def _estimate(self, chunk: ScanChunk) -> Iterator[ScanChunk]:
        """Yield the points that pass the filter."""
        condition, keeps_rows = self._measurement.filter, self._is_aggregate or self._demands.combines_rows
        rules = RowRules(
            self._every_row,
            "any" if self._selects_rows else "real" if self._selects_readings else "" if keeps_rows else "all",
            None if condition is None else lambda points: self._rows(points).matches(condition),
            self._demands.bounds_ns,
        )
        if self._joins_fields and not keeps_rows and (are_apart := self._have_other_points(chunk)).any():
            # Estimates of these fields would not share their rows, but the stored points do.
            stored = replace(chunk, fields={key: chunk.fields[key] for key in chunk.fields.keys() & self._fields})
            yield from estimate_points(stored.where(are_apart), self._outputs, self._times, rules)
            if are_apart.all():
                return
            chunk = chunk.where(~are_apart)
        yield from estimate_points(chunk, self._outputs, self._times, rules)

    def _scan(
        self, reader: ShardReader, states: Sequence[str], edge: Edge | None, times: tuple[int, int] | None = None
    ) -> Iterator[ScanChunk]:
        # A row that has only a row count would use up the limit.
        counters = [] if edge is not None and not self._every_row else list(filter(interval_of, self._stored))
        if counters and "area" in states and any(shape.times for _, shape in self._outputs.values()):
            counters += [name for name in self._stored if name.startswith(AREA_PREFIX)]  # Signs of irregular times.
        request = ScanRequest(
            measurement=self._measurement.name,
            predicate=predicate_from_wire(self._measurement.predicate),
            min_ns=(times or self._times)[0],
            max_ns=(times or self._times)[1],
            fields=sorted({*self._row_fields, *counters, *state_fields(self._stored, self._fields, states)}),
            edge=edge,
        )
        for chunk in scan_overlapping(reader, request, self._stored):
            masks = [chunk.fields[name].valid for name in chunk.fields.keys() & self._row_fields]
            if any(mask is None for mask in masks):
                yield chunk
            elif (has_value := np.any([*masks, (row_counts(chunk) < 0) & self._plan.counts_rows], axis=0)).any():
                yield chunk.where(has_value)

    def _is_aligned(self, reader: ShardReader) -> bool:
        """Return True if no time bound and no bucket boundary can divide a summary."""
        plan = self._plan
        edges = [plan.grid_ns, plan.offset_ns] if self._is_aggregate else []
        edges += [edge for edge in self._bounds if reader.between(edge, edge) is not None]
        return not self._demands.zones and not any(edge % one for one in intervals_in(self._stored) for edge in edges)

    def _candidates(self, chunk: ScanChunk) -> tuple[ScanChunk, Any] | None:
        """Return the rows in which a point may pass the filter, and a mask of those that nothing divides."""
        plan, demands, condition = self._plan, self._demands, self._measurement.filter
        last_ns, first_ns = chunk.time_ns, chunk.time_ns - row_ages(chunk)
        is_whole = np.ones(len(chunk), np.bool_)
        if (first_ns != last_ns).any():
            for edge in self._bounds:
                is_whole &= (first_ns >= edge) | (last_ns < edge)
            local = [replace(plan, interval_ns=demands.bucket_ns, timezone=zone) for zone in demands.zones]
            for grouped in (local or [plan]) if plan.interval_ns and self._is_aggregate else ():
                is_whole &= grouped.bucket_bounds(first_ns)[0] == grouped.bucket_bounds(last_ns)[0]
        if condition is None:
            return chunk, is_whole
        holds = self._rows(chunk).matches
        varies, _ = undecided(condition, self._summaries(chunk), holds)
        is_kept = varies | holds(condition)
        return (chunk.where(is_kept), (is_whole & ~varies)[is_kept]) if is_kept.any() else None

    def _summaries(self, chunk: ScanChunk) -> dict[str, FieldSummaries]:
        return {name: FieldSummaries(chunk.fields, name) for name in chunk.fields.keys() & self._fields}

    def _rows(self, chunk: ScanChunk) -> ScannedRows:
        if self._grouped is None or self._grouped[0] is not chunk.series:
            self._grouped = chunk.series, *group_series(chunk.series, self._plan.dimensions)
        _, groups, group = self._grouped
        runs = chunk.run_series
        return ScannedRows(chunk, groups, None, runs, group[runs], chunk.run_starts, chunk.time_ns)

    def _check_values(self, chunk: ScanChunk) -> None:
        summarized = {name for name in self._fields if has_summaries(chunk, name)}
        for call in self._plan.calls:
            if call.ref.name not in summarized or call.function in ("count", "first", "last"):
                continue
            if call.ref.field_type is FieldType.INTEGER and chunk.fields[call.ref.name].type is FieldType.FLOAT:
                raise needs_raw_points("a function of floats that are cast to integers", self._measurement.name)

    def _have_other_points(self, chunk: ScanChunk) -> Any:
        """Return a mask of the summaries of version 0.3.0 whose fields were not all present in the same points."""
        counts = row_counts(chunk)
        return np.any([counts < 1, *(one.counts != counts * one.valid for one in self._summaries(chunk).values())], 0)

    def _require_same_points(self, chunk: ScanChunk) -> None:
        if self._have_other_points(chunk).any():
            raise needs_raw_points("combining fields that are missing from some points", self._measurement.name)
