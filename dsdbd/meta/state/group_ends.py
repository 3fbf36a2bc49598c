"""Lookups of the shard groups that have ended early, or are about to.

An ended group keeps the rows beyond its new end, for the queries that began earlier. Its successor has the same rows
with the same versions. Later queries ignore the rows of the ended group, and deletes apply to both groups.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta.state import lookups
from dsdbd.meta.state.layout import cached_per_layout

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.meta.state import MetaState, RetentionPolicy, ShardGroup


@cached_per_layout
def pending_ends(state: MetaState) -> tuple[tuple[str, str], ...]:
    """Return the database and the name of each retention policy in which a shard group is being ended."""
    databases = state.databases.values()
    return tuple((one.name, name) for one in databases for name, policy in one.policies.items() if policy.pending_end)


def twin_groups(policy: RetentionPolicy) -> Iterator[tuple[ShardGroup, ShardGroup]]:
    """Yield the pairs of an earlier and a later raw group whose shards can both store rows of the later group."""
    successor = None if policy.pending_end is None else policy.pending_end.successor
    for group in policy.shard_groups:
        stored_end_ns = group.digest_range[1]
        later = list(lookups.groups_overlapping(policy, group.end_ns, stored_end_ns - 1))
        if successor is not None and group.start_ns < successor.start_ns < stored_end_ns:
            later.append(successor)
        yield from ((group, one) for one in later if not group.downsampled_ns and not one.downsampled_ns)
