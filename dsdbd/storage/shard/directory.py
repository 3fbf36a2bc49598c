"""Manages a shard's directory: loads segments at startup, writes new segments and quarantines corrupt ones."""

from __future__ import annotations

import contextlib
import errno
import math
import os
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Protocol, TypeVar

import msgspec

from dsdbd.errors import CorruptData
from dsdbd.limits import MIN_RAFT_FREE_BYTES
from dsdbd.model.columns import Int64s
from dsdbd.model.scan import SeriesSet
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.bad_sectors import is_unreadable
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import Tombstone, decode_tombstone_file, encode_tombstones
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.catalog.series_memory import SeriesMemory
from dsdbd.storage.leftovers import Leftovers
from dsdbd.storage.manifest.listing import SHARED_DIR
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE
from dsdbd.storage.measurement.column_names import name_columns, number_columns
from dsdbd.storage.path_names import escape_name, folded, ignores_case, measurement_directory
from dsdbd.storage.problems import (
    CORRUPT_DIR,
    MISSING_SUFFIX,
    Quarantined,
    may_exist,
    quarantine_path_for,
    quarantined_in,
    state_path,
)
from dsdbd.storage.quarantine import PLACEHOLDER, Quarantine
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.file_name import parse_segment_name, segment_name, superseded
from dsdbd.storage.segment.format import FIRST_FORMAT, FORMAT, SegmentLayout
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment, write_shared_segment
from dsdbd.storage.segment.writer import write_segment
from dsdbd.storage.settings import ShardKey, StoreSettings
from dsdbd.storage.shard.change_feed import ChangeFeed
from dsdbd.storage.shard.generations import FileRef, ShardContents
from dsdbd.storage.shard.host_links import update_link
from dsdbd.storage.shard.roster import Roster
from dsdbd.storage.unreachable import Unreachable, UnreachableShards, check_missing_shard, subdirectories
from dsdbd.storage.wal.checkpoint import remove_checkpoint
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.free_space import reserve_of, space_of

_File = TypeVar("_File", Segment, SharedSegment)
SHARD_INFO_FILE = "shard.json"
TOMBSTONES_FILE = "tombstones.json"
_SEPARATION_FILE = "separation+pending"
"""An empty file that dates the oldest rows of large measurements in shared segments.

No measurement's directory has this name, because a plus sign would be escaped.
"""
SEPARATION_DELAY_S = 6 * 3600.0
"""The time for which rows of large measurements may remain in shared segments."""
_FREE_SPACE_PER_FILE_SIZE = 8
"""Lets a small segment use reserved disk space, if this multiple of the file's size remains free."""


class ShardInfo(msgspec.Struct):
    """The contents of shard.json. It records the full names, because directory names may be truncated."""

    format: int
    database: str
    policy: str
    shard_id: int


def remove_empty_parents(directory: Path, root: Path) -> None:
    """Remove the empty parent directories of a removed shard, up to but excluding ``root``. Raises OSError.

    A concurrent flush may lose its directory as a result, in which case the flush is retried.
    """
    for parent in directory.parents:
        if parent == root:
            return
        try:
            parent.rmdir()
        except OSError:
            return
        durable_files.fsync_dir(parent.parent)


@contextlib.contextmanager
def removed_on_failure(path: Path) -> Iterator[None]:
    """Delete the segment file at ``path`` if the ``with`` block raises, even after the file was renamed.

    Tombstones do not reference a file that was never added to the shard, so the file would resurrect deleted rows after
    a restart.
    """
    try:
        yield
    except BaseException:
        with contextlib.suppress(OSError):
            path.unlink(missing_ok=True)
        raise


def _open_all(
    files: Iterable[FileRef],
    open_file: Callable[[Path, int, int], _File],
    on_corruption: Callable[[Path, CorruptData], None],
) -> list[_File]:
    opened = []
    for file in files:
        try:
            opened.append(open_file(*file))
        except CorruptData as error:
            on_corruption(file.path, error)
    return opened


