"""Keeps the bytes and the current writes of the data nodes even, and moves shards off disks that are filling up.

``meta.placement.balancing`` decides what to do, and this job decides when. A new leader simply plans again.
"""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.health import NOTICE, WARN, Check
from dsdbd.cluster.membership.detection.closed_nodes import full_nodes
from dsdbd.cluster.membership.messages import BalancingStatus
from dsdbd.coordinator.balancing.group_ends import GroupEnds
from dsdbd.coordinator.balancing.survey import SurveyRequest, survey
from dsdbd.coordinator.clock_agreement import clock_problem
from dsdbd.errors import DSDBError, Unavailable
from dsdbd.meta.commands import BeginMoves, CancelMoves
from dsdbd.meta.placement.balancing import plan_balancing
from dsdbd.meta.placement.move_plans import largest_sizes
from dsdbd.meta.placement.worth import EVERYTHING, worth_of
from dsdbd.meta.state import hosts, lookups
from dsdbd.meta.state.group_ends import pending_ends
from dsdbd.meta.state.layout import same_layout
from dsdbd.services.leader_job import LeaderJob
from dsdbd.services.placement import replica_counts
from dsdbd.services.placement.move_queue import MoveQueue, pending_moves
from dsdbd.system.clock import elapsed_s
from dsdbd.system.disk.free_space import size_text

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import MetaState

log = structlog.get_logger("balancing")
_INTERVAL_S = 1.0
_CHECK_S = 10.0
"""The interval of the checks of disk space and current shard groups, whose cost does not depend on the history."""
_MIN_PLAN_AGE_S, _MAX_PLAN_AGE_S = 60.0, 3600.0
"""All shards are measured at the first interval while shards change or a disk is filling up, and else at the second."""
_UPGRADE = "the nodes run different versions; finish the upgrade"
_MAX_NOTICES = 5


