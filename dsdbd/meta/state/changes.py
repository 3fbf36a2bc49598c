"""Builds updated copies of the metadata that share all unchanged objects with the previous state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.state.meta_state import Shard

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.meta.state.meta_state import Database, MetaState, RetentionPolicy, ShardGroup

    Change = Callable[[Shard], Shard]


def with_database(state: MetaState, database: Database) -> MetaState:
    """Return the state with ``database`` added, replacing any database of the same name."""
    return replace(state, databases={**state.databases, database.name: database})


def with_policy(database: Database, policy: RetentionPolicy) -> Database:
    """Return the database with ``policy`` added, replacing any retention policy of the same name."""
    return replace(database, policies={**database.policies, policy.name: policy})


def change_shards(state: MetaState, wanted: Callable[[int], bool], change: Change) -> MetaState:
    """Return the state with ``change`` applied to every live or dropped shard whose ID satisfies ``wanted``."""
    for database in state.databases.values():
        changed = _change_database(database, wanted, change)
        if changed is not database:
            state = with_database(state, changed)
    for position, entry in enumerate(state.dropped):
        content = _change_database(entry.content, wanted, change)
        if content is not entry.content:
            dropped = list(state.dropped)
            dropped[position] = replace(entry, content=content)
            state = replace(state, dropped=tuple(dropped))
    return state


def with_copy_complete(shard: Shard, node_id: int) -> Shard:
    """Return the shard with a transfer completed: the target becomes an owner in place of any replaced owner."""
    complete = next(copy for copy in shard.incoming if copy.node == node_id)
    if complete.replaces in shard.owners:
        owners = tuple(node_id if owner == complete.replaces else owner for owner in shard.owners)
    else:
        owners = (*shard.owners, node_id)
    return replace(shard, owners=owners, incoming=tuple(copy for copy in shard.incoming if copy is not complete))


def without_node(shard: Shard, node_id: int) -> Shard:
    """Remove a node from a shard's owners and transfer targets, and return the updated shard.

    A pending transfer that would have replaced the node adds a replica instead.
    """
    if node_id not in shard.owners and all(node_id not in (copy.node, copy.replaces) for copy in shard.incoming):
        return shard
    return Shard(
        shard.id,
        tuple(owner for owner in shard.owners if owner != node_id),
        tuple(
            replace(copy, replaces=0) if copy.replaces == node_id else copy
            for copy in shard.incoming
            if copy.node != node_id
        ),
        shard.former_owners,
    )


def without_moves(shard: Shard) -> Shard:
    """Return the shard without its pending transfers, which end when the shard is deleted or dropped."""
    return replace(shard, incoming=()) if shard.incoming else shard


def _change_database(database: Database, wanted: Callable[[int], bool], change: Change) -> Database:
    for policy in database.policies.values():
        groups: list[ShardGroup] | None = None  # The list of shard groups is copied only when the first group changes.
        for position, group in enumerate(policy.shard_groups):
            new = _change_group(group, wanted, change)
            if new is not group:
                if groups is None:
                    groups = list(policy.shard_groups)
                groups[position] = new
        if groups is not None:
            database = with_policy(database, replace(policy, shard_groups=tuple(groups)))
    return database


def _change_group(group: ShardGroup, wanted: Callable[[int], bool], change: Change) -> ShardGroup:
    for shard in group.shards:
        if wanted(shard.id):
            break
    else:
        return group
    shards = tuple(change(shard) if wanted(shard.id) else shard for shard in group.shards)
    if all(new is old for new, old in zip(shards, group.shards, strict=True)):
        return group
    return replace(group, shards=shards)