class ShardResources(msgspec.Struct, frozen=True):
    """The settings, cache and callbacks that all shards of a store share.

    Attributes:
        on_problem: Called with a message for the operator.
        on_damaged: Called with the ID of a shard that has lost rows to a corrupt file.
        file_format: Returns the format for new segments, which is an older one while older nodes may receive them.
        catalog_if_small: Maps the ID of a cold shard that is being loaded to a catalog, if it becomes resident.
    """

    settings: StoreSettings
    cache: ColumnCache
    on_problem: Callable[[str], None]
    on_damaged: Callable[[int], None] = lambda _: None
    file_format: Callable[[], int] = lambda: FORMAT
    series_memory: SeriesMemory | None = None
    quarantine: Quarantine = msgspec.field(default_factory=Quarantine)
    manifest_cache: SizedCache = msgspec.field(default_factory=SizedCache)
    changes: ChangeFeed = msgspec.field(default_factory=ChangeFeed)
    catalog_if_small: Callable[[int], SeriesCatalog | None] = lambda _: None
    roster: Roster | None = None
    unreachable: UnreachableShards = msgspec.field(default_factory=UnreachableShards)
    leftovers: Leftovers = msgspec.field(default_factory=Leftovers)


class CorruptionListener(Protocol):
    """The shard that a directory informs about its corrupt files."""

    def exclude_corrupt(self, path: Path) -> None:
        """Record the gap that a corrupt file leaves, before the file is moved."""

    def report_corruption(self, path: Path, problem: str) -> None:
        """Report a corrupt file, after the attempt to move it."""


