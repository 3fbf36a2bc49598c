"""Selects the shards that can hold the series of a read."""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter
from typing import TYPE_CHECKING

from dsdbd.meta.state import lookups
from dsdbd.meta.state.partitions import matching_positions
from dsdbd.model.predicate import TagPredicate

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.meta.state import MetaState, Partition, ShardGroup
    from dsdbd.meta.state.lookups import ShardPlace

WantedSeries = Callable[[], TagPredicate]
"""Returns a predicate that every series of a read satisfies. It is called only if a shard group is partitioned."""
_Layout = tuple["Partition | None", int]
"""The partition and the number of shards of a group."""
_Groups = tuple[str, str, int, int]
"""A database, a retention policy, and the IDs of the first and the last of some consecutive shard groups."""
_MAX_SELECTIONS = 256
_partition = attrgetter("partition")


def are_partitioned(groups: Iterable[ShardGroup]) -> bool:
    """Return True if any of the shard groups has a partition tag."""
    return any(map(_partition, groups))


def are_downsampled(groups: Iterable[ShardGroup]) -> bool:
    """Return True if any of the shard groups is downsampled."""
    return any(group.downsampled_ns for group in groups)


class ShardPruner:
    """Selects shards, and caches the selections until the metadata changes. Use it on the event loop."""

    def __init__(self) -> None:
        self._state: MetaState | None = None
        self._last: tuple[object, tuple[ShardPlace, ...] | None] = None, None
        self._layouts: dict[_Groups, set[_Layout]] = {}
        self._selections: dict[tuple[object, ...], tuple[ShardPlace, ...] | None] = {}

    def shards(
        self, state: MetaState, database: str, policy_name: str, times: tuple[int, int], wanted: WantedSeries
    ) -> tuple[ShardPlace, ...] | None:
        """Return the shards in an inclusive time range that can hold the wanted series, or None if all of them can.

        Raises NotFound.
        """
        policy = lookups.policy(state, database, policy_name)
        groups = lookups.groups_overlapping(policy, *times)
        if not are_partitioned(groups):
            return None
        if self._state is not state or len(self._selections) >= _MAX_SELECTIONS:
            self._state, self._layouts, self._selections = state, {}, {}
            self._last = None, None
        span, predicate = (database, policy_name, groups[0].id, groups[-1].id), wanted()
        if (span, predicate) == self._last[0]:  # The steps of one query repeat the selection.
            return self._last[1]
        if span not in self._layouts:
            self._layouts[span] = set(map(_layout, groups))
        positions = {layout: tuple(matching_positions(*layout, predicate)) for layout in self._layouts[span]}
        if (key := (span, *positions.values())) not in self._selections:
            places = (
                lookups.ShardPlace(state.databases[database], policy, group, group.shards[position])
                for group in groups
                for position in positions[_layout(group)]
            )
            skips = any(len(chosen) < count for (_, count), chosen in positions.items())
            self._selections[key] = tuple(places) if skips else None
        self._last = (span, predicate), self._selections[key]
        return self._last[1]


def _layout(group: ShardGroup) -> _Layout:
    return group.partition, len(group.shards)
