"""State that the parts of a shard share: rows in memory, segments and tombstones, and the locks that guard them."""

from __future__ import annotations

import itertools
import math
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple, TypeVar

import numpy as np

from dsdbd.errors import CorruptData, ShardUnavailable
from dsdbd.model.columns import Int64s
from dsdbd.model.scan import SeriesSet
from dsdbd.storage.blocks.block import DamagedBlock
from dsdbd.storage.blocks.tombstone import DeletionMask
from dsdbd.storage.blocks.value_table import ValueTable, concat_values, fields_of
from dsdbd.storage.catalog.integer_map import IntegerMap
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.digest.small_digests import SmallDigests
from dsdbd.storage.index.accounting import Meter
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.head_table import HeadTable
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.measurement.shard_fields import ShardFields
from dsdbd.storage.measurement.shard_series import ShardSeries
from dsdbd.storage.measurement.shared_rows import SharedRows
from dsdbd.storage.nonblocking import locked
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.segment.reader import Segment, schema_of
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.shard.directory import ShardDirectory, ShardResources
from dsdbd.storage.shard.generations import FileRef, Generations, ShardContents
from dsdbd.storage.shard.tombstones import ShardTombstones

_T = TypeVar("_T")
_FEW_VALUES = 4_096
"""Measurements with more values in dense rows are not read together with others."""
_UNCHANGED = -1
"""Stands for the count of changes of measurements that had none since the start."""
_PAUSE_S, _MAX_PAUSES = 0.01, 50
"""Background indexing of a segment pauses at most this long and this often for SHOW statements."""
_MEASUREMENT_BYTES, _SEGMENT_BYTES, _RUN_BYTES, _COLUMN_BYTES = 1_500, 4_000, 56, 48
"""Memory of a measurement in a shard, of an open segment, of each series in it, and of a column of a shared segment."""


class SegmentSeries(NamedTuple):
    """Series of a segment that is about to be written.

    ``order``: their numbers in key order. ``ranks``: by series number its place there. ``series``: the same as a set.
    ``masks``: deletions of their rows, by place.
    """

    order: Int64s
    ranks: Int64s
    series: SeriesSet
    masks: Sequence[DeletionMask]


class SmallValues(NamedTuple):
    """What a shard has of its small measurements, which is read at once.

    ``values``: in any order; of a value that was written again all versions may be there. ``apart``: the names of the
    measurements of which it has none, because they have segments of their own, deletions, or many dense rows in memory.
    """

    values: ValueTable
    apart: frozenset[str]


