"""Collects the metrics of a node's databases and shards, examining only the shards that have changed."""

from __future__ import annotations

import sys
import threading
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.cluster.statistics import StatisticsRow
from dsdbd.meta.state import lookups
from dsdbd.meta.state.layout import same_layout
from dsdbd.storage.reading import series_counts
from dsdbd.storage.reading.series_counts import Pacing, SeriesCounts, count_series, unindexed_measurements
from dsdbd.storage.shard.shard import ShardSizes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.meta.state import MetaState
    from dsdbd.storage import Store
    from dsdbd.storage.shard.change_feed import Changes
    from dsdbd.storage.shard.shard import Shard

OLDER = "older"
"""The ``id`` tag of the rows that sum the older shards of a retention policy."""
_NO_SIZES = ShardSizes(0, 0, 0, 0, False)


class _Values(NamedTuple):
    points: int = 0
    writes: int = 0
    file_bytes: int = 0
    files: int = 0
    head_bytes: int = 0
    series: int = 0
    wal_bytes: int = 0


@dataclass(slots=True)
class _Shard:
    """The last known metrics of a shard. It does not refer to the shard, whose memory a drop must release.

    Attributes:
        contents: A value that changes whenever the shard's set of series may have changed.
        listed: The counters when the shard was last among the newest. Only later writes count toward the sum of the
            older shards, whose write rate would otherwise jump.
    """

    id: int
    path: str
    sizes: ShardSizes = _NO_SIZES
    values: _Values = field(default_factory=_Values)
    listed: _Values = field(default_factory=_Values)
    contents: object = None
    unindexed: tuple[str, ...] = ()
    pacing: Pacing = field(default_factory=Pacing)


@dataclass(slots=True)
class _Policy:
    """The local shards of a retention policy, oldest first, and the cached sum of the older ones.

    Once a sum has been reported, it is kept even without older shards, so that its last value does not linger.
    """

    tags: dict[str, str]
    newest: int
    """The number of shards that always have their own rows."""
    shards: list[_Shard] = field(default_factory=list)
    older: _Values | None = None
    older_path: str = ""

    def rows(self, every_shard: bool) -> Iterator[StatisticsRow]:
        """Yield the rows of each shard, or those of the newest shards and the sum of the others."""
        if len(self.shards) > self.newest:
            self.older_path = self.shards[0].path.rpartition("/")[0]
        if self.older_path and not every_shard:
            if self.older is None:
                each = (map(int.__sub__, one.values, one.listed) for one in self.shards[: -self.newest])
                self.older = _Values(*map(sum, zip(*each, strict=True)))
            yield from self.rows_of(OLDER, self.older_path, self.older)
        for one in self.shards if every_shard else self.shards[-self.newest :]:
            if not every_shard:
                one.listed = _Values(one.values.points, one.values.writes)
            yield from self.rows_of(str(one.id), one.path, one.values)

    def rows_of(self, shard_id: str, path: str, values: _Values) -> Iterator[StatisticsRow]:
        """Yield the rows that InfluxDB has for a shard."""
        tags = self.tags | {"id": shard_id, "path": path}
        counters = {"writePointsOk": values.points, "writeReqOk": values.writes}
        disk_bytes = values.file_bytes + values.wal_bytes
        yield StatisticsRow("shard", tags, {"diskBytes": disk_bytes, "seriesCreate": values.series, **counters})
        yield StatisticsRow("tsm1_cache", tags, {"memBytes": values.head_bytes})
        yield StatisticsRow("tsm1_filestore", tags, {"diskBytes": values.file_bytes, "numFiles": values.files})


@dataclass(slots=True)
class _Database:
    policies: dict[str, _Policy] = field(default_factory=dict)
    counts: SeriesCounts = field(default_factory=lambda: SeriesCounts(0, 0))
    is_counted: bool = False
    unindexed: set[str] | None = None
    """The measurements of the shards that are not in the series index, or None after a change."""
    pacing: Pacing = field(default_factory=Pacing)

    def count(self, store: Store) -> None:
        """Count the indexed series if they may have changed. No count is lower than that of a single shard."""
        if self.is_counted or not self.pacing.is_due:
            return
        known = [one for policy in self.policies.values() for one in policy.shards]
        if (names := self.unindexed) is None:
            names = self.unindexed = set[str]().union(*(one.unindexed for one in known))
        indexed = self.pacing.run(lambda: count_series(filter(None, (store.shard(one.id) for one in known)), names))
        single = [(one.sizes.measurements, one.sizes.series) for one in known if not one.sizes.has_deleted]
        self.counts, self.is_counted = SeriesCounts(*map(max, zip(indexed, *single, strict=True))), True


