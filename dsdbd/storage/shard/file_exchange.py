"""Exports a shard's segment files to other replicas and backups, and imports files written elsewhere."""

from __future__ import annotations

import contextlib
import math
import os
import time
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple, TypeVar

from dsdbd.errors import CorruptData, ShardUnavailable
from dsdbd.model.digest import Grid, TimeRanges
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.digest.digests import cell_sums, reusable_sums
from dsdbd.storage.index.series_index import hashes_of_columns
from dsdbd.storage.manifest.listing import SHARED_DIR, ListedFile
from dsdbd.storage.manifest.shard_manifest import ShardManifest
from dsdbd.storage.measurement.column_names import number_columns
from dsdbd.storage.measurement.shared_rows import SHARED_NUMBERS, SharedRows
from dsdbd.storage.segment.file_digest import BlockSums, FileSums, digest_of_file
from dsdbd.storage.segment.file_name import segment_name
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.segment.verification import verify_segment, verify_shared
from dsdbd.storage.shard.state import ShardState
from dsdbd.system.disk import durable_files

_File = TypeVar("_File")


class PinnedFile(NamedTuple):
    """A segment file that will not be changed or deleted while it is pinned.

    ``measurement`` is empty for a shared segment. ``sums`` holds the file's digests, if known.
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
    """Exports and imports the segment files of one shard. All methods are thread-safe."""

    def __init__(self, current_state: Callable[[], ShardState], manifest: ShardManifest) -> None:
        self._current_state = current_state
        self._manifest = manifest

    @contextlib.contextmanager
    def _locked_state(self) -> Iterator[ShardState]:
        """Yield the current, loaded shard state while holding ``files_lock``. Raises ShardUnavailable or OSError."""
        with self._current_state().files_lock:
            state = self._current_state()
            state.load(is_required=True)
            if state.dropped:
                raise ShardUnavailable(f"cannot add files to shard {state.shard_id}: the shard was removed")
            yield state

    @contextlib.contextmanager
    def pinned_files(self) -> Iterator[PinnedFiles]:
        """Yield all segment files, pinned for the duration of the ``with`` block. Raises OSError.

        In-memory rows are not included. If the whole shard is removed, the files are deleted regardless, and reading
        them raises FileNotFoundError.
        """
        state = self._current_state()
        state.load()
        state.quarantine_missing()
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
            # Read the tombstones after the segments, so that every tombstone that applies to them is included.
            yield PinnedFiles(files, state.tombstones.without_files())
        finally:
            state.unpin(segments)

    def on_disk(self) -> list[ListedFile]:
        """List the segment files in the order of their paths, without loading the shard. Raises OSError.

        Files that have disappeared are treated like corrupt ones.
        """
        self._manifest.recheck()
        return self._manifest.current().files

    def verify(self) -> None:
        """Read all segment files from disk, and quarantine the corrupt ones. Raises OSError or ShardUnavailable."""
        for file in self.on_disk():
            deque(self.verify_in_steps(file), maxlen=0)

    def verify_unless_recent(self, max_age_s: float) -> Iterator[int]:
        """Do the work of ``verify`` in steps, omitting the files that this method or ``adopt`` has checked recently."""
        root, verified_s = self._current_state().directory.path, self._current_state().generations.verified_s
        for file in self.on_disk():
            if time.monotonic() - verified_s.get(root / file.path, -math.inf) > max_age_s:
                yield from self.verify_in_steps(file)
                verified_s[root / file.path] = time.monotonic()

    def verify_in_steps(self, file: ListedFile, on_corrupt: Callable[[], None] = lambda: None) -> Iterator[int]:
        """Do the work of ``verify`` for one file, yielding the number of bytes after each row group.

        The file is not pinned, because a file that a compaction or a delete removes needs no check.
        """
        path = self._current_state().directory.path / file.path
        with contextlib.suppress(FileNotFoundError):
            try:
                yield from verify_shared(path) if file.is_shared else verify_segment(path)
            except CorruptData as error:
                with self._current_state().files_lock:
                    if file in self.on_disk():
                        self._current_state().quarantine_file(path, error)
                        on_corrupt()

    def adopt(self, measurement: str, path: Path, ranges: TimeRanges, sums: FileSums | None = None) -> None:
        """Move a segment file written by another replica into this shard.

        ``path`` must be on the same file system as the shard. The rows are treated like local rows: versions resolve
        conflicts and tombstones apply. The move is durable on return, and after a crash the file is either at ``path``
        or in the shard.

        The file's row digest is cached for the time ranges ``ranges``. Computing it reads the whole file, unless the
        caller passes ``sums`` and has verified that they belong to an identical file.

        Raises CorruptData if the file is corrupt or belongs to another measurement, ShardUnavailable if the shard was
        removed, or OSError. After an error, the file remains at ``path``.
        """
        if not measurement:
            self._adopt_shared(path)
            return
        checked = _check_file(path, measurement, ranges, sums if sums is not None and sums.ranges == ranges else None)
        self._adopt_dedicated(measurement, path, ranges, checked)

    def adopt_returned(self, path: Path) -> None:
        """Add a segment that is in its place in the shard's directory, unless the shard knows it. Raises as ``adopt``.

        The file gets a new number, because a compaction may have covered its old number.
        """
        is_shared = path.parent.name == SHARED_DIR
        deque(verify_shared(path) if is_shared else verify_segment(path), maxlen=0)
        with self._current_state().merge_lock, self._locked_state() as state:
            if path in state.generations.withdrawn() or any(file.path == path for file in state.files()):
                return
            if is_shared:
                self._adopt_shared(path)
            else:
                with contextlib.closing(Segment(path, 0, 0)) as segment:
                    self._adopt_dedicated(segment.measurement, path, None, None)

    def _adopt_dedicated(
        self, measurement: str, path: Path, ranges: TimeRanges | None, checked: BlockSums | None
    ) -> None:
        with self._locked_state() as state:
            with state.lock:
                known = state.measurement(measurement)
                number = known.allocate_segment_number()
            with contextlib.closing(Segment(path, number, number)) as arrived:
                erased = state.tombstones.erased.get(measurement)
                if erased is not None and arrived.newest_version() < erased:
                    # All rows of the file are deleted, so its field types must not be registered either.
                    path.unlink(missing_ok=True)
                    return
                # Update the tombstones before the move: a crash in between only leaves a stale file number, which
                # startup drops.
                state.tombstones.add_file((number, number), [arrived])
            state.directory.create()
            durable_files.make_dirs(known.directory)
            segment = self._move_in(path, known.directory / segment_name(number, number), number, state.directory.open)
            with state.lock:
                # Look up the measurement again: a concurrent delete may have replaced the object.
                known = state.measurement(measurement)
                known.add(segment)
                state.is_numbered = False
                known.ranges = ranges or known.ranges
                if checked is not None and known.is_fully_visible(segment, state.tombstones.of(measurement)):
                    known.sums[segment] = checked
                state.mark_changed(known)

    def _adopt_shared(self, path: Path) -> None:
        """Verify a shared segment by reading it in full, and move it into this shard (see ``adopt``)."""
        with self._locked_state() as state:
            with contextlib.closing(SharedSegment(path, 0, 0)) as arrived:
                arrived.number_columns(lambda table: number_columns(table, state.catalog))
                deque(arrived.read_groups(keep=False), maxlen=0)
            number = state.next_shared_number()
            deleted_from = {one.measurement for one in state.tombstones.all}
            found = [SharedRows.find(arrived, name, state.catalog.fields) for name in deleted_from]
            state.tombstones.add_file(SHARED_NUMBERS, [rows for rows in found if rows is not None])
            state.directory.create()
            directory = state.directory.path / SHARED_DIR
            durable_files.make_dirs(directory)
            file = self._move_in(path, directory / segment_name(number, number), number, state.directory.open_shared)
            with state.lock:
                state.add_shared(file)
                state.mark_fields_changed(file.fields)
            state.update_meter()

    def _move_in(self, path: Path, target: Path, number: int, open_file: Callable[[Path, int, int], _File]) -> _File:
        with path.open("rb") as file:
            os.fsync(file.fileno())
        path.rename(target)
        try:
            durable_files.fsync_dir(target.parent)
            self._current_state().generations.verified_s[target] = time.monotonic()
            return open_file(target, number, number)
        except BaseException:
            # A file that the shard does not track would resurrect deleted rows after a restart.
            with contextlib.suppress(OSError):
                target.rename(path)
            raise


def _check_file(path: Path, measurement: str, ranges: TimeRanges, sums: FileSums | None) -> BlockSums | None:
    """Verify a segment file and return its row digest. Raises CorruptData or OSError.

    If ``sums`` is given, only the footer and run table are read. Returns None if the series keys cannot be determined
    without the series index.
    """
    with contextlib.closing(Segment(path, 0, 0)) as segment:
        if segment.measurement != measurement:
            raise CorruptData(f"segment {path} belongs to measurement {segment.measurement!r}, not {measurement!r}")
        tags = segment.read_tags()
        if sums is not None:
            return BlockSums((ranges, ()), sums.grid, sums.file_digest)
        # Hash the file before reading its rows, so that the read detects any corruption that occurs in between.
        file_digest = digest_of_file(path)
        hashes, groups = hashes_of_columns(measurement, tags, len(segment.run_starts)), segment.read_groups()
        if hashes is None:
            deque(groups, maxlen=0)
            return None
        grid = Grid.of(measurement, cell_sums(hashes, ranges, groups))
        return BlockSums((ranges, ()), grid, file_digest)
