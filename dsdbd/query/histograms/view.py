"""The shard reader through which a plan reads measurements that hold histograms.

A plan that names ``NATIVE`` reads the rows as they are stored, which copies, exports and deletes rely on. If it names
``HISTOGRAM``, no fields are completed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial

import msgspec
from msgspec.structs import replace

from dsdbd.model.metric_storage import BOUND_TAG, HISTOGRAM, NATIVE, VALUE
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import MeasurementSummary, MultiScanRequest, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.series import parse_key
from dsdbd.query.histograms.bound_fields import scan_completed
from dsdbd.query.histograms.bucket_series import Batch, list_buckets, scan_buckets, with_series_counts
from dsdbd.query.histograms.classic_points import ClassicPoints
from dsdbd.query.histograms.delta_bounds import with_common_bounds
from dsdbd.query.histograms.predicates import tests_bound
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.shard_reader import ShardReader
from dsdbd.storage import StoredReader


def named_fields(plan: SelectPlan) -> set[str]:
    """Return the names that a plan selects or filters by."""
    return {ref.name for ref in (*plan.refs, *(call.ref for call in plan.calls))} | _filtered_fields(plan)


def _filtered_fields(plan: SelectPlan) -> set[str]:
    return {name for source in plan.sources for one in source.measurements for name in one.filter_fields}


def with_histograms(
    plan: SelectPlan, names: Sequence[str], readers: Sequence[StoredReader], cancelled: Callable[[], bool]
) -> Sequence[ShardReader]:
    """Return the readers for a plan that reads the measurements ``names``."""
    if NATIVE in named_fields(plan):
        return readers
    classic = ClassicPoints(readers, plan.classic_points)
    summed = {call.ref.name for call in plan.calls if call.function == "sum"} - (_filtered_fields(plan) - {VALUE})
    return [
        _View(reader, found, plan, summed, classic, cancelled) if (found := reader.histograms(names)) else reader
        for reader in readers
    ]


class _View(msgspec.Struct, frozen=True):
    """A ``ShardReader``. The size estimates describe the stored rows."""

    reader: StoredReader
    histograms: set[str]
    plan: SelectPlan
    summed: set[str]
    classic: ClassicPoints
    cancelled: Callable[[], bool]

    def measurements(self) -> list[str]:
        return self.reader.measurements()

    def summary(self, measurement: str) -> MeasurementSummary:
        return self.reader.summary(measurement)

    def summaries(self, measurements: Sequence[str]) -> Iterable[tuple[str, MeasurementSummary]]:
        return self.reader.summaries(measurements)

    def between(self, min_ns: int, max_ns: int) -> _View | None:
        within = self.reader.between(min_ns, max_ns)
        return None if within is None else replace(self, reader=within)

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return enough series to find all GROUP BY groups of the plan."""
        stored, plan = self.reader.series(measurement, predicate), self.plan
        if not (BOUND_TAG in plan.dimensions or tests_bound(predicate)) or not self._has_buckets(measurement):
            return stored
        request = ScanRequest(
            measurement=measurement, predicate=predicate, min_ns=plan.min_ns, max_ns=plan.max_ns, fields=[]
        )
        keys = list_buckets(self.reader, request, self.cancelled, partial(self._complete, request)).union(
            stored.series_keys()
        )
        return SeriesSet.of(measurement, list(map(parse_key, keys)))

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        has_buckets = self._has_buckets(request.measurement)
        if request.measurement in self.histograms and HISTOGRAM not in request.fields:
            yield from scan_completed(self.reader, request, self.summed)
        elif has_buckets:
            for chunk in self.reader.scan(replace(request, fields=[*request.fields, NATIVE])):
                yield with_series_counts(chunk, self.cancelled)
        else:
            yield from self.reader.scan(request)
        if has_buckets and (VALUE in request.fields or not request.only_with_values):
            for chunk in scan_buckets(self.reader, request, self.cancelled, partial(self._complete, request)):
                yield from self.classic.subtract_from(chunk)

    def scan_many(self, request: MultiScanRequest) -> tuple[list[ScanChunk], Mapping[str, ShardReader]]:
        others = [name for name in request.measurements if name not in self.histograms]
        chunks, left = self.reader.scan_many(replace(request, measurements=others)) if others else ([], {})
        return chunks, {**left, **dict.fromkeys(self.histograms.intersection(request.measurements), self)}

    def _complete(self, request: ScanRequest, batch: Batch) -> Batch:
        if HISTOGRAM in named_fields(self.plan):
            return batch
        return with_common_bounds(batch, request.predicate, is_summed=VALUE in self.summed)

    def _has_buckets(self, measurement: str) -> bool:
        if measurement not in self.histograms:
            return False
        summary = self.reader.summary(measurement)
        return NATIVE in summary.fields and BOUND_TAG in summary.tags
