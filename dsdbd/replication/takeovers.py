"""Shards that this node is just taking over: it answers nothing about them before it holds every confirmed write.

Repair and reads ask here whether a shard is ready; ``transfer.takeover`` does the work and reports the end.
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
    """The takeover of one shard; ``shard`` still names its former owners.

    ``replaces``: the owner whose place this node takes, 0 for none. ``since_versions``: for each former owner the
    version below which this node already holds its rows. ``synced``: former owners whose newer rows have been pulled
    as well, after the metadata made this node an owner. ``overdue``: some former owner has failed for long.
    """

    shard: Shard
    replaces: int
    since_versions: Mapping[int, int]
    synced: set[int] = msgspec.field(default_factory=set)
    overdue: bool = False
    finished: asyncio.Event = msgspec.field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None


class PendingTakeovers:
    """The pending takeovers of one node by shard id. Use it on the event loop, except where a method allows more."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self.by_shard: dict[int, PendingTakeover] = {}

    def is_pending(self, shard_id: int) -> bool:
        """Whether this node, if it owns the shard, may still miss confirmed writes. Any thread may call it."""
        return shard_id in self.by_shard

    def overdue(self) -> list[int]:
        """Shards whose takeover has been waiting for a former owner for long. Any thread may call it."""
        return sorted(shard_id for shard_id, takeover in tuple(self.by_shard.items()) if takeover.overdue)

    async def wait_for(self, places: Iterable[ShardPlace], timeout_s: float) -> None:
        """Wait until this node may answer for all of these shards. Raises ShardUnavailable."""
        if not self.by_shard:
            return
        pending = {place.shard.id: self.by_shard[place.shard.id] for place in places if place.shard.id in self.by_shard}
        try:
            async with asyncio.timeout(timeout_s):
                for takeover in pending.values():
                    await takeover.finished.wait()
        except TimeoutError:
            raise ShardUnavailable(
                f"data node {self._node.data_id} has just become an owner of shard {min(pending)}, and does not hold "
                "yet all that its former owners confirmed; try again"
            ) from None

    def finish(self, shard_id: int) -> None:
        """End a takeover: the shard is complete here, or this node does not become its owner."""
        takeover = self.by_shard.pop(shard_id, None)
        if takeover is not None:
            takeover.finished.set()
