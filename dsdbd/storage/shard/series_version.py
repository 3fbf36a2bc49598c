"""Tells writes that may add a series or a field to a shard from those that only add points."""

from __future__ import annotations

from dsdbd.model.columns import Int64s
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.nonblocking import check_may_scan, locked
from dsdbd.storage.shard.state import ShardState

_MEASUREMENT_COST = 20
"""The cost of inspecting one measurement, expressed as the number of values that can be scanned in the same time."""


class SeriesVersion:
    """A counter that increases if a series or a field may have appeared in a loaded shard, or disappeared from it.

    Readers advance it by inspecting the writes since the previous reader, so writes have no overhead.
    """

    def __init__(self, state: ShardState) -> None:
        self._state = state
        self._version, self._changes = (0, 0), 0
        self._columns: Int64s | None = None
        """The (field, series) IDs of the head's small measurements. A new ID or a new head replaces the array."""
        self._sizes: dict[str, tuple[int, int]] = {}
        """The number of series and of fields of each measurement that has its own table in the head."""

    def current(self) -> tuple[int, int]:
        """Return the counter, and how many changes may have removed rows, as of now. Raises WouldBlock."""
        state = self._state
        if self._changes != state.changes:
            with locked(state.lock):
                columns = None if state.head is None else state.head.values.columns()
                has_grown = state.head is None or self._has_grown(state.head)
                if has_grown or columns is not self._columns or self._version[1] != state.other_changes:
                    self._version = self._version[0] + 1, state.other_changes
                self._columns, self._changes = columns, state.changes
        return self._version

    def _has_grown(self, head: Head) -> bool:
        """Return True if a write may have added a series or a field that the head's columns do not reveal."""
        state, has_grown = self._state, False
        if not (head.dense or state.other_changes or state.tombstones.all):
            return False
        written = state.changed_since(self._changes)
        check_may_scan(_MEASUREMENT_COST * len(written))
        for name in map(state.catalog.fields.measurement_name, written.tolist()):
            if state.has_deletes(name):
                has_grown = True  # After a delete, any write can re-create a series or a field.
            elif name in head.dense:
                size = state.made[name].series.count, len(state.made[name].types)
                has_grown |= self._sizes.get(name) != size
                self._sizes[name] = size
        return has_grown
