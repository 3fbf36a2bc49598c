"""Tracks shards that this node is taking over and must not serve until it has every acknowledged write.

Repair and reads use this module to check whether a shard is ready. ``transfer.takeover`` performs the takeover and
reports its completion.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec

from dsdbd.errors import ShardUnavailable

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import Shard
    from dsdbd.meta.state.lookups import ShardPlace


class PendingTakeover(msgspec.Struct):
    """The state of a shard that this node is becoming an owner of, but cannot serve until it has the last writes.

    ``shard`` still lists the previous owners. ``replaces`` is the owner that this node replaces, or 0.
    ``since_versions`` maps each previous owner to the write version below which this node already has its rows.
    ``synced`` holds the previous owners whose newer rows have also been fetched since this node became an owner.
    ``overdue`` is True if fetching from a previous owner has been failing for a long time.
    """

    shard: Shard
    replaces: int
    since_versions: Mapping[int, int]
    synced: set[int] = msgspec.field(default_factory=set)
    overdue: bool = False
    finished: asyncio.Event = msgspec.field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None


class PendingTakeovers:
    """The shards, by ID, that this node cannot serve until it has fetched the previous owners' last writes.

    Must be used on the event loop, except where noted.
    """

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self.by_shard: dict[int, PendingTakeover] = {}

    def is_pending(self, shard_id: int) -> bool:
        """Return True if this node is taking over the shard and may be missing acknowledged writes. Thread-safe."""
        return shard_id in self.by_shard

    def overdue(self) -> list[int]:
        """Return the newly owned shards that have long been waiting for a previous owner's writes. Thread-safe."""
        return sorted(shard_id for shard_id, takeover in tuple(self.by_shard.items()) if takeover.overdue)

    async def wait_for(self, places: Iterable[ShardPlace], timeout_s: float) -> None:
        """Wait until this node can serve all the given shards. Raises ShardUnavailable on timeout."""
        if not self.by_shard:
            return
        pending = {place.shard.id: self.by_shard[place.shard.id] for place in places if place.shard.id in self.by_shard}
        try:
            async with asyncio.timeout(timeout_s):
                for takeover in pending.values():
                    await takeover.finished.wait()
        except TimeoutError:
            raise ShardUnavailable(
                f"data node {self._node.data_id} has just become an owner of shard {min(pending)} and is still "
                "catching up with the previous owners; retry later"
            ) from None

    def finish(self, shard_id: int) -> None:
        """Stop delaying reads of a transferred shard: its replica is complete, or this node will not own it."""
        takeover = self.by_shard.pop(shard_id, None)
        if takeover is not None:
            takeover.finished.set()
