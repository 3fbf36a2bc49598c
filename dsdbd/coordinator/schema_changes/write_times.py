"""Finds out when clients last wrote the rows that a schema change replaces. This module performs no I/O.

The copies do not keep the versions of their originals, which a point-in-time restore needs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np
from msgspec.structs import replace

from dsdbd.coordinator.schema_changes.edits import DropField, FieldEdit

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.coordinator.schema_changes.edits import Edit
    from dsdbd.meta.state import SchemaChange
    from dsdbd.model.columns import Int64s, Points


class WriteTimes:
    """Collects the newest write versions while a schema change checks the stored rows."""

    def __init__(self, edit: Edit, finished: Iterable[SchemaChange]) -> None:
        self._edit = edit
        self._originals = {one.version: one.newest_copied for one in finished}
        self._copied: dict[int, int] = {}
        self._dropped = 0

    def add(self, group_id: int, points: Points) -> None:
        """Record a batch of a shard group's rows."""
        edit = self._edit
        for part in [points] if isinstance(edit, FieldEdit) else edit.apply(points):
            assert part.versions is not None
            self._copied[group_id] = max(self._copied.get(group_id, 0), self._newest(part.versions))
            if isinstance(edit, DropField):
                self._dropped = max(self._dropped, self._newest(part.versions[edit.rows_with_field(part)]))

    def recorded_in(self, change: SchemaChange, group_ids: Iterable[int]) -> SchemaChange:
        """Return ``change`` with the write times of the shard groups that it rewrites."""
        return replace(change, newest_copied=max(self._copied[one] for one in group_ids), newest_dropped=self._dropped)

    def _newest(self, versions: Int64s) -> int:
        """Return the newest version, counting the copies of an earlier change as their originals."""
        is_copy = np.isin(versions, np.array([*self._originals], dtype=np.int64))
        originals = [self._originals[one] for one in np.unique(versions[is_copy]).tolist()]
        return max([int(versions[~is_copy].max(initial=0)), *originals])
