"""Writes and compacts shared segments, the files that each hold the values of many small measurements."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.block import CorruptBlock
from dsdbd.storage.blocks.row_ranges import expand
from dsdbd.storage.blocks.value_table import ValueTable, concat_values, fields_of
from dsdbd.storage.measurement.column_names import fields_in_file_order, in_file_order
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.head_table import is_sparse
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.state import ShardState
from dsdbd.system.disk import durable_files

_MAX_COMPACTION_VALUES = 8 << 20
"""The maximum number of values in a compaction of shared segments, except when purging deleted rows.

The size is limited because such a compaction blocks the shard's other file writes.
"""
_MAX_SHARED_VALUES_PER_FLUSH = 16_384
"""The maximum number of values of one measurement that a flush writes to a shared (multi-measurement) segment.

A larger measurement gets its own segment, with a column per tag and field, which is faster to write.
"""
_MAX_DEDICATED_FILE_COLUMNS = 1_000
"""The maximum number of tag keys (or of fields, if there are few rows) for a measurement to get its own file.

A wider measurement remains in a shared (multi-measurement) segment, because writing a column for each tag key or field
would be many times slower.
"""
_MIN_ROWS_FOR_WIDE_FILE = 32
_LONG_STRING_BYTES = 256
_MAX_LONG_STRINGS = 64
"""The string data size, in units of ``_LONG_STRING_BYTES``, above which a measurement may get its own segment file.

This applies only if its values average more than ``_LONG_STRING_BYTES``. Shared (multi-measurement) segments and their
caches are sized by value count, which long strings would make inaccurate.
"""
_KEY_COPIES, _KEY_OVERHEAD_BYTES = 4, 200
"""Factors for estimating the memory needed to write a shared (multi-measurement) segment.

They are the number of copies of each series key, and the overhead per series in bytes.
"""
_MIN_SERIES_TO_MOVE = 64
"""The minimum number of series for a measurement to be moved from a shared segment to its own file to save memory.

