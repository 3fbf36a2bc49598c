"""Handlers that create and delete shard groups, drop shards, and change the owners of shards."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from operator import attrgetter
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_SHARD_GROUPS_PER_WRITE
from dsdbd.meta.apply.dropped import is_retained, retain_group, retain_shard
from dsdbd.meta.apply.handler import change_shard, require_policy
from dsdbd.meta.apply.moves import host_obstacle
from dsdbd.meta.apply.raw_points import without_raw_shard
from dsdbd.meta.placement.new_groups import owners_of_new_group
from dsdbd.meta.refusals import Refusal, move_impossible, refusal, shards_not_replicated, too_many_groups
from dsdbd.meta.results import CoveringShardGroups
from dsdbd.meta.state import Partition, Shard, ShardGroup, hosts, lookups
from dsdbd.meta.state.changes import with_copy_complete, with_database, with_policy, without_moves, without_node
from dsdbd.meta.state.shard_group_times import shard_group_bounds
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import (
        AddShardOwner,
        CreateShardGroups,
        DeleteShardGroup,
        DropShard,
        PruneShardGroups,
        RemoveShardOwner,
    )
    from dsdbd.meta.state import Database, MetaState, RetentionPolicy

_start = attrgetter("start_ns")


def create_shard_groups(state: MetaState, command: CreateShardGroups, _context: Context) -> Applied:
    """Create the missing shard groups, so that every requested timestamp is covered."""
    database, policy = require_policy(state, command.database, command.policy)
    if any(not MIN_TIME_NS <= time_ns <= MAX_TIME_NS for time_ns in command.times_ns):
        raise refusal("time_out_of_range")
    covering: dict[int, ShardGroup] = {}
    groups: Sequence[ShardGroup] = policy.shard_groups
    changed: list[ShardGroup] | None = None  # The list of shard groups is copied only when the first group is added.
    most = len(groups) + MAX_SHARD_GROUPS_PER_WRITE
    for time_ns in sorted(set(command.times_ns)):
        group = lookups.group_at(groups, time_ns)
        if group is None:
            if changed is None:
                groups = changed = list(groups)
            if len(changed) == most:
                raise too_many_groups(MAX_SHARD_GROUPS_PER_WRITE)
            group = new_group(state, database, policy, changed, time_ns, command.avoid, command.partition)
            if state.feature_level >= 5 and command.until_ns is not None and time_ns < command.until_ns < group.end_ns:
                group = replace(group, end_ns=command.until_ns)
            changed.insert(bisect_left(changed, group.start_ns, key=_start), group)
            state = with_ids_of(state, group)
        covering[group.id] = group
    if changed is not None:
        state = with_database(state, with_policy(database, replace(policy, shard_groups=tuple(changed))))
    return state, CoveringShardGroups(tuple(covering.values()))


def new_group(
    state: MetaState,
    database: Database,
    policy: RetentionPolicy,
    groups: Sequence[ShardGroup],
    time_ns: int,
    avoid: Collection[int],
    proposed: Partition | None,
) -> ShardGroup:
    """Return a new shard group for ``time_ns``, truncated so that it does not overlap its neighbours."""
    start_ns, end_ns = shard_group_bounds(time_ns, policy.shard_group_duration_ns)
    after = bisect_right(groups, time_ns, key=_start)
    if after > 0:
        start_ns = max(start_ns, groups[after - 1].end_ns)
    if after < len(groups):
        end_ns = min(end_ns, groups[after].start_ns)
    group_id = state.max_shard_group_id + 1
    owner_lists = owners_of_new_group(state, database.name, policy, start_ns, avoid)
    if not owner_lists:
        raise refusal("no_data_nodes")
    first_id = state.max_shard_id + 1
    shards = tuple(Shard(first_id + offset, owners) for offset, owners in enumerate(owner_lists))
    partition = _partition(policy, proposed) if state.feature_level >= 5 and len(shards) > 1 else None
    return ShardGroup(group_id, start_ns, end_ns, shards, partition=partition)


def with_ids_of(state: MetaState, group: ShardGroup) -> MetaState:
    """Return the state in which the IDs of a new shard group and its shards are taken."""
    return replace(state, max_shard_group_id=group.id, max_shard_id=group.shards[-1].id)


def _partition(policy: RetentionPolicy, proposed: Partition | None) -> Partition | None:
    """Return the proposed partition, unless the retention policy, which may just have changed, requires another."""
    tag = policy.partition_by
    if isinstance(tag, bool):
        return proposed if tag else None
    return proposed if proposed is not None and proposed.tag == tag else Partition(tag)


def delete_shard_group(state: MetaState, command: DeleteShardGroup, context: Context) -> Applied:
    """Mark a shard group as deleted."""
    database, policy = require_policy(state, command.database, command.policy)
    group = next((group for group in policy.shard_groups if group.id == command.id), None)
    if group is None:
        if any(deleted.id == command.id for deleted in policy.deleted_groups):
            return state, None
        raise refusal("shard_group_not_found")
    kept, limit = policy, policy.size_limit
    if command.max_bytes:
        if limit is None or limit.max_bytes != command.max_bytes:
            raise Refusal("size_limit_changed", "the size limit changed before the shard group was deleted")
        kept = replace(policy, size_limit=replace(limit, max_bytes=limit.previous_bytes))
        before_ns = max(group.end_ns, limit.expired_before_ns or MIN_TIME_NS)
        policy = replace(policy, size_limit=replace(limit, expired_before_ns=before_ns))
    if is_retained(state, command.keep_ns):
        state = retain_group(state, context, command.keep_ns, database, kept, group)
    return _set_policy(state, database, _without_group(policy, group, context.now_ns)), None


def prune_shard_groups(state: MetaState, command: PruneShardGroups, _context: Context) -> Applied:
    """Remove the shard groups that were deleted before the given time from the metadata."""
    for database in state.databases.values():
        changed = database
        for policy in database.policies.values():
            kept = tuple(
                group
                for group in policy.deleted_groups
                if group.deleted_at_ns is None or group.deleted_at_ns >= command.deleted_before_ns
            )
            if len(kept) != len(policy.deleted_groups):
                expired_ns = _expired_before(policy) if state.feature_level >= 8 else None
                changed = with_policy(changed, replace(policy, deleted_groups=kept, expired_before_ns=expired_ns))
        if changed is not database:
            state = with_database(state, changed)
    return state, None


def _expired_before(policy: RetentionPolicy) -> int | None:
    """Return the latest end of any deleted group that preceded all live groups."""
    first_ns = policy.shard_groups[0].start_ns if policy.shard_groups else MAX_TIME_NS
    ends = [one.end_ns for one in policy.deleted_groups if one.end_ns <= min(first_ns, one.deleted_at_ns or 0)]
    return max(ends if policy.expired_before_ns is None else [*ends, policy.expired_before_ns], default=None)


def drop_shard(state: MetaState, command: DropShard, context: Context) -> Applied:
    """Drop a shard. In a group with several shards, replace it with an empty shard.

    Series are routed by shard position, so the number of shards in a group must not change.
    """
    found = next((place for place in lookups.all_shards(state) if place.shard.id == command.id), None)
    if found is None:
        return state, None
    database, policy, group, shard = found
    position = group.shards.index(shard) if len(group.shards) > 1 else -1
    if is_retained(state, command.keep_ns):
        alone = replace(group, shards=(shard,))
        state = retain_shard(state, context, command.keep_ns, database, policy, alone, position)
        return _without_shard(state, found, context), None
    return without_raw_shard(_without_shard(state, found, context), group.source_id, position, shard.id), None


def _without_shard(state: MetaState, place: lookups.ShardPlace, context: Context) -> MetaState:
    database, policy, group, shard = place
    if len(group.shards) == 1:
        return _set_policy(state, database, _without_group(policy, group, context.now_ns))
    fresh = Shard(state.max_shard_id + 1, _owners_after_moves(shard))
    policy = _with_shard(policy, group, shard, fresh)
    dropped = replace(group, shards=(without_moves(shard),), deleted_at_ns=context.now_ns)
    policy = replace(policy, deleted_groups=(*policy.deleted_groups, dropped))
    return _set_policy(replace(state, max_shard_id=fresh.id), database, policy)


def add_shard_owner(state: MetaState, command: AddShardOwner, _context: Context) -> Applied:
    """Append a node to a shard's list of owners."""

    def add(shard: Shard) -> Shard:
        if not any(node.id == command.node_id for node in state.data_nodes):
            raise refusal("node_not_found")
        if command.node_id in shard.owners:
            return shard
        if any(copy.node == command.node_id for copy in shard.incoming):
            return with_copy_complete(shard, command.node_id)
        if reason := host_obstacle(shard, hosts.by_id(state), command.node_id):
            raise move_impossible(shard.id, command.node_id, reason)
        return replace(shard, owners=(*shard.owners, command.node_id))

    return change_shard(state, command.shard_id, add), None


