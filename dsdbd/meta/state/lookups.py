"""Lookups in the metadata: databases, retention policies, shards and their owners, field types and users."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from dsdbd.errors import NotFound, ShardUnavailable
from dsdbd.limits import (
    MAX_CLUSTER_DESCRIPTION_BYTES,
    MAX_DESCRIPTION_BYTES,
    MAX_SHARD_GROUPS_PER_WRITE,
    MAX_SHARDS_PER_WRITE,
)
from dsdbd.meta.state import AUTOGEN, AUTOGEN_ALIAS, DroppedKind, Privilege, tokens
from dsdbd.meta.state.layout import cached_per_layout
from dsdbd.meta.state.shard_group_times import shard_group_bounds
from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from dsdbd.meta.state import (
        Database,
        DataNode,
        DroppedObject,
        MetaState,
        Node,
        Privilege,
        RetentionPolicy,
        Shard,
        ShardGroup,
        User,
    )
    from dsdbd.model.field_type import FieldType

    FieldsAsked = dict[str, dict[str, FieldType]]

_start = attrgetter("start_ns")
_id = attrgetter("id")
_end = attrgetter("end_ns")


class ShardPlace(NamedTuple):
    """A shard with its group, retention policy and database."""

    database: Database
    policy: RetentionPolicy
    group: ShardGroup
    shard: Shard


def database(state: MetaState, name: str) -> Database:
    """Return the named database. Raises NotFound."""
    found = state.databases.get(name)
    if found is None:
        raise NotFound(f"database not found: {name}")
    return found


def database_options(state: MetaState, name: str) -> DatabaseOptions:
    """Return the options of a database. An unknown database has none."""
    found = state.databases.get(name)
    return NO_OPTIONS if found is None else found.options


def policy(state: MetaState, database_name: str, policy_name: str | None = None) -> RetentionPolicy:
    """Return the named retention policy, or the default one if the name is None or empty. Raises NotFound."""
    owner = state.databases.get(database_name) or database(state, database_name)
    found = owner.policies.get(policy_name or owner.default_rp) or resolve_policy(owner, policy_name or None)
    if found is not None:
        return found
    # The default retention policy may have been dropped; no other policy takes its place.
    wanted = policy_name or owner.default_rp
    if wanted:
        raise NotFound(f"retention policy not found: {wanted}")
    raise NotFound(f"default retention policy not set for: {database_name}")


def find_policy(state: MetaState, database_name: str, name: str | None) -> RetentionPolicy | None:
    """Return the named retention policy (the default for None), or None if it or its database does not exist."""
    owner = state.databases.get(database_name)
    return None if owner is None else owner.policies.get(name or "") or resolve_policy(owner, name)


def resolve_policy(database: Database, name: str | None) -> RetentionPolicy | None:
    """Return the named retention policy (the default for None), or None; ``default`` aliases ``autogen``."""
    wanted = database.default_rp if name is None else name
    found = database.policies.get(wanted)
    if found is None and wanted == AUTOGEN_ALIAS:
        found = database.policies.get(AUTOGEN)
    return found


def stored_names(database: str, policy: RetentionPolicy) -> tuple[str, str]:
    """Return the database and retention policy names under which a policy's shards are stored on disk."""
    return policy.stored_as or (database, policy.name)


def group_at(groups: Sequence[ShardGroup], time_ns: int) -> ShardGroup | None:
    """Return the shard group that covers ``time_ns``, or None; ``groups`` must be disjoint and sorted."""
    position = bisect_right(groups, time_ns, key=_start) - 1
    if position >= 0 and time_ns < groups[position].end_ns:
        return groups[position]
    return None


def group_for_time(chosen: RetentionPolicy, time_ns: int) -> ShardGroup | None:
    """Return the live shard group that covers ``time_ns``, or None."""
    return group_at(chosen.shard_groups, time_ns)


def neighbouring_group(chosen: RetentionPolicy, time_ns: int) -> ShardGroup | None:
    """Return the last live shard group that starts by ``time_ns``, or else the first group, or None."""
    groups = chosen.shard_groups
    return groups[max(bisect_right(groups, time_ns, key=_start) - 1, 0)] if groups else None


