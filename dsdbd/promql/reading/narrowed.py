"""Restricts a selector without a metric name to the measurements in which it can match."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import msgspec

from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import MeasurementSummary, ScanChunk, ScanRequest, SeriesSet
from dsdbd.promql.reading.inventory_search import possible_measurements
from dsdbd.promql.reading.metric_names import candidate_measurements
from dsdbd.promql.reading.selection import Selection
from dsdbd.query.shard_reader import ShardReader
from dsdbd.storage import CatalogReader, ShardSet, inventory_of
from dsdbd.storage.live_catalog.cache import LiveCatalogs
from dsdbd.storage.nonblocking import check_may_wait


def narrowed(
    reader: ShardReader, catalogs: LiveCatalogs, selection: Selection, cancelled: Callable[[], bool]
) -> ShardReader:
    """Return a reader that has the same samples for a selection, but may list fewer measurements."""
    if candidate_measurements(selection.exact_names()) is not None:
        return reader
    listed = CatalogReader(reader, catalogs) if isinstance(reader, ShardSet) else reader
    if (inventory := inventory_of(listed, None, cancelled)) is None:
        return reader
    check_may_wait()
    return _Narrowed(reader, possible_measurements(inventory, listed, selection))


class _Narrowed(msgspec.Struct, frozen=True):
    reader: ShardReader
    names: list[str]

    def measurements(self) -> list[str]:
        return self.names

    def summary(self, measurement: str) -> MeasurementSummary:
        return self.reader.summary(measurement)

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        return self.reader.series(measurement, predicate)

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        return self.reader.scan(request)

    def between(self, min_ns: int, max_ns: int) -> ShardReader | None:
        within = self.reader.between(min_ns, max_ns)
        return None if within is None else _Narrowed(within, self.names)
