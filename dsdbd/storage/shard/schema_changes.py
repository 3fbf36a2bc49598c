"""Detects the measurements of a shard whose series or fields may have changed."""

from __future__ import annotations

from weakref import WeakKeyDictionary

import msgspec
import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.value_table import fields_of
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.nonblocking import check_may_read, check_may_scan, locked
from dsdbd.storage.shard.state import ShardState

_MEASUREMENT_COST = 20
"""The cost of inspecting one measurement, expressed as the number of values that can be scanned in the same time."""


class _HeadSchema(msgspec.Struct):
    """A snapshot of the series and fields in a shard's unflushed rows, used to detect new series and fields.

    It holds the (field, series) IDs of the small measurements, and the series and field counts of the measurements that
    have their own table.
    """

    columns: Int64s
    sizes: dict[str, tuple[int, int]]


class SchemaChanges:
    """Reports new or removed series and fields of a shard to its series catalog, to invalidate cached metadata.

    Only readers call it, so writes have no overhead. If all changes since the last report are writes to the same head
    (in-memory write buffer), only the measurements that gained a series or a field are reported. Otherwise, for example
    after a delete or a flush, all changed measurements are reported.

    Attributes:
        reported: The value of ``ShardState.changes`` at the last report.
    """

    def __init__(self, state: ShardState) -> None:
        self.reported = -1
        self._state = state
        self._other_changes = 0
        self._heads: WeakKeyDictionary[Head, _HeadSchema] = WeakKeyDictionary()

    def report(self) -> None:
        """Tell the series catalog which measurements may have gained or lost series or fields since the last call.

        The shard is loaded first. Raises OSError, Overloaded or WouldBlock.
        """
        state, catalog = self._state, self._state.catalog
        if not state.loaded:
            check_may_read()
            state.load()
        with locked(state.lock):
            head, other_changes = state.head, state.other_changes
            changed = state.changed_since(max(self.reported, 0))
            check_may_scan(_MEASUREMENT_COST * len(changed))
            if head is not None and head in self._heads and other_changes == self._other_changes:
                changed = self._grown(head, self._heads[head], changed)
            elif head is not None:
                self._heads[head] = _HeadSchema(head.values.columns(), {name: self._size(name) for name in head.dense})
            if len(changed):
                catalog.note_schema_changes(changed)
            self.reported, self._other_changes = state.changes, other_changes

    def _grown(self, head: Head, seen: _HeadSchema, written: Int64s) -> Int64s:
        """Return the recently written measurements that may have gained a series or a field."""
        state, numbers = self._state, self._state.catalog.fields
        columns = head.values.columns()
        grown: list[int] = []
        if columns is not seen.columns:
            check_may_scan(len(columns))
            new = np.setdiff1d(columns, seen.columns, assume_unique=True)
            grown += np.unique(numbers.measurements_of(fields_of(new))).tolist()
            seen.columns = columns
        for number in written.tolist():
            name = numbers.measurement_name(number)
            measurement = state.made.get(name)
            # After a delete, any write can re-create a series or a field.
            if measurement.deleted_from if measurement is not None else name in state.tombstones.measurements:
                grown.append(number)
            elif name in head.dense and seen.sizes.get(name) != (size := self._size(name)):
                seen.sizes[name] = size
                grown.append(number)
        return np.array(grown, np.int64)

    def _size(self, name: str) -> tuple[int, int]:
        measurement = self._state.made[name]
        return measurement.series.count, len(measurement.types)