class ShardDirectory:
    """Manages the files of one shard under ``path``.

    ``catalog`` assigns the column IDs of shared segments.
    """

    def __init__(
        self,
        key: ShardKey,
        path: Path,
        resources: ShardResources,
        listener: CorruptionListener,
        catalog: SeriesCatalog,
    ) -> None:
        self.path = path
        self._key = key
        self._resources = resources
        self._listener = listener
        self._catalog = catalog

    def use_catalog(self, catalog: SeriesCatalog) -> None:
        """Change the catalog for the shared segments that are opened from now on."""
        self._catalog = catalog

    def check_available(self) -> None:
        """Raise Unreachable if the shard is unavailable until the next startup. Does not access the disk."""
        if cause := self._resources.unreachable.cause(self._key.shard_id, self.path):
            raise Unreachable(cause.path, cause.problem)

    @contextlib.contextmanager
    def reaching(self, *, needs_directory: bool = True) -> Iterator[None]:
        """Raise Unreachable if the directory cannot be used, and report that error if the ``with`` block raises it.

        A caller that knows the shard's files, and so can record their loss, may not need the directory to exist.
        """
        shard_id, roster = self._key.shard_id, self._resources.roster
        self.check_available()
        try:
            # The file is checked first, because a dropped shard leaves the roster before it loses its files.
            if roster is not None and not may_exist(self.path / SHARD_INFO_FILE) and shard_id in roster.stored:
                check_missing_shard(self.path)
                if needs_directory and not may_exist(self.path):
                    raise Unreachable(self.path, "has disappeared; put it back or mount its disk, and restart the node")
            yield
        except Unreachable as error:
            self._resources.on_problem(error.report)
            raise

    # --- segments

    def load(self) -> list[Segment]:
        """Open every segment, quarantining corrupt files. Raises OSError."""
        segments: list[Segment] = []
        with self.reaching():
            names = subdirectories(self.path)
        for name in names:
            if name == CORRUPT_DIR:
                self.report_quarantined(self.path)
            elif name != SHARED_DIR and not name.endswith(durable_files.TEMPORARY_SUFFIX):
                segments += self._load_files(self.path / name, self.open)
        return list(map(self._in_own_directory, segments)) if ignores_case(self.path) else segments

    def _in_own_directory(self, segment: Segment) -> Segment:
        """Move a segment that an earlier release wrote to the directory of a measurement with a similar name.

        The next file of that measurement could otherwise replace it. Raises OSError.
        """
        own, found = escape_name(segment.measurement), segment.path.parent
        if found.name == own or folded(found.name) != folded(own):
            return segment
        target = measurement_directory(self.path, own) / segment.path.name
        if target.exists():
            return segment
        segment.close()
        durable_files.make_dirs(target.parent)
        segment.path.rename(target)
        durable_files.fsync_dir(target.parent)
        durable_files.fsync_dir(found)
        return self.open(target, segment.low, segment.high)

    def load_shared(self) -> list[SharedSegment]:
        """Open every shared segment, quarantining corrupt files. Raises OSError."""
        return self._load_files(self.path / SHARED_DIR, self.open_shared, self._open_shared_lazily)

    def reopen(
        self, files: ShardContents, on_corruption: Callable[[Path, CorruptData], None]
    ) -> tuple[list[Segment], list[SharedSegment]]:
        """Reopen previously loaded files, calling ``on_corruption`` for each corrupt one. Raises OSError."""
        segments = _open_all(files.segments, self.open, on_corruption)
        return segments, _open_all(files.shared, self._open_shared_lazily, on_corruption)

    def _load_files(
        self,
        directory: Path,
        open_file: Callable[[Path, int, int], _File],
        open_alone: Callable[[Path, int, int], _File] | None = None,
    ) -> list[_File]:
        """Open the segments in a directory, oldest first, and delete files left over from a crash.

        If given, ``open_alone`` is a cheaper function for opening a directory's only file, which cannot supersede
        another.
        """
        try:
            paths = list(directory.iterdir())
        except FileNotFoundError:
            return []
        for path in paths:
            if path.name.endswith(durable_files.TEMPORARY_SUFFIX):
                path.unlink(missing_ok=True)
            elif path.name == CORRUPT_DIR:
                self.report_quarantined(directory)
        files = {numbers: path for path in paths if (numbers := parse_segment_name(path.name)) is not None}
        if len(files) == 1 and open_alone is not None:
            open_file = open_alone
        opened = _open_all([FileRef(path, *numbers) for numbers, path in files.items()], open_file, self.quarantine)
        segments = {(segment.low, segment.high): segment for segment in opened}
        # Delete a compaction's inputs only after its output has been opened successfully.
        for numbers in superseded(segments):
            segment = segments.pop(numbers)
            segment.close()
            # A file that the operator has put back was no input, although a compaction has covered its number.
            if not any(
                (directory / CORRUPT_DIR / f"{segment.path.name}{end}").exists() for end in ("", MISSING_SUFFIX)
            ):
                segment.path.unlink(missing_ok=True)
        return [segments[numbers] for numbers in sorted(segments)]

    def report_quarantined(self, directory: Path) -> None:
        """Report files that were quarantined earlier, without counting them as new corruption."""
        for problem in quarantined_in(directory, self._key.shard_id):
            if problem.path in self._resources.quarantine.files:
                continue
            self._resources.on_problem(problem)
            if self._resources.quarantine.add(problem.path, self._key.shard_id):
                self._resources.on_damaged(self._key.shard_id)

    def inherit_gap(self, scope: str) -> None:
        """Durably record that the shard was copied from a replica with a gap. Raises OSError or CorruptData."""
        if scope in ("", ".", "..") or "/" in scope:
            raise CorruptData(f"{scope!r} is not the name of a measurement's directory")
        self.create()
        path = measurement_directory(self.path, scope) / CORRUPT_DIR / PLACEHOLDER
        durable_files.make_dirs(path.parent)
        state_path(path).unlink(missing_ok=True)
        durable_files.write_atomic(path, b"")
        self._resources.quarantine.add(path, self._key.shard_id)

    def file_sizes(self) -> list[int]:
        """Return the sizes of the segment files without opening them. Raises OSError."""
        sizes: list[int] = []
        if self._resources.unreachable.cause(self._key.shard_id, self.path):
            return sizes
        for path in self.path.glob("*/*.parquet"):
            if parse_segment_name(path.name) is not None:
                # The shard may be dropped concurrently.
                with contextlib.suppress(FileNotFoundError):
                    sizes.append(path.stat().st_size)
        return sizes

    def open(self, path: Path, low: int, high: int) -> Segment:
        """Open a segment file. Raises CorruptData, OSError."""
        return Segment(path, low, high, self._resources.cache)

    def open_shared(self, path: Path, low: int, high: int, columns: Int64s | None = None) -> SharedSegment:
        """Open a shared segment, whose column IDs may be known, and read its footer. Raises CorruptData or OSError."""
        segment = self._open_shared_lazily(path, low, high, columns)
        segment.group_starts()
        return segment

    def _open_shared_lazily(self, path: Path, low: int, high: int, columns: Int64s | None = None) -> SharedSegment:
        """Open a shared segment, deferring the Parquet footer until the first read."""
        segment = SharedSegment(path, low, high, self._resources.cache)
        segment.number_columns(lambda table: number_columns(table, self._catalog, columns))
        return segment

    @property
    def max_shared_values(self) -> int:
        """The maximum number of values that a measurement can have and still be stored in a shared segment.

        The limit is 0 while files may be sent to nodes that cannot read shared segments.
        """
        return self._resources.settings.shared_values if self._resources.file_format() > FIRST_FORMAT else 0

    def write_shared(self, portions: Iterable[ValueTable], low: int, high: int) -> SharedSegment:
        """Durably write a shared segment that replaces the shared segments numbered ``low`` and higher.

        ``portions`` must yield the values in file order. Raises OSError, and propagates any exception from
        ``portions``.
        """
        directory = self.path / SHARED_DIR
        if not directory.is_dir():
            self.create()
            durable_files.make_dirs(directory)
        path = directory / segment_name(low, high)
        with removed_on_failure(path):
            return self.open_shared(path, low, high, self._write_shared(path, portions))

    @contextlib.contextmanager
    def staged_shared(
        self, portions: Iterable[ValueTable], low: int, high: int
    ) -> Iterator[Callable[[], SharedSegment]]:
        """Write a shared segment under a temporary name, and yield a function that durably renames and opens it.

        The file is removed if that function is not called. The directory must exist. Raises as ``write_shared`` does.
        """
        path = self.path / SHARED_DIR / segment_name(low, high)
        staged = path.with_name(path.name + durable_files.TEMPORARY_SUFFIX)

        def publish() -> SharedSegment:
            with removed_on_failure(path):
                staged.rename(path)
                durable_files.fsync_dir(path.parent)
                return self.open_shared(path, low, high, columns)

        try:
            columns = self._write_shared(staged, portions)
            yield publish
        finally:
            with contextlib.suppress(OSError):
                staged.unlink()

    def _write_shared(self, path: Path, portions: Iterable[ValueTable]) -> Int64s:
        columns = write_shared_segment(path, portions, lambda some: name_columns(some, self._catalog))
        self._check_space(path)
        return columns

    def separation_due_s(self) -> float:
        """Return the Unix time by which large measurements must leave the shared segments, or infinity."""
        try:
            return (self.path / _SEPARATION_FILE).stat().st_mtime + SEPARATION_DELAY_S
        except OSError:
            return math.inf

    def schedule_separation(self, since_s: float | None = None) -> None:
        """Durably record that shared segments hold rows of large measurements. Raises OSError.

        An earlier deadline is kept, unless ``since_s`` gives the Unix time at which the oldest such row was flushed.
        """
        path = self.path / _SEPARATION_FILE
        if not path.exists():
            self.create()
            durable_files.write_atomic(path, b"")
        if since_s is not None:
            os.utime(path, (since_s, since_s))

    def advance_separation(self) -> None:
        """Make a pending separation due now. Raises OSError."""
        since_s = time.time() - SEPARATION_DELAY_S - 1
        with contextlib.suppress(FileNotFoundError):
            os.utime(self.path / _SEPARATION_FILE, (since_s, since_s))

    def cancel_separation(self) -> None:
        """Record that no shared segment holds rows of a large measurement. Raises OSError."""
        if self.separation_due_s() < math.inf:
            (self.path / _SEPARATION_FILE).unlink(missing_ok=True)

    def _check_space(self, path: Path) -> None:
        """Raise OSError if a new segment file leaves too little free disk space for deletes to succeed.

        The rows then remain in the WAL. A small file may use more of the disk reserve, because its unflushed rows would
        otherwise prevent the removal of WAL files that are full of dropped rows.
        """
        space = space_of(path)
        needed = reserve_of(space.total, self._resources.settings.reserve_bytes) // 2
        if space.free < min(needed, 2 * MIN_RAFT_FREE_BYTES + _FREE_SPACE_PER_FILE_SIZE * path.stat().st_size):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(path))

    def open_numbered(self, path: Path, runs: Int64s) -> Segment:
        """Open a newly written segment, taking the IDs of its series from ``runs`` instead of looking them up."""
        numbers = parse_segment_name(path.name)
        assert numbers is not None, "the file must have a segment name"
        segment = self.open(path, *numbers)
        segment.number_series(runs)
        return segment

    def layout(self, fields: Collection[str]) -> SegmentLayout:
        """Return the file format and column naming for a new segment, given all field keys of its measurement."""
        return SegmentLayout(self._resources.file_format(), fields, self._resources.settings.row_group_bytes)

    def write(
        self, directory: Path, order: Int64s, series: SeriesSet, rows: Rows, number: int, fields: Collection[str]
    ) -> Segment:
        """Durably write sorted, deduplicated rows as segment ``number``. Raises OSError.

        ``rows.series`` holds positions in ``series``, and ``order`` maps those positions to series IDs. ``fields``
        lists all field keys of the measurement.
        """
        if not directory.is_dir():
            self.create()
            durable_files.make_dirs(directory)
        path = directory / segment_name(number, number)
        with removed_on_failure(path):
            runs = write_segment(path, series, rows, self.layout(fields))
            self._check_space(path)
            return self.open_numbered(path, order[runs])

    def quarantine(self, path: Path, error: CorruptData) -> None:
        """Move a corrupt file to the adjacent ``corrupt/`` directory and report the problem.

        An empty file takes the place of a file that has disappeared.
        """
        quarantine_path = path.parent / CORRUPT_DIR / path.name
        quarantine = self._resources.quarantine
        self._listener.exclude_corrupt(path)
        try:
            source, outcome = path, "the file is kept in quarantine"
            if not os.path.lexists(path):
                source, outcome = path.with_name(path.name + MISSING_SUFFIX), "the loss is recorded"
                path.parent.mkdir(0o750, exist_ok=True)  # This must not recreate a dropped shard.
                durable_files.fsync_dir(self.path)
                durable_files.write_atomic(source, b"")
            quarantine_path = quarantine_path_for(source)
            # Invalidate the checkpoint first: the WAL may still hold the file's rows, so the next startup must replay
            # it in full.
            remove_checkpoint(self.path)
            durable_files.make_dirs(quarantine_path.parent)
            source.rename(quarantine_path)
            quarantine.add(quarantine_path, self._key.shard_id)
            quarantine.forget(path)
            durable_files.fsync_dir(quarantine_path.parent)
            durable_files.fsync_dir(path.parent)
            message = (
                f"{error.message}; {outcome} as {quarantine_path}; "
                "anti-entropy repair will restore any "
                f"of its rows that other replicas of shard {self._key.shard_id} have"
            )
            self._listener.report_corruption(path, Quarantined(message, quarantine_path, self._key.shard_id))
        except OSError as failure:
            message = f"{error.message}; the file could not be moved to {quarantine_path}: {failure}"
            self._listener.report_corruption(path, message)

    # --- tombstones and shard.json

    def load_tombstones(self) -> tuple[Tombstone, ...]:
        """Read the shard's tombstones. Raises OSError.

        A corrupt tombstone file is quarantined, in which case deleted rows may reappear.
        """
        path = self.path / TOMBSTONES_FILE
        try:
            with self.reaching():
                return decode_tombstone_file(path.read_bytes())
        except FileNotFoundError:
            return ()
        except (CorruptData, OSError) as error:
            if isinstance(error, OSError) and not is_unreadable(error):
                raise
            self.quarantine(path, CorruptData(f"tombstone file {path} cannot be read: {error}"))
            return ()

    def encoded_tombstones(self) -> bytes:
        """Return the contents of the tombstone file, which are empty if it does not exist. Raises OSError."""
        try:
            return (self.path / TOMBSTONES_FILE).read_bytes()
        except FileNotFoundError:
            return b""

    def store_tombstones(self, tombstones: Sequence[Tombstone]) -> None:
        """Atomically replace the tombstone file. Raises OSError."""
        self.create()
        durable_files.write_atomic(self.path / TOMBSTONES_FILE, encode_tombstones(tombstones))

    def outdate_manifest(self) -> None:
        """Durably make shard.json at least as new as the manifest, even if the clock was set back. Raises OSError."""
        written_ns = (self.path / MANIFEST_FILE).stat().st_mtime_ns
        with (self.path / SHARD_INFO_FILE).open("rb") as file:
            os.utime(file.fileno())
            if os.fstat(file.fileno()).st_mtime_ns < written_ns:
                os.utime(file.fileno(), ns=(written_ns, written_ns))
            os.fsync(file.fileno())

    def append_tombstones(self, tombstones: Sequence[Tombstone]) -> None:
        """Durably append tombstones to the existing tombstone file. Raises OSError.

        A failure may leave a partial line, so the next write after a failure must use ``store_tombstones``.
        """
        with (self.path / TOMBSTONES_FILE).open("ab") as file:
            file.write(b"\n" + encode_tombstones(tombstones) + b"\n")
            file.flush()
            os.fsync(file.fileno())

    def create(self) -> None:
        """Create the shard directory and its shard.json if they do not exist. Raises OSError."""
        with self.reaching(needs_directory=False):
            durable_files.make_dirs(self.path)
        path = self.path / SHARD_INFO_FILE
        if not path.exists():
            info = ShardInfo(1, self._key.database, self._key.policy, self._key.shard_id)
            durable_files.write_atomic(path, msgspec.json.encode(info))
            with contextlib.suppress(OSError):
                # File times are coarse, and the first manifest must be newer (see ``outdate_manifest``).
                os.utime(path, (path.stat().st_ctime - 2,) * 2)
            if self._resources.roster is not None:
                self._resources.roster.add(self._key.shard_id, path)
        update_link(self.path)

    def remove(self) -> None:
        """Durably take the directory out of use, and delete it now or later. Raises OSError."""
        self._resources.leftovers.remove(self.path)

    def unlist(self) -> None:
        """Durably record that the directory is about to be removed on purpose. Raises OSError."""
        if self._resources.roster is not None:
            self._resources.roster.remove(self._key.shard_id)
