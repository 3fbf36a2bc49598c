"""Deletes shard groups in which all points have outlived the retention period."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.clocks.agreed_time import CLOCK_SETTLE_S, StableClock
from dsdbd.cluster.membership.detection.closed_nodes import full_nodes
from dsdbd.services import shard_groups
from dsdbd.services.leader_job import LeaderJob
from dsdbd.system.clock import elapsed_s
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

log = structlog.get_logger("retention")
_FULL_DISK_INTERVAL_S = 5.0


class Retention(LeaderJob):
    """The ``[retention]`` job. It only changes the metadata, and each owner then removes its shard directories.

    A shard group is deleted at most one interval after it expires according to a majority of the clocks, or within
    seconds if a disk is full. Until then, queries return its points. A group that was deleted late remains restorable
    for ``[data] keep-dropped``.
    """

    name = "retention"
    _counters = ("groupsDeleted", "shardsDeleted")

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        super().__init__(node, detector, node.config.retention.check_interval_s)
        self._keep_ns = int(node.config.data.keep_dropped_s * 1e9)
        self._stable_clock = StableClock()
        self._last_run_s = 0.0

    async def _pause(self, pause_s: float) -> None:
        """Wait for the interval; return early if a shard group has expired while a data node's disk is full."""
        until_s = elapsed_s() + pause_s
        while (left_s := until_s - elapsed_s()) > 0:
            await asyncio.sleep(min(left_s, _FULL_DISK_INTERVAL_S))
            if (now_ns := self._detector.clocks.agreed_now_ns()) is None:
                continue
            # Sample the clock here too, so that its stability is measured from startup instead of from the first run.
            self._stable_clock.look(now_ns, elapsed_s())
            expired = shard_groups.expired_groups(self._node.metadata.state, now_ns)
            if full_nodes(self._node, self._detector) and next(expired, None) is not None:
                return

    async def run_once(self) -> None:
        """Delete expired shard groups, then prune long-deleted groups from the metadata."""
        state, now_ns = self._node.metadata.state, self.agreed_now_ns()
        now_s, last_s = elapsed_s(), self._last_run_s
        stood_s, self._last_run_s = self._stable_clock.look(now_ns, now_s), now_s
        if stood_s < min(CLOCK_SETTLE_S, self._interval_s / 2):
            # A single node's clock may be years ahead until it is synchronized.
            return
        # Groups that had already expired at the previous run are overdue, and remain restorable after deletion.
        for group, command in shard_groups.expired_groups(
            state, now_ns, self._keep_ns, int(min(stood_s, now_s - last_s) * 1e9)
        ):
            if await self.propose(command):
                self.counters["groupsDeleted"] += 1
                self.counters["shardsDeleted"] += len(group.shards)
                log.info(
                    "expired shard group deleted",
                    database=command.database,
                    policy=command.policy,
                    group=group.id,
                    shards=[shard.id for shard in group.shards],
                    ended=time_text(group.end_ns),
                    kept=command.keep_ns > 0,
                )
        prune = shard_groups.prune_command(self._node.metadata.state, now_ns)
        if prune is not None:
            await self.propose(prune)
