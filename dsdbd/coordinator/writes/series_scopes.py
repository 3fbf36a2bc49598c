"""Determines the shards whose series count toward ``[data] series-limit`` for a write. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta.state import lookups
from dsdbd.storage.series_limit import Scope

if TYPE_CHECKING:
    from dsdbd.meta.state import Database, ShardGroup
    from dsdbd.meta.state.lookups import ShardPlace

_OVERLAP_DIVISOR = 7
"""A group is current from this fraction of its duration before it starts until the same time after it ends.

That is one day for weekly groups. Meanwhile, the series that are still being written claim their places in the next
group, before new series can take them.
"""


def scopes_of(place: ShardPlace, now_ns: int) -> tuple[Scope, list[Scope]]:
    """Return the scope in which a write to a shard counts, and the scopes whose series take precedence in it."""
    database, current = place.database.name, current_scope(place.database, now_ns)
    previous = lookups.group_for_time(place.policy, place.group.start_ns - 1)
    is_separate = previous is not None and current.shard_ids.isdisjoint(shard.id for shard in previous.shards)
    established = [group_scope(database, previous)] if previous is not None and is_separate else []
    if place.shard.id in current.shard_ids:
        return current, established
    return group_scope(database, place.group), [*established, current]


def current_scope(database: Database, now_ns: int) -> Scope:
    """Return the scope of the current shard groups, whose series are called active."""
    shard_ids: set[int] = set()
    for policy in database.policies.values():
        overlap_ns = policy.shard_group_duration_ns // _OVERLAP_DIVISOR
        groups = lookups.groups_overlapping(policy, now_ns - overlap_ns, now_ns + overlap_ns)
        shard_ids.update(shard.id for group in groups for shard in group.shards)
    return Scope(database.name, None, frozenset(shard_ids))


def group_scope(database: str, group: ShardGroup) -> Scope:
    """Return the scope of one shard group."""
    return Scope(database, group.id, frozenset(shard.id for shard in group.shards))
