"""Keeps the raw points that downsampling retains with their summaries when those are purged or renamed.

A downsampled shard group names its raw group in ``source_id``, and their shards correspond by position. Nothing changes
below feature level 4, because earlier versions apply the same commands without these effects.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.state import Database, DroppedKind, Shard, lookups

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from dsdbd.meta.state import DroppedObject, MetaState, ShardGroup


def without_parts(state: MetaState, database: str, policy: str | None = None) -> MetaState:
    """Purge the raw points and other dropped parts of a database or retention policy that was deleted permanently.

    An earlier object of the same name that UNDROP can restore is kept, together with its own parts.
    """
    if state.feature_level < 4:
        return state
    parts: set[int] = set()
    raw: set[int] = set()
    for entry in state.dropped:
        if entry.content.name != database or (policy is not None and policy not in entry.content.policies):
            continue
        if entry.kind is DroppedKind.DATABASE or (policy is not None and entry.kind is DroppedKind.POLICY):
            parts.clear()
        elif entry.kind is DroppedKind.RAW_POINTS:
            raw.update(place.group.id for place in lookups.shards_of(entry.content))
        else:
            parts.add(entry.id)
    return _without_groups(replace(state, dropped=tuple(one for one in state.dropped if one.id not in parts)), raw)


def without_raw_points_of(state: MetaState, purged: DroppedObject) -> MetaState:
    """Purge the raw points of a dropped object that is no longer in ``state``."""
    if state.feature_level < 4 or purged.kind.is_hidden:
        return state
    places = list(lookups.shards_of(purged.content))
    if purged.kind is DroppedKind.SHARD:
        return without_raw_shard(state, places[0].group.source_id, purged.position, places[0].shard.id)
    return _without_groups(state, (place.group.source_id for place in places))


def without_raw_shard(state: MetaState, source_id: int, position: int, shard_id: int) -> MetaState:
    """Purge the raw points of a shard that is no longer in ``state``. ``position`` is -1 if it was its whole group.

    An empty shard takes their place, so that UNDROP can still restore the rest of the raw group.
    """
    if state.feature_level < 4 or not source_id:
        return state
    state = _without_groups(state, [source_id])
    raw = next((one.group for one in lookups.dropped_shards(state) if one.group.id == source_id), None)
    if raw is None or not 0 <= position < len(raw.shards):
        return state
    summaries = [one for one in lookups.stored_shards(state) if one.group.source_id == source_id]
    whole = [one.group for one in summaries if len(one.group.shards) == len(raw.shards)]
    dropped = [next(lookups.shards_of(one.content)) for one in state.dropped if one.position == position]
    others = [one.shards[position] for one in whole] + [one.shard for one in dropped if one in summaries]
    if any(one.id < shard_id for one in others):
        return state  # The purged shard was only the empty replacement of a shard that still has the summaries.
    empty = Shard(state.max_shard_id + 1, raw.shards[position].owners)
    shards = (*raw.shards[:position], empty, *raw.shards[position + 1 :])
    # A shard that holds raw points is older than every shard of their summaries.
    is_empty = any(min(one.id for one in shards) > summary.shard.id for summary in summaries)
    remaining = None if is_empty else replace(raw, shards=shards)
    return with_raw_groups(replace(state, max_shard_id=empty.id), {source_id: remaining})


def with_current_names(state: MetaState) -> MetaState:
    """Move raw points to the database and retention policy of their summaries, so that deletes and drops find them."""
    if state.feature_level < 4:
        return state
    names = {one.group.source_id: (one.database.name, one.policy.name) for one in lookups.all_shards(state)}

    def moved(entry: DroppedObject) -> DroppedObject:
        (policy,) = entry.content.policies.values()
        found = {names[group.id] for group in policy.shard_groups if group.id in names}
        if len(found) != 1 or (entry.content.name, policy.name) in found:
            return entry
        ((database, name),) = found
        policy = replace(policy, name=name, stored_as=lookups.stored_names(entry.content.name, policy))
        return replace(entry, content=Database(database, policies={name: policy}))

    dropped = tuple(moved(one) if one.kind is DroppedKind.RAW_POINTS else one for one in state.dropped)
    return replace(state, dropped=dropped)


def _without_groups(state: MetaState, ids: Iterable[int]) -> MetaState:
    """Purge the given raw shard groups, except those whose summaries are live or can be restored."""
    contents = [*state.databases.values(), *(one.content for one in lookups.restorable_objects(state))]
    needed = {group.source_id for one in contents for policy in one.policies.values() for group in policy.shard_groups}
    return with_raw_groups(state, dict.fromkeys(set(ids) - needed))


def with_raw_groups(state: MetaState, changed: Mapping[int, ShardGroup | None]) -> MetaState:
    """Replace raw shard groups by ID. None removes a group."""
    dropped = []
    for entry in state.dropped:
        if entry.kind is not DroppedKind.RAW_POINTS:
            dropped.append(entry)
            continue
        (policy,) = entry.content.policies.values()
        if groups := tuple(filter(None, (changed.get(group.id, group) for group in policy.shard_groups))):
            content = replace(entry.content, policies={policy.name: replace(policy, shard_groups=groups)})
            dropped.append(replace(entry, content=content, items=sum(len(group.shards) for group in groups)))
    return replace(state, dropped=tuple(dropped))
