"""Supplies SHOW statements with the series of the finite bounds of native histograms, which are in no index."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from dsdbd.influxql import ast
from dsdbd.influxql import ast_show as show
from dsdbd.model.metric_storage import BOUND_TAG, NATIVE
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import MeasurementSummary, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.series import parse_key
from dsdbd.query.histograms.bucket_series import list_buckets, scan_buckets
from dsdbd.query.plan.conditions import references
from dsdbd.query.plan.sources import select_measurements
from dsdbd.query.show.cached_lists import reader_groups
from dsdbd.query.show.cardinality import is_estimate
from dsdbd.storage import StoredReader
from dsdbd.storage.nonblocking import check_may_wait
from dsdbd.storage.sized_cache import SizedCache

_KEY_BYTES = 100


def depends_on_bounds(statement: show.SchemaStatement, condition: ast.Expr | None, *, lists_bounds: bool) -> bool:
    """Return False if the stored series suffice. A plain SHOW SERIES CARDINALITY reports the size of the index."""
    if isinstance(statement, show.ShowSeries | show.ShowSeriesCardinality):
        return not is_estimate(statement)
    if lists_bounds or getattr(statement, "dimensions", None):
        return True
    return condition is not None and any(ref.name == BOUND_TAG for ref in references(condition))


def native_measurements(sources: Sequence[ast.Source], reader: StoredReader) -> list[str]:
    """Return the measurements among the sources of a statement that have native histograms."""
    if not (names := reader.histograms(None)):
        return []
    summaries = ((name, reader.summary(name)) for name in select_measurements(sources, names))
    return [name for name, one in summaries if NATIVE in one.fields and BOUND_TAG in one.tags]


class BucketSeries:
    """A ``ShardReader`` that lists only the derived series that have a point in an inclusive time range."""

    def __init__(
        self, reader: StoredReader, times_ns: tuple[int, int], cache: SizedCache | None, cancelled: Callable[[], bool]
    ) -> None:
        self._reader, self._times_ns, self._cache, self._cancelled = reader, times_ns, cache, cancelled

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series that match the predicate. Raises RequestError, QueryCancelled or WouldBlock."""
        check_may_wait()
        return SeriesSet.of(measurement, list(map(parse_key, self._keys(measurement, predicate))))

    def _keys(self, measurement: str, predicate: TagPredicate) -> set[bytes]:
        reader, (low, high) = self._reader, self._times_ns

        def find() -> tuple[set[bytes], int]:
            request = ScanRequest(measurement=measurement, predicate=predicate, min_ns=low, max_ns=high, fields=[])
            keys = list_buckets(reader, request, self._cancelled)
            return keys, sum(map(len, keys)) + _KEY_BYTES * len(keys)

        (group,) = reader_groups([reader], [reader.rows_token(low, high)])
        return group.cached(self._cache, repr(("buckets", measurement, predicate)), find)

    def measurements(self) -> list[str]:
        """Return all measurements of the underlying shards."""
        return self._reader.measurements()

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return the summary of the stored rows."""
        return self._reader.summary(measurement)

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Yield the derived points, without applying this reader's time range."""
        return scan_buckets(self._reader, request, self._cancelled)

    def between(self, min_ns: int, max_ns: int) -> BucketSeries | None:
        """Return a reader of the shards that overlap another range, or None if there are none."""
        within = self._reader.between(min_ns, max_ns)
        return None if within is None else BucketSeries(within, self._times_ns, self._cache, self._cancelled)
