"""The ``Shard`` class, which handles writes and deletes and ties together the components of a local shard."""

from __future__ import annotations

import contextlib
import math
import os
import threading
import time
import weakref
from collections.abc import Callable, Hashable, Iterable, Iterator
from operator import itemgetter
from pathlib import Path
from typing import NamedTuple

from msgspec import structs

from dsdbd.errors import FieldTypeConflict, Overloaded
from dsdbd.model.columns import Batch, Int64s, Points
from dsdbd.model.field_keys import with_keys
from dsdbd.model.field_type import FieldType, has_changed_types, key_in_shard
from dsdbd.model.point_sets import columns_of
from dsdbd.model.samples import Samples
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.catalog.sample_values import field_numbers, values_of
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.compaction.merge import UNTHROTTLED, Throttle
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE
from dsdbd.storage.manifest.shard_manifest import ShardManifest
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.shared_rows import SHARED_NUMBERS
from dsdbd.storage.nonblocking import check_may_wait
from dsdbd.storage.path_names import escape_name, measurement_directory
from dsdbd.storage.problems import CORRUPT_DIR
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.segment.file_name import parse_segment_name
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.shard.directory import ShardResources
from dsdbd.storage.shard.disk_files import DiskFiles
from dsdbd.storage.shard.file_exchange import FileExchange
from dsdbd.storage.shard.flush import HeadFlusher
from dsdbd.storage.shard.generations import Generations
from dsdbd.storage.shard.host_links import update_link
from dsdbd.storage.shard.merge import SegmentMerger
from dsdbd.storage.shard.schema import ShardSchema, distinct_series
from dsdbd.storage.shard.separation import Separator
from dsdbd.storage.shard.shared_flush import SharedFlusher
from dsdbd.storage.shard.state import ShardState
from dsdbd.storage.shard.tombstones import FileRows
from dsdbd.storage.shard.upkeep import removes_file, stored_rows
from dsdbd.storage.unreachable import Unreachable
from dsdbd.storage.wal.checkpoint import load_checkpoint
from dsdbd.storage.wal.log import Position
from dsdbd.system.disk import durable_files

_key_of = itemgetter(1)


class ShardSizes(NamedTuple):
    """Size statistics of a shard. If ``has_deleted`` is True, ``series`` may include series without rows."""

    files: int
    file_bytes: int
    measurements: int
    series: int
    has_deleted: bool


