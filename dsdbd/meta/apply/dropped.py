"""Maintains the list of dropped objects that UNDROP can restore, and handles FreeDropped.

Nodes retain the files of every shard in the list, so DROP and UNDROP change only the metadata.
"""

from __future__ import annotations

from functools import reduce
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_DROPPED_OBJECT_ITEMS, MAX_DROPPED_OBJECTS
from dsdbd.meta.apply.raw_points import without_raw_points_of
from dsdbd.meta.apply.schema_changes import require_no_schema_change
from dsdbd.meta.state import Database, DroppedKind, DroppedObject
from dsdbd.meta.state.changes import without_moves, without_node
from dsdbd.meta.state.lookups import dropped_shards, stored_names
from dsdbd.meta.state.persistent_map import PersistentMap

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import FreeDropped
    from dsdbd.meta.state import MetaState, Privilege, RetentionPolicy, Shard, ShardGroup

SAME_EVENT_NS = 3600 * 10**9
"""The interval within which dropped shard groups of one retention policy are combined into one UNDROP entry."""


def is_retained(state: MetaState, keep_ns: int) -> bool:
    """Return True if a dropped object is kept for UNDROP, which needs a positive ``keep_ns`` and feature level 1."""
    return keep_ns > 0 and state.feature_level >= 1


def retain_database(
    state: MetaState, context: Context, keep_ns: int, database: Database, privileges: Mapping[str, Privilege]
) -> MetaState:
    """Keep a dropped database, with each user's privileges on it, so that UNDROP can restore it."""
    return _retain(state, context, keep_ns, DroppedKind.DATABASE, database, privileges=dict(privileges))


def retain_policy(
    state: MetaState, context: Context, keep_ns: int, database: Database, policy: RetentionPolicy
) -> MetaState:
    """Add a retention policy to the list of dropped objects that UNDROP can restore."""
    return _retain(state, context, keep_ns, DroppedKind.POLICY, _with_policy_only(database, policy))


def retain_shard(
    state: MetaState,
    context: Context,
    keep_ns: int,
    database: Database,
    policy: RetentionPolicy,
    group: ShardGroup,
    position: int,
) -> MetaState:
    """Keep a dropped shard so that UNDROP can restore it.

    ``group`` is its shard group reduced to that shard, and ``position`` is the shard's original index in the group.
    """
    content = _with_policy_only(database, with_groups_only(policy, (group,)))
    return _retain(state, context, keep_ns, DroppedKind.SHARD, content, position=position)


def retain_group(
    state: MetaState,
    context: Context,
    keep_ns: int,
    database: Database,
    policy: RetentionPolicy,
    group: ShardGroup,
    kind: DroppedKind = DroppedKind.GROUPS,
) -> MetaState:
    """Keep a dropped shard group so that UNDROP can restore it.

    If other groups of the same retention policy were dropped recently, they are combined into one restorable object.
    """
    require_no_schema_change(state, database.name)
    for entry in state.dropped:
        known = entry.content.policies.get(policy.name)
        if (
            entry.kind is kind
            and entry.content.name == database.name
            and known is not None
            and stored_names(entry.content.name, known) == stored_names(database.name, policy)
            and abs(context.now_ns - entry.dropped_ns) < SAME_EVENT_NS
            and not overlaps(group, known.shard_groups)
        ):
            groups = sorted((*known.shard_groups, group), key=lambda member: member.start_ns)
            content = _without_moves(_with_policy_only(database, replace(known, shard_groups=tuple(groups))))
            grown = replace(
                entry,
                content=content,
                until_ns=max(entry.until_ns, context.now_ns + keep_ns),
                items=entry.items + len(group.shards),
            )
            return replace(state, dropped=tuple(grown if other is entry else other for other in state.dropped))
    content = _with_policy_only(database, with_groups_only(policy, (group,)))
    return _retain(state, context, keep_ns, kind, content)


def retain_hidden(
    state: MetaState,
    context: Context,
    keep_ns: int,
    database: Database,
    policy: RetentionPolicy,
    replaces: int = 0,
    kind: DroppedKind = DroppedKind.SUMMARIES,
) -> MetaState:
    """Keep the shard groups of ``policy`` on disk as a hidden object, which never evicts another object."""
    content, until_ns = _without_moves(_with_policy_only(database, policy)), context.now_ns + keep_ns
    entry = DroppedObject(context.index, kind, content, context.now_ns, until_ns, replaces=replaces)
    return replace(state, dropped=(*state.dropped, entry))


