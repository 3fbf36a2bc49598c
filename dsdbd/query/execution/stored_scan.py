"""Scans a measurement that has summaries without estimating points, for the read option ``downsampled=stored``.

A summary is read as its last point. In an aggregate, it counts as a whole in the time range and the bucket of that
point, or at the start of its interval if the buckets are shorter than the interval.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Column
from dsdbd.model.scan import ScanChunk
from dsdbd.model.summaries import read_state
from dsdbd.model.summary_fields import interval_of, intervals_in
from dsdbd.query.execution.aggregate_scan import aggregate_every_row, aggregate_rows
from dsdbd.query.execution.scan import ScannedRows, row_limit
from dsdbd.query.execution.summary_scan import SummaryScan
from dsdbd.query.execution.whole_summaries import EXACT_FUNCTIONS, Reduced, reduce_whole
from dsdbd.query.functions.aggregates import returns_point
from dsdbd.query.logical_plan import CallPlan, SelectPlan
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.summaries.checks import needs_raw_points
from dsdbd.query.summaries.conditions import undecided
from dsdbd.query.summaries.demands import READINGS
from dsdbd.query.summaries.field import ALL_STATES
from dsdbd.query.summaries.influxql import is_copy
from dsdbd.query.summaries.stored_rows import interval_end, row_ages, row_counts


class StoredScan(SummaryScan):
    """Reads one measurement for a plan whose demands have ``reads_stored``. Methods raise RequestError."""

    def rows(self, reader: ShardReader) -> Iterator[ScannedRows]:
        """Yield the rows of a plan without aggregates."""
        for chunk in self._scan(reader, (), row_limit(self._plan, self._measurement, reader, self._fields)):
            if len(rows := self._passed(chunk)):
                yield rows

    def reduce(self, reader: ShardReader) -> Iterator[Reduced]:
        """Yield the partial results of a plan with aggregates."""
        plan = self._plan
        has_short_buckets = self._uses_whole and plan.interval_ns and not returns_point(plan)
        longer = [one for one in intervals_in(self._stored) if has_short_buckets and one > plan.interval_ns]
        for chunk in self._scan(reader, ALL_STATES, None, (self._times[0], interval_end(self._times[1], longer))):
            self._check_values(chunk)
            is_summary = (row_ages(chunk) > 0) | (row_counts(chunk) != 1)
            if not is_summary.all() and len(raw := self._passed(chunk.where(~is_summary))):
                is_sql = self._every_row
                yield (aggregate_every_row(plan, raw), []) if is_sql else aggregate_rows(plan, raw, self._times)
            if is_summary.any() and (found := self._candidates(chunk.where(is_summary))) is not None:
                yield from self._reduce_summaries(found[0], longer)

    def review(self, reader: ShardReader, *, is_estimate: bool = False) -> bool:
        """Return True if the result differs from that of the raw points. Raises NeedsRawPoints."""
        if self._is_aggregate or (self._demands.combines_rows and not self._demands.reads_last_points):
            is_changed = super().review(reader)
            if (is_changed and not self._uses_whole) or self._measurement.filter_fields or not self._is_exact_whole():
                for chunk in self._scan(reader, ALL_STATES, None):
                    if (is_summary := row_ages(chunk) > 0).any():
                        self._check_supported(chunk.where(is_summary))
            return is_estimate or is_changed or (self._has_short_buckets() and self._has_summaries(reader))
        if self._uses_whole and not self._measurement.filter_fields and self._is_aligned(reader):
            return is_estimate
        return is_estimate or self._has_summaries(reader)

    def _is_exact_whole(self) -> bool:
        return self._is_aggregate and self._uses_whole

    def _has_short_buckets(self) -> bool:
        return 0 < self._plan.interval_ns < max(intervals_in(self._stored), default=0)

    def _has_summaries(self, reader: ShardReader) -> bool:
        return any(row_ages(chunk).any() for chunk in self._scan(reader, (), None))

    def _check_supported(self, summaries: ScanChunk) -> None:
        """Reject an aggregate that would see only the last point of each summary."""
        if (found := self._candidates(summaries)) is None:
            return
        condition, calls, name = self._measurement.filter, self._plan.calls, self._measurement.name
        advice = "remove the read option downsampled=stored"
        if condition is not None and undecided(condition, self._summaries(found[0]))[0].any():
            raise needs_raw_points("an aggregate with this condition on values", name, advice)
        if self._is_exact_whole():
            return
        if not calls or any(call.function != "raw" for call in calls):
            other = next((call.function for call in calls if call.function not in (*EXACT_FUNCTIONS, "raw")), "")
            raise needs_raw_points(f"{other.removeprefix('count_')}()" if other else "this aggregate", name, advice)
        for function in map(_transformation, calls):
            if function in ("", "elapsed") or (self._demands.combines_rows and not function.endswith("difference")):
                raise needs_raw_points("this transformation", name, advice)

    def _passed(self, chunk: ScanChunk) -> ScannedRows:
        """Return the stored rows that are in the time range and pass the filter."""
        rows, condition = self._rows(chunk), self._measurement.filter
        is_inside = chunk.time_ns <= self._times[1]
        return rows.where(is_inside if condition is None else is_inside & rows.matches(condition))

    def _reduce_summaries(self, chunk: ScanChunk, longer: list[int]) -> Iterator[Reduced]:
        plan, (low, high), time_ns = self._plan, self._times, chunk.time_ns
        for name, counts in chunk.fields.items():
            if (interval_ns := interval_of(name)) in longer:
                time_ns = time_ns - time_ns % interval_ns * (True if counts.valid is None else counts.valid)
        if not (is_inside := (time_ns >= low) & (time_ns <= high)).any():
            return
        chunk = chunk.where(is_inside)
        if self._uses_whole:
            rows = replace(self._rows(chunk), time_ns=time_ns[is_inside])
            yield reduce_whole(plan, rows, self._times, every_row=self._every_row)
            return
        self._check_supported(chunk)
        tables = []
        for call in plan.calls:
            points = _transformed_points(chunk, call, low, ascending=plan.ascending)
            own = replace(plan, calls=[call])
            tables.append(None if points is None else aggregate_rows(own, self._rows(points), self._times)[1][0])
        yield None, tables


def _transformation(call: CallPlan) -> str:
    return call.transforms[0].name if call.transforms else ""


def _transformed_points(chunk: ScanChunk, call: CallPlan, min_ns: int, *, ascending: bool) -> ScanChunk | None:
    """Return points for which a transformation has its true total over each summary, or None if there are none.

    A difference reads the first point, a peak if it ignores decreases, and the last point.
    """
    name, function = call.ref.name, _transformation(call)
    if (column := chunk.fields.get(name)) is None or (column.valid is not None and not column.valid.any()):
        return None
    chunk = chunk if column.valid is None else chunk.where(column.valid)
    if function == "cumulative_sum":
        return replace(chunk, fields={name: read_state(chunk.fields, name, "sum")})
    if not function.endswith(("difference", "derivative")) or not isinstance(column.values, np.ndarray):
        return chunk
    first, age, fall, last = (
        read_state(chunk.fields, name, state).values for state in ("first", "firstage", "fall", "last")
    )
    first_ns, last_ns = chunk.time_ns - age, chunk.time_ns
    has_first = (age > 0) & (first_ns >= min_ns)
    has_peak = has_first & (fall > 0) & (age > 1) & function.startswith("non_negative")
    is_present = np.stack([has_first, has_peak, np.ones(len(chunk), np.bool_)], axis=1)
    time_ns = np.stack([first_ns, last_ns - 1 if ascending else first_ns + 1, last_ns], axis=1)[is_present]
    values = np.stack([first, (last + fall).astype(last.dtype), last], axis=1)[is_present]
    counts = is_present.sum(axis=1)
    starts = (np.cumsum(counts) - counts)[chunk.run_starts]
    return ScanChunk(chunk.series, chunk.run_series, starts, time_ns, {name: Column(column.type, values)})


def scan_class(plan: SelectPlan) -> type[SummaryScan]:
    """Return the scan that a plan needs."""
    if plan.demands is None or not plan.demands.reads_stored or is_copy(plan):
        return SummaryScan
    functions = {call.function for call in plan.calls}
    # The first point of a summary can be outside the time range, in which case ``SummaryScan`` selects its last point.
    return SummaryScan if "first" in functions and functions <= READINGS and not plan.interval_ns else StoredScan
