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
    """The state of one shard takeover. ``shard`` still lists the previous owners.

    ``replaces`` is the owner that this node replaces, or 0. ``since_versions`` maps each previous owner to the version
    below which this node already has its rows. ``synced`` holds the previous owners whose newer rows have also been
    pulled since this node became an owner. ``overdue`` is True if pulls from a previous owner have been failing for a
    long time.
    """

    shard: Shard
    replaces: int
    since_versions: Mapping[int, int]
    synced: set[int] = msgspec.field(default_factory=set)
    overdue: bool = False
    finished: asyncio.Event = msgspec.field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None


class PendingTakeovers:
    """The pending shard takeovers of a node, by shard ID. Must be used on the event loop, except where noted."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self.by_shard: dict[int, PendingTakeover] = {}

    def is_pending(self, shard_id: int) -> bool:
        """Return True if this node is taking over the shard and may be missing acknowledged writes. Thread-safe."""
        return shard_id in self.by_shard

    def overdue(self) -> list[int]:
        """Return the shards whose takeover has been waiting a long time for a previous owner. Thread-safe."""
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
        """Finish a takeover, because the local replica is complete or this node will not become an owner."""
        takeover = self.by_shard.pop(shard_id, None)
        if takeover is not None:
            takeover.finished.set()
