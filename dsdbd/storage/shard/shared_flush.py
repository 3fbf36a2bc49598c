"""Writes values of small measurements to shared segments, and merges these."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.block import DamagedBlock
from dsdbd.storage.blocks.row_ranges import expand
from dsdbd.storage.blocks.value_table import ValueTable, concat_values, fields_of
from dsdbd.storage.measurement.column_names import fields_in_file_order, in_file_order
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.head_table import is_sparse
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.state import ShardState
from dsdbd.system import durable_files

_LARGE = 8 << 20
"""Values that are merged at most, but for the sake of deletions: until then no other file of the shard is written."""
_MANY = 16_384
"""To write more values at once is quicker with a row for all of its fields than with one for each value."""
_MANY_COLUMNS = 1_000
"""A file of its own has a column for each field and tag key. For more tag keys, or fields of a few rows, that takes
many times as long as a shared file, which has a row for each value and names each series."""
_FEW_ROWS = 32
_LONG_STRING_BYTES = 256
_MAX_LONG_STRINGS = 64
"""Shared segments and their caches are sized by value counts, so that more long strings need a dedicated file."""
_KEY_COPIES, _KEY_OVERHEAD_BYTES = 4, 200
"""Writing a shared segment holds about this many copies of each series key, and this much besides."""
_MIN_SERIES_TO_MOVE = 64
"""A measurement with fewer series does not get its own files to save memory: an open file would need more."""


class SharedFlusher:
    """Writes the shared segments of one shard; needs the lock of the shard's files."""

    def __init__(self, state: ShardState) -> None:
        self._state = state
        self._portion_values = state.settings.portion_values

    def with_own_files(self, head: Head) -> list[str]:
        """Measurements of a head whose rows go to files of their own: those that have some, or many values.

        Not those with thousands of tag keys or rarely used fields. One small measurement alone gets a file of its own.
        """
        state, numbers = self._state, self._state.catalog.fields
        most = state.directory.most_shared_values
        with state.lock:
            parts = head.values.parts()
        in_head = np.zeros(numbers.measurement_count, np.int64)
        text_bytes = np.zeros_like(in_head)
        for part in parts:
            measurements = numbers.measurements_of(part.fields)
            in_head += _count(measurements, None, len(in_head))
            if len(part.texts):
                text_bytes += _count(measurements, part.text_lengths(), len(in_head))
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
            is_large = (counts[held] > most) | (in_head[held] > _MANY)
            is_large |= text_bytes[held] > _LONG_STRING_BYTES * np.maximum(in_head[held], _MAX_LONG_STRINGS)
            shared = np.setdiff1d(np.flatnonzero((counts > 0) & (counts <= most)), held[is_large])
            is_large |= np.isin(held, self._with_too_many_keys(shared, held))
            large = [numbers.measurement_name(place) for place in held[is_large].tolist()]
            if len(large) == len(held) - 1 and not state.shared:
                large = [numbers.measurement_name(place) for place in held.tolist()]
            return [name for name in large if not most or not self._is_sparse(head, name)]

    def _with_too_many_keys(self, shared: Int64s, movable: Int64s) -> list[int]:
        """Return measurements that need their own files, so that the series keys of a shared file fit in memory.

        Other files store tags in columns, without keys. The arguments and the result are measurement numbers.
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
        has_short_columns = fields > _MANY_COLUMNS and rows < _FEW_ROWS
        return has_short_columns or len(series.tags) > _MANY_COLUMNS or is_sparse(rows, fields, values)

    def blocks_to_move(self, name: str) -> list[MemoryBlock]:
        """Rows in shared segments of a measurement that gets a file of its own, which is to hold all of its rows.

        Large segments are not written again for that, so that their rows are there twice, and are moved only once.
        """
        has_own = bool(self._state.measurement(name).segments)
        _, found = self._state.read_shared(
            name, lambda rows: [] if has_own and rows.file.values > _LARGE else rows.blocks()
        )
        return [block for blocks in found for block in blocks]

    def flush(self, head: Head, moved: Sequence[str]) -> None:
        """Write what is left of a head to one shared segment. Raises OSError.

        ``moved``: measurements that have all their rows in files of their own now.
        """
        state = self._state
        with state.lock:
            parts = [*head.dense_values(head.dense), *head.values.parts()]
            fields = [number for name in moved for number in state.catalog.fields.of(name)]
        values = concat_values(parts)
        self._write(self._files_to_merge(len(values), fields), values, fields)

    def take_in(self) -> int:
        """Move rows of small measurements with files of their own to a shared segment; returns their bytes.

        Such files come from versions without shared segments. Each call moves a portion. Raises OSError.
        """
        names, values = self._small_files()
        if len(names) < 2 and not (names and self._state.shared):
            return 0
        for name in names:
            self._state.number_series(name, is_required=True)
        # Their series are only known now.
        names = [name for name in names if self._state.measurement(name).series.count < _MIN_SERIES_TO_MOVE]
        if not names:
            return 0
        moved = {name: list(self._state.measurement(name).segments) for name in names}
        found = concat_values([one for name, segments in moved.items() for one in self._values_of(name, segments)])
        self._write(self._files_to_merge(values, []), found)
        self._drop_files(moved)
        return found.size_bytes

    def _small_files(self) -> tuple[list[str], int]:
        """Some small measurements with files of their own, and how many values these may have."""
        state, names, total = self._state, [], 0
        most = min(_MANY, state.directory.most_shared_values)
        with state.lock:
            for name, one in state.made.items():
                if one.series.count >= _MIN_SERIES_TO_MOVE:
                    continue
                values = sum(segment.rows * len(segment.fields) for segment in one.segments)
                has_long_strings = sum(segment.memory_bytes for segment in one.segments) > _LONG_STRING_BYTES * values
                if 0 < values <= most and not has_long_strings and total + values <= self._portion_values:
                    names.append(name)
                    total += values
        return names, total

    def _values_of(self, name: str, segments: Sequence[Segment]) -> Iterator[ValueTable]:
        """The values of a measurement's own files; a damaged one is quarantined."""
        fields = self._state.catalog.fields
        for segment in segments:
            try:
                series = segment.runs().series
                groups = [segment.read_group(group, series) for group in range(segment.row_groups)]
            except CorruptData as error:
                self._state.quarantine(self._state.measurement(name), DamagedBlock(error.message, segment))
                continue
            for rows in groups:
                for key, column in rows.fields.items():
                    number = fields.number(name, key, column.type)
                    yield ValueTable.of_column(number, rows.series, rows.time_ns, rows.version, column)

    def _drop_files(self, moved: Mapping[str, Sequence[Segment]]) -> None:
        """Serve the rows from the shared segment only. A crash before leaves them in both, which changes no answer."""
        state = self._state
        with state.lock:
            for name, segments in moved.items():
                measurement = state.measurement(name)
                gone = [segment for segment in measurement.segments if segment in segments]
                measurement.segments[:] = [segment for segment in measurement.segments if segment not in gone]
                state.discard(gone)
            state.changes += 1  # else readers go on to look for these measurements apart from the others
        for name in moved:
            with contextlib.suppress(OSError):  # a reader may still need the file
                state.measurement(name).directory.rmdir()
        durable_files.fsync_dir(state.directory.path)

    def merge(self) -> bool:
        """Make one of all shared segments, unless they are large; whether that was done. Raises OSError."""
        shared = self._state.shared
        if len(shared) < 2 or sum(file.values for file in shared) > _LARGE:
            return False
        self._write(shared, ValueTable.empty())
        return True

    def purge(self) -> None:
        """Write all shared segments again, as one without deleted rows. Raises OSError."""
        self._write(self._state.shared, ValueTable.empty())

    def _files_to_merge(self, values: int, moved: Sequence[int]) -> Sequence[SharedSegment]:
        """The newest shared segments, back to the last that is larger than all that is newer; oldest first.

        Those that have moved fields are among them, unless that makes too many values.
        """
        files, first, total = self._state.shared, len(self._state.shared), 0
        for at in reversed(range(len(files))):
            if total + files[at].values > _LARGE:
                break
            is_next = first == at + 1 and files[at].values <= values + total
            if is_next or np.isin(files[at].fields, moved).any():
                first = at
            total += files[at].values
        return files[first:]

    def _write(self, merged: Sequence[SharedSegment], new: ValueTable, without: Sequence[int] = ()) -> None:
        """Replace shared segments by one that has new values too, and none of the fields ``without``."""
        state = self._state
        new = new.take(np.argsort(new.column, kind="stable"))
        while merged or len(new):
            high = max((file.high for file in state.shared), default=0) + 1
            low = merged[0].low if merged else high
            try:
                file = state.directory.write_shared(self._portions(merged, new, without), low, high)
            except _DamagedFile as error:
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
        """The values of some files and new ones, which are sorted by column, in the order of a file."""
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
        raise _DamagedFile(error.message, file) from error


class _DamagedFile(CorruptData):
    """CorruptData that knows the shared segment it was found in."""

    def __init__(self, message: str, file: SharedSegment) -> None:
        super().__init__(message)
        self.file = file


def _count(measurements: Int64s, weights: Int64s | None, size: int) -> Int64s:
    return np.bincount(measurements, weights, size).astype(np.int64)
