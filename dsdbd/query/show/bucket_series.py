"""Supplies SHOW statements with the series of the finite bounds of native histograms, which are in no index."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from dsdbd.influxql import ast
from dsdbd.influxql import ast_show as show
from dsdbd.model.metric_storage import BOUND_TAG, NATIVE
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import ScanRequest, SeriesSet
from dsdbd.model.series import parse_key
from dsdbd.model.sized_cache import SizedCache
from dsdbd.query.histograms.bucket_series import list_buckets
from dsdbd.query.plan.conditions import references
from dsdbd.query.plan.sources import select_measurements
from dsdbd.query.show.cached_lists import reader_groups
from dsdbd.query.show.cardinality import is_estimate
from dsdbd.storage import StoredReader
from dsdbd.storage.nonblocking import check_may_wait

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


def bucket_series(
    reader: StoredReader,
    times_ns: tuple[int, int],
    cache: SizedCache | None,
    cancelled: Callable[[], bool],
    name: str,
    predicate: TagPredicate,
) -> SeriesSet:
    """Return the matching derived series with a point in an inclusive time range. Raises the errors of a scan."""

    def find() -> tuple[set[bytes], int]:
        request = ScanRequest(measurement=name, predicate=predicate, min_ns=times_ns[0], max_ns=times_ns[1], fields=[])
        keys = list_buckets(reader, request, cancelled)
        return keys, sum(map(len, keys)) + _KEY_BYTES * len(keys)

    check_may_wait()
    (group,) = reader_groups([reader], [None if cache is None else reader.rows_token(*times_ns)])
    return SeriesSet.of(name, list(map(parse_key, group.cached(cache, repr(("buckets", name, predicate)), find))))
