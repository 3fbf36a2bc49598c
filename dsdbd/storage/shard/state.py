"""The state shared by a shard's components: in-memory rows, segments, tombstones and their locks."""

from __future__ import annotations

import contextlib
import math
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import attrgetter
from pathlib import Path
from types import NoneType
from typing import NamedTuple, TypeVar

import numpy as np

from dsdbd.errors import CorruptData, ShardUnavailable
from dsdbd.model.columns import Int64s
from dsdbd.model.scan import SeriesSet
from dsdbd.storage.blocks.tombstone import DeletionMask
from dsdbd.storage.blocks.value_table import ValueTable, concat_values
from dsdbd.storage.catalog.integer_map import IntegerMap
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.index.accounting import Meter
from dsdbd.storage.manifest.listing import SHARED_DIR
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.head_table import HeadTable
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.measurement.shard_fields import ShardFields
from dsdbd.storage.measurement.shard_series import ShardSeries
from dsdbd.storage.measurement.shared_rows import SharedRows
from dsdbd.storage.nonblocking import check_may_read, locked
from dsdbd.storage.problems import may_exist
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.shard.directory import ShardDirectory, ShardResources
from dsdbd.storage.shard.generations import FileRef, Generations, ShardContents
from dsdbd.storage.shard.tombstones import ShardTombstones
from dsdbd.storage.unreachable import check_missing_segment

_T = TypeVar("_T")
_RUN_SERIES = attrgetter("run_series")
_MAX_SMALL_MEASUREMENT_DENSE_VALUES = 4_096
"""The maximum number of values in a measurement's own in-memory table for it to be read as a small measurement.

Small measurements are read together in a single pass.
"""
_UNCHANGED = -1
"""The change counter value of a measurement that exists but has not changed since the shard was loaded."""
_MEASUREMENT_BYTES, _SEGMENT_BYTES, _RUN_BYTES, _COLUMN_BYTES = 1_500, 4_000, 56, 48
"""Memory used per measurement, per open segment, per series in a segment, and per column of a shared segment."""


class SegmentSeries(NamedTuple):
    """The series of a segment that is about to be written.

    Attributes:
        order: The series IDs in key order.
        ranks: The position in ``order`` of each series ID.
        series: The series as a ``SeriesSet``, in key order.
        masks: The deletion masks, indexed by position in ``order``.
    """

    order: Int64s
    ranks: Int64s
    series: SeriesSet
    masks: Sequence[DeletionMask]


class SmallValues(NamedTuple):
    """The values of a shard's small measurements, read in a single pass.

    Attributes:
        values: The values in arbitrary order. Overwritten versions may be included.
        apart: The measurements that are excluded because they have their own segment files, tombstones or many rows in
            their own in-memory table.
    """

    values: ValueTable
    apart: frozenset[str]


