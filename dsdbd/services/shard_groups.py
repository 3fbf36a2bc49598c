"""Decides which shard groups have expired, can be pruned, or are needed soon. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta.commands import CreateShardGroups, DeleteShardGroup, PruneShardGroups
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.meta.state import MetaState, ShardGroup

REMEMBER_DELETED_NS = 14 * 24 * 3600 * 10**9
"""How long the metadata retains the record of a deleted shard group, as in InfluxDB 1.x."""


def expired_groups(
    state: MetaState, now_ns: int, keep_ns: int = 0, late_ns: int = 0
) -> Iterator[tuple[ShardGroup, DeleteShardGroup]]:
    """Yield each shard group that is entirely beyond its retention policy, with the command that deletes it.

    A group remains restorable for ``keep_ns`` if it expired more than ``late_ns`` ago or because the duration was
    shortened. This lets an administrator undo a wrong duration or clock change.
    """
    for database in state.databases.values():
        for policy in database.policies.values():
            for group in lookups.expired_groups(policy, now_ns):
                expiry_ns = group.end_ns + policy.duration_ns
                shortened = policy.shortened is not None and expiry_ns <= policy.shortened.at_ns
                kept = shortened or now_ns - expiry_ns > late_ns
                yield group, DeleteShardGroup(database.name, policy.name, group.id, keep_ns if kept else 0)


def prune_command(state: MetaState, now_ns: int) -> PruneShardGroups | None:
    """Return the command that prunes long-deleted shard groups from the metadata, or None if there are none."""
    before_ns = now_ns - REMEMBER_DELETED_NS
    for database in state.databases.values():
        for policy in database.policies.values():
            for group in policy.deleted_groups:
                if group.deleted_at_ns is not None and group.deleted_at_ns < before_ns:
                    return PruneShardGroups(before_ns)
    return None


def next_groups(
    state: MetaState, now_ns: int, advance_ns: int, avoid: tuple[int, ...] = ()
) -> Iterator[CreateShardGroups]:
    """Yield a command for each active retention policy whose newest shard group ends within ``advance_ns``.

    A retention policy is active if it has a shard group that covers ``now_ns``, so a retention policy with only
    historical data gets no new group. ``avoid`` lists the data nodes that should not receive new shards.
    """
    for database in state.databases.values():
        for policy in database.policies.values():
            if lookups.group_for_time(policy, now_ns) is None:
                continue
            end_ns = policy.shard_groups[-1].end_ns
            if end_ns <= min(now_ns + advance_ns, MAX_TIME_NS):
                yield CreateShardGroups(database.name, policy.name, (end_ns,), avoid)
