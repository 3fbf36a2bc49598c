"""Chooses the shards of a read, and caches the choice until the metadata or the set of local shards changes.

Without the cache, a small query over years of weekly shards would spend most of its time finding the shards.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from operator import attrgetter
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.meta.state import lookups
from dsdbd.meta.state.partitions import matching_positions
from dsdbd.model.predicate import TagPredicate
from dsdbd.storage import ShardReaders

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.reads.scatter_gather import ReadRequest
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import MeasurementSchema

WantedSeries = Callable[[], TagPredicate]
"""Returns a predicate that every series of a read satisfies. It is called only if a shard could be skipped."""
_MAX_ENTRIES = 256
_PLACE_KEY = attrgetter("shard", "group.end_ns", "group.original_end_ns")
"""A shard with its owners, and the end of its group, which a coordinator may not know yet (``ended_groups``)."""


class CachedSchema(msgspec.Struct, frozen=True):
    """The response to a request for one measurement, with the tokens of the readers from before it was read."""

    found: dict[str, MeasurementSchema]
    version: object
    removals: int | None


class ShardChoice:
    """The shards of a read in the metadata ``state``. Reads of the same shards share an instance.

    Attributes:
        is_divisible: Whether a predicate can skip shards of their groups.
        is_pruned: Whether the predicate of the read has done so.
        is_current: False if ``places`` has dropped shards, or is from older metadata.
        sole_owner_in: The same as ``state`` if this node is the only owner of all these shards, and otherwise None.
        owner_in: Likewise, if this node is one of the owners of each shard.
        replicated: The IDs of the shards with several owners.
        schemas: Recent responses of the local shards to schema requests, by measurement names.
    """

    def __init__(self, node: LocalNode, storage: LocalStore, state: MetaState, places: tuple[ShardPlace, ...]) -> None:
        self._storage, self.state, self.places = storage, state, places
        self.is_divisible = self.is_pruned = False
        self.is_current = all(state.databases.get(one.database.name) is one.database for one in places)
        are_only_here = self.is_current and all(one.shard.owners == (node.data_id,) for one in places)
        self.sole_owner_in = state if are_only_here else None
        self.owner_in = state if self.is_current and all(node.data_id in one.shard.owners for one in places) else None
        self.replicated = [one.shard.id for one in places if len(one.shard.owners) > 1]
        self.schemas: dict[tuple[str, ...], CachedSchema] = {}

    @cached_property
    def readers(self) -> ShardReaders:
        """The readers for those shards that have local data. Raises Unavailable while storage is opening."""
        store = self._storage.require()
        found = [(shard, one.group) for one in self.places if (shard := store.shard(one.shard.id)) is not None]
        ended = {shard.shard_id: group.last_visible_ns for shard, group in found if group.original_end_ns is not None}
        return ShardReaders(store, [(shard, *group.digest_range) for shard, group in found], ended)

    def cached_schema(self, request: ReadRequest, *, needs_extents: bool) -> dict[str, MeasurementSchema] | None:
        """Return the previous response to a schema request if it still holds, and otherwise None.

        Every write changes the extents, so they may be out of date unless ``needs_extents`` is true.
        """
        if request.patterns or (known := self.schemas.get(tuple(request.names))) is None:
            return None
        if not needs_extents and known.removals is not None:
            for name, schema in known.found.items():
                if self.readers.keeps_columns(known.removals, name, len(schema.fields), schema.tags):
                    return {name: schema}
        return known.found.copy() if known.version == self.readers.version() else None


class ShardChooser:
    """Returns the ``ShardChoice`` of each read in the current metadata. Use it on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore) -> None:
        self._node = node
        self._storage = storage
        self._state: MetaState | None = None
        self._without_store: dict[object, Any] = {}

    def choose(
        self, database: str, policy_name: str, times: tuple[int, int], wanted: WantedSeries | None = None
    ) -> ShardChoice:
        """Return the shards in an inclusive time range that can hold the wanted series. Raises NotFound."""
        state, cache = self._cache()
        policy = lookups.policy(state, database, policy_name)
        groups = lookups.groups_overlapping(policy, *times)
        span = (database, policy.name, groups[0].id, groups[-1].id) if groups else None
        choice: ShardChoice | None = cache.get((span,)) if wanted is None else None
        if choice is not None:
            return choice
        if (layouts := cache.get(span)) is None:
            layouts = {(one.partition, len(one.shards)) for one in groups if one.partition and len(one.shards) > 1}
            cache[span] = layouts
        # The key has the positions that the predicate selects, so that the hosts of a shard share its readers.
        positions = {}
        if layouts and wanted is not None:
            series = wanted()
            for partition, count in layouts:
                if len(selected := matching_positions(partition, count, series)) < count:
                    positions[partition, count] = tuple(selected)
        choice = cache.get(key := (span, *positions.items()))
        if choice is None:
            places = [
                lookups.ShardPlace(state.databases[database], policy, group, group.shards[position])
                for group in groups
                for position in positions.get((group.partition, len(group.shards)), range(len(group.shards)))
            ]
            choice = cache[key] = ShardChoice(self._node, self._storage, state, tuple(places))
            choice.is_divisible, choice.is_pruned = bool(layouts), bool(positions)
        return choice

    def of(self, places: Sequence[ShardPlace]) -> ShardChoice:
        """Return shards that the caller has already chosen, possibly from older metadata."""
        state, cache = self._cache()
        choice: ShardChoice | None = cache.get(key := tuple(map(_PLACE_KEY, places)))
        if choice is None:
            choice = ShardChoice(self._node, self._storage, state, tuple(places))
            if choice.is_current:
                cache[key] = choice
        return choice

    def _cache(self) -> tuple[MetaState, dict[object, Any]]:
        """Return the current metadata and the cache for it. The store empties the cache when its shards change."""
        state, store = self._node.metadata.state, self._storage.opened
        cache = self._without_store if store is None else store.shard_lookups
        if self._state is not state or len(cache) >= _MAX_ENTRIES:
            self._state = state
            self._without_store.clear()
            cache.clear()
        return state, cache
