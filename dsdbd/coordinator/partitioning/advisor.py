"""Completes the commands that create shard groups with a partition that fits the retention policy's data."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from dsdbd.cluster.rpc.message_codec import decode_response
from dsdbd.coordinator.partitioning.choice import choose_partition, with_even_salt
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.errors import DSDBError
from dsdbd.meta.placement.new_groups import owners_of_new_group
from dsdbd.meta.state import lookups
from dsdbd.meta.state.shard_group_times import HOUR_NS, shard_group_bounds
from dsdbd.model.tag_loads import LoadCounter, TagLoads, loads_of_points

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cluster_reader import ClusterReader
    from dsdbd.meta.commands import CreateShardGroups
    from dsdbd.meta.state import Partition, RetentionPolicy, ShardGroup
    from dsdbd.model.columns import Points

log = structlog.get_logger("partition")
_WRITE_TIMEOUT_S = 1.0
_BACKGROUND_TIMEOUT_S = 30.0
_SALT_LEVEL = 6
_FLEET_VALUES_PER_SHARD = 8


class PartitionAdvisor:
    """Chooses the partitions of new shard groups. Use it on the event loop."""

    def __init__(self, node: LocalNode, reader: ClusterReader) -> None:
        self._node = node
        self._reader = reader
        self._surveys: dict[tuple[int, float], asyncio.Task[list[TagLoads] | None]] = {}
        """The running surveys by shard group ID and timeout. Concurrent writes share one survey."""

    async def complete(
        self, command: CreateShardGroups, points: Sequence[Points] = (), *, reshuffles: bool = False
    ) -> CreateShardGroups:
        """Return the command with a partition. ``points`` is the write that waits for the groups, if there is one.

        If the neighbouring group cannot be read in time, its partition is kept. With ``reshuffles``, tag values may
        change their positions for the sake of an even load.
        """
        state, time_ns = self._node.metadata.state, command.times_ns[-1]
        policy = lookups.find_policy(state, command.database, command.policy)
        if policy is None or not policy.partition_by or state.feature_level < 5:
            return command
        shard_count = len(owners_of_new_group(state, command.database, policy, time_ns, command.avoid))
        if shard_count < 2:
            return command
        neighbour = lookups.neighbouring_group(policy, time_ns)
        previous = None if neighbour is None else neighbour.partition
        timeout_s = _WRITE_TIMEOUT_S if points else _BACKGROUND_TIMEOUT_S
        history = [] if neighbour is None else await self._shared_survey(command, neighbour, timeout_s)
        if history is None and previous is not None:
            return replace(command, partition=previous)
        # The first group of a policy has no history to keep together, but a few senders say little about the rest.
        is_new = neighbour is None and state.feature_level >= _SALT_LEVEL
        salted_from = 0 if reshuffles else _FLEET_VALUES_PER_SHARD * shard_count if is_new else None
        partition = await asyncio.to_thread(_choose, policy, shard_count, previous, history or [], points, salted_from)
        start_ns, _ = shard_group_bounds(time_ns, policy.shard_group_duration_ns)
        is_first = not lookups.groups_overlapping(policy, start_ns - 1, time_ns)
        until_ns = _end_of_first_group(policy, self._node.clock.now_ns()) if is_first else None
        return replace(command, partition=partition, until_ns=until_ns)

    async def _shared_survey(
        self, command: CreateShardGroups, group: ShardGroup, timeout_s: float
    ) -> list[TagLoads] | None:
        key = group.id, timeout_s
        if (task := self._surveys.get(key)) is None:
            task = self._surveys[key] = asyncio.ensure_future(self._survey(command, group, timeout_s))
            task.add_done_callback(lambda _: self._surveys.pop(key))
        return await asyncio.shield(task)

    async def _survey(self, command: CreateShardGroups, group: ShardGroup, timeout_s: float) -> list[TagLoads] | None:
        """Return the loads that the owners of a shard group report, or None if the group cannot be read."""
        request = ReadRequest("loads", command.database, command.policy, [], now_ns=self._node.clock.now_ns())
        cancelled = Cancellation(ReadOptions(is_estimate=True))
        try:
            async with asyncio.timeout(timeout_s):
                responses = await self._reader.gather(request, None, (group.start_ns, group.end_ns - 1), cancelled)
            return [decode_response(one, TagLoads, "a shard owner") for one in responses if isinstance(one, bytes)]
        except (DSDBError, TimeoutError) as error:
            log.info("load of a shard group not measured", group=group.id, reason=str(error) or "timeout")
            return None
        finally:
            cancelled.cancel()


def _choose(
    policy: RetentionPolicy,
    shard_count: int,
    previous: Partition | None,
    history: list[TagLoads],
    points: Sequence[Points],
    salted_from: int | None,
) -> Partition | None:
    """Return a partition, which gets a new salt if its tag has at least ``salted_from`` values."""
    counter = LoadCounter()
    for loads in (*history, loads_of_points(points)):
        counter.add(loads)
    named = policy.partition_by if isinstance(policy.partition_by, str) else ""
    total = counter.result()
    partition = choose_partition(total, shard_count, previous, named)
    if partition is None or salted_from is None or (tag := total.tags.get(partition.tag)) is None:
        return partition
    return with_even_salt(partition, total, shard_count) if len(tag.values) >= salted_from else partition


def _end_of_first_group(policy: RetentionPolicy, now_ns: int) -> int:
    """Return an early end for a shard group without a direct predecessor, whose partition is only a guess."""
    step_ns = HOUR_NS if policy.downsampling is None else policy.downsampling.interval_ns
    return -(-(now_ns + HOUR_NS) // step_ns) * step_ns