With fewer series, the open file would use more memory than the move saves.
"""


class SharedFlusher:
    """Writes a shard's shared segments, the files that each hold many small measurements.

    The caller must hold the shard's ``files_lock``.
    """

    def __init__(self, state: ShardState) -> None:
        self._state = state
        self._portion_values = state.settings.portion_values

    def dedicated_measurements(self, head: Head) -> list[str]:
        """Return the measurements whose in-memory rows should be flushed to their own (dedicated) segment files.

        These are the measurements that already have dedicated segments or have many values, except those with thousands
        of tag keys or sparse fields. All other measurements go to one shared segment. A single small measurement also
        gets a dedicated segment if no shared segment exists.
        """
        state, numbers = self._state, self._state.catalog.fields
        max_values = state.directory.max_shared_values
        with state.lock:
            parts = head.values.parts()
        in_head = np.zeros(numbers.measurement_count, np.int64)
        text_bytes = np.zeros_like(in_head)
        for part in parts:
            measurements = numbers.measurements_of(part.fields)
            in_head += _count(measurements, None, len(in_head))
            if len(part.texts):
                text_bytes += _count(measurements, part.string_lengths(), len(in_head))
        with state.lock:
            for name, table in head.dense.items():
                in_head[numbers.measurement(name)] += table.values
                text_bytes[numbers.measurement(name)] += table.text_bytes
            counts = in_head.copy()
            for file in state.shared:
                measurements = numbers.measurements_of(fields_of(file.columns))
                counts += _count(measurements, file.bounds.lengths, len(in_head))
            for name, one in state.made.items():
                if one.segments:
                    counts[numbers.measurement(name)] = np.iinfo(np.int64).max
            held = np.flatnonzero(in_head)
            is_large = (counts[held] > max_values) | (in_head[held] > _MAX_SHARED_VALUES_PER_FLUSH)
            is_large |= text_bytes[held] > _LONG_STRING_BYTES * np.maximum(in_head[held], _MAX_LONG_STRINGS)
            shared = np.setdiff1d(np.flatnonzero((counts > 0) & (counts <= max_values)), held[is_large])
            is_large |= np.isin(held, self._with_too_many_keys(shared, held))
            large = [numbers.measurement_name(place) for place in held[is_large].tolist()]
            if len(large) == len(held) - 1 and not state.shared:
                large = [numbers.measurement_name(place) for place in held.tolist()]
            return [name for name in large if not max_values or not self._is_sparse(head, name)]

    def _with_too_many_keys(self, shared: Int64s, movable: Int64s) -> list[int]:
        """Return the measurements to move to dedicated files so that a shared file's series keys fit in memory.

        Dedicated files store tags in columns and need no keys. The arguments and the result are measurement IDs.
        """
        catalog, sizes = self._state.catalog, {}
        for number in shared.tolist():
            entry = catalog.entry(catalog.fields.measurement_name(number))
            if len(entry) >= _MIN_SERIES_TO_MOVE:
                sizes[number] = len(entry) * (_KEY_COPIES * len(entry.newest_key()) + _KEY_OVERHEAD_BYTES)
        # A flush has the same working memory as a compaction, which holds about four copies of its row groups.
        excess_bytes, moved = sum(sizes.values()) - 4 * self._state.settings.merge_memory_bytes, []
        for number in sorted(sizes.keys() & movable.tolist(), key=sizes.__getitem__, reverse=True):
            if excess_bytes <= 0:
                break
            moved.append(number)
            excess_bytes -= sizes[number]
        return moved

    def _is_sparse(self, head: Head, name: str) -> bool:
        series = self._state.measurement(name).series
        tables = head.tables(name, series)
        rows, values = sum(table.rows for table in tables), sum(table.values for table in tables)
        fields = len(self._state.fields.of(name))
        has_short_columns = fields > _MAX_DEDICATED_FILE_COLUMNS and rows < _MIN_ROWS_FOR_WIDE_FILE
        return has_short_columns or len(series.tags) > _MAX_DEDICATED_FILE_COLUMNS or is_sparse(rows, fields, values)

    def blocks_to_move(self, name: str) -> list[MemoryBlock]:
        """Return a measurement's rows from shared (multi-measurement) segments, to move them to its own new file.

        A large shared segment is not rewritten after the move, so its rows exist twice. They are copied only into the
        measurement's first dedicated segment.
        """
        has_dedicated = bool(self._state.measurement(name).segments)
        _, found = self._state.read_shared(
            name, lambda rows: [] if has_dedicated and rows.file.values > _MAX_COMPACTION_VALUES else rows.blocks()
        )
        return [block for blocks in found for block in blocks]

    def flush(self, head: Head, moved: Sequence[str]) -> None:
        """Flush the in-memory rows of all small measurements to one shared segment. Raises OSError.

        ``moved`` lists the measurements whose rows are now entirely in their own segment files.
        """
        state = self._state
        with state.lock:
            parts = [*head.dense_values(head.dense), *head.values.parts()]
            fields = [number for name in moved for number in state.catalog.fields.of(name)]
        values = concat_values(parts)
        self._write(self._files_to_merge(len(values), fields), values, fields)

    def consolidate_small_measurements(self) -> int:
        """Move a batch of small measurements from dedicated files to a shared segment, and return the bytes moved.

        Such files were written by versions without shared segments. Raises OSError.
        """
        names, values = self._small_files()
        if len(names) < 2 and not (names and self._state.shared):
            return 0
        for name in names:
            self._state.number_series(name, is_required=True)
        # Filter again, because the series counts are known only after indexing.
        names = [name for name in names if self._state.measurement(name).series.count < _MIN_SERIES_TO_MOVE]
        if not names:
            return 0
        moved = {name: list(self._state.measurement(name).segments) for name in names}
        found = concat_values([one for name, segments in moved.items() for one in self._values_of(name, segments)])
        self._write(self._files_to_merge(values, []), found)
        self._drop_files(moved)
        return found.size_bytes

    def _small_files(self) -> tuple[list[str], int]:
        """Return a batch of small measurements that have dedicated files, and an upper bound on their value count."""
        state, names, total = self._state, [], 0
        max_values = min(_MAX_SHARED_VALUES_PER_FLUSH, state.directory.max_shared_values)
        with state.lock:
            for name, one in state.made.items():
                if one.series.count >= _MIN_SERIES_TO_MOVE:
                    continue
                values = sum(segment.rows * len(segment.fields) for segment in one.segments)
                has_long_strings = sum(segment.memory_bytes for segment in one.segments) > _LONG_STRING_BYTES * values
                if 0 < values <= max_values and not has_long_strings and total + values <= self._portion_values:
                    names.append(name)
                    total += values
        return names, total

    def _values_of(self, name: str, segments: Sequence[Segment]) -> Iterator[ValueTable]:
        """Yield the values in a measurement's dedicated segments, quarantining any corrupt segment."""
        fields = self._state.catalog.fields
        for segment in segments:
            try:
                series = segment.runs().series
                groups = [segment.read_group(group, series) for group in range(segment.row_groups)]
            except CorruptData as error:
                self._state.quarantine(self._state.measurement(name), CorruptBlock(error.message, segment))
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
        with state.lock:
            for name, segments in moved.items():
                measurement = state.measurement(name)
                gone = [segment for segment in measurement.segments if segment in segments]
                measurement.segments[:] = [segment for segment in measurement.segments if segment not in gone]
                state.discard(gone)
            state.changes += 1  # otherwise readers would keep looking for these measurements in dedicated files
        for name in moved:
            with contextlib.suppress(OSError):  # a reader may still need the file
                state.measurement(name).directory.rmdir()
        durable_files.fsync_dir(state.directory.path)

    def merge(self) -> bool:
        """Compact all shared segments into one unless they are too large, and return True if done. Raises OSError."""
        shared = self._state.shared
        if len(shared) < 2 or sum(file.values for file in shared) > _MAX_COMPACTION_VALUES:
            return False
        self._write(shared, ValueTable.empty())
        return True

    def purge(self) -> None:
        """Rewrite all shared segments as one segment without the deleted rows. Raises OSError."""
        self._write(self._state.shared, ValueTable.empty())

    def _files_to_merge(self, values: int, moved: Sequence[int]) -> Sequence[SharedSegment]:
        """Return the newest shared segments that should be compacted together with the values being flushed.

        ``values`` is the number of values being flushed. Going back from the newest, a segment is included while it is
        no larger than all newer data combined. Segments with ``moved`` fields are also included, within the size limit.
        The result is ordered oldest first.
        """
        files, first, total = self._state.shared, len(self._state.shared), 0
        for at in reversed(range(len(files))):
            if total + files[at].values > _MAX_COMPACTION_VALUES:
                break
            is_next = first == at + 1 and files[at].values <= values + total
            if is_next or np.isin(files[at].fields, moved).any():
                first = at
            total += files[at].values
        return files[first:]

    def _write(self, merged: Sequence[SharedSegment], new: ValueTable, without: Sequence[int] = ()) -> None:
        """Write one shared segment that replaces the ``merged`` segments and adds the ``new`` values.

        The fields in ``without`` are omitted.
        """
        state = self._state
        new = new.take(np.argsort(new.column, kind="stable"))
        while merged or len(new):
            high = max((file.high for file in state.shared), default=0) + 1
            low = merged[0].low if merged else high
            try:
                file = state.directory.write_shared(self._portions(merged, new, without), low, high)
            except _CorruptSharedSegment as error:
                state.quarantine_shared(error.file, error)
                merged = [file for file in merged if file is not error.file]
                continue
            if len(merged) == len(state.shared):
                state.tombstones.forget_shared()
            with state.lock:
                state.remove_shared(merged)
                state.add_shared(file)
                state.discard(merged)
            return

    def _portions(
        self, files: Sequence[SharedSegment], new: ValueTable, without: Sequence[int]
    ) -> Iterator[ValueTable]:
        """Yield the values for a new shared segment in file order, merging existing ``files`` with ``new`` values.

        ``new`` must be sorted by field and series.
        """
        catalog = self._state.catalog
        fields = np.unique(np.concatenate([*(file.fields for file in files), fields_of(new.column[new.starts()])]))
        fields = fields_in_file_order(fields[~np.isin(fields, without)], catalog)
        if not len(fields):
            return
        bounds = np.array([new.bounds(fields), *(file.bounds_of(fields) for file in files)], np.int64)
        counts = (bounds[:, :, 1] - bounds[:, :, 0]).sum(axis=0)
        portion_of = np.cumsum(counts) // self._portion_values
        for portion in np.unique(portion_of).tolist():
            first, last = portion_of.searchsorted([portion, portion + 1]).tolist()
            parts = [_read(file, fields[first:last]) for file in files] + [new.take(expand(*bounds[0, first:last].T))]
            values = self._state.tombstones.without_deleted(concat_values(parts).in_order(), catalog)
            yield in_file_order(values, fields[first:last])


def _read(file: SharedSegment, fields: Int64s) -> ValueTable:
    try:
        return file.read_fields(fields)
    except CorruptData as error:
        raise _CorruptSharedSegment(error.message, file) from error


class _CorruptSharedSegment(CorruptData):
    """A CorruptData error that identifies the corrupt shared segment."""

    def __init__(self, message: str, file: SharedSegment) -> None:
        super().__init__(message)
        self.file = file


def _count(measurements: Int64s, weights: Int64s | None, size: int) -> Int64s:
    return np.bincount(measurements, weights, size).astype(np.int64)
