"""Synchronizes a whole shard from another node, at a cost that is not inflated by concurrent writes.

Replicas of a shard that is receiving writes always differ by the writes in flight. A plain comparison would therefore
find that every active cell differs, and would transfer those cells in full. Instead, the sync is split at a recent
version. Older rows rarely change and are compared by digest, and the few rows at or above that version are pulled
separately. Every row belongs to one of the two steps, so clock skew can increase the number of rows sent but never
causes rows to be missed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.replication.repair.messages import Range
from dsdbd.replication.repair.progress import RepairProgress

if TYPE_CHECKING:
    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.replication.repair.puller import Puller

_IN_FLIGHT_WINDOW_NS = 2_000_000_000
"""The age after which a write is assumed to have reached nearly every reachable owner."""


class ShardSync:
    """Brings whole local replicas up to date from other nodes. Must be used on the event loop."""

    def __init__(self, node: LocalNode, clock: VersionClock, puller: Puller) -> None:
        self._node = node
        self._clock = clock
        self._puller = puller

    async def pull(self, place: ShardPlace, from_node: int, progress: RepairProgress | None = None) -> None:
        """Pull everything that another node had in a shard at the time of the request.

        Raises ShardUnavailable or another DSDBError on failure. Rows that were already received are retained.
        """
        await self.pull_since(place, from_node, await self.pull_settled(place, from_node, progress), progress)

    async def pull_settled(self, place: ShardPlace, from_node: int, progress: RepairProgress | None = None) -> int:
        """Fetch a shard's missing rows from another node, except for recent writes that may be in flight.

        Returns the write version below which all rows were fetched. Raises the same errors as ``pull``.
        """
        # Each node assigns versions above the highest it has seen, so one clock that runs ahead affects all nodes.
        bound = max(self._node.clock.now_ns(), self._clock.last) - _IN_FLIGHT_WINDOW_NS
        await self._pull(place, from_node, Range(below=bound), progress)
        return bound

    async def pull_since(
        self, place: ShardPlace, from_node: int, since: int, progress: RepairProgress | None = None
    ) -> None:
        """Fetch a shard's rows with write version ``since`` or higher from another node.

        Raises the same errors as ``pull``.
        """
        await self._pull(place, from_node, Range(since=since), progress)

    async def _pull(self, place: ShardPlace, from_node: int, part: Range, progress: RepairProgress | None) -> None:
        progress = progress or RepairProgress.begin(
            place, from_node, self._node.data_id or 0, self._node.clock.now_ns()
        )
        await self._puller.pull(place, from_node, part, progress)
