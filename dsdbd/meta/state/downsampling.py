"""Lookups of the shard groups that are due for downsampling, are being downsampled, or have been replaced."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd.meta.state import DroppedKind, lookups

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from dsdbd.meta.state import Database, DroppedObject, MetaState, RetentionPolicy, ShardGroup


class Attempt(NamedTuple):
    """A live shard group that is being downsampled, and the hidden group that receives its summaries."""

    id: int
    database: Database
    policy: RetentionPolicy
    source: ShardGroup
    target: ShardGroup


class Progress(NamedTuple):
    """The number of a retention policy's shard groups that are downsampled, and the number that are due."""

    database: str
    retention_policy: str
    downsampled: int
    pending: int
    is_running: bool


def attempts(state: MetaState) -> Iterator[Attempt]:
    """Yield the attempts whose shard group is still live and whose rule has not changed."""
    for entry in state.dropped:
        database = state.databases.get(entry.content.name) if entry.replaces else None
        if database is None:
            continue
        (hidden,) = entry.content.policies.values()
        policy, (target,) = database.policies.get(hidden.name), hidden.shard_groups
        if policy is not None and policy.downsampling == hidden.downsampling:
            source = lookups.group_for_time(policy, target.start_ns)
            if source is not None and source.id == entry.replaces:
                yield Attempt(entry.id, database, policy, source, target)


def find_attempt(state: MetaState, attempt_id: int) -> Attempt | None:
    """Return the attempt with the given ID, or None if it has finished or was cancelled."""
    return next((one for one in attempts(state) if one.id == attempt_id), None)


def replaced_shards(state: MetaState) -> Iterator[lookups.ShardPlace]:
    """Yield the stored shards that downsampling or its reversal has replaced."""
    for entry in state.dropped:
        if entry.kind in (DroppedKind.RAW_POINTS, DroppedKind.SUMMARIES) and not entry.replaces:
            yield from lookups.shards_of(entry.content)


def retained_groups(state: MetaState, groups: Iterable[ShardGroup]) -> tuple[ShardGroup, ...]:
    """Return the raw groups that can still replace the given downsampled groups, in the same order."""
    raw = {group.id: group for _, _, group in _raw_groups(state) if all(shard.owners for shard in group.shards)}
    return tuple(raw[group.source_id] for group in groups if group.source_id in raw)


def premature_groups(state: MetaState, now_ns: int) -> Iterator[tuple[Database, RetentionPolicy, ShardGroup]]:
    """Yield the live groups that were downsampled at a future time, are not due yet, and still have raw points."""
    for entry, name, raw in _raw_groups(state):
        policy = lookups.find_policy(state, entry.content.name, name) if entry.dropped_ns > now_ns else None
        if policy is None or raw.end_ns <= now_ns - (policy.downsampling.after_ns if policy.downsampling else 0):
            continue
        if (group := lookups.group_for_time(policy, raw.start_ns)) is not None and group.source_id == raw.id:
            yield state.databases[entry.content.name], policy, group


def _raw_groups(state: MetaState) -> Iterator[tuple[DroppedObject, str, ShardGroup]]:
    for entry in state.dropped:
        for name, policy in entry.content.policies.items() if entry.kind is DroppedKind.RAW_POINTS else ():
            yield from ((entry, name, group) for group in policy.shard_groups)


def closed_shards(state: MetaState) -> frozenset[int]:
    """Return the IDs of the shards that are being replaced or have been replaced."""
    sources = [shard.id for attempt in attempts(state) for shard in attempt.source.shards]
    return frozenset([*sources, *(place.shard.id for place in replaced_shards(state))])


def due_groups(policy: RetentionPolicy, now_ns: int) -> list[ShardGroup]:
    """Return the shard groups with raw points that are old enough to be downsampled, oldest first."""
    rule = policy.downsampling
    if rule is None:
        return []
    return [one for one in policy.shard_groups if not one.downsampled_ns and one.end_ns <= now_ns - rule.after_ns]


def progress(state: MetaState, now_ns: int) -> list[Progress]:
    """Return the progress of each retention policy that has a downsampling rule."""
    running = {(one.database.name, one.policy.name) for one in attempts(state)}
    return [
        Progress(
            database.name,
            policy.name,
            sum(1 for group in policy.shard_groups if group.downsampled_ns),
            len(due_groups(policy, now_ns)),
            (database.name, policy.name) in running,
        )
        for database in state.databases.values()
        for policy in database.policies.values()
        if policy.downsampling is not None
    ]
