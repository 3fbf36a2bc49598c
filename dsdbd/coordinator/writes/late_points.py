"""Rejects points whose time range is downsampled, because it is unknown whether they would add or overwrite a value."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.writes.field_types import DropCause, DroppedPoints
from dsdbd.coordinator.writes.offload import run_or_offload
from dsdbd.coordinator.writes.shard_mapper import group_positions
from dsdbd.model.point_sets import count_rows, drop_by_time, times_of

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from dsdbd.meta.state import RetentionPolicy
    from dsdbd.model.columns import Points

DOWNSAMPLED_REASON = (
    "points are in a downsampled time range, which no longer accepts writes; write them to another retention policy"
)


async def drop_late_points(
    points: Sequence[Points], policy: RetentionPolicy, closed: Collection[int]
) -> tuple[Sequence[Points], list[DroppedPoints]]:
    """Remove the points of shard groups that are downsampled, or whose shard IDs are in ``closed``."""
    if policy.raw_from_ns is None or not points or not (times_of(points) < policy.raw_from_ns).any():
        return points, []
    groups = [group for group in policy.shard_groups if group.downsampled_ns or group.shards[0].id in closed]
    remaining, count = await run_or_offload(
        count_rows(points), drop_by_time, points, lambda time_ns: group_positions(time_ns, groups) >= 0
    )
    return remaining, [DroppedPoints(DOWNSAMPLED_REASON, count, cause=DropCause.DOWNSAMPLED)] if count else []
