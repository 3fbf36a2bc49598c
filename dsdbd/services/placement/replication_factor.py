"""Keeps each shard's replica count at its replication factor when nodes or the replication factor change."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.detection.closed_nodes import closed_nodes
from dsdbd.errors import DSDBError
from dsdbd.meta.commands import CancelMoves, RemoveShardOwner
from dsdbd.meta.placement import move_plans
from dsdbd.replication.repair.doubts import Doubt, Purpose, intolerable
from dsdbd.replication.transfer import file_client
from dsdbd.services.leader_job import LeaderJob
from dsdbd.services.placement import replica_counts

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state import DataNode
    from dsdbd.replication.repair.service import AntiEntropy

log = structlog.get_logger("replication")
_INTERVAL_S = 5.0
_MIN_INTERVAL_S = 0.2
_MAX_REMOVALS = 100
"""The maximum number of surplus replicas removed per run, so that their nodes can continue to serve requests."""
_START_GRACE_S = 60.0
"""How long a surplus process that is down is assumed to be starting, so that its waiting shards are not an error."""
_DRAIN_GRACE_S = 30.0
"""How long automatic re-replication is suspended after a node starts draining.

The drain operation assigns new replicas itself. Afterwards, this job assigns any that are still missing because the
cluster changed in the meantime.
"""


class ReplicationFactor(LeaderJob):
    """The leader job that assigns missing replicas in the metadata. The target nodes then copy the shards.

    The number of concurrent transfers is limited, so that few assignments have to be undone if the cluster changes
    again. A node is treated as lost after ``[cluster] restore-grace``, a period that restarts when the leader changes.
    """

    name = "replication"
    _counters = ("replicationRaised", "copiesOrdered", "copiesGivenUp", "movesCancelled")

    def __init__(self, node: LocalNode, detector: FailureDetector, repair: AntiEntropy) -> None:
        self._repair = repair
        self._grace_s = node.config.cluster.restore_grace_s
        # Check more often if the grace period is short, so that the setting takes effect promptly.
        interval_s = _INTERVAL_S if not self._grace_s else max(_MIN_INTERVAL_S, min(_INTERVAL_S, self._grace_s / 4))
        super().__init__(node, detector, interval_s)
        self._cap = node.config.meta.retention_autocreate_max_replicas
        self._drained_since_s: dict[int, float] = {}
        self._logged_reasons: tuple[str, ...] = ()

    def _may_doze(self) -> bool:
        return True

    def has_work(self) -> bool:
        """Return True if a replication factor must be raised, or replicas must be added, removed or moved."""
        self._note_drains()
        state = self._node.metadata.state
        gone, closed, down = self._lost_nodes(), self._closed_nodes(), self._detector.down()
        return (
            replica_counts.replication_to_raise(state, self._cap) is not None
            or (self._may_assign() and replica_counts.has_missing_replicas(state, gone, closed))
            or (self._may_assign() and replica_counts.has_surplus_replicas(state, self._complete_nodes()))
            or (self._may_assign() and replica_counts.has_zone_imbalance(state, down, closed))
            or bool(replica_counts.dead_receivers(state, gone))
        )

    async def run_once(self) -> None:
        """Raise automatic replication factors, then assign missing replicas and remove surplus ones."""
        raised = replica_counts.replication_to_raise(self._node.metadata.state, self._cap)
        if raised is not None and await self.propose(raised):
            self.counters["replicationRaised"] += 1
            log.info("automatic replication factor raised", data_nodes=self._data_nodes())
        for node_id in replica_counts.dead_receivers(self._node.metadata.state, self._lost_nodes()):
            if await self.propose(CancelMoves(node_id=node_id)):
                self.counters["movesCancelled"] += 1
                log.warning("replicas reassigned: the receiving node is lost", data_node=node_id)
        if not self._may_assign():
            return
        # Each step rereads the metadata, which the previous step may have changed.
        if replica_counts.has_missing_replicas(self._node.metadata.state, self._lost_nodes(), self._closed_nodes()):
            await self._assign_replicas()
        if replica_counts.has_surplus_replicas(self._node.metadata.state, self._complete_nodes()):
            await self._remove_surplus()
        if replica_counts.has_zone_imbalance(self._node.metadata.state, self._detector.down(), self._closed_nodes()):
            await self._spread_across_zones()

    async def _remove_surplus(self) -> None:
        """Remove replicas beyond the replication factor. A node deletes its files once an owner has all its points."""
        sizes = await self._sizes()
        state = self._node.metadata.state
        plan = move_plans.plan_surplus(state, sizes, self._complete_nodes())
        freed: list[tuple[int, int]] = []
        for removal in plan.removals:
            try:
                if len(freed) < _MAX_REMOVALS and not intolerable(Purpose.REMOVAL, await self._doubts(*removal)):
                    freed.append(removal)
            except DSDBError as error:
                log.info("surplus replica kept", shard=removal[0], reason=error.message)
        for shard_id, owner in move_plans.safe_removals(freed, state, self._node.shards.get):
            if await self.propose(RemoveShardOwner(shard_id, owner)):
                self.counters["copiesGivenUp"] += 1
        log.info("surplus replicas removed", copies=len(freed), waiting=len(plan.removals) - len(freed))

    async def _doubts(self, shard_id: int, owner: int) -> list[Doubt]:
        """Return what heartbeats omit about the other replicas: gaps that ``owner`` may fill. Raises DSDBError."""
        if (place := self._node.shards.get(shard_id)) is None:
            return []
        fetch = self._repair.puller.fetch_gaps
        scopes = {scope for other in place.shard.owners if other != owner for scope in await fetch(place, other)}
        return [Doubt.CORRUPT] if scopes and not scopes.issubset(await fetch(place, owner)) else []

    async def _assign_replicas(self) -> None:
        """Assign missing replicas to nodes, up to the limit on concurrent transfers."""
        sizes = await self._sizes()
        state, down, gone = self._node.metadata.state, self._detector.down(), self._lost_nodes()
        room = replica_counts.free_transfer_slots(state, down)
        plan = await asyncio.to_thread(
            move_plans.plan_restore,
            state,
            sizes,
            down,
            gone,
            closed=self._closed_nodes(),
            now_ns=self._node.clock.now_ns(),
        )
        awaited = (node.id for node in state.data_nodes if node.is_surplus and node.id in down)
        if all((self._detector.down_for_s(one) or 0) >= _START_GRACE_S for one in awaited):
            if plan.refusals and plan.refusals != self._logged_reasons:
                log.error("missing replicas cannot be restored", reason="; ".join(plan.refusals))
            self._logged_reasons = plan.refusals
        ordered = plan.first(replica_counts.transfers_to_assign(plan.sizes, room))
        for command in ordered.commands():
            if await self.propose(command):
                self.counters["copiesOrdered"] += len(command.moves)
                log.info(
                    "replicas assigned",
                    copies=len(command.moves),
                    waiting=len(plan.moves) - len(ordered.moves),
                    size_bytes=ordered.size_bytes,
                )
        for shard_id, owner in move_plans.safe_removals(plan.removals[:room], state, self._node.shards.get):
            if await self.propose(RemoveShardOwner(shard_id, owner)):
                self.counters["copiesGivenUp"] += 1

    async def _spread_across_zones(self) -> None:
        """Move replicas that unnecessarily share a zone, with at most one transfer per node at a time."""
        state, down = self._node.metadata.state, self._detector.down()
        if not (room := replica_counts.free_transfer_slots(state, down, per_node=1)):
            return
        plan = await asyncio.to_thread(
            move_plans.plan_spread,
            state,
            await self._sizes(),
            down,
            closed=self._closed_nodes(),
            now_ns=self._node.clock.now_ns(),
        )
        ordered = plan.first(room)
        for command in ordered.commands():
            if await self.propose(command):
                self.counters["copiesOrdered"] += len(command.moves)
        if plan.moves:
            waiting = len(plan.moves) - len(ordered.moves)
            log.info("replicas move to other zones", copies=len(ordered.moves), waiting=waiting)

    async def _sizes(self) -> dict[int, int]:
        """Return the size in bytes of each shard's largest replica, ignoring nodes that are unreachable."""
        down = self._detector.down()
        asked = [node for node in self._node.metadata.state.data_nodes if node.id not in down]
        return move_plans.largest_sizes(await asyncio.gather(*(self._sizes_at(node) for node in asked)))

    async def _sizes_at(self, node: DataNode) -> dict[int, int]:
        try:
            return (await file_client.sizes_at(self._node.peers, node.tcp_addr)).sizes
        except DSDBError:
            return {}

    def _complete_nodes(self) -> frozenset[int]:
        """Return the data nodes that are reachable, are not draining, and have up-to-date replicas."""
        staying = (node.id for node in self._node.metadata.state.data_nodes if not node.draining)
        return frozenset(one for one in staying if self._repair.verdict.is_fit(Purpose.REMOVAL, one))

    def _lost_nodes(self) -> frozenset[int]:
        """Return the data nodes that have been down for longer than ``restore-grace``, if that setting is enabled.

        For a paused node, the grace period starts when the pause ends.
        """
        detector, now_ns = self._detector, self._node.clock.now_ns()
        if not self._grace_s:
            return frozenset()
        paused_until_ns = {node.id: node.paused_until_ns for node in self._node.metadata.state.data_nodes}
        lost = set()
        for node_id in detector.down():
            age_s = detector.down_for_s(node_id)
            unpaused_s = (now_ns - paused_until_ns.get(node_id, 0)) / 1e9
            if age_s is not None and min(age_s, unpaused_s) >= self._grace_s:
                lost.add(node_id)
        return frozenset(lost)

    def _closed_nodes(self) -> tuple[int, ...]:
        return closed_nodes(self._node, self._detector)

    def _note_drains(self) -> None:
        now_s = asyncio.get_running_loop().time()
        draining = [node.id for node in self._node.metadata.state.data_nodes if node.draining and not node.is_surplus]
        self._drained_since_s = {node_id: self._drained_since_s.get(node_id, now_s) for node_id in draining}

    def _may_assign(self) -> bool:
        """Return False if a drain has just started, because its replica assignments would conflict with this job's."""
        now_s = asyncio.get_running_loop().time()
        return all(now_s - since_s >= _DRAIN_GRACE_S for since_s in self._drained_since_s.values())

    def _data_nodes(self) -> int:
        return len(self._node.metadata.state.data_nodes)
