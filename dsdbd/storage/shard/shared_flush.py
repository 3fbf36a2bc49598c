"""Writes and compacts shared segments, the files that each hold the values of many small measurements."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from dsdbd.storage.blocks.value_table import ValueTable, concat_values, fields_of
from dsdbd.storage.compaction.shared_merge import SharedSource
from dsdbd.storage.digest.deletions import ValueDeletions
from dsdbd.storage.measurement.column_names import fields_in_file_order
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.discards import OverwriteNotes
from dsdbd.storage.shard.placement import Placement
from dsdbd.storage.shard.state import ShardState
from dsdbd.system.disk import durable_files

_MAX_COMPACTION_VALUES = 8 << 20
"""The maximum number of values in the shared segments that a flush merges.

The size is limited because such a compaction blocks the shard's other file writes.
"""
_MAX_EAGER_MERGE_VALUES = 262_144
"""The size up to which a flush merges any two shared segments of similar size, to keep small shards in few files."""
_MERGE_GROWTH, _FINAL_MERGE_GROWTH = 7, 3
"""The factors by which a larger merge must exceed its largest input, so that a value is rewritten only a few times.

The second factor applies if the next flush would make the merge too large.
"""


class SharedFlusher:
    """Writes a shard's shared segments, the files that each hold many small measurements.

    The caller must hold the shard's ``files_lock``.
    """

    def __init__(self, state: ShardState) -> None:
        self._state = state
        self._placement = Placement(state)

    @property
    def is_small(self) -> bool:
        """Whether all shared segments can be rewritten without blocking the shard's other file writes for long."""
        state = self._state
        return not state.compacting and sum(file.values for file in state.shared) <= _MAX_COMPACTION_VALUES

    def can_move(self, name: str) -> bool:
        """Return whether a flush may move all of a measurement's rows from shared segments to its new file."""
        state = self._state
        with state.lock:
            values = sum(rows.rows for rows in state.shared_rows_of(name))
        return self.is_small and values <= max(state.settings.portion_values, state.settings.shared_values)

    def flush(self, head: Head, moved: Sequence[str]) -> None:
        """Flush the in-memory rows of all small measurements to one shared segment. Raises OSError.

        ``moved`` lists the measurements whose rows are now entirely in their own segment files.
        """
        state, notes = self._state, OverwriteNotes(self._state)
        with state.lock:
            parts = [*head.dense_values(head.dense), *head.values.parts()]
            tables = list(head.dense.items())
            fields = [number for name in moved for number in state.catalog.fields.of(name)]
        for name, table in tables:
            notes.add_table(name, table)
        notes.save()
        self._write(self._files_to_merge(sum(map(len, parts)), fields), parts, fields)

    def consolidate_small_measurements(self) -> int:
        """Move a batch of small measurements from dedicated files to a shared segment, and return the bytes moved.

        Such files were written by versions without shared segments. Raises OSError.
        """
        names, values = self._placement.small_files()
        if len(names) < 2 and not (names and self._state.shared):
            return 0
        for name in names:
            self._state.number_series(name, is_required=True)
        # Filter again, because the series counts are known only after indexing.
        names = [name for name in names if self._placement.has_few_series(name)]
        if not names:
            return 0
        moved = {name: list(self._state.measurement(name).segments) for name in names}
        found = concat_values([one for name, segments in moved.items() for one in self._values_of(name, segments)])
        self._write(self._files_to_merge(values, []), [found])
        self._drop_files(moved)
        return found.size_bytes

    def _values_of(self, name: str, segments: Sequence[Segment]) -> Iterator[ValueTable]:
        """Yield the values in a measurement's dedicated segments, quarantining any corrupt segment."""
        fields = self._state.catalog.fields
        for segment in segments:
            try:
                groups = list(segment.read_groups(segment.runs().series))
            except CorruptFile as error:
                self._state.quarantine(error)
                continue
            for rows in groups:
                for key, column in rows.fields.items():
                    number = fields.number(name, key, column.type)
                    yield ValueTable.of_column(number, rows.series, rows.time_ns, rows.version, column)

    def _drop_files(self, moved: Mapping[str, Sequence[Segment]]) -> None:
        """Discard the files of small measurements after their rows were moved to a shared segment.

        A crash before this leaves harmless duplicates.
        """
        state = self._state
        state.tombstones.note_removal(moved)
        with state.replacing() as replaced:
            for name, segments in moved.items():
                measurement = state.measurement(name)
                gone = [segment for segment in measurement.segments if segment in segments]
                measurement.segments[:] = [segment for segment in measurement.segments if segment not in gone]
                replaced += gone
            state.changes += 1  # otherwise readers would keep looking for these measurements in dedicated files
        for name in moved:
            with contextlib.suppress(OSError):  # a reader may still need the file
                state.measurement(name).directory.rmdir()
        durable_files.fsync_dir(state.directory.path)

    def merge(self) -> bool:
        """Compact all shared segments into one unless they are too large, and return True if done. Raises OSError."""
        shared = self._state.shared
        if len(shared) < 2 or not self.is_small:
            return False
        self._write(shared, [])
        return True

    def purge(self) -> None:
        """Rewrite all shared segments as one segment without the deleted rows. Raises OSError."""
        self._write(self._state.shared, [])

    def _files_to_merge(self, values: int, moved: Sequence[int]) -> Sequence[SharedSegment]:
        """Return the newest shared segments that should be compacted together with the values being flushed.

        ``values`` is the number of values being flushed. Segments with ``moved`` fields are always included. The result
        is ordered oldest first.
        """
        state = self._state
        reserved = state.compacting
        files = [file for file in state.shared if not reserved or (file not in reserved and file.low > reserved[0].low)]
        sizes = [file.values for file in files]
        first, total, largest = len(files), values, values
        for at in reversed(range(len(files))):
            if total - values + sizes[at] > _MAX_COMPACTION_VALUES:
                break
            is_next = first == at + 1 and sizes[at] <= min(total, _MAX_EAGER_MERGE_VALUES - total)
            total, largest = total + sizes[at], max(largest, sizes[at])
            growth = _FINAL_MERGE_GROWTH if total > _MAX_COMPACTION_VALUES else _MERGE_GROWTH
            if is_next or total >= growth * largest or np.isin(files[at].fields, moved).any():
                first = at
        return files[first:] if moved or self._placement.can_merge(files[first:]) else []

    def _write(self, merged: Sequence[SharedSegment], new: Sequence[ValueTable], without: Sequence[int] = ()) -> None:
        """Write one shared segment that replaces the ``merged`` segments and adds the ``new`` values.

        The fields in ``without`` are omitted.
        """
        state = self._state
        if merged:
            state.tombstones.note_removal(state.tombstones.measurements)
        while merged or any(map(len, new)):
            high = state.next_shared_number()
            low = merged[0].low if merged else high
            try:
                file = state.directory.write_shared(merged_portions(state, merged, new, without), low, high)
            except CorruptFile as error:
                if all(file.path != error.path for file in merged):
                    raise  # The output is corrupt, and has been removed.
                state.quarantine(error)
                merged = [file for file in merged if file.path != error.path]
                continue
            if len(merged) == len(state.shared) and not state.compacting:
                state.tombstones.forget_shared()
            with state.replacing() as replaced:
                state.remove_shared(merged)
                state.add_shared(file)
                replaced += merged
            return


