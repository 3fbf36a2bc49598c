"""Replaces old shard groups with summaries, one group at a time.

StartDownsampling closes the group to writes. One owner of each shard then writes the summaries to a hidden shard. Every
owner copies them, compares them with its own raw points, and returns the digests of both. If all owners return equal
digests, FinishDownsampling exchanges the groups. After any failure or leader change, the attempt is discarded, which
opens the group to writes again. A write or a delete in the group discards it too.

If a clock that was ahead has caused a group to be downsampled, the job brings the retained raw points back.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.clocks.agreed_time import CLOCK_SETTLE_S, TOLERANCE_NS, StableClock
from dsdbd.cluster.health import NOTICE, WARN, Check
from dsdbd.coordinator.downsampling.reopening import reopen_backfilled_groups, restore_raw_points
from dsdbd.coordinator.downsampling.requests import run_step
from dsdbd.coordinator.events.commits import record_group
from dsdbd.errors import DSDBError, Unavailable
from dsdbd.meta.commands import FinishDownsampling, FreeDropped, StartDownsampling
from dsdbd.meta.state.downsampling import due_groups, find_attempt, premature_groups
from dsdbd.services.leader_job import LeaderJob
from dsdbd.system.clock import elapsed_s

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import Database, RetentionPolicy, Shard, ShardGroup

log = structlog.get_logger("downsampling")
_INTERVAL_S = 2.0
_IDLE_S = 60.0
"""How long a shard group must have had no writes, so that an import or a delayed agent is not interrupted."""
_DISK_BLOCK_BYTES = 4096
_MAX_RETRY_DELAY_S = 3600.0
_FAILURES_BEFORE_WARNING = 5


class Downsampling(LeaderJob):
    """The job that applies the DOWNSAMPLE clauses of retention policies."""

    name = "downsampling"
    _counters = ("groupsDownsampled",)

    def __init__(self, services: Services) -> None:
        self._services, node = services, services.node
        check_interval_s = node.config.retention.check_interval_s
        super().__init__(node, services.detector, min(_INTERVAL_S, check_interval_s))
        self._idle_s = min(_IDLE_S, check_interval_s)
        self._settle_s = min(CLOCK_SETTLE_S, check_interval_s / 2)
        self._stable_clock = StableClock()
        self._reasons: dict[int, str] = {}
        """Why each shard group that is due has not been downsampled yet."""
        self._retries: dict[int, tuple[int, float]] = {}
        """The number of failed attempts for each shard group, and the monotonic time of its next attempt."""
        node.health.register(self._checks)

    async def run(self) -> None:
        """Run the leader's job, and on every node watch for large backfills, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(super().run())
            group.create_task(reopen_backfilled_groups(self._services))

    async def _pause(self, pause_s: float) -> None:
        if (now_ns := self._detector.clocks.agreed_now_ns()) is not None:
            self._stable_clock.look(now_ns, elapsed_s())
        await super()._pause(pause_s)

    def _may_doze(self) -> bool:
        state = self._node.metadata.state
        policies = (policy for database in state.databases.values() for policy in database.policies.values())
        return not any(one.downsampling for one in policies) and not any(one.replaces for one in state.dropped)

    def has_work(self) -> bool:
        """Return True if a shard group is due or was downsampled too early, or an attempt must be discarded."""
        is_abandoned = any(entry.replaces for entry in self._node.metadata.state.dropped)
        return is_abandoned or any(self._due()) or bool(self._premature())

    def _premature(self) -> list[tuple[Database, RetentionPolicy, ShardGroup]]:
        now_ns = self._detector.clocks.agreed_now_ns()
        return [] if now_ns is None else list(premature_groups(self._node.metadata.state, now_ns + TOLERANCE_NS))

    def _due(self) -> Iterator[tuple[Database, RetentionPolicy, ShardGroup]]:
        now_ns = self._detector.clocks.agreed_now_ns()
        if now_ns is None:
            return
        for database in self._node.metadata.state.databases.values():
            for policy in database.policies.values():
                yield from ((database, policy, one) for one in due_groups(policy, now_ns))

    def _checks(self) -> list[Check]:
        """Return the reason for the first delayed shard group of each retention policy."""
        found: dict[tuple[str, str], Check] = {}
        for database, policy, group in self._due() if self._reasons and self._is_leader() else ():
            if reason := self._reasons.get(group.id):
                status = WARN if self._retries.get(group.id, (0, 0))[0] >= _FAILURES_BEFORE_WARNING else NOTICE
                name = f"{database.name}.{policy.name}"
                message = f"downsampling of shard group {group.id} of {name} is postponed: {reason}"
                found.setdefault((name, status), Check("downsampling", status, message))
        return list(found.values())

    async def run_once(self) -> None:
        """Downsample the shard groups that are due and ready."""
        if abandoned := tuple(entry.id for entry in self._node.metadata.state.dropped if entry.replaces):
            await self.propose(FreeDropped(abandoned))
        for database, policy, group in self._premature():
            with contextlib.suppress(DSDBError):  # The summaries remain until the raw points are known to be complete.
                self._require_upgraded()
                await restore_raw_points(self._node, database.name, policy.name, group)
                log.warning("downsampling undone: the clock was ahead", database=database.name, group=group.source_id)
        due = list(self._due())
        ids = {group.id for _, _, group in due}
        self._reasons = {one: reason for one, reason in self._reasons.items() if one in ids}
        self._retries = {one: retry for one, retry in self._retries.items() if one in ids}
        for database, policy, group in due:
            failures, retry_s = self._retries.get(group.id, (0, 0.0))
            if elapsed_s() < retry_s or not self._is_leader():
                continue
            try:
                await self._require_ready(policy, group)
                started = await self._node.metadata.propose(StartDownsampling(database.name, policy.name, group.id))
            except DSDBError as error:
                self._reasons[group.id] = error.message
                continue
            self._reasons.pop(group.id, None)
            try:
                await self._complete(started.index)
            except DSDBError as error:
                self.counters["errors"] += 1
                delay_s = min(self._interval_s * 2 ** min(failures, 20), _MAX_RETRY_DELAY_S)
                self._reasons[group.id], self._retries[group.id] = error.message, (failures + 1, elapsed_s() + delay_s)
                log.warning("downsampling attempt discarded", group=group.id, reason=error.message)
                await self.propose(FreeDropped((started.index,)))
            else:
                self.counters["groupsDownsampled"] += 1
                log.info("shard group downsampled", database=database.name, policy=policy.name, group=group.id)
                record_group(
                    self._node, "downsampling", database.name, policy.name, group, "were replaced by summaries"
                )

    def _require_upgraded(self) -> None:
        if self._node.metadata.state.feature_level < 8:
            raise Unavailable("not every node runs DSDB 0.4.0 or later; upgrade the remaining nodes")

    async def _require_ready(self, policy: RetentionPolicy, group: ShardGroup) -> None:
        """Raise Unavailable with the reason if a shard group should not be downsampled now."""
        rule, now_ns = policy.downsampling, self.agreed_now_ns()
        assert rule is not None, "the shard group is due"
        self._require_upgraded()
        current = self._node.shards.get(group.shards[0].id)
        if current is None or current.group != group or current.policy.downsampling != rule:
            raise Unavailable("the shard group or its rule has just changed")
        if current.database.schema_changes:
            raise Unavailable("an ALTER MEASUREMENT statement is in progress")
        # A group that was already due when the rule was set does not depend on the current time.
        if self._stable_clock.look(now_ns, elapsed_s()) < self._settle_s and group.end_ns > rule.set_ns - rule.after_ns:
            raise Unavailable("the node has just started, or its clock has just changed")
        if down := self._detector.down():
            raise Unavailable(f"data node {min(down)} is down, and may have writes that other nodes are missing")
        if any(shard.incoming or not shard.owners for shard in group.shards):
            raise Unavailable("one of its shards is being copied to another node")
        # Writes from before the rule was set need no waiting period.
        required_s = min(self._idle_s, (now_ns - rule.set_ns) / 1e9)
        for shard in group.shards:
            for owner in shard.owners:
                if (await run_step(self._node, owner, "inspect", shard.id)).idle_s < required_s:
                    raise Unavailable(f"it must first receive no writes for {self._idle_s:g} seconds")

    async def _complete(self, attempt_id: int) -> None:
        attempt = find_attempt(self._node.metadata.state, attempt_id)
        if attempt is None:
            raise Unavailable("a concurrent change cancelled the attempt")
        growth = await asyncio.gather(*(self._summarize(shard, attempt_id) for shard in attempt.source.shards))
        verified, keep_s = (*attempt.source.shards, *attempt.target.shards), self._node.config.data.keep_dropped_s
        # A group that was ended early is always replaced, because only a raw group hides the rows after its end.
        keeps_shards = sum(growth) > _DISK_BLOCK_BYTES and attempt.source.original_end_ns is None
        await self._node.metadata.propose(FinishDownsampling(attempt_id, verified, int(keep_s * 1e9), keeps_shards))

    async def _summarize(self, shard: Shard, attempt_id: int) -> int:
        """Write and verify the summaries of a shard. Return the bytes by which its average replica would grow."""
        await run_step(self._node, shard.owners[0], "summarize", shard.id, attempt=attempt_id)
        results = await asyncio.gather(
            *(run_step(self._node, owner, "verify", shard.id, attempt=attempt_id) for owner in shard.owners)
        )
        if len({result.digests for result in results}) > 1:
            raise Unavailable(f"the replicas of shard {shard.id} differ")
        return sum(result.growth_bytes for result in results) // len(results)
