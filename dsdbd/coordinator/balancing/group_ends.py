"""Ends current shard groups early, so that new groups distribute the writes over today's nodes.

Queries select shard groups by time, so the successor must have every point beyond the new end. The leader therefore:

1. creates the successor as a hidden group, after which coordinators send writes and deletes to both groups;
2. waits until every node has finished its earlier writes and delivered its hints;
3. has one owner of each shard copy the rows beyond the new end (``later_rows``), and copies the tombstones
   that all shards have;
4. shortens the group and makes the successor live in one command.

No request waits for these steps, and an attempt can be abandoned at any time.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from dsdbd.coordinator.balancing.later_rows import common_tombstones
from dsdbd.coordinator.balancing.survey import SurveyRequest, survey
from dsdbd.errors import DSDBError, MetaRejected, Unavailable
from dsdbd.meta.commands import CreateShardGroups, EndShardGroup, HoldWrites, PrepareSuccessor
from dsdbd.meta.placement.balancing import uneven_groups
from dsdbd.meta.state import lookups
from dsdbd.meta.state.group_ends import pending_ends
from dsdbd.storage.blocks.tombstone import decode_tombstones
from dsdbd.system.clock import elapsed_s
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.partitioning.advisor import PartitionAdvisor
    from dsdbd.coordinator.writes.deletes import Deleter
    from dsdbd.meta.placement.balancing import CurrentGroup
    from dsdbd.meta.placement.worth import Worth

log = structlog.get_logger("balancing")
_SECOND_NS = 10**9
_LEAD_S = 3
"""How far ahead a group ends, so that current points are rarely stored twice."""
_MAX_GROUPS = 20
_RECHECK_S, _RETRY_S = 5.0, 60.0
"""The delays after an obstacle was found, and after an attempt has failed. Shards can move in the meantime."""


class GroupEnds:
    """The leader's side of the procedure."""

    def __init__(
        self, node: LocalNode, partitions: PartitionAdvisor, deleter: Deleter, counters: dict[str, int]
    ) -> None:
        self._node = node
        self._partitions = partitions
        self._deleter = deleter
        self._counters = counters
        self._postponed: dict[int, tuple[float, str]] = {}
        """The time of the next attempt for each shard group, and a message with the reason."""

    def notices(self) -> list[str]:
        """Return a message for each retention policy whose current writes remain uneven."""
        return [message for _, message in self._postponed.values()]

    def forget(self) -> None:
        """Discard the outcomes of earlier attempts, because the cluster or its leader has changed."""
        self._postponed = {}

    async def run(self, crowded: Collection[int], full: Collection[int], worth: Worth) -> float:
        """End some of the uneven groups. Return the seconds until their writes move, or 0 if none was ended."""
        uneven = list(uneven_groups(self._node.metadata.state, self._node.clock.now_ns(), crowded, full, worth))
        ids = {one.group.id for one, _ in uneven}
        self._postponed = {key: value for key, value in self._postponed.items() if key in ids}
        for one, _ in uneven:
            if one.wait_s:
                self._postpone(one, _RECHECK_S, "it began only minutes ago")
        due = [one for one in uneven if self._is_due(one[0])][:_MAX_GROUPS]
        try:
            return _LEAD_S + 2 if due and await self._attempt(due) else 0.0
        except DSDBError as error:
            for one, _ in due:
                place = self._node.shards.get(one.group.shards[0].id)
                if place is not None and place.group.end_ns == one.group.end_ns and self._is_due(one):
                    self._postpone(one, _RETRY_S if place.policy.pending_end else _RECHECK_S, error.message)
            return 0.0
        finally:
            await self.abandon()

    async def abandon(self) -> None:
        """Cancel the ends that this attempt or an earlier leader has left unfinished."""
        if policies := pending_ends(self._node.metadata.state):
            await self._node.metadata.propose(HoldWrites(policies, None))

    def _is_due(self, one: CurrentGroup) -> bool:
        return one.group.id not in self._postponed or self._postponed[one.group.id][0] <= elapsed_s()

    def _postpone(self, one: CurrentGroup, delay_s: float, reason: str) -> None:
        message = (
            f"the current writes of {one.database}.{one.policy} are still uneven, because shard group {one.group.id} "
            f"could not end early: {reason}; balancing will try again"
        )
        if self._postponed.get(one.group.id, (0, ""))[1] != message:
            log.info("shard group not ended early", database=one.database, policy=one.policy, reason=reason)
        self._postponed[one.group.id] = elapsed_s() + delay_s, message

    async def _attempt(self, due: Sequence[tuple[CurrentGroup, tuple[int, ...]]]) -> bool:
        """Return True if any of the groups has ended."""
        node, prepared = self._node, {}
        ready = await self._without_obstacles([one for one, _ in due], copies=False)
        for one, avoid in due:
            if one.group.id in ready and (command := await self._prepare(one, avoid)):
                prepared[one.group.id] = command
        if not (groups := [ready[group_id] for group_id in prepared]):
            return False
        # A write can leave its only copy as a hint on a node that has already responded.
        for _ in range(2):
            await survey(node, node.metadata.state.nodes, SurveyRequest(node.metadata.state.index, drains=True))
        has_ended = False
        for one in (await self._without_obstacles(groups, copies=True)).values():
            if await self._propose(one, command := prepared[one.group.id]):
                has_ended, end = True, time_text(command.successor.times_ns[0])
                self._counters["groupsEnded"] += 1
                self._postponed.pop(one.group.id, None)
                log.info("shard group ended early", database=one.database, policy=one.policy, end=end)
        return has_ended

    async def _prepare(self, one: CurrentGroup, avoid: tuple[int, ...]) -> EndShardGroup | None:
        """Create the hidden successor of a group, and return the command that makes it live."""
        end_ns = (self._node.clock.now_ns() // _SECOND_NS + _LEAD_S + 1) * _SECOND_NS
        successor = CreateShardGroups(one.database, one.policy, (end_ns,), avoid)
        successor = await self._partitions.complete(successor, reshuffles=True)
        index = await self._propose(one, PrepareSuccessor(successor))
        return EndShardGroup(index, one.group.shards, successor) if index else None

    async def _propose(self, one: CurrentGroup, command: PrepareSuccessor | EndShardGroup) -> int:
        """Return the Raft index of a command. If it is rejected, postpone the group and return 0."""
        try:
            return (await self._node.metadata.propose(command)).index
        except MetaRejected as error:
            self._postpone(one, _RETRY_S, error.message)
            return 0

    async def _without_obstacles(self, groups: Sequence[CurrentGroup], *, copies: bool) -> dict[int, CurrentGroup]:
        """Return the groups that can end by ID, after optionally copying their later rows, and postpone the others."""
        state, shards = self._node.metadata.state, [shard for one in groups for shard in one.group.shards]
        copied: dict[int, list[int]] = {}
        for shard in shards if copies else ():
            copied.setdefault(shard.owners[0], []).append(shard.id)
        request = SurveyRequest(state.index, checked=tuple(shard.id for shard in shards), copied=copied)
        found = (await survey(self._node, state.nodes, request)).values()
        if not copies and any(one.has_hints for one in found):
            raise Unavailable("hints are waiting to be delivered")
        obstacles, ready = {key: reason for one in found for key, reason in one.obstacles.items()}, {}
        for one in groups:
            if reasons := [obstacles[shard.id] for shard in one.group.shards if shard.id in obstacles]:
                self._postpone(one, _RETRY_S if copies else _RECHECK_S, reasons[0])
            else:
                ready[one.group.id] = one
        for one in ready.values() if copies else ():
            await self._copy_tombstones(one, {key: own for node in found for key, own in node.tombstones.items()})
        return ready

    async def _copy_tombstones(self, one: CurrentGroup, encoded: Mapping[int, bytes]) -> None:
        """Give the successor the group's tombstones, without which a restore would bring deleted points back."""
        policy = lookups.policy(self._node.metadata.state, one.database, one.policy)
        if policy.pending_end is not None and (successor := policy.pending_end.successor) is not None:
            by_shard = [decode_tombstones(encoded[own.id]) if own.id in encoded else () for own in one.group.shards]
            common = await asyncio.to_thread(common_tombstones, by_shard)
            await self._deleter.restore(replace(policy, shard_groups=(successor,)), common)
