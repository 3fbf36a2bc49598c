"""The per-query limits ``[cluster] max-select-buckets``, ``max-select-series`` and ``max-select-point``.

The rules and error messages match InfluxDB 1.6.7, except that InfluxDB only checks the point limit every ten seconds.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import msgspec
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import MeasurementSummary, MultiScanRequest, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.timestamps import MIN_TIME_NS
from dsdbd.query.logical_plan import SelectPlan, predicate_from_wire
from dsdbd.query.shard_reader import ShardReader


def limit_buckets(plan: SelectPlan, most: int) -> SelectPlan:
    """Apply ``max-select-buckets`` to a plan. A limit of 0 means unlimited.

    A statement without a lower time bound is restricted to its last ``most`` buckets. A statement with a lower bound
    raises RequestError if it exceeds the limit.
    """
    if not most or not plan.interval_ns or not plan.calls or plan.max_ns < plan.min_ns:
        return plan
    if not plan.bounded_below:
        return replace(plan, read_from_ns=max(plan.bucket_start(plan.max_ns, 1 - most), MIN_TIME_NS))
    buckets = sum(plan.bucket_count(low, high) for low, high in plan.ranges)
    if buckets > most:
        raise RequestError(f"max-select-buckets limit exceeded: ({buckets}/{most})")
    return plan


def check_series(plan: SelectPlan, source: tuple[str, str], readers: Iterable[ShardReader], most: int) -> None:
    """Raise RequestError if the plan selects more than ``most`` series from one measurement in a shard."""
    for reader in readers:
        for place in plan.sources:
            for measurement in place.measurements if (place.database, place.policy) == source else ():
                if len(reader.series(measurement.name, predicate_from_wire(measurement.predicate))) > most:
                    raise RequestError(f"max-select-series limit exceeded: ({most + 1}/{most})")


class PointBudget(msgspec.Struct):
    """The number of values that the scans of one query have read on this node."""

    used: int = 0

    def take(self, points: int, most: int) -> None:
        """Add ``points`` to the number of values read.

        Raises RequestError once the total reaches the limit ``most``.
        """
        self.used += points
        if self.used >= most:
            raise RequestError(f"max-select-point limit exceeed: ({self.used}/{most})")


class CountingReader(msgspec.Struct, frozen=True):
    """A ``ShardReader`` that enforces ``max-select-point`` by counting the values that a query scans.

    All readers of the query share the count, and ``most`` is the limit.
    """

    reader: ShardReader
    budget: PointBudget
    most: int

    def measurements(self) -> list[str]:
        """Return the names of the measurements that have points."""
        return self.reader.measurements()

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return a measurement's fields, tag keys and size estimates. An unknown measurement has no fields."""
        return self.reader.summary(measurement)

    def summaries(self, measurements: Sequence[str]) -> Iterable[tuple[str, MeasurementSummary]]:
        """Return the name and the summary of each measurement, in the given order."""
        return self.reader.summaries(measurements)

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series of a measurement that match the predicate, or an empty set if it is unknown."""
        return self.reader.series(measurement, predicate)

    def scan_many(self, request: MultiScanRequest) -> tuple[list[ScanChunk], dict[str, CountingReader]]:
        """Leave all measurements to ``scan``."""
        return [], dict.fromkeys(request.measurements, self)

    def between(self, min_ns: int, max_ns: int) -> CountingReader | None:
        """Return a reader for the shards that may have rows in an inclusive time range, or None if there are none."""
        found = self.reader.between(min_ns, max_ns)
        return None if found is None else CountingReader(found, self.budget, self.most)

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Yield the requested rows in chunks. Raises RequestError instead if a chunk reaches ``max-select-point``."""
        for chunk in self.reader.scan(request):
            self.budget.take(len(chunk) * max(len(chunk.fields), 1), self.most)
            yield chunk
