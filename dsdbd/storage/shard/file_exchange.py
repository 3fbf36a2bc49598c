"""Gives segment files of a shard to other replicas and backups, and takes files that others wrote."""

from __future__ import annotations

import contextlib
import os
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple, TypeVar

import numpy as np

from dsdbd.errors import CorruptData, ShardUnavailable
from dsdbd.model.digest import Grid, TimeRanges
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.digest.digests import Digester, reusable_sums
from dsdbd.storage.index.series_index import hashes_of_columns
from dsdbd.storage.measurement.column_names import number_columns
from dsdbd.storage.measurement.shared_rows import SharedRows
from dsdbd.storage.segment.file_digest import BlockSums, FileSums, digest_of_file
from dsdbd.storage.segment.file_name import segment_name
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.directory import SHARED_DIR
from dsdbd.storage.shard.state import ShardState
from dsdbd.system import durable_files

_File = TypeVar("_File")


class PinnedFile(NamedTuple):
    """A segment file that stays unchanged and in its place; ``sums``: where they are known.

    ``measurement``: empty for a shared segment.
    """

    measurement: str
    path: Path
    size_bytes: int
    rows: int
    sums: FileSums | None = None


class PinnedFiles(NamedTuple):
    """The segment files of a shard, and the tombstones that hide rows in them."""

    files: tuple[PinnedFile, ...]
    tombstones: tuple[Tombstone, ...]


class FileExchange:
    """Segment files of one shard, going out and coming in; every method may be called from any thread."""

    def __init__(self, current_state: Callable[[], ShardState]) -> None:
        self._current_state = current_state

    @contextlib.contextmanager
    def _locked_state(self) -> Iterator[ShardState]:
        """Yield the current state, loaded and with the lock of its files. Raises ShardUnavailable, OSError."""
        with self._current_state().files_lock:
            state = self._current_state()
            state.load(is_required=True)
            if state.dropped:
                raise ShardUnavailable(f"shard {state.shard_id} was removed; nothing can be added to it")
            yield state

    @contextlib.contextmanager
    def pinned_files(self) -> Iterator[PinnedFiles]:
        """Every segment file, kept from removal until the end of the block; rows in memory are not in them.

        Only when the whole shard is removed the files go earlier: reading then raises FileNotFoundError. Raises
        OSError.
        """
        state = self._current_state()
        state.load()
        with state.lock:
            found = [(one, segment) for one in state.made.values() for segment in one.segments]
            segments = state.files()
            files = tuple(PinnedFile("", file.path, file.size_bytes, file.values) for file in state.shared) + tuple(
                PinnedFile(
                    segment.measurement,
                    segment.path,
                    segment.size_bytes,
                    segment.rows,
                    reusable_sums(measurement, segment),
                )
                for measurement, segment in found
            )
            state.pin(segments)
        try:
            # Read after the segments, so that every tombstone which hides rows of them is there.
            yield PinnedFiles(files, state.tombstones.without_files())
        finally:
            state.unpin(segments)

    def adopt(self, measurement: str, path: Path, ranges: TimeRanges, sums: FileSums | None = None) -> None:
        """Make a segment file that another replica wrote one of this shard; ``path`` is on the same file system.

        Its rows count as if they had been written here: by their versions, less what tombstones hide. The file is moved
        and durable on return. Raises CorruptData when it is damaged or not of this measurement, ShardUnavailable when
        the shard was removed, OSError; then it lies where it was. A crash leaves it there or in the shard.

        ``ranges``: of the digests that replicas compare; that of the file is known from then on. All of the file is
        read once for this, unless ``sums`` has it: these are of a file of the same bytes, which the caller has checked.
        """
        if not measurement:
            self._adopt_shared(path)
            return
        checked = _check_file(path, measurement, ranges, sums if sums is not None and sums.ranges == ranges else None)
        with self._locked_state() as state:
            with state.lock:
                known = state.measurement(measurement)
                number = known.take_number()
            with contextlib.closing(Segment(path, number, number)) as arrived:
                erased = state.tombstones.erased.get(measurement)
                if erased is not None and arrived.newest_version() < erased:
                    # All of its rows are deleted; its field types must not count either.
                    path.unlink(missing_ok=True)
                    return
                # Before the file is there: a crash in between leaves the number of a missing file, which a start drops.
                state.tombstones.add_file(arrived)
            state.directory.create()
            durable_files.make_dirs(known.directory)
            _sync(path)
            segment = self._move_in(path, known.directory / segment_name(number, number), number, state.directory.open)
            with state.lock:
                # Another object when the measurement was deleted meanwhile.
                known = state.measurement(measurement)
                known.add(segment)
                state.is_numbered = False
                known.ranges = ranges
                if checked is not None and known.counts_entirely(segment, state.tombstones.of(measurement)):
                    known.sums[segment] = checked
                state.mark_changed(known)

    def _adopt_shared(self, path: Path) -> None:
        """As ``adopt`` for a shared segment; all of it is read once."""
        with self._locked_state() as state:
            with contextlib.closing(SharedSegment(path, 0, 0)) as arrived:
                arrived.number_columns(lambda table: number_columns(table, state.catalog))
                arrived.verify()
            number = max((file.high for file in state.shared), default=0) + 1
            deleted_from = {one.measurement for one in state.tombstones.all}
            found = [SharedRows.find(arrived, name, state.catalog.fields) for name in deleted_from]
            state.tombstones.add_shared([rows for rows in found if rows is not None])
            state.directory.create()
            directory = state.directory.path / SHARED_DIR
            durable_files.make_dirs(directory)
            _sync(path)
            file = self._move_in(path, directory / segment_name(number, number), number, state.directory.open_shared)
            with state.lock:
                state.add_shared(file)
                state.mark_fields_changed(file.fields)
            state.update_meter()

    def _move_in(self, path: Path, target: Path, number: int, open_file: Callable[[Path, int, int], _File]) -> _File:
        path.rename(target)
        try:
            durable_files.fsync_dir(target.parent)
            return open_file(target, number, number)
        except BaseException:
            # A file that the shard does not know would bring deleted rows back at the next start.
            with contextlib.suppress(OSError):
                target.rename(path)
            raise


def _check_file(path: Path, measurement: str, ranges: TimeRanges, sums: FileSums | None) -> BlockSums | None:
    """Read a segment file, only its footer and runs where its sums are known; returns the digest of its rows.

    None where only the series index can tell the keys of the series. Raises CorruptData, OSError.
    """
    with contextlib.closing(Segment(path, 0, 0)) as segment:
        if segment.measurement != measurement:
            raise CorruptData(f"segment {path} is of measurement {segment.measurement!r}, not of {measurement!r}")
        tags = segment.read_tags()
        if sums is not None:
            return BlockSums((ranges, ()), sums.grid, sums.file_digest)
        # The bytes first: damage that happens in between shows when the rows are read.
        file_digest = digest_of_file(path)
        runs = len(segment.run_starts)
        hashes = hashes_of_columns(measurement, tags, runs)
        numbers = np.arange(runs, dtype=np.int64)
        groups = (segment.read_group(group, numbers) for group in range(segment.row_groups))
        if hashes is None:
            deque(groups, maxlen=0)
            return None
        grid = Grid.of(measurement, Digester(hashes, ranges, None).sums(groups))
        return BlockSums((ranges, ()), grid, file_digest)


def _sync(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)
