"""The replication interface of a shard: digests, row export and comparison, file transfer and tombstones."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple, TypeVar

import numpy as np
from msgspec.structs import replace

from dsdbd.errors import ShardUnavailable
from dsdbd.model.columns import Bools, Int64s, Points
from dsdbd.model.digest import Grid, TimeRanges, totals_of
from dsdbd.storage.blocks.rows import Overwritten, fold_for_storage
from dsdbd.storage.blocks.tombstone import Tombstone, deletion_masks
from dsdbd.storage.digest.diff import RowDiff, deleted_points, time_bounds
from dsdbd.storage.digest.digests import digest, note_grids
from dsdbd.storage.digest.export import export_batches, exported_rows
from dsdbd.storage.digest.notes import DigestNotes
from dsdbd.storage.digest.row_filter import ALL_ROWS, RowFilter
from dsdbd.storage.digest.versioned_rows import VersionedScan, limits_for
from dsdbd.storage.scan.block_reader import BlockReader
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS, WantedSeries
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.segment.file_digest import FileSums
from dsdbd.storage.shard.bulk_digests import BulkDigests
from dsdbd.storage.shard.discards import Discard, OverwriteNotes, merged, stored_discards
from dsdbd.storage.shard.file_exchange import PinnedFile, PinnedFiles
from dsdbd.storage.shard.measurement_view import MeasurementView, open_view, read_view
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.state import ShardState

_MIN_MEASUREMENTS_FOR_BULK_DIGEST = 32
"""The number of requested measurements from which the digests of all small measurements are computed in one pass."""
_T = TypeVar("_T")


class Sums(NamedTuple):
    """The sum of the value hashes of each measurement that has rows, and any grids that were computed on the way."""

    sums: dict[str, int]
    grids: dict[str, Grid]

    def totals(self) -> dict[str, int]:
        """Return the ``Grid.total`` of each measurement."""
        totals = totals_of(list(self.sums), np.array(list(self.sums.values()), np.uint64))
        return dict(zip(self.sums, totals, strict=True))


def _with_grids(sums: dict[str, int], grids: dict[str, Grid]) -> Sums:
    return Sums(sums | {name: int(np.add.reduce(grid.sums)) for name, grid in grids.items()}, grids)


def versioned_scan(view: MeasurementView, min_ns: int, max_ns: int) -> VersionedScan:
    """Return a scan of a view's rows in an inclusive time range, without the deleted rows."""
    measurement, index = view.measurement, view.measurement.index
    every = np.arange(len(index), dtype=np.int64)
    masks = deletion_masks(view.tombstones, every, index.select, min_ns, max_ns)
    sources = [replace(one, deletions=masks) for one in view.sources]
    reader = BlockReader(sources, view.types, min_ns, max_ns, limits_for(len(view.types)))
    series = index.subset(measurement.name, every)
    return VersionedScan(measurement, view.changed, view.tombstones, series, WantedSeries(every, len(every)), reader)


