"""Finds the rows that a loaded shard has gained since it was last inspected."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Mapping
from typing import NamedTuple

from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.head_table import MAX_READER_MERGE_ROWS
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.nonblocking import WouldBlock, check_may_scan, locked
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.state import ShardState


class Additions(NamedTuple):
    """New rows, some of which may have been reported before, with all tombstones of their shard.

    ``types`` has the fields of the measurements in ``blocks``.
    """

    values: list[ValueTable]
    shared: list[SharedSegment]
    blocks: list[tuple[str, Segment | MemoryBlock]]
    types: dict[str, Mapping[str, FieldType]]
    tombstones: tuple[Tombstone, ...]


class ShardCursor:
    """The rows of a shard that have been reported. A cursor keeps neither the shard nor its rows in memory."""

    def __init__(self, state: ShardState) -> None:
        """Create a cursor before the first row. Raises OSError or Overloaded."""
        state.load()
        self.changes = -1
        with state.lock:
            self._other_changes = state.other_changes
            self.deleted_from = {name for name, one in state.made.items() if one.deleted_from}
            self.deleted_from.update(state.tombstones.measurements)
        self._head: weakref.ref[Head] | None = None
        self._position = 0
        self._seen: weakref.WeakSet[Segment | SharedSegment | MemoryBlock] = weakref.WeakSet()

    def is_valid(self, state: ShardState) -> bool:
        """Return True unless the shard may have lost rows, which a cursor cannot report."""
        with state.lock:
            is_only_written = self._other_changes == state.other_changes
            # A tombstone that arrives before the first row of its measurement does not count as a change.
            return is_only_written and self.deleted_from.issuperset(state.tombstones.measurements)

    def advance_without_blocking(self, state: ShardState, add: Callable[[list[ValueTable]], None]) -> None:
        """Pass a few new values to ``add``. Raises WouldBlock, without moving, if anything else may have changed."""
        with locked(state.lock):
            head = state.head
            if head is None or self._head is None or self._head() is not head:
                raise WouldBlock
            if head.dense or state.tombstones.all or not self.is_valid(state):
                raise WouldBlock
            check_may_scan((len(head.values) - self._position) // 2)
            values, reached = head.values.newest(self._position), (state.changes, len(head.values))
        add(values)
        self.changes, self._position = reached

    def advance(self, state: ShardState) -> Additions:
        """Return the rows that were added since the last call. Raises OSError or Overloaded."""
        with state.lock:
            changes = self._other_changes + state.write_changes  # Any other change must remain noticeable.
            unsorted = [table for head in state.heads() for table in head.dense.values() if table.has_new_rows]
        for table in unsorted:
            table.sort_new_rows(state.lock, state.add_head_bytes, MAX_READER_MERGE_ROWS)
        while True:
            with state.lock:
                # While the same head receives the writes, new files only hold rows that have been reported.
                is_same_head = self._head is not None and state.head is not None and self._head() is state.head
                segments = [] if is_same_head or state.dropped else state.segments()
                unnumbered = {one.measurement for one in segments if one.run_series is None}
                if not unnumbered:
                    self.changes = changes
                    return self._take(state, segments, is_same_head=is_same_head)
            for name in unnumbered:
                state.number_series(name)

    def _take(self, state: ShardState, segments: list[Segment], *, is_same_head: bool) -> Additions:
        heads, head = state.heads(), state.head
        if is_same_head and head is not None:
            values, shared = head.values.newest(self._position), []
        else:
            values = [part for one in heads for part in one.values.parts()]
            shared = [file for file in state.shared if file not in self._seen]
        blocks: list[tuple[str, Segment | MemoryBlock]] = [(one.measurement, one) for one in segments]
        blocks += [(name, block) for one in heads for name, table in one.dense.items() for block in table.snapshot()]
        blocks = [pair for pair in blocks if pair[1] not in self._seen]
        self._seen.update([*shared, *(block for _, block in blocks)])
        # A head that is being flushed can have rows that were written after the sort. They may next appear in a file.
        self._head = None if head is None or (state.frozen and state.changes != self.changes) else weakref.ref(head)
        self._position = 0 if head is None else len(head.values)
        types: dict[str, Mapping[str, FieldType]] = {name: dict(state.made[name].types) for name, _ in blocks}
        return Additions(values, shared, blocks, types, state.tombstones.all)
