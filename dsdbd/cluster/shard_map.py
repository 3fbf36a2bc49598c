"""Maps shards to their owners, using an index that is rebuilt only when the shard layout changes."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd.errors import NotOwner
from dsdbd.meta.state import lookups
from dsdbd.meta.state.downsampling import closed_shards
from dsdbd.meta.state.layout import same_layout
from dsdbd.meta.state.lookups import stored_names
from dsdbd.storage import ShardKey

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.meta.metadata import Metadata
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.meta.state.meta_state import MetaState, RetentionPolicy


def key_of(place: ShardPlace) -> ShardKey:
    """Return the key under which the storage engine stores a shard."""
    return shard_key(place.database.name, place.policy, place.shard.id)


def shard_key(database: str, policy: RetentionPolicy, shard_id: int) -> ShardKey:
    """Return a shard's storage key, which is unchanged when its database or retention policy is renamed."""
    return ShardKey(*stored_names(database, policy), shard_id)


class _Index(NamedTuple):
    """The shard index for one metadata state; ``elsewhere`` holds the shards that are not assigned to this node."""

    state: MetaState
    places: dict[int, ShardPlace]
    elsewhere: frozenset[int]
    closed: frozenset[int]


class ShardMap:
    """A thread-safe lookup of the shards in this node's metadata.

    Dropped shards that can still be restored are included, because their replicas are kept consistent.
    """

    def __init__(self, metadata: Metadata, own_id: Callable[[], int | None]) -> None:
        """Create the map; ``own_id`` returns this node's data node ID."""
        self._metadata = metadata
        self._own_id = own_id
        self._index: tuple[int | None, _Index] | None = None

    def _now(self) -> _Index:
        state, own, known = self._metadata.state, self._own_id(), self._index
        if known is not None and known[0] == own and known[1].state is state:
            return known[1]
        if known is not None and known[0] == own and same_layout(known[1].state, state):
            self._index = known = own, known[1]._replace(state=state)
            return known[1]
        places = {place.shard.id: place for place in lookups.stored_shards(state)}
        elsewhere = frozenset(one for one, place in places.items() if own not in lookups.write_targets(place.shard))
        index = _Index(state, places, elsewhere, closed_shards(state))
        self._index = own, index
        return index

    def all(self) -> dict[int, ShardPlace]:
        """Return all retained shards by ID. Do not modify the dict; it is reused until the layout changes.

        Use ``get`` for anything that is not part of the layout (``meta.state.layout``), such as field types.
        """
        return self._now().places

    def get(self, shard_id: int) -> ShardPlace | None:
        """Return the shard with the given ID, or None if there is none."""
        index = self._now()
        place = index.places.get(shard_id)
        return None if place is None else lookups.in_same_layout(index.state, place)

    def elsewhere(self) -> frozenset[int]:
        """Return the IDs of the shards that this node neither owns nor is receiving."""
        return self._now().elsewhere

    def closed(self) -> frozenset[int]:
        """Return the IDs of the shards that reject writes because downsampling is replacing or has replaced them."""
        return self._now().closed

    def not_owner(self, shard_id: int) -> NotOwner:
        """Return the error for a request about a shard that this node does not own."""
        return NotOwner(
            f"data node {self._own_id()} is not an owner of shard {shard_id} according to its metadata (index "
            f"{self._metadata.state.index})"
        )