def remove_shard_owner(state: MetaState, command: RemoveShardOwner, _context: Context) -> Applied:
    """Remove a node from a shard's owners; reject the command if it is the last owner."""

    def remove(shard: Shard) -> Shard:
        if command.node_id not in shard.owners:
            return shard
        changed = without_node(shard, command.node_id)
        if not changed.owners:
            raise shards_not_replicated([shard.id])
        return changed

    return change_shard(state, command.shard_id, remove), None


def _set_policy(state: MetaState, database: Database, policy: RetentionPolicy) -> MetaState:
    return with_database(state, with_policy(database, policy))


def _without_group(policy: RetentionPolicy, group: ShardGroup, now_ns: int) -> RetentionPolicy:
    shards = tuple(without_moves(shard) for shard in group.shards)
    return replace(
        policy,
        shard_groups=tuple(other for other in policy.shard_groups if other.id != group.id),
        deleted_groups=(*policy.deleted_groups, replace(group, shards=shards, deleted_at_ns=now_ns)),
    )


def _owners_after_moves(shard: Shard) -> tuple[int, ...]:
    """Return a shard's owners as they would be after all pending transfers have completed."""
    for copy in shard.incoming:
        shard = with_copy_complete(shard, copy.node)
    return shard.owners


def _with_shard(policy: RetentionPolicy, group: ShardGroup, old: Shard, new: Shard) -> RetentionPolicy:
    changed = replace(group, shards=tuple(new if shard.id == old.id else shard for shard in group.shards))
    return replace(
        policy, shard_groups=tuple(changed if other.id == group.id else other for other in policy.shard_groups)
    )
