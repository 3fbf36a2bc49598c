"""The UNDROP handler, which restores a dropped database, retention policy, shard or shard groups.

A restored shard remains stored under its original names (``RetentionPolicy.stored_as``), even if the restored object is
renamed. Points written under the old name since the drop are preserved: their shards move to a separate retention
policy or database that the command names.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.apply.buckets import without_taken_names
from dsdbd.meta.apply.downsampling import make_room_for_raw_points
from dsdbd.meta.apply.dropped import overlaps, with_groups_only, with_shards
from dsdbd.meta.apply.handler import check_name, require_database
from dsdbd.meta.apply.raw_points import with_current_names
from dsdbd.meta.apply.schema_changes import require_no_schema_change
from dsdbd.meta.apply.tokens import with_restored_scopes
from dsdbd.meta.apply.undrop_moves import with_moves
from dsdbd.meta.placement import shard_owners
from dsdbd.meta.refusals import Refusal, name_taken, refusal
from dsdbd.meta.results import Undropped
from dsdbd.meta.state import Database, DroppedKind, Privilege, RetentionPolicy, ShardGroup, SizeLimit, hosts
from dsdbd.meta.state.changes import with_database, with_policy
from dsdbd.meta.state.lookups import stored_names

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import Undrop
    from dsdbd.meta.state import DroppedObject, MetaState, Shard

Groups = tuple[ShardGroup, ...]


def undrop(state: MetaState, command: Undrop, context: Context) -> Applied:
    """Restore a dropped object under its original name or a new name."""
    entry = next((dropped for dropped in state.dropped if dropped.id == command.id), None)
    if entry is None or entry.kind.is_hidden:
        raise Refusal("dropped_not_found", f"nothing that was dropped has the id {command.id}: see SHOW DROPPED")
    if not state.data_nodes:
        raise refusal("no_data_nodes")
    require_no_schema_change(state, entry.content.name)
    if command.name:
        check_name(command.name)
    content, lost = _with_owners(entry.content, state)
    before = state
    state = replace(state, dropped=tuple(other for other in state.dropped if other is not entry))
    if entry.kind is DroppedKind.DATABASE:
        state, restored = _restore_database(state, entry, content, command)
    else:
        (policy,) = content.policies.values()
        if entry.kind is DroppedKind.RAW_POINTS and not command.name:
            state, policy = make_room_for_raw_points(state, context, content.name, policy, lost)
        database = require_database(state, content.name)
        if entry.kind is DroppedKind.POLICY:
            state, restored = _restore_policy(state, database, policy, command)
        else:
            state, restored = _restore_groups(state, database, policy, entry.position, command)
    state = _with_renewed_limits(state, restored, context.now_ns)
    state = with_restored_scopes(without_taken_names(before, state), entry, command.name)
    return with_moves(before, state, entry, context.now_ns), replace(restored, lost=lost)


def _with_renewed_limits(state: MetaState, restored: Undropped, now_ns: int) -> MetaState:
    """Treat the size limits of the restored policies as new, so that whatever they now delete can be restored too."""
    for name in restored.policies:
        database = state.databases[restored.database]
        if (policy := database.policies.get(name)) is not None and policy.size_limit is not None:
            limit = replace(policy.size_limit, set_ns=now_ns, last_group_id=state.max_shard_group_id, previous_bytes=0)
            state = with_database(state, with_policy(database, replace(policy, size_limit=limit)))
    return state


def _with_owners(content: Database, state: MetaState) -> tuple[Database, tuple[int, ...]]:
    """Assign an owner to every shard of a restored database that has none.

    Returns the updated database and the IDs of these shards, which are now empty.
    """
    lost: list[int] = []
    node_ids = [node.id for node in state.data_nodes]

    def with_owner(shard: Shard, group: ShardGroup) -> Shard:
        if shard.owners:
            return shard
        lost.append(shard.id)
        owner = shard_owners.choose_new_owner([other.owners for other in group.shards], node_ids, None)
        assert owner is not None, "there are data nodes"
        # A pending transfer has no source, and its target may be on the new owner's host.
        return replace(shard, owners=(owner,), incoming=() if state.feature_level >= hosts.LEVEL else shard.incoming)

    return with_shards(content, with_owner), tuple(lost)


def _renamed_policy(database: str, policy: RetentionPolicy, name: str) -> RetentionPolicy:
    return replace(policy, name=name, stored_as=stored_names(database, policy), bucket=None)


def _renamed_database(database: Database, name: str) -> Database:
    """Return the renamed database without its continuous queries, which refer to the old name."""
    policies = {key: _renamed_policy(database.name, policy, key) for key, policy in database.policies.items()}
    return replace(database, name=name, policies=policies, continuous_queries={})


def _restore_database(
    state: MetaState, entry: DroppedObject, content: Database, command: Undrop
) -> tuple[MetaState, Undropped]:
    restored = _renamed_database(content, command.name) if command.name else content
    live, beside = state.databases.get(restored.name), ""
    if live is not None:
        if command.name or not command.beside or command.beside in state.databases:
            raise name_taken("database", restored.name)
        check_name(command.beside)
        restored, newer = _merge_databases(restored, live)
        _require_raw(group for policy in newer.policies.values() for group in policy.shard_groups)
        if newer.policies:
            beside = command.beside
            state = with_database(state, _renamed_database(newer, beside))
    users = dict(state.users)
    for name, held in entry.privileges.items():
        if (user := users.get(name)) is not None:
            both = Privilege(held | user.privileges.get(restored.name, Privilege.NONE))
            users[name] = replace(user, privileges={**user.privileges, restored.name: both})
    state = with_database(replace(state, users=users), restored)
    return with_current_names(state), Undropped(restored.name, tuple(content.policies), beside)


def _merge_databases(old: Database, live: Database) -> tuple[Database, Database]:
    """Merge a database that UNDROP restores with the live database of the same name.

    Returns the merged database, and a database with the live retention policies that could not be merged, because they
    also exist in the restored database and have new points.
    """
    policies = dict(old.policies)
    for name, policy in live.policies.items():
        former = policies.get(name)
        if former is None:
            policies[name] = policy
            continue
        known = {subscription.name for subscription in former.subscriptions}
        added = tuple(subscription for subscription in policy.subscriptions if subscription.name not in known)
        policies[name] = replace(former, subscriptions=(*former.subscriptions, *added))
    queries = {**live.continuous_queries, **old.continuous_queries}
    newer = {
        name: replace(policy, subscriptions=())
        for name, policy in live.policies.items()
        if name in old.policies and policy.shard_groups
    }
    options = live.options.updated(old.options)
    return replace(old, policies=policies, continuous_queries=queries, options=options), replace(live, policies=newer)


def _restore_policy(
    state: MetaState, database: Database, policy: RetentionPolicy, command: Undrop
) -> tuple[MetaState, Undropped]:
    restored = _renamed_policy(database.name, policy, command.name) if command.name else policy
    live, beside = database.policies.get(restored.name), ""
    if live is not None:
        if command.name:
            raise name_taken("retention policy", restored.name)
        if live.shard_groups:
            _require_raw(live.shard_groups)
            beside = _free_policy_name(database, command, restored.name)
            newer = replace(_renamed_policy(database.name, live, beside), subscriptions=())
            database = with_policy(database, newer)
    state = with_database(state, with_policy(database, restored))
    return with_current_names(state), Undropped(database.name, (restored.name,), beside)


def _restore_groups(
    state: MetaState, database: Database, policy: RetentionPolicy, position: int, command: Undrop
) -> tuple[MetaState, Undropped]:
    """Restore shard groups or a shard to the original retention policy.

    If a new name is given, restore them to a new retention policy with an infinite duration instead.
    """
    live = database.policies.get(policy.name)
    free_id = state.max_shard_group_id + 1
    first = policy.shard_groups[0]
    group = None if live is None else next((other for other in live.shard_groups if other.id == first.id), None)
    if position >= 0:
        state = replace(state, max_shard_group_id=free_id)
        if group is None or command.name:
            # Assign a new shard group ID, because the original group is live or can be restored separately.
            policy = replace(policy, shard_groups=(replace(first, id=free_id),))
    if command.name:
        schema = policy.schema if live is None else live.schema
        return _restore_policy(
            state, database, replace(policy, schema=schema, duration_ns=0, downsampling=None, size_limit=None), command
        )
    if live is None or stored_names(database.name, live) != stored_names(database.name, policy):
        raise Refusal(
            "retention_policy_not_found",
            f"retention policy not found: {policy.name}: bring it back first, or give these points a new one by AS",
        )
    if position >= 0 and group is not None:
        groups, newer = _with_shard_restored(live.shard_groups, group, first.shards[0], position, free_id)
    else:
        groups, newer = _with_groups_restored(live.shard_groups, policy.shard_groups)
        _require_raw((*newer, *(one for one in policy.shard_groups if overlaps(one, newer))))
    beside = ""
    if newer:
        beside = _free_policy_name(database, command, policy.name)
        since = replace(
            with_groups_only(live, newer), schema=live.schema, duration_ns=0, downsampling=None, size_limit=None
        )
        database = with_policy(database, _renamed_policy(database.name, since, beside))
    former_ns = policy.duration_ns if policy.shortened is None else policy.shortened.from_ns
    restored = {restored_group.id for restored_group in policy.shard_groups}
    live = replace(
        live,
        shard_groups=groups,
        raw_from_ns=max((one.raw_from_ns for one in (live, policy) if one.raw_from_ns is not None), default=None),
        deleted_groups=tuple(deleted for deleted in live.deleted_groups if deleted.id not in restored),
        duration_ns=0 if 0 in (former_ns, live.duration_ns) else max(former_ns, live.duration_ns),
        size_limit=_restored_limit(live.size_limit, policy.size_limit),
    )
    return with_database(state, with_policy(database, live)), Undropped(database.name, (policy.name,), beside)


def _restored_limit(live: SizeLimit | None, dropped: SizeLimit | None) -> SizeLimit | None:
    """Return the higher of the current size limit and the one under which the groups existed, where 0 is none."""
    if live is None or dropped is None or dropped.max_bytes == live.max_bytes:
        return live
    return SizeLimit(max(live.max_bytes, dropped.max_bytes)) if dropped.max_bytes else None


def _require_raw(groups: Iterable[ShardGroup]) -> None:
    """Raise Refusal if a shard group that UNDROP would merge with another one is downsampled."""
    if any(group.downsampled_ns for group in groups):
        raise Refusal(
            "cannot_merge_downsampled",
            "the dropped data would have to be merged with existing data, which is impossible because some of it is "
            "downsampled; restore it under another name with AS",
        )


def _free_policy_name(database: Database, command: Undrop, name: str) -> str:
    """Return the name under which UNDROP keeps the points written since the drop.

    The name is for a new retention policy. Raises Refusal if it is missing or already in use.
    """
    if not command.beside or command.beside in database.policies:
        raise name_taken("retention policy", name)
    check_name(command.beside)
    return command.beside


def _with_shard_restored(
    live: Groups, group: ShardGroup, shard: Shard, position: int, free_id: int
) -> tuple[Groups, Groups]:
    """Put a dropped shard back into its shard group, in place of the shard that replaced it.

    Returns the updated shard groups, and a new group that holds the replacement shard.
    """
    shards = list(group.shards)
    newer = replace(group, id=free_id, shards=(shards[position],))
    shards[position] = shard
    restored = replace(group, shards=tuple(shards))
    return tuple(restored if other is group else other for other in live), (newer,)


def _with_groups_restored(live: Groups, restored: Groups) -> tuple[Groups, Groups]:
    """Put dropped shard groups back among the live groups.

    Returns the resulting groups, and the newer groups that had to be taken out because their time ranges overlap.
    """
    newer = tuple(group for group in live if overlaps(group, restored))
    kept = (group for group in live if group not in newer)
    return tuple(sorted((*kept, *restored), key=lambda group: group.start_ns)), newer