class Shard:
    """The points of one shard. All methods are thread-safe.

    ``state`` is shared by the shard's components, and ``schema`` lists its measurements, fields and series. ``move_to``
    replaces both, so an operation must read them only once, and an operation that changes files must read them after
    taking its lock. Queries read shards through a ``StoredReader``.
    """

    def __init__(
        self,
        key: ShardKey,
        directory: Path,
        resources: ShardResources,
        log_id: str = "",
        catalog: SeriesCatalog | None = None,
        unflushed: dict[Shard, None] | None = None,
    ) -> None:
        """Create the shard object. Files are loaded lazily.

        ``log_id`` identifies the WAL that holds the shard's new rows. Shards that are read together must share a
        ``catalog``. A shard without one is cold. The shard keeps itself in the ordered set ``unflushed`` while it has
        rows in memory.
        """
        self._unflushed = {} if unflushed is None else unflushed
        self.key = key
        self.shard_id = key.shard_id
        self.directory = directory
        self.state = ShardState(key, directory, resources, log_id, catalog, Generations())
        self.schema = ShardSchema(self.state)
        self.disk_files = DiskFiles(self.state)
        self.manifest = ShardManifest(directory, self.disk_files, self.state.files_lock, resources.manifest_cache)
        self.state.generations.before_first_load = weakref.WeakMethod(self.manifest.recheck_if_incomplete)
        self.created_s = -math.inf if catalog is None else time.monotonic()
        """The monotonic time at which the shard was created, or minus infinity if it existed at startup."""
        self.written_s = -math.inf
        """The monotonic time of the last write, including one that was rejected because the series index is full."""
        self.deletes = 0
        """The number of deletes since startup."""
        self.was_moved = False
        """Whether the shard has been unloaded since startup to free series index memory (``move_to``)."""
        self.writes = self.points = 0
        """The number of batches and points stored since startup."""
        self._sizes: tuple[object, ShardSizes] | None = None
        self._compared_below = 0
        """The highest version cutoff of any replica comparison, which covers only rows older than its cutoff.

        Guarded by the state's lock.
        """
        self._newer_changes = 0
        """The number of writes that were too new to affect any replica comparison so far.

        Such writes only added rows with versions of at least ``_compared_below``.
        """

    def load(self) -> None:
        """Load the segment footers if they are not loaded yet, quarantining corrupt files. Raises OSError."""
        if not self.state.loaded:
            with self.state.files_lock:
                self.state.load(is_required=True)

    @property
    def files(self) -> FileExchange:
        """The interface for exporting and importing the shard's segment files."""
        return FileExchange(lambda: self.state, self.manifest)

    # --- the series index

    def move_to(self, catalog: SeriesCatalog | None, inserting: threading.Lock, on_moved: Callable[[], None]) -> None:
        """Flush and unload the shard, and switch it to another series catalog. Raises OSError.

        Does nothing while the shard is being compacted.

        Args:
            catalog: The new catalog, or None if the shard becomes cold.
            inserting: A lock that excludes ``check_types`` and ``insert``.
            on_moved: Called before any row can change in the new state.
        """
        merge_lock = self.state.merge_lock
        if not merge_lock.acquire(blocking=False):
            return
        try:
            self.flush()  # most rows are flushed while writes continue
            with inserting, self.state.files_lock:
                self.flush()
                self.state = self.disk_files.state = self.state.retire(catalog)
                self.schema = ShardSchema(self.state)
                self.was_moved = True
                on_moved()
                self.state.announce()
        finally:
            merge_lock.release()

    # --- writes

    def open_for_writes(self, batch: Batch | None = None) -> None:
        """Prepare the shard for writes, and for checking the types of ``batch``. Raises OSError.

        A cold shard is not loaded before its next flush, so that one request can write to years of large shards.
        """
        state = self.state
        if state.loaded:
            return
        names = {name for name, _, _ in columns_of(batch.points)} if batch else set()
        if state.has_final_catalog and names <= state.typed and names.isdisjoint(state.tombstones.erased):
            return
        with state.files_lock:
            state = self.state
            state.load_tombstones()
            state.settle_catalog()
            if state.is_resident or not names.isdisjoint(state.tombstones.erased):
                state.load(is_required=True)
            for name in () if state.loaded else names - state.typed:
                fields = [field for part in self.manifest.parts_of(name) for field in part.schema.fields]
                with state.lock:
                    for key, kind in fields:
                        state.fields.fix_type(name, key, kind)
                state.typed.add(name)

    def with_local_keys(self, batch: Batch) -> Batch:
        """Return the batch with each column renamed to the name that this shard uses for its field and type.

        The result passes ``check_types``. It is ``batch`` itself if no name changes.
        """
        state = self.state
        if not state.catalog.fields.has_typed_keys and not has_changed_types(map(_key_of, columns_of(batch.points))):
            with contextlib.suppress(FieldTypeConflict):
                self.check_types(batch)
                return batch
        held: dict[str, dict[str, FieldType]] = {}
        local: dict[tuple[str, str, FieldType], str] = {}
        with state.lock:
            for measurement, key, kind in columns_of(batch.points):
                if measurement not in held:
                    held[measurement] = dict(state.fields.of(measurement))
                chosen = local[measurement, key, kind] = key_in_shard(key, kind, held[measurement])
                held[measurement][chosen] = kind
        if all(chosen == key for (_, key, _), chosen in local.items()):
            return batch
        tables: list[Points] = []
        for points in batch.points:
            tables += with_keys(
                points, [local[points.measurement, key, one.type] for key, one in points.fields.items()]
            )
        return structs.replace(batch, points=tuple(tables))

    def check_types(self, batch: Batch) -> Int64s | None:
        """Register the types of a batch's new fields, and raise FieldTypeConflict if a field's type differs.

        For a batch of samples, returns the field IDs to pass to ``insert``; otherwise returns None.
        """
        state = self.state
        with state.lock:
            if type(batch.points) is Samples and batch.version >= state.tombstones.newest_erased:
                fields = field_numbers(batch.points, state.catalog)
                state.fields.check(fields)
                return fields
            for points in batch.points:
                left = state.tombstones.without_erased(points, batch.version)
                if left is not None:
                    state.measurement(left.measurement).fix_types(left)
            return None

    def insert(
        self,
        batch: Batch,
        wal_sequence: int,
        now_s: float,
        wal_end: int = 0,
        fields: Int64s | None = None,
        wal_bytes: int = 0,
    ) -> None:
        """Insert a batch that has been written to the WAL, making its rows visible to queries.

        ``wal_sequence`` is the number of the WAL file that holds the batch, and ``wal_end`` is a lower bound on the
        offsets of all later records in that file. ``fields`` is the result of ``check_types``, and ``wal_bytes`` is the
        size of the encoded batch.
        """
        state = self.state
        with state.lock:
            if state.head is None:
                self._unflushed[self] = None
                state.head = Head(wal_sequence, now_s, state.add_head_bytes, state.catalog.fields)
            state.head.logged = wal_sequence, wal_end
            state.head.wal_bytes += wal_bytes
            state.head.written_s = self.written_s = now_s
            state.announce()
            before = state.changes
            self._add(batch, state.head, fields)
            state.write_changes += state.changes - before
            if batch.version >= self._compared_below and not _may_have_older_rows(batch):
                self._newer_changes += state.changes - before

    def _add(self, batch: Batch, head: Head, fields: Int64s | None) -> None:
        """Add the rows of a batch to the head. The caller must hold the state's lock."""
        state = self.state
        if type(batch.points) is Samples and batch.version >= state.tombstones.newest_erased:
            if fields is None:
                fields = field_numbers(batch.points, state.catalog)
            state.fields.fix_numbers(fields)
            head.add_values(values_of(batch.points, fields, batch.version, state.catalog))
            state.mark_fields_changed(fields)
            return
        for points in batch.points:
            left = state.tombstones.without_erased(points, batch.version)
            if left is not None:
                measurement = state.measurement(left.measurement)
                if measurement.deleted_from:
                    measurement.register_types(left)
                head.add(left, batch.version, measurement.series)
                state.mark_changed(measurement)

    def oldest_wal(self) -> int | None:
        """Return the number of the oldest WAL file with unflushed rows of this shard, or None if all are flushed."""
        state = self.state
        with state.lock:
            return min((head.oldest_wal for head in state.heads()), default=None)

    def memory_times_s(self) -> tuple[float, float] | None:
        """Return the monotonic times of the first and last unflushed write, or None if there are none."""
        state = self.state
        with state.lock:
            heads = state.heads()
            return (min(head.since_s for head in heads), max(head.written_s for head in heads)) if heads else None

    def checkpoint(self) -> Position | None:
        """Return the WAL position before which all records are flushed, or None if unknown. Raises OSError."""
        # Both steps detect corrupt segments, which invalidate the checkpoint.
        self.open_for_writes()
        if not self.state.loaded:
            self.manifest.current()
        return None if self.state.damages else load_checkpoint(self.directory, self.state.log_id)

    # --- deletes

    def delete(self, *tombstones: Tombstone) -> None:
        """Durably apply tombstones, determining the files that they affect. Raises OSError or Overloaded.

        The shard is loaded only if it is being written, or if that frees whole files.
        """
        with self.state.files_lock:
            state, names = self.state, {tombstone.measurement for tombstone in tombstones}
            if state.dropped:
                return
            if not state.loaded:
                state.load_tombstones()
                parts = {name: self.manifest.parts_of(name) for name in names}
                is_written = state.heads() or not names.isdisjoint(state.typed)
                if is_written or any(removes_file(one, parts[one.measurement]) for one in tombstones):
                    state.load(is_required=True)
            served = {
                name: self._served_rows(name) if state.loaded else stored_rows(name, parts[name]) for name in names
            }
            # A replaced file stays on disk while it is being read, and would be served again after a restart.
            unserved = {name: self._files_on_disk(name) - {one.numbers for one in served[name]} for name in names}
            state.tombstones.add(tombstones, served, unserved)
            if state.loaded:
                for name in names:
                    state.drop_deleted_rows(name)
            else:
                with state.lock:
                    state.changes += 1
            self.deletes += 1
            state.announce()

    def _served_rows(self, name: str) -> list[FileRows]:
        """Return the rows of a measurement in each file that is in use. Requires ``files_lock``."""
        state = self.state
        if not state.loaded:
            return stored_rows(name, self.manifest.parts_of(name))
        with state.lock:
            found = [FileRows(name, one.min_ns, one.max_ns, SHARED_NUMBERS) for one in state.shared_rows_of(name)]
            segments = state.made[name].segments if name in state.made else ()
            return found + [FileRows(name, one.min_ns, one.max_ns, (one.low, one.high)) for one in segments]

    def _files_on_disk(self, name: str) -> set[tuple[int, int]]:
        """Return the numbers of a measurement's own segment files, whether or not they are in use. Raises OSError."""
        directory = measurement_directory(self.directory, escape_name(name))
        paths = directory.iterdir() if directory.is_dir() else ()
        return {numbers for path in paths if (numbers := parse_segment_name(path.name)) is not None}

    def forget_deleted_series(self, measurements: Iterable[str]) -> None:
        """Clear the series and field types of fully deleted measurements.

        Only the thread that inserts writes into the shard may call this.
        """
        self.state.forget_deleted_series(measurements)
        self.state.announce()

    def tombstones(self) -> tuple[Tombstone, ...]:
        """Return the shard's tombstones without local file numbers. Raises OSError."""
        state = self.state
        state.load_tombstones()
        return state.tombstones.without_files()

    @property
    def tombstone_count(self) -> int:
        """The number of tombstones, or 0 if they have not been read yet."""
        return len(self.state.tombstones.all)

    def expire_tombstones(self, horizon: int) -> int:
        """Remove tombstones that can no longer match any row, and return the number remaining. Raises OSError.

        ``horizon`` is the version (write timestamp) below which no write can still reach the shard from the WAL or from
        another node. A measurement's tombstones are kept while its directory contains a segment file that the shard
        does not track, because they do not list that file.
        """
        with self.state.files_lock:
            state = self.state
            if state.dropped:
                return 0
            state.load_tombstones()
            limits, output = {}, state.tombstones.merge_output
            for name in state.tombstones.measurements:
                if output is not None and output[0] == name:
                    continue  # The tombstones must keep listing a compaction's output, which may not exist yet.
                files = {one.numbers for one in self._served_rows(name)}
                with state.lock:
                    oldest = min((table.oldest_version for table in state.head_tables(name)), default=horizon)
                    files |= {SHARED_NUMBERS} if state.is_in_shared_segment(name) else set()
                if (directory := measurement_directory(self.directory, escape_name(name))).is_dir():
                    # Sync first, so that a deleted file cannot reappear after a power failure once its tombstones are
                    # gone.
                    durable_files.fsync_dir(directory)
                if self._files_on_disk(name) <= files:
                    limits[name] = min(horizon, oldest), files
            if state.tombstones.expire(limits, is_loaded=state.loaded):
                state.file_changes += 1
                state.announce()
            return len(state.tombstones.all)

    def has_rows_to_purge(self, horizon: int) -> bool:
        """Return True if a file may hold rows that a tombstone older than ``horizon`` deletes. Raises OSError."""
        state = self.state
        state.load_tombstones()
        return any(tombstone.files and tombstone.version < horizon for tombstone in state.tombstones.all)

    # --- files

    def flush(self, is_stopped: Callable[[int], bool] = lambda _: False) -> int:
        """Flush the in-memory rows to segments; see ``HeadFlusher.flush``. Raises OSError."""
        if self.oldest_wal() is None:
            return 0
        with self._changing_files(self.state.files_lock) as state:
            return HeadFlusher(state).flush(is_stopped)

    def merge(self, throttle: Throttle = UNTHROTTLED, *, full: bool = False) -> int:
        """Compact segments; see ``SegmentMerger.merge``. Raises OSError, CorruptData or CompactionStopped."""
        with self._changing_files(self.state.merge_lock) as state:
            is_due = full or not self.was_moved or state.directory.separation_due_s() <= time.time()
            return SegmentMerger(state).merge(throttle, full=full) if self._load_if(is_due) else 0

    def separate(self, throttle: Throttle) -> None:
        """Move all large measurements out of the shared segments, if the shard is loaded and that is quick.

        Raises OSError or CompactionStopped.
        """
        with self._changing_files(self.state.merge_lock) as state:
            if state.loaded and SharedFlusher(state).is_small:
                Separator(state, throttle).run(full=True)

    def purge(self, horizon: int, throttle: Throttle = UNTHROTTLED) -> int:
        """Rewrite segments without deleted rows; see ``SegmentMerger.purge``."""
        with self._changing_files(self.state.merge_lock) as state:
            is_due = self.has_rows_to_purge(horizon)
            return SegmentMerger(state).purge(horizon, throttle) if self._load_if(is_due) else 0

    def _load_if(self, is_due: bool) -> bool:
        """Load the shard for background work if appropriate, and return True if it is loaded.

        An unloaded shard is loaded only if the work ``is_due`` and the series index has capacity. The caller
        must hold a lock that prevents the state from being replaced.
        """
        state = self.state
        if is_due:
            with contextlib.suppress(Overloaded):
                state.load()
        return state.loaded

    @contextlib.contextmanager
    def _changing_files(self, lock: threading.RLock) -> Iterator[ShardState]:
        """Hold ``lock``, which prevents the shard state from being replaced, and yield the current state."""
        with lock:
            state = self.state
            try:
                yield state
            except FileNotFoundError:
                state.quarantine_missing()  # so that the next attempt succeeds
                raise
            finally:
                state.file_changes += 1
                state.update_meter()
                with state.lock:
                    if not state.heads():
                        self._unflushed.pop(self, None)
                state.announce()

    def recover_from(self, error: Exception, version: Hashable) -> None:
        """Quarantine a corrupt or missing file. Raises the error again if the files still have the given version."""
        check_may_wait()
        if isinstance(error, CorruptFile):
            self.disk_files.quarantine(error.path, error)
        else:
            self.manifest.recheck()
        if self.disk_files.version() == version:
            raise error

    def remove_files(self, move_to: Path | None = None) -> None:
        """Delete the shard's directory, or move it to ``move_to``, and prevent further writes to it.

        Raises OSError.
        """
        with self.state.files_lock:
            self.state.directory.unlist()
            if move_to is not None and self.directory.exists():
                durable_files.make_dirs(move_to.parent)
                self.directory.rename(move_to)
                durable_files.fsync_dir(move_to.parent)
                durable_files.fsync_dir(self.directory.parent)
            self.state.generations.dropped = True
            # An open file keeps its disk space, and a share cannot remove it or rename its directory.
            for segment in self.state.files():
                segment.close()
            self.state.directory.remove()
            update_link(self.directory)
        # Queries may have opened files again in the meantime.
        for segment in self.state.files():
            segment.close()

    # --- status

    @property
    def dropped(self) -> bool:
        """Whether the shard was removed."""
        return self.state.dropped

    @property
    def head_bytes(self) -> int:
        """The memory used by unflushed rows, in bytes."""
        return self.state.head_bytes

    @property
    def wal_bytes(self) -> int:
        """The size of the unflushed rows in the WAL."""
        with self.state.lock:
            return sum(head.wal_bytes for head in self.state.heads())

    @property
    def changes(self) -> int:
        """A counter that increases whenever the shard's rows change. Flushes and compactions do not count."""
        return self.state.changes

    def changes_below(self, version: int) -> int:
        """Return a counter of the shard's changes, for validating cached digests of the rows older than ``version``.

        The counter may ignore writes at or above ``version``. If ``version`` is 0, all changes are counted.
        """
        state = self.state
        with state.lock:
            if not version:
                return state.changes
            self._compared_below = max(self._compared_below, version)
            return state.changes - self._newer_changes

    @property
    def prefers_whole_digests(self) -> bool:
        """Whether the digests of a part of the time range cost much more than those of all times, which are stored."""
        return not self.state.loaded

    @property
    def damages(self) -> int:
        """The number of corrupt files found. It is incremented before any reader continues without the file."""
        return self.state.damages

    def has_quarantined_files(self) -> bool:
        """Return True if the shard has quarantined segments, whose rows replication cannot read. Raises OSError."""
        return any(self.directory.glob(f"*/{CORRUPT_DIR}/*"))

    def sizes(self, *, count_series: bool = True) -> ShardSizes:
        """Return the shard's size statistics, which are cached until the shard changes.

        An unloaded shard is not loaded, and reports the sizes in its manifest. Without ``count_series``, a loaded shard
        repeats its previous number of series. Raises OSError.
        """
        schema, known = self.schema, self._sizes
        state = schema.state
        now = state.changes, state.file_changes, state.loaded
        if known is not None and known[0] == now:
            return known[1]
        if not state.loaded:
            return self._stored_sizes(state)
        with state.lock:
            files, measurements = [file.size_bytes for file in state.files()], len(state.names())
            has_deleted = any(measurement.deleted_from for measurement in state.made.values())
        series = known[1].series if known and not count_series else distinct_series([schema], schema.stored_series)
        sizes = ShardSizes(len(files), sum(files), measurements, series, has_deleted)
        self._sizes = now if count_series else None, sizes
        return sizes

    def _stored_sizes(self, state: ShardState) -> ShardSizes:
        if not os.path.exists(self.directory / MANIFEST_FILE):  # noqa: PTH110 - never raises
            files = state.directory.file_sizes()
            return ShardSizes(len(files), sum(files), 0, 0, False)
        try:
            # Background jobs compare the manifests of unchanged shards with their directories.
            manifest = self.manifest.current() if state.changes or state.file_changes else self.manifest.estimate()
            state.load_tombstones()
        except Unreachable:
            return ShardSizes(0, 0, 0, 0, False)
        files, has_deleted = manifest.file_sizes.tolist(), any(one.files for one in state.tombstones.all)
        return ShardSizes(len(files), sum(files), len(manifest.names), manifest.series_count(), has_deleted)


def _may_have_older_rows(batch: Batch) -> bool:
    """Return True if a batch may hold rows older than its own version, as rows copied from a replica can be."""
    return type(batch.points) is not Samples and any(points.versions is not None for points in batch.points)