class StorageMetrics:
    """Collects metrics for local replicas. Reports nothing while storage is opening or if the node has no storage."""

    def __init__(self, node: LocalNode, storage: LocalStore) -> None:
        self._node = node
        self._storage = storage
        self._lock = threading.Lock()
        self._feed: tuple[Store, Changes] | None = None
        self._state: MetaState | None = None
        self._databases: dict[str, _Database] = {}
        self._shards: dict[int, tuple[_Database, _Policy, _Shard]] = {}

    def engine(self) -> list[StatisticsRow]:
        """Return the storage engine's counters."""
        store = self._storage.opened
        return [] if store is None else [StatisticsRow("storage", {}, dict(sorted(store.stats().items())))]

    def databases(self, every_shard: bool) -> list[StatisticsRow]:
        """Return per-database and per-shard metrics, omitting dropped shards. Raises OSError.

        This method can be slow after the data has changed, so call it from a worker thread.
        """
        store, rows = self._storage.opened, []
        if store is None:
            return []
        with self._lock:
            self._update(store)
            for name, database in sorted(self._databases.items()):
                database.count(store)
                values = {"numMeasurements": database.counts.measurements, "numSeries": database.counts.series}
                rows.append(StatisticsRow("database", {"database": name}, values))
                rows += [row for policy in database.policies.values() for row in policy.rows(every_shard)]
        return rows

    def final_rows(self, is_wanted: Callable[[str], bool]) -> list[StatisticsRow]:
        """Return rows with sizes of zero for the shards whose ``id`` tag is wanted. Call it from a worker thread."""
        with self._lock:
            wanted = [(policy, one) for _, policy, one in self._shards.values() if is_wanted(str(one.id))]
            return [row for policy, one in wanted for row in policy.rows_of(str(one.id), one.path, one.listed)]

    def _update(self, store: Store) -> None:
        if self._feed is None or self._feed[0] is not store:
            self._feed, self._state, self._shards = (store, store.changes.subscribe()), None, {}
        changes, state = self._feed[1], self._node.metadata.state
        changed = changes.take()
        before, self._state = self._state, state
        if (
            before is None
            or not same_layout(before, state)
            or any((one in self._shards) == (store.shard(one) is None) for one in changed)
        ):
            changed |= self._arrange(store)
        try:
            for shard in filter(None, map(store.shard, changed & self._shards.keys())):
                if not self._examine(shard):
                    changes.add(shard.shard_id)
        except BaseException:
            changes.update(changed)
            raise

    def _arrange(self, store: Store) -> set[int]:
        """Group the local shards by database and retention policy, and return the IDs of the new ones."""
        databases, known, self._databases, self._shards = self._databases, self._shards, {}, {}
        for owner in self._node.metadata.state.databases.values():
            database = databases.get(owner.name) or _Database()
            policies, database.policies, database.is_counted = database.policies, {}, False
            database.unindexed = None
            for place in lookups.shards_of(owner):
                shard_id, name = place.shard.id, place.policy.name
                if (shard := store.shard(shard_id)) is None:
                    continue
                if name not in database.policies:
                    tags = {"database": owner.name, "id": "", "path": "", "retentionPolicy": name}
                    older_path = policies[name].older_path if name in policies else ""
                    newest = self._node.config.monitor.store_shards or sys.maxsize
                    database.policies[name] = _Policy(tags, newest, older_path=older_path)
                one = known[shard_id][2] if shard_id in known else _Shard(shard_id, str(shard.directory))
                database.policies[name].shards.append(one)
                self._databases[owner.name], self._shards[shard_id] = database, (database, database.policies[name], one)
        return self._shards.keys() - known.keys()

    def _examine(self, shard: Shard) -> bool:
        """Update the metrics of a shard. Return False if they can change without an announcement."""
        database, policy, one = self._shards[shard.shard_id]
        is_due, was_settled = one.pacing.is_due, series_counts.is_settled(shard)
        one.sizes = sizes = one.pacing.run(shard.sizes) if is_due else shard.sizes(count_series=False)
        values = _Values(
            shard.points, shard.writes, sizes.file_bytes, sizes.files, shard.head_bytes, sizes.series, shard.wal_bytes
        )
        if values != one.values and policy.older and all(one is not other for other in policy.shards[-policy.newest :]):
            policy.older = None
        if (unindexed := unindexed_measurements(shard)) != one.unindexed:
            one.unindexed, database.unindexed, database.is_counted = unindexed, None, False
        contents = series_counts.count_token(shard, sizes)
        database.is_counted &= contents == one.contents
        one.values, one.contents = values, contents
        return is_due and was_settled
