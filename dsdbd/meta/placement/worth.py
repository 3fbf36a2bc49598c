"""Decides whether a move or an early end of a shard group is worth its cost. This module performs no I/O.

A move costs a transfer and two metadata changes, and an early end adds a group that every later query must consider.
Both can also divide the history of a host between nodes.
"""

from __future__ import annotations

from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from dsdbd.meta.state import MetaState, RetentionPolicy, ShardGroup

MIN_PART_NS = 600 * 10**9
"""The shortest part into which an early end divides a shard group, unless a node rejects writes."""
MIN_RATE_SPAN_S = 3600.0
"""A write rate is averaged over at least this time, so that a few quick writes do not count as a high load."""
_POINT_BYTES = 4
"""The assumed size of a future point on disk."""
_SHARDS_PER_MIN_SIZE, _SHARDS_PER_MEAN = 256, 100


class Worth(NamedTuple):
    """The bytes that balancing must redistribute, and the IDs of the shard groups that are expected to receive as many.

    If ``min_bytes`` is 0, every improvement is worthwhile.
    """

    min_bytes: int = 0
    busy_groups: frozenset[int] = frozenset()

    def is_busy(self, group_id: int) -> bool:
        """Return True if the remaining writes of an active shard group are worth distributing."""
        return not self.min_bytes or group_id in self.busy_groups

    def may_end(self, group: ShardGroup, now_ns: int) -> bool:
        """Return True if the remaining writes of a current shard group are worth a new group."""
        return not self.min_bytes or (group.id in self.busy_groups and group.end_ns - now_ns >= MIN_PART_NS)

    def wait_s(self, group: ShardGroup, now_ns: int) -> float:
        """Return the seconds until a current shard group is old enough to end."""
        return max(0, group.start_ns + MIN_PART_NS - now_ns) / 1e9 if self.min_bytes else 0.0

    def min_shard_bytes(self, sizes: Collection[int]) -> float:
        """Return the size below which a shard is a trifle, either in itself or among shards of the given sizes."""
        if not self.min_bytes:
            return 0.0
        return max(self.min_bytes / _SHARDS_PER_MIN_SIZE, sum(sizes) / max(1, len(sizes)) / _SHARDS_PER_MEAN)


EVERYTHING = Worth()


def current_groups(state: MetaState, now_ns: int) -> Iterator[tuple[str, RetentionPolicy, ShardGroup]]:
    """Yield each shard group that covers the present, after the name of its database and its retention policy."""
    for database in state.databases.values():
        for policy in database.policies.values():
            if (group := lookups.group_for_time(policy, now_ns)) is not None:
                yield database.name, policy, group


def worth_of(state: MetaState, rates: Collection[Mapping[int, float]], now_ns: int, min_bytes: int) -> Worth:
    """Project the writes of every active group from each node's points per second in its current shards, by ID."""
    busy = set()
    # A replica that has just arrived or restarted has seen only some of the writes.
    highest = dict(sorted((item for own in rates for item in own.items()), key=itemgetter(1)))
    for _, policy, current in current_groups(state, now_ns) if min_bytes else ():
        bytes_per_ns = sum(highest.get(shard.id, 0.0) for shard in current.shards) * _POINT_BYTES / 1e9
        for group in lookups.groups_overlapping(policy, now_ns, policy.shard_groups[-1].end_ns):
            if bytes_per_ns * (group.end_ns - max(now_ns, group.start_ns)) >= min_bytes:
                busy.add(group.id)
    return Worth(min_bytes, frozenset(busy))
