"""LocalShards: the shards of this node that a query reads, found once as long as nothing changes them.

A small question about years of weekly shards would otherwise spend most of its time on finding them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd.coordinator.reads.queried_shards import shards_between
from dsdbd.meta.state import lookups
from dsdbd.storage import ShardSet, ShardSpan

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.reads.replica_health import ReplicaHealth
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.storage import Store

_MOST_KNOWN = 64


class FoundShards(NamedTuple):
    """Shards in the metadata, and the readers of the shards that have points.

    ``sole_owner_in`` is a state of the metadata in which this node is known to be the only owner of each shard.
    """

    places: tuple[ShardPlace, ...]
    sets: list[ShardSet]
    sole_owner_in: MetaState | None = None


class LocalShards:
    """Finds the shards of one node for queries on its event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, health: ReplicaHealth) -> None:
        self._node = node
        self._storage = storage
        self._health = health
        self._state: MetaState | None = None

    def find(self, database: str, policy: str, min_ns: int, max_ns: int) -> FoundShards | None:
        """The shards with times of a range; None where one cannot be read on this node.

        Raises NotFound.
        """
        state, store = self._node.metadata.state, self._storage.opened
        groups = lookups.groups_overlapping(lookups.policy(state, database, policy), min_ns, max_ns)
        if store is None:
            return None
        if not groups:
            return FoundShards((), [])
        cache: dict[tuple[str, str, int, int], FoundShards] = store.shard_lookups
        if self._state is not state or len(cache) >= _MOST_KNOWN:
            self._state = state
            cache.clear()
        key = database, policy, groups[0].id, groups[-1].id
        known = cache.get(key)
        if known is None:
            places = shards_between(state, database, policy, min_ns, max_ns)
            are_only_here = all(place.shard.owners == (self._node.data_id,) for place in places)
            known = cache[key] = FoundShards(places, shard_sets(store, places), state if are_only_here else None)
        if not self._health.are_read_locally(known.places, are_only_here=known.sole_owner_in is not None):
            return None
        return FoundShards(known.places, [one.renewed() for one in known.sets], known.sole_owner_in)


def shard_sets(store: Store, places: Iterable[ShardPlace]) -> list[ShardSet]:
    """The shards at these places that hold any points."""
    found = [(store.shard(place.shard.id), place.group) for place in places]
    spans = (ShardSpan(shard, of.start_ns, of.end_ns) for shard, of in found if shard is not None)
    return ShardSet.group(spans, store.measurement_cache)
