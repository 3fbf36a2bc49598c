"""Waits until this node's copy of the metadata is recent enough to serve requests.

The copy may be stale after a startup or a pause, and always lags slightly. This must never cause a node to report that
a database does not exist, or to omit new shards.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.errors import DiskFull, NoLeader, ShardUnavailable, Unavailable

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

_FIRST_TIMEOUT_S = 2.0
_FIRST_PROBES_S = 1.0
_CONFIRM_TIMEOUT_S = 5.0
_RETRY_DELAY_S = 5.0
_POLL_INTERVAL_S = 0.05


async def reach_index(node: LocalNode, index: int, timeout_s: float) -> None:
    """Wait until the local metadata is as recent as the requesting node's, which is at the Raft index ``index``.

    With older metadata, this node could wrongly consider itself an owner, or mistake a new shard for a dropped one.
    Raises ShardUnavailable after ``timeout_s``; the request has then had no effect, and another owner or a retry may
    succeed. Pass less than the request timeout, so that the requesting node receives this error.
    """
    metadata = node.metadata
    if not await metadata.wait_index(index, timeout_s):
        raise ShardUnavailable(
            f"the metadata on data node {node.data_id} (index {metadata.state.index}) is older than on the "
            f"requesting node (index {index}); try again when it has caught up"
        )


class MetadataCatchUp:
    """Brings the local metadata up to date after startup and after each outage. Use it on the event loop."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        self._caught_up: int | None = None
        """How many times peers had considered this node down when its metadata last caught up.

        A higher count means that the metadata must catch up again.
        """
        self._found_no_leader = False
        self._knows_time = False
        self._tried_s = float("-inf")

    @property
    def caught_up(self) -> bool:
        """Whether the local metadata has caught up with the cluster since the last startup or outage."""
        return self._caught_up is not None and self._caught_up == self._detector.absence()

    @property
    def has_failed(self) -> bool:
        """Whether the metadata could not catch up because there is no leader."""
        return self._found_no_leader and not self.caught_up

    async def catch_up(self) -> None:
        """Wait for all committed metadata and for the cluster time, once after startup and after each outage.

        If there is no leader, or the leader's disk is full, the node serves from its local copy, which is sufficient
        for known shards. Raises Unavailable if there is no local copy.
        """
        if self.caught_up:
            return
        node = self._node
        if not node.is_member:
            raise Unavailable(f"this node is not a member of a cluster yet: {node.progress.waiting or 'starting'}")
        caught_up = await self._catch_up_metadata()
        if not self._knows_time:
            await self._detector.first_probes(_FIRST_PROBES_S)
            self._knows_time = True
        self._caught_up = caught_up

    async def _catch_up_metadata(self) -> int | None:
        """Try to bring the local metadata up to date, and return None on failure.

        On success, return the number of times that peers have considered this node down (``FailureDetector.absence``).
        """
        node, now_s = self._node, asyncio.get_running_loop().time()
        if now_s - self._tried_s < _RETRY_DELAY_S and node.metadata.state.index and not node.metadata.leader():
            return None
        absence = self._detector.absence()
        try:
            await self._barrier(_FIRST_TIMEOUT_S)
        except (DiskFull, NoLeader) as error:
            self._tried_s = asyncio.get_running_loop().time()
            self._found_no_leader = isinstance(error, NoLeader)
            if not node.metadata.state.index:
                raise Unavailable(f"this node has no metadata yet: {error.message}") from error
            return None
        self._found_no_leader = False
        return absence

    async def _barrier(self, timeout_s: float) -> None:
        """Apply every metadata change committed so far, waiting for a leader to become known if necessary.

        Raises NoLeader and DiskFull.
        """
        deadline_s = asyncio.get_running_loop().time() + timeout_s
        while True:
            left_s = deadline_s - asyncio.get_running_loop().time()
            try:
                return await self._node.metadata.barrier(max(left_s, _POLL_INTERVAL_S))
            except NoLeader:
                if left_s <= _POLL_INTERVAL_S:
                    raise
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def newer(self, timeout_s: float = _CONFIRM_TIMEOUT_S) -> bool:
        """Apply every metadata change committed so far; return True if any was new to this node. Raises NoLeader."""
        before = self._node.metadata.state.index
        await self._node.metadata.barrier(timeout_s)
        return self._node.metadata.state.index > before
