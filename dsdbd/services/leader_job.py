"""A periodic job that runs on one node of the cluster: the one that leads the metadata.

Every meta node runs the timer, and the one that leads when it fires acts; so there is no state to hand over when the
leader changes. Two nodes that both believe to lead do no harm: the barrier tells the older one that it does not, and
the commands may be repeated.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, ClassVar

import structlog

from dsdbd.coordinator.clock_agreement import clock_disagreement
from dsdbd.errors import DSDBError, MetaRefused, Unavailable
from dsdbd.meta.raft import NotCommitted

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.failure_detector import FailureDetector
    from dsdbd.meta.commands import Command

log = structlog.get_logger("services")
_BARRIER_TIMEOUT_S = 5.0
_RETRY_PAUSE_S = 10.0
"""Pause after a failed run; shorter than most intervals, because the work is due."""
_HAND_OVER_S = 2.0


async def hand_over_lead(node: LocalNode) -> None:
    """Transfer the leadership of the metadata before this node stops, so that no client waits for an election."""
    raft = node.metadata.raft
    if raft is None or raft.status().role != "leader" or not any(peer.connected for peer in raft.status().peers):
        return
    try:
        await raft.transfer_leadership(_HAND_OVER_S)
    except NotCommitted as error:
        log.warning("leadership not transferred: a leader is elected when this node has stopped", reason=error.reason)
    else:
        log.info("leadership transferred", leader=node.metadata.leader())


class LeaderJob:
    """The timer and the counters of a job; a subclass does the work in ``run_once``.

    The counters are those of this node since its start, shown by SHOW STATS and /metrics under ``name``.
    """

    name: ClassVar[str]
    _counters: ClassVar[tuple[str, ...]] = ()

    def __init__(self, node: LocalNode, detector: FailureDetector, interval_s: float) -> None:
        self._node = node
        self._detector = detector
        self._interval_s = interval_s
        self.counters = dict.fromkeys(("checks", "errors", *self._counters), 0)
        node.statistics.register(self.name, self.counters)

    async def run(self) -> None:
        """Run the job at every interval until cancelled."""
        pause_s = self._interval_s
        while True:
            await self._pause(pause_s)
            pause_s = self._interval_s if await self._run_if_leader() else min(_RETRY_PAUSE_S, self._interval_s)

    async def _pause(self, pause_s: float) -> None:
        """Wait for the next run; a job may return earlier if its work is urgent."""
        await asyncio.sleep(pause_s)

    def has_work(self) -> bool:
        """Whether to run at all; a job with a short interval answers from this node's metadata and spares a barrier."""
        return True

    async def run_once(self) -> None:
        """Do the work that is due, with metadata as new as any committed before the call; only called on the leader."""
        raise NotImplementedError

    def agreed_now_ns(self, *, certain: bool = False) -> int:
        """The time to act by: that of a majority of the nodes; this machine's clock only where the node is alone.

        ``certain``: a majority must show this very time; else it may be late, but not early. Raises Unavailable.
        """
        agreed = self._detector.agreed_time()
        if agreed is None or (certain and not agreed.is_certain):
            raise Unavailable(clock_disagreement(self._detector))
        return agreed.now_ns

    async def propose(self, command: Command) -> bool:
        """Commit one command; False when the metadata refuse it, because its object has just been dropped."""
        try:
            await self._node.metadata.propose(command)
        except MetaRefused as error:
            self.counters["errors"] += 1
            log.warning("change refused by the metadata", job=self.name, reason=error.message)
            return False
        return True

    async def _run_if_leader(self) -> bool:
        """One run; False when it failed and should be repeated soon."""
        raft = self._node.metadata.raft
        if raft is None or raft.status().role != "leader":
            return True
        if not self.has_work():
            return True
        self.counters["checks"] += 1
        try:
            await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
            await self.run_once()
        except DSDBError as error:
            # No leader, or an unknown outcome: the next leader finds the same work.
            self.counters["errors"] += 1
            log.warning("job postponed", job=self.name, reason=error.message)
            return False
        return True
