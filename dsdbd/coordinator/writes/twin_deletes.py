"""Extends a delete to the second copy of the rows that an ended shard group shares with its successor."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta.state.group_ends import twin_groups

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.meta.state import MetaState
    from dsdbd.storage.blocks.tombstone import Tombstone


def with_twins(state: MetaState, work: Mapping[int, Sequence[Tombstone]]) -> Mapping[int, Sequence[Tombstone]]:
    """Return the tombstones by shard ID, so that both groups have every tombstone for their common time range.

    The successor needs them if the delete was planned before it became live. The ended group needs them so that it does
    not list deleted series, and so that a recovery from its files does not bring deleted points back.
    """
    extended = dict(work)
    policies = (policy for database in state.databases.values() for policy in database.policies.values())
    for earlier, later in (pair for policy in policies for pair in twin_groups(policy)):
        shards, (start_ns, end_ns) = (*earlier.shards, *later.shards), later.digest_range
        found = dict.fromkeys(one for shard in shards for one in work.get(shard.id, ()))
        if common := [one for one in found if one.min_ns < end_ns and one.max_ns >= start_ns]:
            extended |= {shard.id: list(dict.fromkeys((*extended.get(shard.id, ()), *common))) for shard in shards}
    return extended
