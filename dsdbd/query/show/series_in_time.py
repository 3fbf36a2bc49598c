"""A shard reader that restricts SHOW statements to series with points in a time range."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
import numpy as np

from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import Edge, MeasurementSummary, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.show.conditions import take_series
from dsdbd.query.summaries.stored_rows import scan_overlapping
from dsdbd.storage import StoredReader


class SeriesInTime(msgspec.Struct, frozen=True):
    """Wraps ``reader`` so that only series with a point in an inclusive time range are listed."""

    reader: StoredReader
    min_ns: int
    max_ns: int

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series that match the predicate and have a point in the time range."""
        stored = self.reader.summary(measurement).fields
        if not may_have_summaries(stored):
            series = self.reader.series_between(measurement, predicate, self.min_ns, self.max_ns)
            if series is not None:
                return series
        # The newest point of each series is enough.
        newest = Edge(1, newest=True)
        request = ScanRequest(
            measurement=measurement,
            predicate=predicate,
            min_ns=self.min_ns,
            max_ns=self.max_ns,
            fields=[],
            edge=newest,
        )
        pieces = list(scan_overlapping(self.reader, request, stored))
        if not pieces:
            return SeriesSet(measurement, [], np.empty(0, dtype=np.int64), {})
        found = np.unique(np.concatenate([piece.run_series for piece in pieces]))
        return take_series(pieces[0].series, found)

    def measurements(self) -> list[str]:
        """Return all measurements of the underlying shards, ignoring this reader's time range."""
        return self.reader.measurements()

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return a measurement's fields, tag keys and size estimates, ignoring this reader's time range."""
        return self.reader.summary(measurement)

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Scan the underlying shards without applying this reader's time range."""
        return self.reader.scan(request)

    def between(self, min_ns: int, max_ns: int) -> ShardReader | None:
        """Return a reader of the shards that overlap another range, or None if there are none."""
        within = self.reader.between(min_ns, max_ns)
        return None if within is None else SeriesInTime(within, self.min_ns, self.max_ns)
