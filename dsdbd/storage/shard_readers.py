"""Chooses the readers for the shards of a query."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.reading.reader import StoredReader
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.store import Store


def bulk_reader(shard: Shard, start_ns: int, end_ns: int, last_visible_ns: int | None) -> StoredReader:
    """Return a reader for a job that reads a whole shard. It indexes the shard's series, and fills no query caches."""
    return ShardSet([ShardSpan(shard, start_ns, end_ns, last_visible_ns)])


class ShardReaders:
    """Some shards of a store, each with the half-open time range of its shard group.

    ``last_visible_ns`` maps shard IDs to the time after which scans ignore their rows.
    Queries may share an instance until the store resets its ``shard_lookups``.
    """

    def __init__(
        self,
        store: Store,
        shards: Sequence[tuple[Shard, int, int]],
        last_visible_ns: Mapping[int, int | None] | None = None,
    ) -> None:
        self._last_visible_ns = last_visible_ns or {}
        self._store = store
        self._shards = shards
        self._sets: list[ShardSet] | None = None
        """The readers, once the series of all shards are in the index."""

    def version(self) -> list[tuple[int, ...]] | None:
        """Return a token that changes with the rows, or None if the results of these shards must not be cached."""
        if self._sets is None or self._store.quarantine.unrepaired:
            return None
        return list(map(ShardSet.changes, self._sets))

    def removals(self) -> int | None:
        """Return a token for ``keeps_columns``, or None if only ``version`` validates a schema. Raises WouldBlock."""
        return self._sets[0].removals() if self._sets and len(self._sets) == 1 else None

    def keeps_columns(self, removals: int, measurement: str, field_count: int, tags: frozenset[str]) -> bool:
        """Return True if the fields and tag keys that were found after the call of ``removals`` are still exact."""
        if not self._sets or self._store.quarantine.unrepaired:
            return False
        return self._sets[0].keeps_columns(removals, measurement, field_count, tags)

    def open(self) -> list[StoredReader]:
        """Return new readers that together cover the shards. Raises OSError or WouldBlock."""
        if self._sets is not None:
            return list(map(ShardSet.renewed, self._sets))
        store, shared = self._store, SharedParts()
        indexed, cold = [], []
        # If the index has room for only some small shards, prefer the newest.
        for shard, start_ns, end_ns in reversed(self._shards):
            if not shard.state.is_numbered:
                store.index.residency.index_if_small(shard)
            span = ShardSpan(shard, start_ns, end_ns, self._last_visible_ns.get(shard.shard_id))
            if span.state.is_numbered and (span.state.is_resident or span.state.heads()):
                indexed.append(span)
            else:
                cold.append(ColdShard(shard, start_ns, end_ns, store.manifest_cache, shared, span.last_visible_ns))
        sets = ShardSet.group(reversed(indexed), store.measurement_cache)
        if not cold:
            self._sets = [one.renewed() for one in sets]
        return [*reversed(cold), *sets]
