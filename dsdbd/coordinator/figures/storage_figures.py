"""Metrics for the databases and shards that are stored on a node."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from dsdbd.cluster.statistics import StatisticsRow
from dsdbd.meta.state import lookups
from dsdbd.storage.reading.series_counts import SeriesCounter

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.storage.reading.series_counts import SeriesCounts
    from dsdbd.storage.shard.shard import Shard


class StorageMetrics:
    """Collects metrics for local replicas. Reports nothing while storage is opening or if the node has no storage."""

    def __init__(self, node: LocalNode, storage: LocalStore) -> None:
        self._node = node
        self._storage = storage
        self._series = SeriesCounter()

    def engine(self) -> list[StatisticsRow]:
        """Return the storage engine's counters."""
        store = self._storage.opened
        return [] if store is None else [StatisticsRow("storage", {}, dict(sorted(store.stats().items())))]

    def databases(self) -> list[StatisticsRow]:
        """Return per-database and per-shard metrics. Raises OSError.

        This method can be slow after the data has changed, so call it from a worker thread.
        """
        databases = sorted(self._shards().items())
        counts = self._series.count({name: [shard for _, shard in shards] for name, shards in databases})
        return [figures for name, shards in databases for figures in _database_metrics(name, counts[name], shards)]

    def _shards(self) -> dict[str, list[tuple[str, Shard]]]:
        """Return the local shards by database, each with its retention policy name. Dropped shards are omitted."""
        store = self._storage.opened
        found: dict[str, list[tuple[str, Shard]]] = defaultdict(list)
        if store is not None:
            places = {place.shard.id: place for place in lookups.all_shards(self._node.metadata.state)}
            for shard in store.shards():
                place = places.get(shard.shard_id)
                if place is not None:
                    found[place.database.name].append((place.policy.name, shard))
        return found


def _database_metrics(database: str, counts: SeriesCounts, shards: list[tuple[str, Shard]]) -> Iterator[StatisticsRow]:
    values = {"numMeasurements": counts.measurements, "numSeries": counts.series}
    yield StatisticsRow("database", {"database": database}, values)
    for policy, shard in shards:
        yield from _shard_metrics(database, policy, shard)


def _shard_metrics(database: str, policy: str, shard: Shard) -> Iterator[StatisticsRow]:
    sizes = shard.sizes()
    tags = {
        "database": database,
        "id": str(shard.shard_id),
        "path": str(shard.directory),
        "retentionPolicy": policy,
    }
    values = {
        "diskBytes": sizes.file_bytes,
        "seriesCreate": sizes.series,
        "writePointsOk": shard.points,
        "writeReqOk": shard.writes,
    }
    yield StatisticsRow("shard", tags, values)
    yield StatisticsRow("tsm1_cache", tags, {"memBytes": shard.head_bytes})
    yield StatisticsRow("tsm1_filestore", tags, {"diskBytes": sizes.file_bytes, "numFiles": sizes.files})
