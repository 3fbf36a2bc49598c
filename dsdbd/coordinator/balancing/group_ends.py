"""Ends current shard groups early, so that new groups distribute the writes over today's nodes.

Queries select shard groups by time, so a group must not end before any of its points. The leader therefore:

1. commits a time a few seconds ahead, from which all coordinators hold back points (``writes.holds``);
2. waits until every node has finished its earlier writes and delivered its hints;
3. asks every data node for the group's newest point;
4. ends the group after that point and creates its successor in one command, which releases the writes.

No point is rewritten, and any node can cancel the attempt until the last step.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.coordinator.balancing.survey import SurveyRequest, survey
from dsdbd.errors import DSDBError, MetaRejected, Unavailable
from dsdbd.meta.commands import CreateShardGroups, EndShardGroup, HoldWrites
from dsdbd.meta.placement.balancing import MIN_REMAINDER_NS, uneven_groups
from dsdbd.meta.show_tables import time_text
from dsdbd.meta.state import lookups
from dsdbd.system.clock import elapsed_s

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.partitioning.advisor import PartitionAdvisor
    from dsdbd.meta.placement.balancing import CurrentGroup

log = structlog.get_logger("balancing")
_SECOND_NS = 10**9
_MIN_LEAD_S, _MAX_LEAD_S = 3.0, 30.0
"""The time for an attempt, after which it would delay current writes. It doubles after each timeout."""
_MAX_GROUPS = 20
_RETRY_S = 5.0
_SEARCH_INTERVAL_S, _SEARCH_TIME_SHARE = 60.0, 0.01
"""Limits on repeating the search of a group with future points, which may have been deleted since."""


class GroupEnds:
    """The leader's side of the procedure."""

    def __init__(self, node: LocalNode, partitions: PartitionAdvisor, counters: dict[str, int]) -> None:
        self._node = node
        self._partitions = partitions
        self._counters = counters
        self._lead_s = _MIN_LEAD_S
        self._postponed: dict[int, tuple[float, str]] = {}
        """The time of the next attempt for each shard group, and a message with the reason."""

    def notices(self) -> list[str]:
        """Return a message for each retention policy whose current writes remain uneven."""
        return [message for _, message in self._postponed.values()]

    def forget(self) -> None:
        """Discard the outcomes of earlier attempts, because the cluster or its leader has changed."""
        self._postponed = {}

    async def run(self, crowded: Collection[int], full: Collection[int]) -> float:
        """End some of the uneven groups. Return the seconds until their writes move, or 0 if none was ended."""
        uneven = list(uneven_groups(self._node.metadata.state, self._node.clock.now_ns(), crowded, full))
        ids = {one.group.id for one, _ in uneven}
        self._postponed = {key: value for key, value in self._postponed.items() if key in ids}
        due = [one for one in uneven if self._is_due(one[0])][:_MAX_GROUPS]
        try:
            return await self._attempt(due) if due else 0.0
        except DSDBError as error:
            log.info("shard groups not ended early", reason=error.message)
            for one, _ in due:
                place = self._node.shards.get(one.group.shards[0].id)
                if place is not None and place.group.end_ns == one.group.end_ns and self._is_due(one):
                    self._postpone(one, _RETRY_S, error.message)
            return 0.0
        finally:
            await self._release()

    async def _release(self) -> None:
        """Release the writes that this attempt or an earlier leader still holds back."""
        databases = self._node.metadata.state.databases.values()
        held = [(one.name, name) for one in databases for name, policy in one.policies.items() if policy.pending_end]
        if held:
            await self._node.metadata.propose(HoldWrites(tuple(held), None))

    def _is_due(self, one: CurrentGroup) -> bool:
        return one.group.id not in self._postponed or self._postponed[one.group.id][0] <= elapsed_s()

    def _postpone(self, one: CurrentGroup, delay_s: float, reason: str) -> None:
        message = (
            f"the current writes of {one.database}.{one.policy} may remain uneven until {time_text(one.group.end_ns)}, "
            f"because shard group {one.group.id} cannot end earlier: {reason}"
        )
        self._postponed[one.group.id] = elapsed_s() + delay_s, message

    async def _attempt(self, due: Sequence[tuple[CurrentGroup, tuple[int, ...]]]) -> float:
        node, started_s = self._node, elapsed_s()
        # A first search, which holds back no write, rules out the groups that cannot end.
        ends = await self._earliest_ends([one for one, _ in due], node.clock.now_ns())
        search_s, ready = elapsed_s() - started_s, []
        for (one, avoid), end_ns in zip(due, ends, strict=True):
            if one.group.end_ns - end_ns < MIN_REMAINDER_NS:
                delay_s = max(_SEARCH_INTERVAL_S, search_s / _SEARCH_TIME_SHARE)
                self._postpone(one, delay_s, "it has points with timestamps up to that time")
            else:
                command = CreateShardGroups(one.database, one.policy, (end_ns,), avoid)
                ready.append((one, await self._partitions.complete(command, reshuffles=True)))
        if not ready:
            return 0.0
        lead_s = self._lead_s + 2 * search_s
        try:
            async with asyncio.timeout(lead_s):
                await self._end(ready, node.clock.now_ns() + int(lead_s * _SECOND_NS))
        except TimeoutError:
            self._lead_s = min(2 * self._lead_s, _MAX_LEAD_S)
            raise Unavailable("the nodes did not finish their pending writes in time") from None
        self._lead_s = _MIN_LEAD_S
        return lead_s + 1

    async def _end(self, ready: Sequence[tuple[CurrentGroup, CreateShardGroups]], from_ns: int) -> None:
        metadata, groups = self._node.metadata, [one for one, _ in ready]
        held = await metadata.propose(HoldWrites(tuple((one.database, one.policy) for one in groups), from_ns))
        # A write can leave its only copy as a hint on a node that has already responded.
        for _ in range(2):
            await survey(self._node, metadata.state.nodes, SurveyRequest(held.index, drains=True))
        for (one, advice), end_ns in zip(ready, await self._earliest_ends(groups, from_ns), strict=True):
            if end_ns < one.group.end_ns:
                successor = CreateShardGroups(one.database, one.policy, (end_ns,), advice.avoid, advice.partition)
                try:
                    await metadata.propose(EndShardGroup(held.index, one.group.shards, successor))
                except MetaRejected as error:
                    # The delay exceeds the wait for the other groups, so that shards can move in the meantime.
                    self._postpone(one, _SEARCH_INTERVAL_S, error.message)
                    continue
                self._counters["groupsEnded"] += 1
                self._postponed.pop(one.group.id, None)
                log.info("shard group ended early", database=one.database, policy=one.policy, end=time_text(end_ns))

    async def _earliest_ends(self, groups: Sequence[CurrentGroup], from_ns: int) -> list[int]:
        """Return for each group the first whole second after ``from_ns`` and after all of its points."""
        state = self._node.metadata.state
        shards = {one.group.id: [shard.id for shard in one.group.shards] for one in groups}
        # UNDROP can put a dropped shard back into its group.
        for place in lookups.dropped_shards(state):
            shards.get(place.group.id, []).append(place.shard.id)
        searched = tuple(shard_id for ids in shards.values() for shard_id in ids)
        found = await survey(self._node, state.nodes, SurveyRequest(state.index, searched=searched, from_ns=from_ns))
        if any(one.has_hints for one in found.values()):
            raise Unavailable("hints are waiting to be delivered")
        newest = (
            max(one.newest_ns.get(shard_id, from_ns) for one in found.values() for shard_id in ids)
            for ids in shards.values()
        )
        return [(time_ns // _SECOND_NS + 1) * _SECOND_NS for time_ns in newest]