def groups_overlapping(chosen: RetentionPolicy, min_ns: int, max_ns: int) -> tuple[ShardGroup, ...]:
    """Return the live shard groups that overlap ``min_ns`` <= t <= ``max_ns``, sorted by start time."""
    if min_ns > max_ns:
        return ()
    groups = chosen.shard_groups
    return groups[bisect_right(groups, min_ns, key=_end) : bisect_right(groups, max_ns, key=_start)]


def shards_overlapping(owner: Database, chosen: RetentionPolicy, min_ns: int, max_ns: int) -> tuple[ShardPlace, ...]:
    """Return the shards of all live shard groups that overlap ``min_ns`` <= t <= ``max_ns``."""
    groups = groups_overlapping(chosen, min_ns, max_ns)
    return tuple(ShardPlace(owner, chosen, group, shard) for group in groups for shard in group.shards)


def max_new_groups(shard_count: int) -> int:
    """Return how many shard groups one write may create, given the policy's SHARDS clause (0 if it has none)."""
    return min(MAX_SHARD_GROUPS_PER_WRITE, MAX_SHARDS_PER_WRITE // max(shard_count, 1))


def missing_groups(chosen: RetentionPolicy, times_ns: Iterable[int]) -> tuple[int, ...]:
    """Return one timestamp for each shard group that must be created to cover ``times_ns``.

    If existing groups of another duration split an interval, another call may be needed after the first group is
    created.
    """
    missing: dict[int, int] = {}
    for time_ns in times_ns:
        if group_at(chosen.shard_groups, time_ns) is None:
            interval = shard_group_bounds(time_ns, chosen.shard_group_duration_ns)[0]
            missing[interval] = min(time_ns, missing.get(interval, time_ns))
    return tuple(sorted(missing.values()))


def all_shards(state: MetaState) -> Iterator[ShardPlace]:
    """Yield every live shard, ordered by database creation and then by shard group start."""
    for owner in state.databases.values():
        yield from shards_of(owner)


def shards_of(owner: Database) -> Iterator[ShardPlace]:
    """Yield every shard of a database, ordered by retention policy and shard group start."""
    for chosen in owner.policies.values():
        for group in chosen.shard_groups:
            for shard in group.shards:
                yield ShardPlace(owner, chosen, group, shard)


def dropped_shards(state: MetaState) -> Iterator[ShardPlace]:
    """Yield every dropped shard that UNDROP can restore, oldest drop first."""
    for entry in state.dropped:
        yield from shards_of(entry.content)


def stored_shards(state: MetaState) -> Iterator[ShardPlace]:
    """Yield every shard that is stored on disk: live shards, then dropped shards that UNDROP can restore."""
    yield from all_shards(state)
    yield from dropped_shards(state)


def restorable_objects(state: MetaState) -> list[DroppedObject]:
    """Return the dropped objects that users can see and restore, oldest first."""
    return [entry for entry in state.dropped if not entry.kind.is_hidden]


def raw_groups_of_dropped(state: MetaState, *kinds: DroppedKind) -> set[int]:
    """Return the IDs of the raw shard groups whose summaries are in a dropped object of one of the given kinds."""
    policies = (one for entry in state.dropped if entry.kind in kinds for one in entry.content.policies.values())
    return {group.source_id for one in policies for group in one.shard_groups if group.source_id}


def restorable_policies(state: MetaState, database_name: str) -> Iterator[RetentionPolicy]:
    """Yield the dropped shards that UNDROP can restore into a database, as one retention policy per drop.

    Shards that have lost all of their owners are omitted, as are the raw points of a dropped database of the same name.
    Field types are included only if the entire retention policy was dropped.
    """
    foreign = raw_groups_of_dropped(state, DroppedKind.DATABASE)
    for entry in state.dropped:
        if entry.kind is not DroppedKind.DATABASE and not entry.kind.is_hidden and entry.content.name == database_name:
            for part in entry.content.policies.values():
                groups = (
                    replace(group, shards=tuple(shard for shard in group.shards if shard.owners))
                    for group in part.shard_groups
                    if group.id not in foreign
                )
                yield replace(part, shard_groups=tuple(groups))


def policies_with_dropped(state: MetaState, owner: Database) -> list[RetentionPolicy]:
    """Return a database's live retention policies, followed by its dropped shards that UNDROP can restore.

    The dropped shards are grouped into retention policies. They are included so that DELETE also applies to points that
    may be restored later.
    """
    return [*owner.policies.values(), *restorable_policies(state, owner.name)]


def dropped_name(entry: DroppedObject) -> str:
    """Return the display name of a dropped object: ``db``, ``db.policy`` or ``17 of db.policy``."""
    if entry.kind is DroppedKind.DATABASE:
        return entry.content.name
    policy = f"{entry.content.name}.{next(iter(entry.content.policies))}"
    return f"{next(shards_of(entry.content)).shard.id} of {policy}" if entry.kind is DroppedKind.SHARD else policy


def in_same_layout(state: MetaState, place: ShardPlace) -> ShardPlace:
    """Return a shard from an earlier state with the same layout, with its current database and retention policy."""
    owner = state.databases.get(place.database.name)
    if owner is None or owner is place.database:
        return place
    chosen = owner.policies.get(place.policy.name)
    if chosen is None or chosen.shard_groups is not place.policy.shard_groups:
        return place  # a dropped shard
    return ShardPlace(owner, chosen, place.group, place.shard)


def find_shard(state: MetaState, shard_id: int) -> ShardPlace | None:
    """Return the live or dropped shard with the given ID, or None. This is a linear search."""
    return next((place for place in stored_shards(state) if place.shard.id == shard_id), None)


def current_places(state: MetaState, places: Iterable[ShardPlace]) -> Iterator[ShardPlace]:
    """Look up each given shard in the newer metadata ``state``, skipping shards that have since been dropped.

    A shard that downsampling or its reversal has replaced is still returned, because its points were not deleted.
    Raises ShardUnavailable if such a shard no longer exists. A group that has ended early since keeps its time range,
    because its successor is not among the shards.
    """
    for place in places:
        owner = state.databases.get(place.database.name)
        chosen = None if owner is None else owner.policies.get(place.policy.name)
        if chosen is place.policy:
            yield place
        elif owner is not None and chosen is not None:
            group = group_for_time(chosen, place.group.start_ns)
            if group is not None and group.downsampled_ns != place.group.downsampled_ns:
                replaced = find_shard(state, place.shard.id)
                if replaced is None:
                    raise ShardUnavailable(f"downsampling replaced shard {place.shard.id} during the query; retry it")
                yield replaced
            elif group is not None:
                if group.end_ns != place.group.end_ns:
                    group = replace(place.group, shards=group.shards)
                same = (shard for shard in group.shards if shard.id == place.shard.id)
                yield from (ShardPlace(owner, chosen, group, shard) for shard in same)


def shards_owned(state: MetaState, node_id: int) -> tuple[ShardPlace, ...]:
    """Return the live and dropped shards that a data node owns."""
    return tuple(place for place in stored_shards(state) if node_id in place.shard.owners)


def write_targets(shard: Shard) -> tuple[int, ...]:
    """Return the data nodes that receive a shard's writes: its owners, then the targets of pending transfers."""
    if not shard.incoming:
        return shard.owners
    return (*shard.owners, *(copy.node for copy in shard.incoming))


def shards_arriving(state: MetaState, node_id: int) -> tuple[ShardPlace, ...]:
    """Return the live and dropped shards that are being transferred to a data node."""
    return tuple(in_same_layout(state, place) for place in _arriving(state, node_id))


@cached_per_layout
def _arriving(state: MetaState, node_id: int) -> tuple[ShardPlace, ...]:
    return tuple(
        ShardPlace(owner, chosen, group, shard)
        for owner in (*state.databases.values(), *(entry.content for entry in state.dropped))
        for chosen in owner.policies.values()
        for group in chosen.shard_groups
        for shard in group.shards
        if shard.incoming and any(copy.node == node_id for copy in shard.incoming)
    )


def oldest_writable_ns(chosen: RetentionPolicy, now_ns: int) -> int | None:
    """Return the time before which a policy's duration or size limit rejects points, or None."""
    by_age = now_ns - chosen.duration_ns if chosen.duration_ns else None
    if chosen.size_limit is None or (by_size := chosen.size_limit.expired_before_ns) is None:
        return by_age
    if chosen.shard_groups:
        by_size = min(by_size, chosen.shard_groups[0].start_ns)  # UNDROP may have restored older groups.
    return by_size if by_age is None else max(by_age, by_size)


def expired_groups(chosen: RetentionPolicy, now_ns: int) -> tuple[ShardGroup, ...]:
    """Return the live shard groups that lie entirely outside the retention period."""
    if chosen.duration_ns == 0:
        return ()
    return chosen.shard_groups[: bisect_left(chosen.shard_groups, now_ns - chosen.duration_ns, key=_end)]


def unknown_fields(chosen: RetentionPolicy, fields: FieldsAsked) -> FieldsAsked:
    """Return the subset of ``fields`` (measurement to field to type) that has no recorded type yet."""
    unknown: FieldsAsked = {}
    for measurement, asked in fields.items():
        known = chosen.schema.get(measurement) or {}
        new = {field: kind for field, kind in asked.items() if field not in known}
        if new:
            unknown[measurement] = new
    return unknown


def data_node(state: MetaState, node_id: int) -> DataNode | None:
    """Return the data node with the given ID, or None."""
    nodes = state.data_nodes
    position = bisect_left(nodes, node_id, key=_id)
    return nodes[position] if position < len(nodes) and nodes[position].id == node_id else None


def registered_node(state: MetaState, node_id: int) -> DataNode:
    """Return the data node with the given ID. Raises ShardUnavailable."""
    if (found := data_node(state, node_id)) is None:
        raise ShardUnavailable(f"data node {node_id} is not registered")
    return found


def replica_hosts(state: MetaState) -> int:
    """Return the number of hosts that automatic replication factors follow."""
    return len({node.host for node in state.data_nodes if not node.draining or state.feature_level < 6})


def paused_nodes(state: MetaState, now_ns: int) -> Iterator[Node]:
    """Return the registrations of the nodes that are paused for maintenance."""
    return (node for node in state.nodes if node.paused_until_ns > now_ns)


def user(state: MetaState, name: str) -> User:
    """Return the named user. Raises NotFound."""
    found = state.users.get(name)
    if found is None:
        raise NotFound("user not found")
    return found


def has_admin(state: MetaState) -> bool:
    """Return True if at least one user is an administrator."""
    return any(other.admin for other in state.users.values())


def has_privilege(
    state: MetaState, name: str, database_name: str, wanted: Privilege, policy_name: str | None = None
) -> bool:
    """Return True if a user or token has the ``wanted`` privileges; administrators always do.

    They are needed on the retention policy ``policy_name`` ("" for the default), or on the whole database for None.
    """
    found = state.users.get(name)
    if found is not None:
        return found.admin or found.privileges.get(database_name, 0) & wanted == wanted
    if (token := tokens.token_of(state, name)) is None:
        return False
    named = None if policy_name is None else find_policy(state, database_name, policy_name or None)
    return tokens.held_by(token, database_name, named) & wanted == wanted


def may_read_part(state: MetaState, name: str, database_name: str) -> bool:
    """Return True if a user or token may read a database, or at least one of its retention policies."""
    owner = state.databases.get(database_name)
    parts = (None, *(() if owner is None else owner.policies))
    return any(has_privilege(state, name, database_name, Privilege.READ, part) for part in parts)


def room_for_descriptions(state: MetaState, name: str) -> int:
    """Return the number of bytes by which the descriptions of an existing database's metrics may grow."""
    every = (*state.databases.values(), *(entry.content for entry in state.dropped))
    in_cluster = MAX_CLUSTER_DESCRIPTION_BYTES - sum(one.descriptions.size_bytes for one in every)
    return min(in_cluster, MAX_DESCRIPTION_BYTES - state.databases[name].descriptions.size_bytes)