def without_owner(state: MetaState, node_id: int) -> MetaState:
    """Remove a departing data node from the owners of all dropped shards, which may leave a shard ownerless."""

    def without(shard: Shard, _: ShardGroup) -> Shard:
        return without_node(shard, node_id)

    dropped = tuple(replace(entry, content=with_shards(entry.content, without)) for entry in state.dropped)
    return replace(state, dropped=dropped) if dropped else state


def without_privileges(state: MetaState, user: str) -> MetaState:
    """Remove a dropped user's privileges on dropped databases, so a new user of that name cannot inherit them."""
    if not any(user in entry.privileges for entry in state.dropped):
        return state
    dropped = tuple(
        replace(entry, privileges={name: held for name, held in entry.privileges.items() if name != user})
        for entry in state.dropped
    )
    return replace(state, dropped=dropped)


def sole_replica_shards(state: MetaState, node_id: int) -> list[int]:
    """Return the IDs of the dropped shards whose only owner is ``node_id``."""
    return [place.shard.id for place in dropped_shards(state) if place.shard.owners == (node_id,)]


def free_dropped(state: MetaState, command: FreeDropped, _context: Context) -> Applied:
    """Make dropped objects unavailable to UNDROP, after which the nodes delete their files."""
    left = tuple(entry for entry in state.dropped if entry.id not in command.ids)
    freed = [entry for entry in state.dropped if entry.id in command.ids]
    return (reduce(without_raw_points_of, freed, replace(state, dropped=left)) if freed else state), None


def with_groups_only(policy: RetentionPolicy, groups: tuple[ShardGroup, ...]) -> RetentionPolicy:
    """Return a copy of a retention policy with only ``groups``, and without field types or subscriptions."""
    return replace(policy, shard_groups=groups, schema=PersistentMap(), subscriptions=())


def with_shards(content: Database, change: Callable[[Shard, ShardGroup], Shard]) -> Database:
    """Return the database ``content`` with ``change`` applied to every shard, and without its deleted shard groups."""
    policies = {}
    for name, policy in content.policies.items():
        groups = tuple(
            replace(group, deleted_at_ns=None, shards=tuple(change(shard, group) for shard in group.shards))
            for group in policy.shard_groups
        )
        policies[name] = replace(policy, shard_groups=groups, deleted_groups=())
    return replace(content, policies=policies)


def overlaps(group: ShardGroup, others: Iterable[ShardGroup]) -> bool:
    """Return True if a shard group's time range overlaps any group in ``others``."""
    return any(group.start_ns < other.end_ns and other.start_ns < group.end_ns for other in others)


def _retain(
    state: MetaState,
    context: Context,
    keep_ns: int,
    kind: DroppedKind,
    content: Database,
    *,
    privileges: dict[str, Privilege] | None = None,
    position: int = -1,
) -> MetaState:
    """Add an object to the list that UNDROP can restore, evicting the oldest objects if the list is too large."""
    if kind is not DroppedKind.DATABASE:  # a database takes its schema changes along, and UNDROP resumes them
        require_no_schema_change(state, content.name)
    until_ns = context.now_ns + keep_ns
    items = _item_count(content)
    content = _without_moves(content)
    entry = DroppedObject(context.index, kind, content, context.now_ns, until_ns, privileges or {}, position, items)
    dropped = [*state.dropped, entry]
    while len(dropped) > MAX_DROPPED_OBJECTS or (
        len(dropped) > 1 and sum(member.items for member in dropped) > MAX_DROPPED_OBJECT_ITEMS
    ):
        del dropped[0]
    return replace(state, dropped=tuple(dropped))


def _with_policy_only(database: Database, policy: RetentionPolicy) -> Database:
    return Database(database.name, policies={policy.name: policy})


def _without_moves(content: Database) -> Database:
    return with_shards(content, lambda shard, _: without_moves(shard))


def _item_count(content: Database) -> int:
    count = 0
    for policy in content.policies.values():
        count += sum(1 + len(types) for _, types in policy.schema.items())
        count += sum(len(group.shards) for group in policy.shard_groups)
    return count
