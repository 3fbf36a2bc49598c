"""Directory of a shard on disk: finds its segments at start, writes new ones, quarantines damaged ones."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import TypeVar

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.errors import CorruptData
from dsdbd.limits import MIN_RAFT_FREE_BYTES
from dsdbd.model.columns import Int64s
from dsdbd.model.scan import SeriesSet
from dsdbd.storage.bad_sectors import is_unreadable
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import Tombstone, decode_tombstone_file, encode_tombstones
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.catalog.series_memory import SeriesMemory
from dsdbd.storage.measurement.column_names import name_columns, number_columns
from dsdbd.storage.path_names import escape_name
from dsdbd.storage.problems import CORRUPT_DIR, FileProblem, Quarantined, quarantined_in
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.file_name import parse_segment_name, segment_name, superseded
from dsdbd.storage.segment.format import FIRST_FORMAT, FORMAT, SegmentLayout
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment, write_shared_segment
from dsdbd.storage.segment.writer import write_segment
from dsdbd.storage.settings import ShardKey, StoreSettings
from dsdbd.storage.shard.generations import FileRef
from dsdbd.storage.wal.checkpoint import remove_checkpoint
from dsdbd.system import durable_files
from dsdbd.system.free_space import reserve_of, space_of

_File = TypeVar("_File", Segment, SharedSegment)
SHARD_INFO_FILE = "shard.json"
SHARED_DIR = escape_name("")
"""Directory of the shared segments: no measurement has an empty name. In lists of files that name stands for them."""
TOMBSTONES_FILE = "tombstones.json"
_SMALL_FILE_FACTOR = 8
"""A new segment counts as small if the disk has room for this many more of its size."""


class ShardInfo(msgspec.Struct):
    """Content of shard.json: the whole names, which may be cut in the names of the directories."""

    format: int
    database: str
    policy: str
    shard_id: int


def _subdirectories(directory: Path) -> list[str]:
    """Names of the directories in another one, sorted; none where that is missing."""
    try:
        with os.scandir(directory) as entries:
            return sorted(entry.name for entry in entries if entry.is_dir())
    except FileNotFoundError:
        return []


def find_shards(
    data_dir: Path, directory_of: Callable[[ShardKey], Path], report: Callable[[str], None]
) -> Iterator[tuple[ShardKey, Path]]:
    """Every shard under ``data_dir``; ``report`` gets a sentence for each that is not served. Raises OSError."""
    seen: set[int] = set()
    for directory in sorted(path for path in data_dir.glob("*/*/*") if path.is_dir()):
        if directory.name.endswith(durable_files.TEMPORARY_SUFFIX):
            # A removal that a crash interrupted.
            durable_files.remove_tree(directory)
        elif directory.name.isdecimal():
            key = _read_info(directory, report)
            if key is None:
                continue
            if key.shard_id in seen or directory_of(key) != directory:
                message = f"shard directory {directory} says it is shard {key.shard_id} of {key.database!r}; ignored"
                report(FileProblem(message, directory))
                continue
            seen.add(key.shard_id)
            yield key, directory


def _read_info(directory: Path, report: Callable[[str], None]) -> ShardKey | None:
    path = directory / SHARD_INFO_FILE
    try:
        info = decode_json(path.read_bytes(), ShardInfo)
    except FileNotFoundError:
        # A crash before the first segment: nothing but empty directories.
        if any(directory.rglob("*.parquet")):
            message = f"shard directory {directory} lacks {SHARD_INFO_FILE}; its points are not served"
            report(FileProblem(message, directory))
        return None
    except (msgspec.MsgspecError, UnicodeDecodeError, OSError) as error:
        if isinstance(error, OSError) and not is_unreadable(error):
            raise
        report(FileProblem(f"{path} cannot be read: {error}; the points in {directory} are not served", directory))
        return None
    return ShardKey(info.database, info.policy, info.shard_id)


def remove_empty_parents(directory: Path, root: Path) -> None:
    """Remove the directories below ``root`` that a removed shard left empty. Raises OSError.

    A segment that is written below one of them at this instant may miss its directory; its flush is tried again.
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
    """Remove a segment file when writing it or adding it to the shard fails, which may be after its rename.

    Tombstones do not list a file that was never added, so it would bring deleted rows back at a later start.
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
    on_damage: Callable[[Path, CorruptData], None],
) -> list[_File]:
    opened = []
    for file in files:
        try:
            opened.append(open_file(*file))
        except CorruptData as error:
            on_damage(file.path, error)
    return opened


class ShardResources(msgspec.Struct, frozen=True):
    """Settings, cache and callbacks that all shards of a store share.

    ``on_problem`` gets a sentence for the operator, ``on_damaged`` the id of a shard that has lost rows to a damaged
    file. ``file_format`` gives that of new segments: an earlier one while nodes that read no other may get the files.
    ``is_listing`` returns whether a SHOW statement is reading shards.
    """

    settings: StoreSettings
    cache: ColumnCache
    on_problem: Callable[[str], None]
    on_damaged: Callable[[int], None] = lambda _: None
    file_format: Callable[[], int] = lambda: FORMAT
    series_memory: SeriesMemory | None = None
    is_listing: Callable[[], bool] = lambda: False


class ShardDirectory:
    """Files of one shard under ``path``; ``report`` gets a sentence when one is damaged.

    ``catalog``: numbers the columns of shared segments.
    """

    def __init__(
        self,
        key: ShardKey,
        path: Path,
        resources: ShardResources,
        report: Callable[[str], None],
        catalog: SeriesCatalog,
    ) -> None:
        self.path = path
        self._key = key
        self._resources = resources
        self._report = report
        self._catalog = catalog

    # --- segments

    def load(self) -> list[Segment]:
        """Open every segment; damaged files are quarantined. Raises OSError."""
        segments: list[Segment] = []
        for name in _subdirectories(self.path):
            if name == CORRUPT_DIR:
                self._report_quarantined(self.path)
            elif name != SHARED_DIR and not name.endswith(durable_files.TEMPORARY_SUFFIX):
                segments += self._load_files(self.path / name, self.open)
        return segments

    def load_shared(self) -> list[SharedSegment]:
        """Open every shared segment; damaged files are quarantined. Raises OSError."""
        return self._load_files(self.path / SHARED_DIR, self.open_shared, self._open_alone)

    def reopen(self, files: Iterable[FileRef], on_damage: Callable[[Path, CorruptData], None]) -> list[Segment]:
        """Open segments that were open before. Raises OSError."""
        return _open_all(files, self.open, on_damage)

    def reopen_shared(
        self, files: Iterable[FileRef], on_damage: Callable[[Path, CorruptData], None]
    ) -> list[SharedSegment]:
        """Open shared segments that were open before. Raises OSError."""
        return _open_all(files, self._open_alone, on_damage)

    def _load_files(
        self,
        directory: Path,
        open_file: Callable[[Path, int, int], _File],
        open_alone: Callable[[Path, int, int], _File] | None = None,
    ) -> list[_File]:
        """Segments of one directory, oldest first; removes what a crash left unfinished.

        ``open_alone``: opens a file that replaces no other.
        """
        try:
            paths = list(directory.iterdir())
        except FileNotFoundError:
            return []
        for path in paths:
            if path.name.endswith(durable_files.TEMPORARY_SUFFIX):
                path.unlink(missing_ok=True)
            elif path.name == CORRUPT_DIR:
                self._report_quarantined(directory)
        files = {numbers: path for path in paths if (numbers := parse_segment_name(path.name)) is not None}
        if len(files) == 1 and open_alone is not None:
            open_file = open_alone
        opened = _open_all([FileRef(path, *numbers) for numbers, path in files.items()], open_file, self.quarantine)
        segments = {(segment.low, segment.high): segment for segment in opened}
        # After a merge the merged files go only once the new one has proved readable.
        for numbers in superseded(segments):
            segment = segments.pop(numbers)
            segment.close()
            segment.path.unlink(missing_ok=True)
        return [segments[numbers] for numbers in sorted(segments)]

    def _report_quarantined(self, directory: Path) -> None:
        """Report files that were quarantined before this start; they are not new damage."""
        for problem in quarantined_in(directory, self._key.shard_id):
            self._resources.on_problem(problem)

    def file_sizes(self) -> list[int]:
        """Sizes of the segment files, none of which is opened. Raises OSError."""
        sizes: list[int] = []
        for path in self.path.glob("*/*.parquet"):
            if parse_segment_name(path.name) is not None:
                # The shard may just be dropped.
                with contextlib.suppress(FileNotFoundError):
                    sizes.append(path.stat().st_size)
        return sizes

    def open(self, path: Path, low: int, high: int) -> Segment:
        """Open a segment file. Raises CorruptData, OSError."""
        return Segment(path, low, high, self._resources.cache)

    def open_shared(self, path: Path, low: int, high: int) -> SharedSegment:
        """Open a shared segment, which proves readable by that. Raises CorruptData, OSError."""
        segment = self._open_alone(path, low, high)
        segment.group_starts()
        return segment

    def _open_alone(self, path: Path, low: int, high: int) -> SharedSegment:
        """Open a shared segment without its footer, which its first reader needs."""
        segment = SharedSegment(path, low, high, self._resources.cache)
        segment.number_columns(lambda table: number_columns(table, self._catalog))
        return segment

    @property
    def most_shared_values(self) -> int:
        """With more values a measurement has files of its own; 0 while nodes may get files that know no shared ones."""
        return self._resources.settings.shared_values if self._resources.file_format() > FIRST_FORMAT else 0

    def write_shared(self, portions: Iterable[ValueTable], low: int, high: int) -> SharedSegment:
        """Write a shared segment, which replaces those with numbers from ``low``; durable on return.

        ``portions``: the values in the order of a file. Raises what making these raises, and OSError.
        """
        directory = self.path / SHARED_DIR
        if not directory.is_dir():
            self.create()
            durable_files.make_dirs(directory)
        path = directory / segment_name(low, high)
        with removed_on_failure(path):
            write_shared_segment(path, portions, lambda columns: name_columns(columns, self._catalog))
            self._check_space(path)
            return self.open_shared(path, low, high)

    def _check_space(self, path: Path) -> None:
        """Raise OSError if a new file leaves too little space: the WAL still has its rows, and deletes need the rest.

        A small file may use more of the reserve. Its rows would otherwise pin WAL files that are full of dropped rows.
        """
        space = space_of(path)
        needed = reserve_of(space.total, self._resources.settings.reserve_bytes) // 2
        if space.free < min(needed, 2 * MIN_RAFT_FREE_BYTES + _SMALL_FILE_FACTOR * path.stat().st_size):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(path))

    def open_numbered(self, path: Path, runs: Int64s) -> Segment:
        """Open a segment file that was just written; ``runs``: series number of each of its runs."""
        numbers = parse_segment_name(path.name)
        assert numbers is not None, "the file has the name of a segment"
        segment = self.open(path, *numbers)
        segment.number_series(runs)
        return segment

    def layout(self, fields: Collection[str]) -> SegmentLayout:
        """Layout of a new segment; ``fields``: all of the measurement."""
        return SegmentLayout(self._resources.file_format(), fields, self._resources.settings.row_group_bytes)

    def write(
        self, directory: Path, order: Int64s, series: SeriesSet, rows: Rows, number: int, fields: Collection[str]
    ) -> Segment:
        """Write sorted and folded rows as segment ``number``; durable on return. Raises OSError.

        ``rows.series`` are positions in ``series``, whose series numbers are ``order``. ``fields``: all of the
        measurement.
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
        """Move a damaged file to ``corrupt/`` beside it, and report it."""
        kept = path.parent / CORRUPT_DIR / path.name
        try:
            # First: the log may still hold rows of the file, so the next start must replay all of it.
            remove_checkpoint(self.path)
            durable_files.make_dirs(kept.parent)
            path.rename(kept)
            durable_files.fsync_dir(path.parent)
            message = (
                f"{error.message}; the file is kept as {kept}; repair brings back what other owners of shard "
                f"{self._key.shard_id} hold of its rows"
            )
            self._report(Quarantined(message, kept, self._key.shard_id))
        except OSError as failure:
            self._report(f"{error.message}; it could not be moved to {kept}: {failure}")

    # --- tombstones and shard.json

    def load_tombstones(self) -> tuple[Tombstone, ...]:
        """Read the shard's tombstones; raises OSError.

        A damaged file is quarantined, and deleted rows may show again.
        """
        path = self.path / TOMBSTONES_FILE
        try:
            return decode_tombstone_file(path.read_bytes())
        except FileNotFoundError:
            return ()
        except (CorruptData, OSError) as error:
            if isinstance(error, OSError) and not is_unreadable(error):
                raise
            self.quarantine(path, CorruptData(f"deletions in {path} cannot be read: {error}"))
            return ()

    def store_tombstones(self, tombstones: Sequence[Tombstone]) -> None:
        """Replace the file of tombstones; a crash leaves the old one or the new one. Raises OSError."""
        self.create()
        durable_files.write_atomic(self.path / TOMBSTONES_FILE, encode_tombstones(tombstones))

    def append_tombstones(self, tombstones: Sequence[Tombstone]) -> None:
        """Add tombstones to the file, which exists; durable on return. Raises OSError.

        After that, ``store_tombstones`` must be next: a part of a line may be left.
        """
        with (self.path / TOMBSTONES_FILE).open("ab") as file:
            file.write(b"\n" + encode_tombstones(tombstones) + b"\n")
            file.flush()
            os.fsync(file.fileno())

    def create(self) -> None:
        """Create the directory and its shard.json, where they are missing. Raises OSError."""
        durable_files.make_dirs(self.path)
        path = self.path / SHARD_INFO_FILE
        if not path.exists():
            info = ShardInfo(1, self._key.database, self._key.policy, self._key.shard_id)
            durable_files.write_atomic(path, msgspec.json.encode(info))
