"""Tracks the local shards that the metadata does not assign to this node, without visiting the others repeatedly."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.shard_map import key_of

if TYPE_CHECKING:
    from dsdbd.cluster.shard_map import ShardMap
    from dsdbd.storage import Store
    from dsdbd.storage.shard.change_feed import Changes


class UnassignedShards:
    """The shards of one store that were dropped, have moved away or are unknown. Use it on the event loop."""

    def __init__(self, shards: ShardMap) -> None:
        self._shards = shards
        self._feed: Changes | None = None
        self._seen_places: object = None
        self._found: set[int] = set()

    def current(self, store: Store) -> set[int]:
        """Return the IDs of the unassigned shards."""
        if self._feed is None:
            self._feed = store.changes.subscribe()
        places, elsewhere = self._shards.all(), self._shards.elsewhere()
        candidates = self._found.union(self._feed.take())
        if places is not self._seen_places:
            self._seen_places, candidates = places, {shard.shard_id for shard in store.shards()}
        self._found = {
            shard_id
            for shard_id in candidates
            if (shard := store.shard(shard_id)) is not None
            and (shard_id in elsewhere or shard_id not in places or key_of(places[shard_id]) != shard.key)
        }
        return self._found
