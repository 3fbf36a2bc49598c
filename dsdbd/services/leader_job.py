"""The base class for periodic jobs that run only on the Raft leader.

Every meta node runs the timer, and the node that is the leader when the timer fires does the work, so no state has to
be handed over on a leader change. It is safe for two nodes to both believe that they are the leader: the barrier
reveals which one is stale, and the commands are idempotent.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, ClassVar

import structlog

from dsdbd.coordinator.clock_agreement import clock_disagreement
from dsdbd.errors import DSDBError, MetaRejected, Unavailable
from dsdbd.meta.raft import NotCommitted

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.commands import Command

log = structlog.get_logger("services")
_BARRIER_TIMEOUT_S = 5.0
_RETRY_DELAY_S = 10.0
"""The delay before a failed background job is retried.

It is shorter than most job intervals, because the work is already due.
"""
_HAND_OVER_S = 2.0


async def transfer_leadership_on_shutdown(node: LocalNode) -> None:
    """Transfer Raft leadership before this node shuts down, so that clients do not have to wait for an election."""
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
    """A periodic job that runs on the Raft leader. Subclasses implement ``run_once``.

    The counters accumulate on each node from startup, and appear in SHOW STATS and /metrics under ``name``.
    """

    name: ClassVar[str]
    _counters: ClassVar[tuple[str, ...]] = ()
    _needs_barrier: ClassVar[bool] = True
    """False for a job that runs in an idle cluster, where each barrier would be a write to the Raft log."""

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
            pause_s = self._interval_s if await self._run_if_leader() else min(_RETRY_DELAY_S, self._interval_s)

    async def _pause(self, pause_s: float) -> None:
        """Wait for the next run. A subclass may return early if its work is urgent."""
        solitude = self._node.solitude
        await (solitude.doze() if solitude.is_dormant and self._may_doze() else asyncio.sleep(pause_s))

    def _may_doze(self) -> bool:
        """Return True if, on a single node, only a change of the metadata can give the job work."""
        return False

    def has_work(self) -> bool:
        """Return True if the job should run.

        Jobs that run frequently override this method with a local check, to avoid the cost of a Raft barrier.
        """
        return True

    async def run_once(self) -> None:
        """Do the work that is due.

        Called only on the leader, with metadata that is up to date.
        """
        raise NotImplementedError

    def agreed_now_ns(self, *, certain: bool = False) -> int:
        """Return the time agreed by a majority of the nodes, or the local time in a single-node cluster.

        If ``certain`` is true, a majority of the clocks must show this time. Otherwise the result may be behind the
        true time, but not ahead of it. Raises Unavailable.
        """
        agreed = self._detector.clocks.agreed_time()
        if agreed is None or (certain and not agreed.is_certain):
            raise Unavailable(clock_disagreement(self._detector))
        return agreed.now_ns

    async def propose(self, command: Command) -> bool:
        """Commit a command, and return False if it is rejected, for example because its target was just dropped."""
        try:
            await self._node.metadata.propose(command)
        except MetaRejected as error:
            self.counters["errors"] += 1
            log.warning("change refused by the metadata", job=self.name, reason=error.message)
            return False
        return True

    def _is_leader(self) -> bool:
        raft = self._node.metadata.raft
        return raft is not None and raft.status().role == "leader"

    async def _is_alone_and_current(self) -> bool:
        """Return True if a single node can omit the barrier, which would cost it a sync."""
        raft = self._node.metadata.raft
        return self._node.is_alone and raft is not None and await raft.has_applied_all(_BARRIER_TIMEOUT_S)

    async def _run_if_leader(self) -> bool:
        """Run the job once if this node is the leader. Returns False if the run failed and should be retried soon."""
        if not self._is_leader() or not self.has_work():
            return True
        self.counters["checks"] += 1
        try:
            if self._needs_barrier and not await self._is_alone_and_current():
                await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
            await self.run_once()
        except DSDBError as error:
            # There is no leader or the outcome is unknown. The next leader will pick up the work.
            self.counters["errors"] += 1
            log.warning("job postponed", job=self.name, reason=error.message)
            return False
        return True
