"""Finds out when clients last wrote the rows that a schema change replaces. This module performs no I/O.

The copies do not keep the versions of their originals, which a point-in-time restore needs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np
from msgspec.structs import replace

from dsdbd.coordinator.schema_changes.edits import DropField, FieldEdit
from dsdbd.meta.state.downsampling import retained_groups

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from dsdbd.coordinator.schema_changes.edits import Edit
    from dsdbd.meta.state import MetaState, SchemaChange, ShardGroup
    from dsdbd.model.columns import Int64s, Points


class WriteTimes:
    """Collects the newest write versions while a schema change checks the stored rows."""

    def __init__(self, edit: Edit, finished: Sequence[SchemaChange], state: MetaState) -> None:
        self._state = state
        self._edit = edit
        self._originals = {one.version: one.newest_copied for one in finished}
        self._original_summaries = {one.version: one.newest_summary for one in finished}
        self._copied: dict[int, int] = {}
        self._summarized: dict[int, int] = {}
        self._dropped = 0

    def add(self, group: ShardGroup, points: Points) -> None:
        """Record a batch of a shard group's rows."""
        if group.downsampled_ns:
            self._add(group, points, is_summary=True)
        # Only the retained raw points tell later writes from the rows that downsampling wrote.
        if not group.downsampled_ns or not retained_groups(self._state, [group]):
            self._add(group, points, is_summary=False)

    def _add(self, group: ShardGroup, points: Points, *, is_summary: bool) -> None:
        edit = self._edit
        newest = self._summarized if is_summary else self._copied
        originals = self._original_summaries if is_summary else self._originals
        for part in [points] if isinstance(edit, FieldEdit) else edit.apply(points):
            assert part.versions is not None
            newest[group.id] = max(newest.get(group.id, 0), _newest(part.versions, originals))
            if isinstance(edit, DropField) and not is_summary:
                self._dropped = max(self._dropped, _newest(part.versions[edit.rows_with_field(part)], originals))

    def recorded_in(self, change: SchemaChange, group_ids: Iterable[int]) -> SchemaChange:
        """Return ``change`` with the write times of the shard groups that it rewrites."""
        groups = list(group_ids)
        return replace(
            change,
            # 0 would mean that the times were not recorded.
            newest_copied=max(self._copied.get(one, 1) for one in groups),
            newest_dropped=self._dropped,
            newest_summary=max(self._summarized.get(one, 0) for one in groups),
        )


def _newest(versions: Int64s, originals: Mapping[int, int]) -> int:
    """Return the newest version, counting the copies of an earlier change as their originals."""
    is_copy = np.isin(versions, np.array([*originals], dtype=np.int64))
    copied = [originals[one] for one in np.unique(versions[is_copy]).tolist()]
    return max([int(versions[~is_copy].max(initial=0)), *copied])