def merged_portions(
    state: ShardState, files: Sequence[SharedSegment], new: Sequence[ValueTable], without: Sequence[int]
) -> Iterator[ValueTable]:
    """Yield the values of ``files`` (oldest first) and the unsorted ``new`` values in file order, without duplicates.

    Deleted values and the files' fields in ``without`` are omitted. Overwritten values are recorded before the
    iterator ends. Raises CorruptFile or OSError.
    """
    catalog, notes = state.catalog, OverwriteNotes(state)
    added, note = concat_values(new), notes.add_values
    stored = np.concatenate([np.empty(0, np.int64), *(file.fields for file in files)])
    fields = np.union1d(stored[~np.isin(stored, without)], np.flatnonzero(np.bincount(added.fields)))
    fields = fields_in_file_order(fields, catalog)
    if not len(fields):
        return
    added = added.in_order(fields, note)
    starts = added.starts()
    counts = np.bincount(fields_of(added.column[starts]), np.diff(starts, append=len(added)), int(fields.max()) + 1)
    counts = counts[fields].astype(np.int64)
    added_bounds = np.append(0, np.cumsum(counts)).tolist()
    for file in files:
        counts += np.diff(file.bounds_of(fields))[:, 0]
    sources = [SharedSource(file) for file in files]
    portion_of = np.cumsum(counts) // state.settings.portion_values
    for portion in np.unique(portion_of).tolist():
        first, last = portion_of.searchsorted([portion, portion + 1]).tolist()
        some, values = fields[first:last], added.slice(added_bounds[first], added_bounds[last])
        values = concat_values([*(part for source in sources for part in source.read_fields(some)), values])
        deletions = ValueDeletions(state.tombstones.by_measurement, catalog)
        yield deletions.live(values.in_order(some, note) if files else values)
    notes.save()
