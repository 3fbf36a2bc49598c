"""Selects the shards that can hold the series of a read."""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter
from typing import TYPE_CHECKING

from dsdbd.meta.state import lookups
from dsdbd.meta.state.partitions import matching_positions
from dsdbd.model.predicate import TagPredicate

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from dsdbd.meta.state import MetaState, Partition, ShardGroup
    from dsdbd.meta.state.lookups import ShardPlace

WantedSeries = Callable[[], TagPredicate]
"""Returns a predicate that every series of a read satisfies. It is called only if a shard group is partitioned."""
_partition = attrgetter("partition")


def are_partitioned(groups: Iterable[ShardGroup]) -> bool:
    """Return True if any of the shard groups has a partition tag."""
    return any(map(_partition, groups))


def are_downsampled(groups: Iterable[ShardGroup]) -> bool:
    """Return True if any of the shard groups is downsampled."""
    return any(group.downsampled_ns for group in groups)


def pruned_shards(
    state: MetaState, database: str, policy_name: str, times: tuple[int, int], wanted: WantedSeries
) -> tuple[ShardPlace, ...] | None:
    """Return the shards in an inclusive time range that can hold the wanted series, or None if all of them can.

    Raises NotFound.
    """
    policy = lookups.policy(state, database, policy_name)
    groups = lookups.groups_overlapping(policy, *times)
    if not are_partitioned(groups):
        return None
    owner, predicate = state.databases[database], wanted()
    layouts: dict[tuple[Partition | None, int], Sequence[int]] = {}
    places: list[ShardPlace] = []
    skipped = 0
    for group in groups:
        layout = group.partition, len(group.shards)
        if (positions := layouts.get(layout)) is None:
            positions = layouts[layout] = matching_positions(*layout, predicate)
        skipped += len(group.shards) - len(positions)
        places += [lookups.ShardPlace(owner, policy, group, group.shards[position]) for position in positions]
    return tuple(places) if skipped else None
