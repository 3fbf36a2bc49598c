"""Finds the local shards that a query reads, and caches the lookup until the shards change.

Without the cache, a small query over years of weekly shards would spend most of its time finding the shards.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

import msgspec

from dsdbd.coordinator.reads.queried_shards import shards_between
from dsdbd.errors import ShardUnavailable
from dsdbd.meta.state import lookups
from dsdbd.storage import ShardReaders

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.reads.replica_health import ReplicaHealth
    from dsdbd.coordinator.reads.scatter_gather import ReadRequest
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import MeasurementSchema
    from dsdbd.storage import Store

_MAX_CACHED_LOOKUPS = 64
_SHARD, _GROUP = attrgetter("shard"), attrgetter("group")


class CachedSchema(msgspec.Struct, frozen=True):
    """The response to a request for one measurement, with the tokens of the readers from before it was read."""

    found: dict[str, MeasurementSchema]
    version: object
    removals: int | None


class ShardChoice(msgspec.Struct, frozen=True):
    """The shards that a query covers, with readers for the shards that contain points.

    ``sole_owner_in`` caches the metadata state for which this node was found to be the only owner of all these shards.
    ``replicated`` holds the IDs of the shards with several owners.
    ``schemas`` holds recent responses to schema requests by measurement names.
    """

    places: tuple[ShardPlace, ...]
    readers: ShardReaders
    sole_owner_in: MetaState | None = None
    replicated: list[int] = []
    schemas: dict[tuple[str, ...], CachedSchema] = {}

    def cached_schema(self, request: ReadRequest, *, needs_extents: bool) -> dict[str, MeasurementSchema] | None:
        """Return the previous response to a schema request if it still holds, and otherwise None.

        Every write changes the extents, so they may be out of date unless ``needs_extents`` is true.
        """
        if request.patterns or (known := self.schemas.get(tuple(request.names))) is None:
            return None
        if not needs_extents and known.removals is not None and (shards := self.readers.only_set()):
            for name, schema in known.found.items():
                if shards.keeps_columns(known.removals, name, len(schema.fields), schema.tags):
                    return {name: schema}
        return known.found.copy() if known.version == self.readers.version() else None


class LocalShards:
    """Finds local shards for queries. Must be used on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, health: ReplicaHealth) -> None:
        self._node = node
        self._storage = storage
        self._health = health
        self._state: MetaState | None = None

    def find(self, database: str, policy: str, min_ns: int, max_ns: int) -> ShardChoice | None:
        """Return the shards that overlap a time range, or None if any of them cannot be read locally.

        Raises NotFound.
        """
        state, store = self._node.metadata.state, self._storage.opened
        cache = {} if store is None else self._cache(state, store)
        known = cache.get((database, policy))  # Successive queries usually read the same single shard group.
        if known is None or not (group := known.places[0].group).start_ns <= min_ns <= max_ns < group.end_ns:
            groups = lookups.groups_overlapping(lookups.policy(state, database, policy), min_ns, max_ns)
            if store is None:
                return None
            if not groups:
                return ShardChoice((), ShardReaders(store, ()))
            if (known := cache.get(key := (database, policy, groups[0].id, groups[-1].id))) is None:
                known = cache[key] = self._found(store, shards_between(state, database, policy, min_ns, max_ns))
            if len(groups) == 1 and known.places:
                cache[database, policy] = known
        if not self._health.are_read_locally(known.places, are_only_here=known.sole_owner_in is not None):
            return None
        return known

    def of(self, places: tuple[ShardPlace, ...]) -> ShardChoice | None:
        """Return the given shards, or None if any of them cannot be read locally."""
        store = self._storage.opened
        if store is None or not self._health.are_read_locally(places):
            return None
        # ShardPruner returns the same tuple for the same shards. The entry keeps the tuple, so its ID is not reused.
        cache = self._cache(self._node.metadata.state, store)
        if (known := cache.get(id(places))) is None:
            known = cache[id(places)] = self._found(store, places)
        return known

    def requested(self, places: Sequence[ShardPlace]) -> ShardChoice:
        """Return shards that the caller has chosen to read here. Raises ShardUnavailable while storage is opening."""
        if (store := self._storage.opened) is None:
            raise ShardUnavailable(self._storage.refusal)
        cache = self._cache(self._node.metadata.state, store)
        key = *map(id, map(_SHARD, places)), *map(id, map(_GROUP, places))  # The entry keeps these objects alive.
        if (known := cache.get(key)) is None:
            known = cache[key] = self._found(store, tuple(places))
        return known

    def _found(self, store: Store, places: tuple[ShardPlace, ...]) -> ShardChoice:
        state, alone = self._node.metadata.state, (self._node.data_id,)
        are_only_here = all(
            one.shard.owners == alone and state.databases.get(one.database.name) is one.database for one in places
        )
        replicated = [one.shard.id for one in places if len(one.shard.owners) > 1]
        return ShardChoice(places, shard_readers(store, places), state if are_only_here else None, replicated)

    def _cache(self, state: MetaState, store: Store) -> dict[object, ShardChoice]:
        cache = store.shard_lookups
        if self._state is not state or len(cache) >= _MAX_CACHED_LOOKUPS:
            self._state = state
            cache.clear()
        return cache


def shard_readers(store: Store, places: Iterable[ShardPlace]) -> ShardReaders:
    """Return readers for the given shards, skipping shards that have no local data."""
    found = [(shard, place.group) for place in places if (shard := store.shard(place.shard.id)) is not None]
    ended = {shard.shard_id: group.last_visible_ns for shard, group in found if group.original_end_ns is not None}
    return ShardReaders(store, [(shard, *group.digest_range) for shard, group in found], ended)