class Replica:
    """The replication interface of a shard whose group covers ``start_ns`` to ``end_ns`` (exclusive).

    ``on_new_file`` is called with the shard after a file has been imported. All methods are thread-safe and blocking.
    """

    def __init__(
        self, shard: Shard, start_ns: int, end_ns: int, on_new_file: Callable[[Shard], None] = lambda _: None
    ) -> None:
        self.shard = shard
        self.start_ns = start_ns
        self.end_ns = end_ns
        self._on_new_file = on_new_file
        self._ranges = TimeRanges(start_ns, end_ns)

    # --- digests

    def sums(self, measurements: Collection[str] | None = None, rows: RowFilter = ALL_ROWS) -> Sums:
        """Return the sums of the selected rows of some measurements (None for all). Raises OSError.

        Unlike ``digests``, this reads only the files whose sums are not in the manifest.
        """
        is_few = measurements is not None and len(measurements) < _MIN_MEASUREMENTS_FOR_BULK_DIGEST
        state, changes, is_whole = self.shard.state, self.shard.changes, False
        notes = DigestNotes(self.shard.manifest)
        if not (is_few and state.loaded) and self.shard.oldest_wal() is None:
            with state.files_lock:
                manifest = self.shard.manifest.current()
            parts = manifest.parts
            if not manifest.names:
                return Sums({}, {})
            bounds = int(parts.min_ns.min()), int(parts.max_ns.max()), int(parts.newest.max())
            if rows.takes_none(*bounds) or (measurements is not None and set(measurements).isdisjoint(manifest.names)):
                return Sums({}, {})
            is_whole = rows.takes_all(*bounds)
            if is_whole and (stored := notes.shard_sums(manifest)) is not None:
                names = stored.keys() if measurements is None else stored.keys() & measurements
                return Sums({name: stored[name] for name in names}, {})
        if is_few or rows.since is not None:
            return _with_grids({}, self.grids(measurements, rows))
        if not state.loaded and not state.dropped:
            # Loading counts as a change if the shard has tombstones, which would prevent storing the result.
            state.load()
            return self.sums(measurements, rows)
        sums, apart = self._in_bulk(measurements, lambda bulk: (bulk.sums(rows, notes), bulk.apart))
        found = _with_grids(sums, self._separately(apart, rows))
        self._store(state, notes, found.sums if is_whole and measurements is None else None, changes)
        return found

    def store_digests(self) -> None:
        """Hash the new files and store the results, so that a restart need not read them. Raises OSError."""
        state, notes = self.shard.state, DigestNotes(self.shard.manifest)
        if self.shard.oldest_wal() is None:
            self.sums()
        else:
            self._in_bulk(None, lambda bulk: bulk.file_sums(ALL_ROWS, notes))
            self._store(state, notes, None, 0)

    def _store(self, state: ShardState, notes: DigestNotes, shard_sums: dict[str, int] | None, changes: int) -> None:
        """Store the digests of files, and ``shard_sums`` unless the shard's change counter has left ``changes``."""
        for measurement in list(state.made.values()):
            note_grids(measurement, notes)
        if notes.new or shard_sums is not None:
            with state.files_lock:
                if self.shard.state is state and state.loaded and not state.dropped:
                    notes.store(state.files(), shard_sums if state.changes == changes else None)

    def _in_bulk(self, measurements: Collection[str] | None, work: Callable[[BulkDigests], _T]) -> _T:
        while True:
            state = self.shard.state
            state.load()
            bulk = BulkDigests(state, () if state.dropped else measurements, self._ranges)
            try:
                return work(bulk)
            except CorruptFile as error:
                with state.files_lock:
                    state.quarantine_file(error.path, error)
            except FileNotFoundError:
                state.quarantine_missing()
                if set(state.files()).issuperset(bulk.pinned) and not state.dropped:
                    raise
            finally:
                state.unpin(bulk.pinned)

    def digests(
        self,
        measurements: Collection[str] | None = None,
        *,
        min_ns: int = MIN_NS,
        max_ns: int = MAX_NS,
        below: int | None = None,
        since: int | None = None,
        coordinator: int = 0,
    ) -> dict[str, Grid]:
        """Return ``grids`` for the fields of a ``RowFilter``."""
        return self.grids(measurements, RowFilter(min_ns, max_ns, below, since, coordinator))

    def grids(self, measurements: Collection[str] | None, rows: RowFilter) -> dict[str, Grid]:
        """Return the digest grid of each of the measurements (None for all) that has selected, non-deleted rows.

        Two replicas with equal grids hold the same values. Raises OSError.
        """
        names = self.measurements() if measurements is None else measurements
        if len(names) < _MIN_MEASUREMENTS_FOR_BULK_DIGEST:
            return self._separately(names, rows)
        grids, apart = self._in_bulk(names, lambda bulk: (bulk.grids(rows), bulk.apart))
        return grids | self._separately(apart, rows)

    def _separately(self, names: Collection[str], rows: RowFilter) -> dict[str, Grid]:
        return {name: grid for name in names if (grid := self._digest(name, rows)) is not None}

    def measurements(self) -> list[str]:
        """Return the names of all measurements that may have rows in the shard."""
        state = self.shard.state
        state.load()
        with state.lock:
            return state.names()

    def _digest(self, name: str, rows: RowFilter) -> Grid | None:
        state = self.shard.state
        with state.lock:
            found = state.find(name)
            cached = (
                found.digest if found and found.digest and found.digest.changed == state.last_change(found) else None
            )
        if cached is not None and cached.ranges == self._ranges and rows.takes_all(*cached.bounds):
            return cached.grid
        if cached is not None and rows.takes_none(*cached.bounds):
            return None

        def read(view: MeasurementView) -> Grid | None:
            scan = versioned_scan(view, rows.min_ns, rows.max_ns)
            return digest(scan, self._ranges, rows, DigestNotes(self.shard.manifest))

        return read_view(state, name, read, rows.below)

    # --- rows

    def export(
        self,
        measurement: str,
        cells: Sequence[int] | None = None,
        *,
        min_ns: int = MIN_NS,
        max_ns: int = MAX_NS,
        below: int | None = None,
        since: int | None = None,
        coordinator: int = 0,
        with_overwritten: bool = False,
    ) -> Iterator[Points]:
        """Yield a measurement's rows with their versions, in batches of about 1 MiB.

        ``cells`` restricts the export to those digest grid cells, and the other filters work as in ``digests``.
        ``with_overwritten`` includes the older versions that are still stored. Raises OSError.
        Raises ShardUnavailable if a file is corrupt; the file is quarantined, so a retry succeeds without it.
        """
        spans = [(MIN_NS, MAX_NS)] if cells is None else list(map(self._ranges.span_ns, cells))
        low = max(min_ns, min((first for first, _ in spans), default=MAX_NS))
        high = min(max_ns, max((last for _, last in spans), default=MIN_NS))
        if low > high:
            return
        state = self.shard.state
        with open_view(state, measurement) as view:
            if view is None:
                return
            try:
                scan, rows = versioned_scan(view, low, high), RowFilter(low, high, below, since, coordinator)
                found = exported_rows(scan, self._ranges, cells, rows, with_overwritten=with_overwritten)
                yield from export_batches(measurement, view.measurement.index.keys, found)
            except CorruptFile as error:
                state.quarantine(error)
                raise ShardUnavailable(
                    f"{error.message}; the corruption was detected while reading shard {self.shard.shard_id}; "
                    "retry the request"
                ) from error

    def find_overwritten(self, found: Callable[[str, Overwritten], None], min_ns: int = MIN_NS) -> None:
        """Report the overwritten values that are still stored, by measurement. Raises CorruptData or OSError."""
        if not self.shard.state.loaded and self.shard.oldest_wal() is None:
            with self.shard.state.files_lock:
                manifest = self.shard.manifest.current()
            if len(manifest.parts.name) == len(manifest.names):
                return
        for name in sorted(self._in_bulk(None, BulkDigests.overlapping)):
            with open_view(self.shard.state, name) as view:
                if view is not None:
                    versioned_scan(view, min_ns, MAX_NS).find_overwritten(partial(found, name))

    def overwrites(self) -> list[Discard]:
        """Return ``stored_discards`` and all overwrites that are not in them yet. Raises CorruptData or OSError."""
        # The order of the steps follows the values, which a concurrent flush can then only make count twice.
        notes = OverwriteNotes(self.shard.state)
        self.find_overwritten(notes.add)
        with self.shard.state.lock:
            heads = self.shard.state.heads()
            tables = [one for head in heads for one in head.all_tables()]
        for name, table in tables:
            notes.add_table(name, table)
        return merged([*notes.records, *stored_discards(self.shard.state)])

    def has_rows_outside(self) -> bool:
        """Return True if the shard has a row outside the time range of its shard group.

        Raises OSError or ShardUnavailable.
        """
        before = [(MIN_NS, self.start_ns - 1)] if self.start_ns > MIN_NS else []
        after = [(self.end_ns, MAX_NS)] if self.end_ns < MAX_NS else []
        return any(
            len(points)
            for name in self.measurements()
            for min_ns, max_ns in (*before, *after)
            for points in self.export(name, min_ns=min_ns, max_ns=max_ns)
        )

    def missing(self, points: Points) -> Points | None:
        """Return the rows from another replica that contain a value this shard is missing, or None if there are none.

        A value is missing if the shard has no value with the same or a higher version and no tombstone deletes it. If
        two values have the same version, all replicas choose the same one. Raises OSError or ShardUnavailable.
        """
        versions = points.versions
        assert versions is not None, "rows from another replica must have versions"
        if not len(points):
            return None
        state = self.shard.state
        is_missing = read_view(state, points.measurement, partial(self._are_missing, points, versions))
        if state.dropped:
            raise ShardUnavailable(f"cannot compare rows with shard {self.shard.shard_id}: the shard was removed")
        is_left = ~deleted_points(points, versions, state.tombstones.of(points.measurement))
        rows = np.flatnonzero(is_left if is_missing is None else is_left & is_missing)
        if not len(rows):
            return None
        return points if len(rows) == len(points) else points.select(rows)

    def _are_missing(self, points: Points, versions: Int64s, view: MeasurementView) -> Bools:
        scan = versioned_scan(view, int(points.time_ns.min()), int(points.time_ns.max()))
        numbers = view.measurement.index.find(points.series)
        # A series that was added after the view has no rows in it.
        numbers[numbers >= len(scan.series)] = -1
        series = numbers[points.series_index]
        diff = RowDiff(points, versions, series)
        chosen, first, last = time_bounds(points, series, len(scan.series))
        if chosen.any():
            for window in scan.windows(scan.reader.narrow(scan.select(chosen), first, last)):
                diff.add_local(fold_for_storage(scan.reader.sorted_rows(window)))
        return diff.missing()

    def tombstones(self) -> tuple[Tombstone, ...]:
        """Return the shard's tombstones without local file numbers, for comparison with replicas. Raises OSError."""
        return self.shard.tombstones()

    # --- files

    @contextlib.contextmanager
    def files(self, *, must_flush: bool = True) -> Iterator[PinnedFiles]:
        """Flush the shard and yield its segment files, pinned for the duration of the ``with`` block.

        The files contain every row acknowledged before the call, unless the flush fails and ``must_flush`` is false.
        If a file disappears, the shard was removed. Raises OSError.
        """
        try:
            self.shard.flush()
        except OSError:
            if must_flush:
                raise
        with contextlib.ExitStack() as stack:
            pinned = self._pin_unloaded(stack) or stack.enter_context(self.shard.files.pinned_files())
            yield pinned._replace(files=tuple(map(self._with_stored_sums, pinned.files)))

    def _pin_unloaded(self, stack: contextlib.ExitStack) -> PinnedFiles | None:
        """Pin the files in the manifest until ``stack`` is closed, or return None if the shard is loaded."""
        shard = self.shard
        with shard.state.files_lock:
            if shard.state.loaded:
                return None
            shard.manifest.recheck_if_incomplete()
            files = tuple(
                PinnedFile(
                    "" if file.is_shared else parts.names[0],
                    shard.directory / file.path,
                    file.size_bytes,
                    int(parts.numbers[1].sum()),
                )
                for file, parts in shard.manifest.current().by_file().items()
            )
            stack.enter_context(shard.state.generations.keeping([file.path for file in files]))
            return PinnedFiles(files, shard.tombstones())

    def _with_stored_sums(self, file: PinnedFile) -> PinnedFile:
        if file.sums is None and file.measurement:
            notes = DigestNotes(self.shard.manifest)
            stored = notes.grid(file.measurement, file.path, file.size_bytes, (self._ranges, ()))
            if stored is not None and stored.file_digest:
                return file._replace(sums=FileSums(stored.file_digest, self._ranges, stored.grid))
        return file

    def adopt(self, measurement: str, path: Path, sums: FileSums | None = None) -> None:
        """Durably import a complete segment file from a temporary path below the shard's directory.

        ``sums`` holds the sender's digests, and may be passed only if the file matches them; otherwise the whole file
        is read. Raises CorruptData, ShardUnavailable or OSError, in which case the shard is unchanged.
        """
        self.shard.files.adopt(measurement, path, self._ranges, sums)
        self._on_new_file(self.shard)