class ShardState:
    """The mutable state of one shard. Methods are thread-safe unless they document a required lock.

    ``lock`` guards all attributes and is never held during file I/O or sorting. ``files_lock`` serializes adding and
    removing files, ``merge_lock`` serializes compactions, and ``numbering_lock`` serializes indexing the series of
    files. The lock order is ``merge_lock``, ``files_lock``, ``numbering_lock``, a head table's sort lock, ``lock``.

    Attributes:
        made: The measurements that have dense rows or dedicated files, or that have been read.
        fields: The fields of all measurements.
        shared: The shared segments, oldest first. The tuple is replaced, never modified.
        compacting: The shared segments that a background compaction is reading, which a flush must not merge.
        head: The head that receives new rows.
        frozen: The heads that are being flushed, oldest first.
        head_bytes: The memory used by all heads. May be read without the lock.
        changes: Increases whenever the shard's contents may change. Flushes and compactions do not count.
        file_changes: Increases after a flush or compaction, and after the series of files are indexed.
        damages: Increases when a corrupt file is found, before any reader continues without the file.
        log_id: The ID of the WAL that supplies the rows, or empty if no checkpoint is needed.
        catalog: The series catalog. Unless the shard is resident, it can change until ``has_final_catalog`` is set.
        loaded: Whether the files are open. A cold shard can have rows in memory without being loaded.
        typed: The measurements whose stored field types were taken from the manifest instead of the files.
        is_resident: Whether the shard keeps its series in the index (see ``residency``).
        is_large: Whether the shard is known to be too large to be indexed for a query.
        meter: The memory used by open files and their series.
        is_numbered: Whether the series of all files have been added to the catalog.
    """

    def __init__(
        self,
        key: ShardKey,
        path: Path,
        resources: ShardResources,
        log_id: str,
        catalog: SeriesCatalog | None,
        generations: Generations,
    ) -> None:
        self._key = key
        self.generations = generations
        self.shard_id = key.shard_id
        self.is_resident, self.is_large = catalog is not None, False
        self.catalog = catalog = catalog or SeriesCatalog(resources.series_memory)
        self.settings = resources.settings
        # Avoid a reference cycle, so that the catalog is freed as soon as the last reader finishes.
        self.directory = ShardDirectory(key, path, resources, weakref.proxy(self), catalog)
        self.tombstones = ShardTombstones(self.directory, key.shard_id)
        self.made: dict[str, Measurement] = {}
        self.fields = ShardFields(catalog.fields)
        self.shared: tuple[SharedSegment, ...] = ()
        self.compacting: tuple[SharedSegment, ...] = ()
        self.head: Head | None = None
        self.frozen: list[Head] = []
        self.lock = threading.RLock()
        self.files_lock = generations.files_lock
        self.merge_lock = generations.merge_lock
        self.numbering_lock = threading.Lock()
        self.loaded = self.has_final_catalog = False
        self.typed: set[str] = set()
        self.loaded_s = -math.inf
        self.is_numbered = False
        self.meter = Meter() if resources.series_memory is None else resources.series_memory.meter()
        self._inherited: ShardContents | None = None
        self._is_retired = False
        self._has_read_tombstones = False
        self._successor: ShardState | None = None
        """The ``ShardState`` that replaced this one, set only if that happened before this state loaded its files."""
        self.log_id = log_id
        self.head_bytes = 0
        self.changes = 0
        self.write_changes = 0
        """How many of the shard's ``changes`` were plain inserts of in-memory rows."""
        self.file_changes = 0
        self.damages = 0
        self._resources = resources
        self._changed = IntegerMap()
        """For each measurement ID, the shard's change counter at its last change, or ``_UNCHANGED``."""
        self._shared_rows: dict[str, tuple[SharedRows, ...]] = {}

    @property
    def dropped(self) -> bool:
        """Whether the shard was removed, in which case its files may no longer exist."""
        return self.generations.dropped

    @property
    def knows_tombstones(self) -> bool:
        """Whether the tombstones have been loaded. They remain available after the shard is unloaded."""
        return self._inherited is not None or self.loaded or self._has_read_tombstones

    def load_tombstones(self) -> None:
        """Make ``tombstones`` available without opening any segment. Raises OSError or WouldBlock."""
        if not self.knows_tombstones:
            check_may_read()
            with self.files_lock:
                if not self.knows_tombstones:
                    self.tombstones.inherit(self.directory.load_tombstones())
                    self._has_read_tombstones = True

    def make_resident(self, catalog: SeriesCatalog) -> None:
        """Keep the series in ``catalog``, which must not change after ``settle_catalog``. Requires ``files_lock``."""
        if catalog is not self.catalog:
            assert not self.has_final_catalog, "the shard may already use the IDs of its catalog"
            self.catalog, self.fields = catalog, ShardFields(catalog.fields)
            self.directory.use_catalog(catalog)
        self.is_resident = True

    def settle_catalog(self) -> None:
        """Make the final choice of the catalog, before any of its IDs is used. Requires ``files_lock``."""
        may_change = not (self.is_resident or self.has_final_catalog or self._is_retired)
        if may_change and (catalog := self._resources.catalog_if_small(self.shard_id)):
            self.make_resident(catalog)
        self.has_final_catalog = True

    def announce(self) -> None:
        """Tell the background jobs that the shard has changed."""
        self._resources.changes.announce(self.shard_id)

    def exclude_corrupt(self, path: Path) -> None:
        """Record the gap that a corrupt file leaves, and invalidate the manifest and the digests in the same step.

        With a digest that still included the file, repair would find the replicas equal and close the gap.
        """
        with self.lock:
            self._resources.quarantine.add(path, self.shard_id)
            self.generations.withdraw_corrupt(path)
            self.changes += 1

    def report_corruption(self, path: Path, problem: str) -> None:
        """Count and report a corrupt file."""
        self.generations.forget_if_moved(path)
        self.damages += 1
        self._resources.on_problem(problem)
        self._resources.on_damaged(self.shard_id)

    def load(self, *, is_required: bool = False) -> None:
        """Load the segment footers if they are not loaded yet, quarantining corrupt files.

        Raises OSError. Raises Overloaded if the series index is at its memory limit, unless ``is_required``.
        """
        if self.loaded:
            return
        if not is_required:
            self._check_index_limit()
        with self.files_lock:
            if self.loaded:
                return
            self.settle_catalog()
            segments, shared = self._open_files()
            with self.lock:
                for name, number in self._inherited.next_numbers.items() if self._inherited else ():
                    self.measurement(name).next_number = number
                for measurement in self.made.values():
                    self._skip_corrupt_numbers(measurement)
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
            self.is_numbered = not segments
            self._inherited = None
            self.announce()

    def _open_files(self) -> tuple[list[Segment], list[SharedSegment]]:
        """Open the segments and shared segments, and load the tombstones. Requires ``files_lock``."""
        if self._successor is not None:
            contents = self._successor.current_contents()
            self.generations.protect(self, contents)
            self._inherit(contents)
            self._successor = None
        if self._inherited is None:
            if self.generations.before_first_load and (check := self.generations.before_first_load()):
                check()
            segments, shared = self.directory.load(), self.directory.load_shared()
            self.tombstones.load(segments, lambda name: any(self._rows_in(file, name) is not None for file in shared))
            self.generations.was_loaded = True
            return segments, shared
        if self.dropped:
            return [], []
        self.quarantine_missing()
        return self.directory.reopen(self._inherited, self._quarantine_unopened)

    def _quarantine_unopened(self, path: Path, error: CorruptData) -> None:
        self._check_may_quarantine(error)
        self.directory.quarantine(path, error)
        if self._inherited is not None:
            # Forget the quarantined file, so that the next load does not look for it.
            self._inherited = self._inherited.without(path)

    def _check_index_limit(self) -> None:
        if self._resources.series_memory is not None:
            self._resources.series_memory.check_read_limit(self.shard_id)

    def update_meter(self) -> None:
        """Recompute the memory usage of the open files after the set of files has changed."""
        with self.lock:
            segments = self.segments()
            runs = sum(len(segment.run_series) for segment in segments if segment.run_series is not None)
            self.meter.set(
                _MEASUREMENT_BYTES * len(self.made)
                + _SEGMENT_BYTES * (len(segments) + len(self.shared))
                + _RUN_BYTES * runs
                + self.shared_index_bytes()
            )

    def shared_index_bytes(self) -> int:
        """Return the memory used by the column tables of the shared segments."""
        return _COLUMN_BYTES * sum(len(file.columns) for file in self.shared)

    # --- replacing the state

    def retire(self, catalog: SeriesCatalog | None) -> ShardState:
        """Replace this in-memory state of the shard, and return a new, unloaded state that uses ``catalog``.

        Running queries can continue to read the old (retired) state. The caller must hold ``merge_lock`` and
        ``files_lock``, must have flushed all rows, and must prevent inserts.
        """
        assert not self.heads(), "cannot retire the series catalog while in-memory rows use its series IDs"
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
        """Return the shard's current files and tombstones, for an older ``ShardState`` that a query still has to load.

        The older state was replaced before it had loaded its files. The caller must hold ``files_lock``.
        """
        if self._inherited is None:
            self.load(is_required=True)
        with self.lock:
            return self._contents()

    def _contents(self) -> ShardContents:
        if self._inherited is not None:
            return self._inherited._replace(tombstones=self.tombstones.all)
        return ShardContents(
            [FileRef(file.path, file.low, file.high) for file in self.segments()],
            [FileRef(file.path, file.low, file.high) for file in self.shared],
            {name: one.next_number for name, one in self.made.items() if one.next_number > 1},
            self.tombstones.all,
        )

    def _check_may_quarantine(self, error: CorruptData) -> None:
        """Raise ShardUnavailable if this shard state has been replaced and so must not quarantine a corrupt file.

        A retry quarantines the file in the shard's current state.
        """
        if self._is_retired:
            raise ShardUnavailable(
                f"{error.message}; the corruption was detected while reading shard {self.shard_id}; retry the request"
            )

    # --- measurements and their in-memory rows

    def measurement(self, name: str) -> Measurement:
        """Return a measurement, creating it if necessary. Requires ``lock``.

        Unlike ``find``, this does not ensure that all of the measurement's series are registered.
        """
        found = self.made.get(name)
        if found is None:
            found = self.made[name] = Measurement(
                name,
                self.directory.path,
                ShardSeries(self.catalog.entry(name)),
                self.fields,
                deleted_from=bool(self.tombstones.of(name)),
            )
            self._skip_corrupt_numbers(found)
            self.meter.add(_MEASUREMENT_BYTES)
        return found

    def _skip_corrupt_numbers(self, measurement: Measurement) -> None:
        if reserved := self.generations.corrupt_numbers:
            measurement.next_number = max(measurement.next_number, reserved.get(measurement.directory, 0) + 1)

    def find(self, name: str) -> Measurement | None:
        """Return a measurement with its series registered, or None if the shard never had it. Requires ``lock``."""
        if (found := self.made.get(name)) is None:
            entry = self.catalog.find(name)
            if entry is None or not self._changed[entry.number_of_measurement]:
                return None
            found = self.measurement(name)
        if name not in self._shared_rows:
            self.shared_rows_of(name)
        for head in self.heads():
            head.backlog(name, found.series)
        return found

    def names(self) -> list[str]:
        """Return the names of all measurements that have ever had rows in the shard. Requires ``lock``."""
        return [self.catalog.fields.measurement_name(number) for number in self._changed.places().tolist()]

    def has_deletes(self, name: str) -> bool:
        """Return True if some of a measurement's known series or fields may have no values left. Requires ``lock``."""
        return name in self.tombstones.measurements or (name in self.made and self.made[name].deleted_from)

    def with_tables(self) -> set[str]:
        """Return the measurements that have their own in-memory table or segment files, or deletes. Requires ``lock``.

        All other measurements exist only in the tables and files that small measurements share.
        """
        dense = {name for head in self.heads() for name in head.dense}
        return dense | {name for name, one in self.made.items() if one.segments or one.deleted_from}

    def columns(self) -> Int64s:
        """Return the packed (field, series) IDs of the small measurements' values, on disk and in memory.

        The result may contain duplicates. Requires ``lock``.
        """
        found = [*(file.columns for file in self.shared), *(head.values.columns() for head in self.heads())]
        return np.concatenate(found) if found else np.empty(0, np.int64)

    def mark_changed(self, measurement: Measurement) -> None:
        """Record that the rows of a measurement may have changed. Requires ``lock``."""
        self.changes += 1
        self._changed[measurement.series.entry.number_of_measurement] = self.changes
        measurement.series.entry.note_change()

    def mark_fields_changed(self, fields: Int64s) -> None:
        """Record a change to the measurements that own the given field IDs. Requires ``lock``."""
        self.changes += 1
        measurements = self.catalog.fields.measurements_of(fields)
        self._changed[measurements] = self.changes
        self.catalog.note_changes(measurements)

    def last_change(self, measurement: Measurement) -> int:
        """Return the value of the shard's change counter at the measurement's last change. Requires ``lock``."""
        return self._changed[measurement.series.entry.number_of_measurement]

    @property
    def other_changes(self) -> int:
        """How many ``changes`` may have removed rows. Without ``lock``, the count can be too high but never too low."""
        writes = self.write_changes
        return self.changes - writes

    def changed_since(self, changes: int) -> Int64s:
        """Return the IDs of the measurements changed since the shard's change counter had the given value.

        Requires ``lock``.
        """
        return self._changed.keys_above(changes)

    def add_head_bytes(self, change_bytes: int) -> None:
        """Adjust the recorded memory usage of the shard's unflushed rows by ``change_bytes``. Requires ``lock``."""
        self.head_bytes += change_bytes

    def heads(self) -> list[Head]:
        """Return the shard's heads (in-memory write buffers), oldest first. Requires ``lock``.

        The heads that are being flushed come before the head that receives new rows.
        """
        return self.frozen if self.head is None else [*self.frozen, self.head]

    def head_tables(self, name: str) -> list[HeadTable]:
        """Return a measurement's in-memory tables, oldest first. Requires ``lock``."""
        heads = self.heads()
        if not heads:
            return []
        series = self.measurement(name).series
        return [table for head in heads for table in head.tables(name, series)]

    def sort_new_rows(self, name: str, max_merge_rows: int, below: int | None = None) -> None:
        """Sort a measurement's unsorted in-memory rows into blocks; see ``HeadTable.sort_new_rows``."""
        with locked(self.lock):
            tables = self.head_tables(name)
        for table in tables:
            table.sort_new_rows(self.lock, self.add_head_bytes, max_merge_rows, below)

    # --- segments

    def segments(self) -> list[Segment]:
        """Return the shard's opened single-measurement segments, excluding segments shared by several measurements."""
        with self.lock:
            return [segment for measurement in self.made.values() for segment in measurement.segments]

    def files(self) -> list[Segment | SharedSegment]:
        """Return all opened segments of the shard, whether they hold one measurement or several."""
        with self.lock:
            return [*self.segments(), *self.shared]

    # --- shared segments

    def next_shared_number(self) -> int:
        """Return the number for a new shared segment. Requires ``files_lock``."""
        with self.lock:
            reserved = self.generations.corrupt_numbers.get(self.directory.path / SHARED_DIR, 0)
            return max([reserved, *(file.high for file in self.shared)]) + 1

    def add_shared(self, file: SharedSegment) -> None:
        """Add a shared segment to the shard, making its rows visible. Requires ``lock``."""
        self.shared = tuple(sorted((*self.shared, file), key=lambda one: one.low))
        self._shared_rows = {}
        fields = file.fields
        for name, version in self.tombstones.erased.items():
            rows = self._rows_in(file, name)
            if rows is not None and rows.newest_version() < version:
                # All of these rows are deleted, so their field types must not be registered either.
                fields = fields[~np.isin(fields, self.catalog.fields.of(name))]
        self.fields.fix_numbers(fields)
        measurements = self.catalog.fields.measurements_of(fields)
        self._changed[measurements[~self._changed.are_set(measurements)]] = _UNCHANGED

    def _rows_in(self, file: SharedSegment, name: str) -> SharedRows | None:
        return SharedRows.find(file, name, self.catalog.fields)

    def is_in_shared_segment(self, name: str) -> bool:
        """Return True if any shared segment contains rows of the measurement, including deleted rows."""
        return any(self._rows_in(file, name) is not None for file in self.shared)

    def shared_rows_of(self, name: str) -> tuple[SharedRows, ...]:
        """Return a measurement's rows in each shared segment, oldest first. Requires ``lock``.

        The same tuple object is returned until the rows change, so callers can detect changes by identity.
        """
        found = self._shared_rows.get(name)
        if found is None:
            rows = [one for file in self.shared if (one := self._rows_in(file, name)) is not None]
            # Deleted rows remain in the file, and their tombstone is kept, until the file is rewritten.
            found = tuple(one for one in rows if not self._is_deleted(name, one, one.newest_version()))
            self._shared_rows[name] = found
            if found:
                self.measurement(name).series.add(np.unique(np.concatenate([one.series() for one in found])))
        return found

    def read_shared(self, name: str, read: Callable[[SharedRows], _T]) -> tuple[tuple[SharedRows, ...], list[_T]]:
        """Call ``read`` on a measurement's rows in each shared (multi-measurement) segment.

        Return the ``SharedRows`` that were read and the result of each call. The caller must then take the lock and
        retry if ``shared_rows_of`` has changed, because a flush may have moved rows from memory to a file. Raises
        OSError.
        """
        while not self.dropped:
            with self.lock:
                shared = self.shared_rows_of(name)
            found: list[_T] = []
            try:
                for rows in shared:
                    found.append(read(rows))  # noqa: PERF401 - the length identifies the failed read
                return shared, found
            except CorruptFile as error:
                self.quarantine(error)
            except FileNotFoundError:
                if not shared[len(found)].file.obsolete and not self.dropped:
                    raise
        return (), []

    def shared_blocks(self, name: str) -> tuple[tuple[SharedRows, ...], list[MemoryBlock]]:
        """Read a measurement's rows in shared segments as in-memory blocks; see ``read_shared``."""
        shared, found = self.read_shared(name, SharedRows.blocks)
        return shared, [block for blocks in found for block in blocks]

    def remove_shared(self, files: Sequence[SharedSegment]) -> None:
        """Remove shared segments from the shard without deleting their files. Requires ``lock``."""
        self.shared = tuple(file for file in self.shared if file not in files)
        self._shared_rows = {}

    def small_values(self) -> SmallValues:
        """Return the values of all small measurements. Raises OSError."""
        self.load()
        while not self.dropped:
            shared, held = self.shared, []
            for file in shared:
                try:
                    held.append(file.read())
                except CorruptFile as error:
                    self.quarantine(error)
                except FileNotFoundError:
                    if not file.obsolete and not self.dropped:
                        raise
            with locked(self.lock):
                if self.shared is not shared:
                    continue
                apart = {tombstone.measurement for tombstone in self.tombstones.all}
                apart |= {name for name, one in self.made.items() if one.segments}
                for head in self.heads():
                    apart |= {
                        name for name, table in head.dense.items() if table.values > _MAX_SMALL_MEASUREMENT_DENSE_VALUES
                    }
                for head in self.heads():
                    held += [*head.dense_values(head.dense.keys() - apart), *head.values.parts()]
                excluded_fields = [
                    *(field for name in apart for field in self.catalog.fields.of(name)),
                    *self.fields.refused(),
                ]
            values = concat_values(held)
            if excluded_fields:
                values = values.take(~np.isin(values.fields, excluded_fields))
            return SmallValues(values, frozenset(apart))
        return SmallValues(ValueTable.empty(), frozenset())

    # --- files in use

    def pin(self, segments: Iterable[Segment | SharedSegment]) -> None:
        """Prevent the segments' files from being deleted until ``unpin``, even if compacted. Requires ``lock``."""
        for segment in segments:
            segment.pins += 1

    def unpin(self, segments: Iterable[Segment | SharedSegment]) -> None:
        """Unpin segments, and delete the files of replaced segments that have no readers left."""
        unused = []
        with self.lock:
            for segment in segments:
                segment.pins -= 1
                if segment.obsolete and segment.pins == 0:
                    unused.append(segment)
        self._delete(unused)

    @contextlib.contextmanager
    def replacing(self) -> Iterator[list[Segment | SharedSegment]]:
        """Hold ``lock``, and yield a list to which the caller adds the segments that it removes from the shard.

        Their files are deleted after their last reader, and never while the lock is held: the event loop takes the
        lock too, so a stalled disk would block all requests.
        """
        replaced: list[Segment | SharedSegment] = []
        with self.lock:
            yield replaced
            for segment in replaced:
                segment.obsolete = True
                self.generations.withdraw(segment.path)
            unused = [segment for segment in replaced if segment.pins == 0]
        self._delete(unused)

    def _delete(self, segments: Sequence[Segment | SharedSegment]) -> None:
        if not segments:
            return
        # A crash before the deletion leaves a file whose number range is contained in another file's. The next load
        # removes it.
        for segment in segments:
            segment.close()
        self.generations.remove(segment.path for segment in segments)

    def quarantine(self, error: CorruptFile) -> None:
        """Remove a corrupt open segment of either kind from the shard, and move its file to ``corrupt/``."""
        with self.lock:
            self._check_may_quarantine(error)
            file = next((file for file in self.files() if file.path == error.path), None)
            if file is None:
                return
            self.exclude_corrupt(file.path)
            self.damages += 1
            if isinstance(file, SharedSegment):
                self.remove_shared([file])
                self.mark_fields_changed(file.fields)
            else:
                self.made[file.measurement].segments.remove(file)
                self.mark_changed(self.made[file.measurement])
        file.close()
        self.directory.quarantine(file.path, error)

    def quarantine_file(self, path: Path, error: CorruptData) -> None:
        """Quarantine a corrupt segment of either kind, whether or not the shard is loaded. Requires ``files_lock``."""
        if any(file.path == path for file in self.files()):
            self.quarantine(CorruptFile(error.message, path))
        elif path.exists() and path not in self.generations.withdrawn():
            self._quarantine_unopened(path, error)
        self.generations.withdraw(path)  # this invalidates the manifest even if the file has vanished

    def quarantine_missing(self, paths: Sequence[Path] = ()) -> None:
        """Treat the files that have disappeared like corrupt ones. Takes ``files_lock``. Raises OSError.

        A shard that has never been loaded does not know its files, so the caller must pass their ``paths``.
        """
        with self.files_lock:
            if self._inherited is not None:
                paths = [file.path for file in (*self._inherited.segments, *self._inherited.shared)]
            opened = {file.path for file in self.files()}
            missing = sorted(path for path in opened.union(paths) if not may_exist(path))
            if not missing or self.dropped or self._is_retired:
                return
            with self.directory.reaching(needs_directory=False):
                self.directory.path.parent.stat()  # Nothing may be created in place of an unmounted disk.
                for path in missing:
                    check_missing_segment(path)
            self.directory.create()
            for path in missing:
                quarantine = self.quarantine_file if path in opened else self._quarantine_unopened
                quarantine(path, CorruptData(f"segment {path} has disappeared"))
            self.announce()

    def has_unnumbered_series(self, name: str) -> bool:
        """Return whether a measurement has segments whose series are not in the index yet."""
        measurement = self.made.get(name)
        return measurement is not None and NoneType in map(type, map(_RUN_SERIES, tuple(measurement.segments)))

    def number_series(self, name: str, *, is_required: bool = False) -> None:
        """Add the series of a measurement's unindexed segments to the index, reading each file's series list once.

        Raises OSError. Raises Overloaded if the series index is at its memory limit, unless ``is_required``.
        """
        self.load(is_required=is_required)
        try:
            self._number_series(name, is_required)
        except FileNotFoundError:
            self.quarantine_missing()
            self._number_series(name, is_required)

    def _number_series(self, name: str, is_required: bool) -> None:
        # A second thread waits here instead of reading the same files again.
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
                        self._check_index_limit()
                    self._number_segment(measurement, name, segment)
            except FileNotFoundError:
                if not self.dropped:
                    raise
            finally:
                self.file_changes += 1
                self.unpin(segments)

    def number_all_series(self, is_stopped: Callable[[], bool] | None = None) -> None:
        """Add the series of all files to the index, ignoring its memory limit. Raises OSError.

        Background threads pass ``is_stopped``.
        """
        if self.is_numbered:
            return
        self.load(is_required=True)
        with self.lock:
            names = list(self.made)
        for name in names:
            if self.dropped or (is_stopped is not None and is_stopped()):
                return
            self.number_series(name, is_required=True)
        with self.lock:
            # A file may have been imported in the meantime.
            self.is_numbered = all(segment.run_series is not None for segment in self.segments())

    def _number_segment(self, measurement: Measurement, name: str, segment: Segment) -> None:
        try:
            tags = segment.read_tags()
        except CorruptFile as error:
            self.quarantine(error)
            return
        # The index has its own lock, so queries can read the shard's files in the meantime.
        series = measurement.index.numbers_of_columns(name, tags)
        with self.lock:
            measurement.series.add(series)
            segment.number_series(series)
            self.meter.add(_RUN_BYTES * len(series))

    def segment_series(self, measurement: Measurement, name: str, numbers: Int64s) -> SegmentSeries:
        """Prepare the given series IDs for writing a segment: sort them by key and find the deletes that apply."""
        with self.lock:
            order, ranks = measurement.key_order(numbers)
            masks = measurement.index.deletions(self.tombstones.of(name), order, MIN_NS, MAX_NS)
            return SegmentSeries(order, ranks, measurement.index.subset(name, order), masks)

    # --- deleted rows

    def drop_deleted_rows(self, name: str) -> None:
        """Drop a measurement's segments and in-memory tables that are entirely deleted. Requires ``files_lock``.

        The tombstone is already durable, so if a crash occurs before the files are removed, the next load removes them.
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
            except CorruptFile as error:
                self.quarantine(error)
        if deleted and not self._is_retired:
            self.tombstones.note_removal([name])
        with self.replacing() as replaced:
            for head in self.heads():
                for table in head.tables(name, measurement.series):
                    if self._is_deleted(name, table, table.newest_version):
                        head.drop(name, table)
            measurement.segments[:] = [segment for segment in measurement.segments if segment not in deleted]
            if not self._is_retired:
                replaced += deleted

    def _is_deleted(self, name: str, rows: Segment | SharedRows | HeadTable, newest_version: int) -> bool:
        """Return True if a single tombstone of the measurement deletes all of ``rows``."""
        return any(one.deletes_all(rows.min_ns, rows.max_ns, newest_version) for one in self.tombstones.of(name))

    def forget_deleted_series(self, names: Iterable[str]) -> None:
        """Clear the series and field types of measurements that were deleted entirely.

        Only the thread that inserts writes may call this, and not between a batch's ``check_types`` and ``insert``,
        because ``insert`` relies on the types that ``check_types`` registered.
        """
        with self.lock:
            for name in names:
                measurement = self.made.get(name)
                if measurement is None or name not in self.tombstones.erased:
                    continue
                shared, tables = self.shared_rows_of(name), self.head_tables(name)
                self.fields.forget(name)
                if measurement.segments or shared or tables:
                    in_files = [*(one.fields for one in shared), *(one.fields for one in measurement.segments)]
                    for types in (*in_files, *map(HeadTable.types, tables)):
                        self.fields.fix_types(name, types)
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
