"""Decides which shard groups exceed the MAX SIZE of a retention policy. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd.meta.state.layout import cached_per_layout

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.meta.state import MetaState, RetentionPolicy, ShardGroup

_RECENT_CHANGE_NS = 3600 * 10**9


class Excess(NamedTuple):
    """The effect of a size limit.

    Attributes:
        groups: The shard groups to delete, oldest first, with their sizes.
        total_bytes: The size of the retention policy before the deletion.
        future_bytes: The size of the groups that have not begun. They do not count towards the limit.
        restorable: The IDs of the groups that a recent change of the limit deletes, rather than the growth since then.
    """

    groups: list[tuple[ShardGroup, int]]
    total_bytes: int
    future_bytes: int
    restorable: set[int]

    @property
    def remaining_bytes(self) -> int:
        """The size of the retention policy after the deletion."""
        return self.total_bytes - sum(size for _, size in self.groups)


@cached_per_layout
def size_limits(state: MetaState) -> dict[tuple[str, str], int]:
    """Return the limits in bytes, by database and retention policy."""
    return {
        (database.name, policy.name): policy.size_limit.max_bytes
        for database in state.databases.values()
        for policy in database.policies.values()
        if policy.size_limit is not None
    }


def excess_of(policy: RetentionPolicy, shard_bytes: Mapping[int, int], now_ns: int) -> Excess:
    """Return the oldest shard groups without which a policy fits its limit. A shard of unknown size counts as empty.

    The groups that have not ended are never deleted. Nor is the newest group that has begun and has points, because it
    is the current one if the writers have paused, replay a history, or disagree with this clock. Future groups do not
    count, so that a client with a wrong clock cannot displace the history.
    """
    sized = [(one, sum(shard_bytes.get(shard.id, 0) for shard in one.shards)) for one in policy.shard_groups]
    future_bytes = sum(size for one, size in sized if one.start_ns > now_ns)
    excess, limit = Excess([], sum(size for _, size in sized), future_bytes, set()), policy.size_limit
    sized = [(one, size) for one, size in sized if one.start_ns <= now_ns]
    if limit is None:
        return excess
    current = max((at for at, (_, size) in enumerate(sized) if size), default=0)
    is_recent = abs(now_ns - limit.set_ns) < _RECENT_CHANGE_NS
    earlier_bytes = sum(size for one, size in sized if one.id <= limit.last_group_id) if is_recent else 0
    remaining_bytes = excess.total_bytes - future_bytes
    for group, size in sized[:current]:
        if remaining_bytes <= limit.max_bytes:
            break
        excess.groups.append((group, size))
        if earlier_bytes > limit.max_bytes:
            excess.restorable.add(group.id)
        remaining_bytes -= size
        earlier_bytes -= size if group.id <= limit.last_group_id else 0
    return excess