class Balancer(LeaderJob):
    """The leader job of automatic balancing."""

    name = "balancing"
    _counters = ("movesStarted", "groupsEnded")
    _needs_barrier = False

    def __init__(self, services: Services) -> None:
        node = services.node
        super().__init__(node, services.detector, _INTERVAL_S)
        self._services = services
        self._ends = GroupEnds(node, services.writer.partitions, services.deleter, self.counters)
        self._queue = MoveQueue()
        self._members: object = None
        self._changed_s: float | None = None
        """The time of the first change of the members since the last check."""
        self._check_s = 0.0
        self._planned: tuple[MetaState, float, object] | None = None
        """The metadata, the time and the state of disks and writes for the last plan, or None if a plan is due."""
        self._failure = ""
        self._shortages: list[Check] = []
        self._full: Collection[int] = ()
        self._worth = EVERYTHING
        self._was_interrupted = False
        """Whether a plan was discarded halfway. Its successor must finish the work, however little remains."""
        node.health.register(self._checks)
        services.status.balancing = self.status

    def status(self) -> BalancingStatus | None:
        """Return the progress of balancing, or None if this node is not the leader."""
        state, queue = self._node.metadata.state, self._queue
        if not self._is_leader():
            return None
        if not state.balancing:
            return BalancingStatus("off", "to turn it on, run: dsdb node balancing on")
        if len(state.data_nodes) < 2:
            return BalancingStatus("balanced")
        left = queue.unfinished(state)
        done = max(0, queue.started + len(queue.waiting) - len(left))
        progress = done, done + len(left), sum(queue.sizes.get(move.shard_id, 0) for move in left)
        if reason := self._obstacle() or self._failure:
            return BalancingStatus("paused", reason, *progress)
        if pending_ends(state):
            return BalancingStatus("planning", "copying any future points to new shard groups", *progress)
        if left and self._planned is not None:
            return BalancingStatus("moving", "", *progress)
        if self._planned is None or queue.started or self._members != self._current_members():
            return BalancingStatus("planning", "", *progress)
        if self._shortages:
            return BalancingStatus("limited", "no node has room for the shards of a disk that is filling up")
        if self._ends.notices():
            return BalancingStatus("limited", "some current writes cannot be redistributed yet")
        return BalancingStatus("balanced")

    def _checks(self) -> list[Check]:
        state = self._node.metadata.state
        if not self._is_leader() or not state.balancing or len(state.data_nodes) < 2:
            return []
        notices = self._ends.notices()[:_MAX_NOTICES] + [
            f"balancing leaves data node {one.id} unchanged since dsdb node cancel; to include it again, run: dsdb "
            f"node add {one.id}"
            for one in state.data_nodes
            if one.pinned and not one.first_uuid
        ]
        return self._shortages + [Check("balancing", NOTICE, message) for message in notices]

    def _obstacle(self) -> str:
        """Return the reason why balancing must pause, or an empty string."""
        node, detector = self._node, self._detector
        state = node.metadata.state
        for one in lookups.paused_nodes(state, node.clock.now_ns()):
            return f"{one.tcp_addr} is paused for maintenance"
        if down := detector.down_reasons():
            return f"waiting for {min(down)} to return"
        if detector.knows_broken_link():
            return "some nodes cannot reach each other"
        if state.feature_level < 7:
            return _UPGRADE
        full = full_nodes(node, detector)
        if not full and (slow := lookups.data_node(state, min(detector.slowness.slow(), default=0))):
            return f"{slow.tcp_addr} is slow"
        if any(not is_automatic and move.node_id not in full for move, is_automatic in pending_moves(state).items()):
            return "other shard transfers are in progress"
        if replica_counts.has_missing_replicas(state, (), full):
            return "missing replicas are created first"
        return clock_problem(node, detector, self._services.versions)

    def _current_members(self) -> object:
        raft = self._node.metadata.raft
        return None if raft is None else raft.status().term, self._node.metadata.state.data_nodes

    def _may_doze(self) -> bool:
        return True

    def has_work(self) -> bool:
        """Return True if balancing can proceed, or if an earlier leader has left the end of a group unfinished."""
        return self._can_proceed() or bool(pending_ends(self._node.metadata.state))

    def _can_proceed(self) -> bool:
        """Return True if a check is due or moves are under way. Any disturbance discards the plan."""
        state, now_s, members = self._node.metadata.state, elapsed_s(), self._current_members()
        is_paused = not state.balancing or len(state.data_nodes) < 2 or bool(self._obstacle())
        if is_paused or members != self._members:
            if is_paused or self._changed_s is None:
                self._changed_s = now_s
            # Nodes that join together share one plan, but further joins do not postpone it indefinitely.
            delay_s = self._node.config.cluster.balancing_delay_s
            self._check_s = min(now_s + delay_s, self._changed_s + 2 * delay_s)
            self._members, self._failure, self._shortages = members, "", []
            self._ends.forget()
            self._discard_plan()
            return False
        was_full, self._full = self._full, full_nodes(self._node, self._detector)
        if self._shortages and any(one not in self._full for one in was_full):
            # Space was freed, so the advice to expand a disk is outdated. The next check renews it if necessary.
            self._shortages = []
            self._discard_plan()
        if self._planned is not None and self._queue.started and not self._queue.unfinished(state):
            self._planned, self._check_s = None, now_s
        return now_s >= self._check_s or bool(self._queue.waiting)

    def _discard_plan(self) -> None:
        self._was_interrupted |= bool(self._queue.started and self._queue.waiting)
        self._planned, self._queue.waiting = None, []

    async def run_once(self) -> None:
        """Check the cluster if that is due, and start the next moves."""
        try:
            await self._ends.abandon()
            if self._can_proceed() and elapsed_s() >= self._check_s:
                self._changed_s, self._check_s = None, elapsed_s() + _CHECK_S
                await self._check()
                self._failure = ""
            if self._can_proceed() and (moves := self._queue.take(self._node.metadata.state)):
                await self._node.metadata.propose(BeginMoves(moves, is_automatic=True))
                self._queue.started += len(moves)
                self.counters["movesStarted"] += len(moves)
        except DSDBError as error:
            self.counters["errors"] += 1
            if error.message != self._failure:
                log.info("balancing postponed", reason=error.message)
            self._failure = error.message
            self._discard_plan()

    async def _check(self) -> None:
        node = self._node
        state, full = node.metadata.state, full_nodes(node, self._detector)
        found = await survey(node, state.nodes, SurveyRequest(state.index))
        if len({one.version for one in found.values()}) > 1:
            raise Unavailable(_UPGRADE)
        disks = {one.id: found[one.id].disk for one in state.data_nodes}
        crowded = {one for one, disk in disks.items() if disk.spare <= 0}
        filling = full | {one for one, disk in disks.items() if disk.is_filling}
        for node_id in filling.intersection(move.node_id for move in self._queue.unfinished(state)):
            await node.metadata.propose(CancelMoves(node_id=node_id, only_automatic=True))
            self._discard_plan()
        rates = [one.rates for one in found.values()]
        self._worth = worth_of(state, rates, node.clock.now_ns(), node.config.cluster.balancing_min_size_bytes)
        if wait_s := await self._ends.run(crowded, full, self._worth):
            # Shards that no longer receive writes are cheaper to move.
            self._check_s = elapsed_s() + wait_s
            self._discard_plan()
            return
        before, planned_s, condition = self._planned or (state, -math.inf, None)
        max_age_s = _MAX_PLAN_AGE_S if same_layout(before, state) and not filling else _MIN_PLAN_AGE_S
        if elapsed_s() - planned_s >= max_age_s or condition != (crowded, filling, full, self._worth):
            await self._plan(full, flushes=False)
            if self._queue.waiting and not filling:
                await self._plan(full, flushes=True)
            self._planned = state, elapsed_s(), (crowded, filling, full, self._worth)
            self._was_interrupted = False
            self._update_progress()

    async def _plan(self, full: Collection[int], *, flushes: bool) -> None:
        node, queue = self._node, self._queue
        nodes = node.metadata.state.data_nodes
        found = await survey(node, nodes, SurveyRequest(node.metadata.state.index, measures=True, flushes=flushes))
        state, disks = node.metadata.state, {node_id: one.disk for node_id, one in found.items()}
        if state.data_nodes != nodes:
            raise Unavailable("the data nodes have just changed")
        sizes = largest_sizes(one.sizes for one in found.values())
        now_ns, has_started = node.clock.now_ns(), self._was_interrupted or bool(queue.unfinished(state))
        plan = await asyncio.to_thread(
            plan_balancing, state, sizes, disks, full, now_ns, has_started=has_started, worth=self._worth
        )
        queue.waiting, queue.sizes = list(plan.moves.moves), sizes
        self._shortages = [
            Check(
                "balancing",
                WARN if disks[one.id].above(0) < 0 else NOTICE,
                f"balancing cannot relieve the disk of {one.tcp_addr}, because no other node has room for its shards: "
                f"{size_text(plan.shortages[one.id] + 999_999)} more space is needed; expand the disk, or add a node"
                + (f" in zone {one.zone}" if one.zone else ""),
            )
            for one in nodes
            if one.id in plan.shortages and hosts.count(nodes) > 1
        ]

    def _update_progress(self) -> None:
        queue = self._queue
        if queue.waiting:
            size_bytes = sum(queue.sizes.get(move.shard_id, 0) for move in queue.waiting)
            log.info("balancing planned", moves=len(queue.waiting), size_bytes=size_bytes)
        elif queue.started and not queue.unfinished(self._node.metadata.state):
            log.info("balancing finished", moves=queue.started)
            queue.started = 0