class ShardState:
    """State of one shard; every method may be called from any thread, without a lock unless it says so.

    ``lock`` guards everything here. It is never held while files are read or written, or rows are sorted.
    ``files_lock`` lets one thread at a time add or remove files, ``merge_lock`` lets one merge, ``numbering_lock`` lets
    one number the series of files. Order: ``merge_lock``, ``files_lock``, ``numbering_lock``, the lock of a head table,
    ``lock``.

    ``made``: the measurements that have dense rows or files of their own, or that were read. ``fields``: of all
    measurements. ``shared``: segments with values of many measurements, oldest first; replaced as a whole. ``head``:
    rows that arrive now; ``frozen``: heads that are being written to segments, oldest first. ``head_bytes``: memory of
    all their rows; may be read without a lock. ``changes``: grows with whatever may change what the shard holds, not
    when rows are only flushed or merged.
    ``file_changes``: grows then, and when the series of files were numbered. ``damages``: grows when files are found
    damaged, before any reader goes on without them. ``log_id``: of the log the rows come from; empty where no
    checkpoint is needed. ``dropped``: the shard was removed; files may be missing from now on. ``catalog``: numbers of
    the series, shared with others. ``meter``: the memory of the series of open files. ``is_numbered``: the series of
    all files have been added to the catalog. ``small_digests``: the last digests of all small measurements.
    """

    def __init__(
        self,
        key: ShardKey,
        path: Path,
        resources: ShardResources,
        log_id: str,
        catalog: SeriesCatalog,
        generations: Generations,
    ) -> None:
        self._key = key
        self.generations = generations
        self.shard_id = key.shard_id
        self.catalog = catalog
        self.settings = resources.settings
        # Without a reference cycle, the catalog is freed as soon as the last reader is done.
        this = weakref.proxy(self)
        self.directory = ShardDirectory(key, path, resources, lambda problem: this.report_damage(problem), catalog)
        self.tombstones = ShardTombstones(self.directory, key.shard_id)
        self.made: dict[str, Measurement] = {}
        self.fields = ShardFields(catalog.fields)
        self.shared: tuple[SharedSegment, ...] = ()
        self.head: Head | None = None
        self.frozen: list[Head] = []
        self.lock = threading.RLock()
        self.files_lock = generations.files_lock
        self.merge_lock = generations.merge_lock
        self.numbering_lock = threading.Lock()
        self.loaded = False
        self.loaded_s = -math.inf
        self.is_numbered = False
        self.meter = Meter() if resources.series_memory is None else resources.series_memory.meter()
        self.small_digests: SmallDigests | None = None
        self._inherited: ShardContents | None = None
        self._is_retired = False
        self._is_index_awaited = False
        self._successor: ShardState | None = None
        """Only set if this state was retired before its files were known."""
        self.log_id = log_id
        self.head_bytes = 0
        self.changes = 0
        self.write_changes = 0
        """The part of ``changes`` that only inserted rows into a head."""
        self.file_changes = 0
        self.damages = 0
        self._resources = resources
        self._changed = IntegerMap()
        """By the number of a measurement the count of changes at its last one, or ``_UNCHANGED``."""
        self._shared_rows: dict[str, tuple[SharedRows, ...]] = {}

    @property
    def dropped(self) -> bool:
        """Whether the shard was removed."""
        return self.generations.dropped

    @property
    def knows_tombstones(self) -> bool:
        """Whether ``tombstones`` is complete, which it remains when the shard is unloaded."""
        return self._inherited is not None or self.loaded

    def report_damage(self, problem: str) -> None:
        """Count and report a corrupt file."""
        self.damages += 1
        self._resources.on_problem(problem)
        self._resources.on_damaged(self.shard_id)

    def load(self, *, is_required: bool = False) -> None:
        """Read the footers of the segments, once. Corrupt files are quarantined.

        Raises OSError. Raises Overloaded if the series index has no room, unless ``is_required``.
        """
        if self.loaded:
            return
        if not is_required:
            self._check_room()
        with self.files_lock:
            if self.loaded:
                return
            segments, shared = self._open_files()
            with self.lock:
                for name, number in self._inherited.next_numbers.items() if self._inherited else ():
                    self.measurement(name).next_number = number
                for segment in segments:
                    measurement = self.measurement(segment.measurement)
                    measurement.add(segment)
                    self._changed[measurement.series.entry.number_of_measurement] = _UNCHANGED
                for file in shared:
                    self.add_shared(file)
            deleted_from = {tombstone.measurement for tombstone in self.tombstones.all}
            for name in deleted_from:
                self.drop_deleted_rows(name)
            self.forget_deleted_series(deleted_from)
            self.update_meter()
            self.loaded, self.loaded_s = True, time.monotonic()
            self._inherited = None

    def _open_files(self) -> tuple[list[Segment], list[SharedSegment]]:
        """Open the segments and shared segments, and load the tombstones; needs the lock of the files."""
        if self._successor is not None:
            contents = self._successor.current_contents()
            self.generations.protect(self, contents)
            self._inherit(contents)
            self._successor = None
        if self._inherited is None:
            segments, shared = self.directory.load(), self.directory.load_shared()
            self.tombstones.load(segments, lambda name: any(self._rows_in(file, name) is not None for file in shared))
            return segments, shared
        if self.dropped:
            return [], []
        return (
            self.directory.reopen(self._inherited.segments, self._quarantine_inherited),
            self.directory.reopen_shared(self._inherited.shared, self._quarantine_inherited),
        )

    def _quarantine_inherited(self, path: Path, error: CorruptData) -> None:
        self._check_may_quarantine(error)
        self.directory.quarantine(path, error)
        self.changes += 1
        assert self._inherited is not None
        # If this load fails, the next one must not look for the file.
        self._inherited = self._inherited.without(path)

    def _check_room(self) -> None:
        if self._resources.series_memory is not None:
            self._resources.series_memory.check_room_to_read(self.shard_id)

    def update_meter(self) -> None:
        """Measure the memory of the open files again, after they have changed."""
        with self.lock:
            segments = self.segments()
            runs = sum(len(segment.run_series) for segment in segments if segment.run_series is not None)
            self.meter.size_bytes = (
                _MEASUREMENT_BYTES * len(self.made)
                + _SEGMENT_BYTES * (len(segments) + len(self.shared))
                + _RUN_BYTES * runs
                + _COLUMN_BYTES * sum(len(file.columns) for file in self.shared)
            )

    # --- replacing the state

    def retire(self, catalog: SeriesCatalog) -> ShardState:
        """Return the successor of this state, which is not loaded and numbers its series in ``catalog``.

        The caller holds ``merge_lock`` and ``files_lock``, has flushed all rows, and prevents inserts.
        """
        assert not self.heads(), "rows in memory use the numbers of the old catalog"
        successor = ShardState(self._key, self.directory.path, self._resources, self.log_id, catalog, self.generations)
        with self.lock:
            self._is_retired = True
            successor.changes, successor.damages = self.changes, self.damages
            successor.file_changes = self.file_changes + 1
            files = self.files()
            if self.loaded or self._inherited is not None:
                contents = self._contents()
                self.generations.protect(self, contents)
                successor._inherit(contents)
            else:
                self._successor = successor
        for file in files:
            file.close()
        return successor

    def _inherit(self, contents: ShardContents) -> None:
        self._inherited = contents
        self.tombstones.inherit(contents.tombstones)

    def current_contents(self) -> ShardContents:
        """Return the files and tombstones for a predecessor that was never loaded; needs the lock of the files."""
        if self._inherited is None:
            self.load(is_required=True)
        with self.lock:
            return self._contents()

    def _contents(self) -> ShardContents:
        if self._inherited is not None:
            return self._inherited
        return ShardContents(
            [FileRef(file.path, file.low, file.high) for file in self.segments()],
            [FileRef(file.path, file.low, file.high) for file in self.shared],
            {name: one.next_number for name, one in self.made.items() if one.next_number > 1},
            self.tombstones.all,
        )

    def _check_may_quarantine(self, error: CorruptData | DamagedBlock) -> None:
        """Leave a corrupt file to the current state, which finds it when the read is retried."""
        if self._is_retired:
            raise ShardUnavailable(f"{error.message}; it was found while shard {self.shard_id} was read; read again")

    # --- measurements and their rows in memory

    def measurement(self, name: str) -> Measurement:
        """A measurement, which is made when it is new; needs the lock. Only ``find`` notes all of its series."""
        found = self.made.get(name)
        if found is None:
            found = self.made[name] = Measurement(
                name,
                self.directory.path,
                ShardSeries(self.catalog.entry(name)),
                self.fields,
                deleted_from=bool(self.tombstones.of(name)),
            )
            self.meter.add(_MEASUREMENT_BYTES)
        return found

    def find(self, name: str) -> Measurement | None:
        """A measurement with all its series; None where the shard never had a row of it; needs the lock."""
        entry = self.catalog.find(name)
        if name not in self.made and (entry is None or not self._changed[entry.number_of_measurement]):
            return None
        found = self.measurement(name)
        self.shared_rows_of(name)
        for head in self.heads():
            head.backlog(name, found.series)
        return found

    def names(self) -> list[str]:
        """Names of all measurements of which the shard ever had rows; needs the lock."""
        return [self.catalog.fields.measurement_name(number) for number in self._changed.places().tolist()]

    def with_tables(self) -> set[str]:
        """Names of the measurements with dense rows, files or deletions of their own; needs the lock.

        Of all others the shard has nothing but values.
        """
        dense = {name for head in self.heads() for name in head.dense}
        return dense | {name for name, one in self.made.items() if one.segments or one.deleted_from}

    def columns(self) -> Int64s:
        """The columns of all values, some more than once; needs the lock."""
        found = [*(file.columns for file in self.shared), *(head.values.columns() for head in self.heads())]
        return np.concatenate(found) if found else np.empty(0, np.int64)

    def mark_changed(self, measurement: Measurement) -> None:
        """Note that a measurement may hold other rows now; needs the lock."""
        self.changes += 1
        self._changed[measurement.series.entry.number_of_measurement] = self.changes
        measurement.series.entry.note_change()

    def mark_fields_changed(self, fields: Int64s) -> None:
        """As ``mark_changed`` for the measurements of some fields, given their numbers."""
        self.changes += 1
        measurements = self.catalog.fields.measurements_of(fields)
        self._changed[measurements] = self.changes
        self.catalog.note_changes(measurements)

    def last_change(self, measurement: Measurement) -> int:
        """The count of changes at the last one of a measurement; needs the lock."""
        return self._changed[measurement.series.entry.number_of_measurement]

    def changed_since(self, changes: int) -> Int64s:
        """Return the numbers of the measurements that changed after a value of ``changes``; needs the lock."""
        return self._changed.places_above(changes)

    def add_head_bytes(self, change_bytes: int) -> None:
        """Note that the rows in memory take more space, or less; needs the lock."""
        self.head_bytes += change_bytes

    def heads(self) -> list[Head]:
        """All heads, oldest first; needs the lock."""
        return self.frozen if self.head is None else [*self.frozen, self.head]

    def head_tables(self, name: str) -> list[HeadTable]:
        """Rows of a measurement in memory, oldest first; needs the lock."""
        heads = self.heads()
        if not heads:
            return []
        series = self.measurement(name).series
        return [table for head in heads for table in head.tables(name, series)]

    def sort_new_rows(self, name: str, max_merge_rows: int, below: int | None = None) -> None:
        """Sort the rows of a measurement in memory that came since the last time; as ``HeadTable.sort_new_rows``."""
        with locked(self.lock):
            tables = self.head_tables(name)
        for table in tables:
            table.sort_new_rows(self.lock, self.add_head_bytes, max_merge_rows, below)

    # --- segments

    def segments(self) -> list[Segment]:
        """All segments that were opened so far."""
        with self.lock:
            return [segment for measurement in self.made.values() for segment in measurement.segments]

    def files(self) -> list[Segment | SharedSegment]:
        """All files with rows that were opened so far."""
        with self.lock:
            return [*self.segments(), *self.shared]

    # --- shared segments

    def add_shared(self, file: SharedSegment) -> None:
        """Serve the rows of a shared segment; needs the lock."""
        self.shared = (*self.shared, file)
        self._shared_rows = {}
        fields = file.fields
        for name, version in self.tombstones.erased.items():
            rows = self._rows_in(file, name)
            if rows is not None and rows.newest_version() < version:
                # All of these rows are deleted; the types of their fields must not count either.
                fields = fields[~np.isin(fields, self.catalog.fields.of(name))]
        self.fields.fix_numbers(fields)
        measurements = self.catalog.fields.measurements_of(fields)
        self._changed[measurements[~self._changed.are_set(measurements)]] = _UNCHANGED

    def _rows_in(self, file: SharedSegment, name: str) -> SharedRows | None:
        return SharedRows.find(file, name, self.catalog.fields)

    def is_in_shared_segment(self, name: str) -> bool:
        """Whether a shared segment has rows of a measurement, deleted or not."""
        return any(self._rows_in(file, name) is not None for file in self.shared)

    def shared_rows_of(self, name: str) -> tuple[SharedRows, ...]:
        """The rows of a measurement in shared segments, oldest first; needs the lock.

        The same tuple as long as there are no others.
        """
        found = self._shared_rows.get(name)
        if found is None:
            rows = [one for file in self.shared if (one := self._rows_in(file, name)) is not None]
            # A file keeps rows that were deleted, and the tombstone, until it is written again.
            found = tuple(one for one in rows if not self._is_deleted(name, one, one.newest_version()))
            self._shared_rows[name] = found
            if found:
                self.measurement(name).series.add(np.unique(np.concatenate([one.series() for one in found])))
        return found

    def read_shared(self, name: str, read: Callable[[SharedRows], _T]) -> tuple[tuple[SharedRows, ...], list[_T]]:
        """Read the rows of a measurement in shared segments, each with ``read``. Raises OSError.

        A reader then takes the lock and begins again where the measurement has others by now: its rows may have moved
        from memory to a file.
        """
        while not self.dropped:
            with self.lock:
                shared = self.shared_rows_of(name)
            found: list[_T] = []
            try:
                for rows in shared:
                    found.append(read(rows))  # noqa: PERF401 - its length tells which one failed
                return shared, found
            except CorruptData as error:
                self.quarantine_shared(shared[len(found)].file, error)
            except FileNotFoundError:
                if not shared[len(found)].file.obsolete and not self.dropped:
                    raise
        return (), []

    def shared_blocks(self, name: str) -> tuple[tuple[SharedRows, ...], list[MemoryBlock]]:
        """As ``read_shared``, the rows as blocks."""
        shared, found = self.read_shared(name, SharedRows.blocks)
        return shared, [block for blocks in found for block in blocks]

    def quarantine_shared(self, file: SharedSegment, error: CorruptData) -> None:
        """Go on without a damaged shared segment; it is moved to ``corrupt/``."""
        with self.lock:
            self._check_may_quarantine(error)
            if file not in self.shared:
                return
            self.damages += 1
            self.remove_shared([file])
            self.mark_fields_changed(file.fields)
        file.close()
        self.directory.quarantine(file.path, error)

    def remove_shared(self, files: Sequence[SharedSegment]) -> None:
        """Serve the rows of some shared segments no more; needs the lock."""
        self.shared = tuple(file for file in self.shared if file not in files)
        self._shared_rows = {}

    def small_value_portions(self) -> Iterator[SmallValues]:
        """Yield the result of ``small_values`` in portions of whole measurements. Raises OSError."""
        self.load()
        numbers, most = self.catalog.fields, self.settings.portion_values
        with self.lock:
            shared = self.shared
            names = sorted(self.names()) if sum(file.values for file in shared) > most else []
        if not names:
            yield self.small_values()
            return
        counts = np.zeros(numbers.measurement_count, np.int64)
        for file in shared:
            np.add.at(counts, numbers.measurements_of(fields_of(file.columns)), file.bounds.lengths)
        portions = np.cumsum(counts[[numbers.measurement(name) for name in names]]) // most
        for _, portion in itertools.groupby(zip(portions.tolist(), names, strict=True), key=lambda pair: pair[0]):
            yield self.small_values([name for _, name in portion])

    def small_values(self, names: Sequence[str] | None = None) -> SmallValues:
        """Return the values of all small measurements, or of those among ``names``. Raises OSError."""
        self.load()
        while not self.dropped:
            shared, held = self.shared, []
            wanted = None if names is None else self._fields_of(names)
            for file in shared:
                try:
                    held.append(file.read() if wanted is None else file.read_fields(wanted))
                except CorruptData as error:
                    self.quarantine_shared(file, error)
                except FileNotFoundError:
                    if not file.obsolete and not self.dropped:
                        raise
            with locked(self.lock):
                if self.shared is not shared:
                    continue
                apart = {tombstone.measurement for tombstone in self.tombstones.all}
                apart |= {name for name, one in self.made.items() if one.segments}
                for head in self.heads():
                    apart |= {name for name, table in head.dense.items() if table.values > _FEW_VALUES}
                if names is not None:
                    apart.intersection_update(names)
                    wanted = self._fields_of(names)  # a write may have added a field
                for head in self.heads():
                    dense, parts = head.dense.keys() - apart, head.values.parts()
                    held += head.dense_values(dense if names is None else dense.intersection(names))
                    held += parts if wanted is None else [part.take(np.isin(part.fields, wanted)) for part in parts]
                left_out = [
                    *(field for name in apart for field in self.catalog.fields.of(name)),
                    *self.fields.refused(),
                ]
            values = concat_values(held)
            if left_out:
                values = values.take(~np.isin(values.fields, left_out))
            return SmallValues(values, frozenset(apart))
        return SmallValues(ValueTable.empty(), frozenset())

    def _fields_of(self, names: Sequence[str]) -> Int64s:
        return np.array([field for name in names for field in self.catalog.fields.of(name)], np.int64)

    # --- files in use

    def pin(self, segments: Iterable[Segment | SharedSegment]) -> None:
        """Keep the files of segments until ``unpin``, also when a merge replaces them; needs the lock."""
        for segment in segments:
            segment.pins += 1

    def unpin(self, segments: Iterable[Segment | SharedSegment]) -> None:
        """Release segments; removes the files of those that were replaced meanwhile."""
        with self.lock:
            for segment in segments:
                segment.pins -= 1
                self._unlink_unused(segment)

    def discard(self, segments: Iterable[Segment | SharedSegment]) -> None:
        """Remove the files of segments that were replaced, now or after their last reader; needs the lock."""
        for segment in segments:
            segment.obsolete = True
            self._unlink_unused(segment)

    def _unlink_unused(self, segment: Segment | SharedSegment) -> None:
        if segment.obsolete and segment.pins == 0:
            # A crash before this leaves a file whose numbers lie inside another's; the next load removes it.
            segment.close()
            self.generations.remove([segment.path])

    def quarantine(self, measurement: Measurement, error: DamagedBlock) -> None:
        """Go on without a damaged segment; its file is moved to ``corrupt/``."""
        segment = error.block
        assert isinstance(segment, Segment), "memory is not damaged"
        with self.lock:
            self._check_may_quarantine(error)
            if segment not in measurement.segments:
                return
            self.damages += 1
            measurement.segments.remove(segment)
            self.mark_changed(measurement)
        segment.close()
        self.directory.quarantine(segment.path, error)

    def has_unnumbered_series(self, name: str) -> bool:
        """Return whether a measurement has segments whose series are not in the index yet."""
        measurement = self.made.get(name)
        return measurement is not None and any(segment.run_series is None for segment in tuple(measurement.segments))

    def number_series(self, name: str, *, is_required: bool = False, in_background: bool = False) -> None:
        """Add the series of newly opened segments to the index, which reads their tag columns once.

        Raises OSError. Raises Overloaded if the series index has no room, unless ``is_required``.
        """
        self.load(is_required=is_required)
        if not in_background and self.has_unnumbered_series(name):
            self._is_index_awaited = True
        # A second thread waits here instead of reading the same files once more.
        with self.numbering_lock:
            with self.lock:
                measurement = self.made.get(name)
                if measurement is None:
                    return
                segments = [segment for segment in measurement.segments if segment.run_series is None]
                self.pin(segments)
            if not segments:
                return
            try:
                for segment in segments:
                    if not is_required:
                        self._check_room()
                    self._number_segment(measurement, name, segment)
            except FileNotFoundError:
                if not self.dropped:
                    raise
            finally:
                self.file_changes += 1
                self.unpin(segments)

    def number_all_series(self, is_stopped: Callable[[], bool] | None = None) -> None:
        """Add the series of all files to the index, even if it is short of memory. Raises OSError.

        Background threads pass ``is_stopped``. They yield to SHOW statements unless another thread needs the index.
        """
        if self.is_numbered:
            return
        self.load(is_required=True)
        with self.lock:
            names = list(self.made)
        for name in names:
            if self.dropped or (is_stopped is not None and is_stopped()):
                return
            self.number_series(name, is_required=True, in_background=is_stopped is not None)
        with self.lock:
            # A file can have been adopted in the meantime.
            self.is_numbered = all(segment.run_series is not None for segment in self.segments())

    def _number_segment(self, measurement: Measurement, name: str, segment: Segment) -> None:
        try:
            tags = segment.read_tags()
        except CorruptData as error:
            self.quarantine(measurement, DamagedBlock(error.message, segment))
            return
        numbers: list[Int64s] = []
        pauses = _MAX_PAUSES
        for add_step in measurement.index.steps_of_columns(name, tags):
            # SHOW can read the run tables instead, but each step would make it wait for the lock and for the GIL.
            while numbers and pauses and not self._is_index_awaited and self._resources.is_listing():
                time.sleep(_PAUSE_S)
                pauses -= 1
            # Writes and queries get the lock between the steps.
            with self.lock:
                numbers.append(add_step())
        with self.lock:
            series = np.concatenate(numbers)
            measurement.series.add(series)
            segment.number_series(series)
            self.meter.add(_RUN_BYTES * len(series))

    def segment_series(self, measurement: Measurement, name: str, numbers: Int64s) -> SegmentSeries:
        """Order and deletions of the series of a new segment, given their numbers."""
        with self.lock:
            order, ranks = measurement.key_order(numbers)
            masks = self.tombstones.masks(measurement.index, name, order, MIN_NS, MAX_NS)
            return SegmentSeries(order, ranks, measurement.index.subset(name, order), masks)

    # --- deleted rows

    def drop_deleted_rows(self, name: str) -> None:
        """Free segments and rows in memory that are deleted as a whole; needs the lock of the files.

        After a crash before the files are removed the next load removes them, because the tombstone is stored.
        """
        with self.lock:
            self._shared_rows.pop(name, None)
            measurement = self.find(name)
            if measurement is None:
                return
            measurement.deleted_from = True
            self.mark_changed(measurement)
            segments = list(measurement.segments)
        deleted = []
        for segment in segments:
            try:
                if self._is_deleted(name, segment, segment.newest_version()):
                    deleted.append(segment)
            except CorruptData as error:
                self.quarantine(measurement, DamagedBlock(error.message, segment))
        with self.lock:
            for head in self.heads():
                for table in head.tables(name, measurement.series):
                    if self._is_deleted(name, table, table.newest_version):
                        head.drop(name, table)
            measurement.segments[:] = [segment for segment in measurement.segments if segment not in deleted]
            if not self._is_retired:
                self.discard(deleted)

    def _is_deleted(self, name: str, rows: Segment | SharedRows | HeadTable, newest_version: int) -> bool:
        """Whether one tombstone hides all of some rows of a measurement."""
        return any(
            tombstone.predicate is None
            and tombstone.min_ns <= rows.min_ns
            and tombstone.max_ns >= rows.max_ns
            and newest_version < tombstone.version
            for tombstone in self.tombstones.of(name)
        )

    def forget_deleted_series(self, names: Iterable[str]) -> None:
        """Forget the series and field types of measurements that were deleted as a whole.

        Only the thread that inserts may call it, and not between ``check_types`` and ``insert`` of a batch: the former
        fixes types that the latter relies on.
        """
        with self.lock:
            for name in names:
                measurement = self.made.get(name)
                if measurement is None or name not in self.tombstones.erased:
                    continue
                shared, tables = self.shared_rows_of(name), self.head_tables(name)
                self.fields.forget(name)
                if measurement.segments or shared or tables:
                    self.fields.fix_types(name, schema_of([*shared, *measurement.segments]))
                    for table in tables:
                        self.fields.fix_types(name, table.types())
                    self.mark_changed(measurement)
                else:
                    self.made[name] = empty = Measurement(
                        name,
                        self.directory.path,
                        ShardSeries(measurement.series.entry),
                        self.fields,
                        next_number=measurement.next_number,
                        deleted_from=True,
                    )
                    self.mark_changed(empty)
