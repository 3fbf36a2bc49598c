"""WAL files on disk: appending record groups, replaying them at startup and deleting old files.

A file is never synced again after a failed fsync, because the kernel may have dropped the unwritten pages and would
report success. The file is truncated to the last valid offset and never written again. Any WAL failure other than a
full disk is fatal to the store.
"""

from __future__ import annotations

import contextlib
import enum
import itertools
import os
import time
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from dsdbd.errors import DiskFull
from dsdbd.storage.bad_sectors import read_around_bad_sectors
from dsdbd.storage.problems import Quarantined, quarantine_path_for
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.wal.format import (
    HEADER_BYTES,
    SYNC_POINT_BYTES,
    CorruptionReport,
    Record,
    RecordKind,
    encode_header,
    encode_record,
    find_drops,
    read_records,
    shards_of_corrupt_records,
)
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.free_space import FULL_ERRNOS, inode_note, space_of

_SUFFIX = ".wal"


_STALL_THRESHOLD_S = 1.0
"""The duration above which a WAL append is reported as a problem, because it blocks all writes on the node."""
SPACE_CHECK_S = 1.0
"""Interval at which a full disk is checked for free space."""
_MIN_FREE_BYTES_TO_RESUME = 16 << 20
"""The free space at which a full disk is considered usable again."""


def is_disk_full(error: OSError) -> bool:
    """Return True if ``error`` indicates that disk space or the disk quota is exhausted."""
    return error.errno in FULL_ERRNOS


class Durability(enum.IntEnum):
    """What a record survives as soon as it has been appended. ``LogWriter.sync`` makes every record durable."""

    SYNCED = 0
    """A power failure."""
    WRITTEN = 1
    """A crash of the process."""
    EXPENDABLE = 2
    """Nothing. The record stays in memory until another record is written."""


class LogWriter:
    """Appends records to the newest WAL file. Only one thread may append.

    ``sequence`` is the number of the newest file. The first append after startup creates a new file.
    ``has_sync_points`` must be set if any append defers its sync.
    """

    def __init__(self, directory: Path, sequence: int, segment_bytes: int, *, has_sync_points: bool = False) -> None:
        self._sync_point = SYNC_POINT_BYTES if has_sync_points else b""
        self._held = b""
        """The encoded records of expendable appends, which follow the offset ``_good`` but are not written yet."""
        self._is_dirty = False
        self.directory = directory
        self.sequence = sequence
        self._segment_bytes = segment_bytes
        self._fd: int | None = None
        self._good = 0
        self._append_started_s: float | None = None
        self._longest_append_s = 0.0
        self.ends: list[int] = []
        """The end offset, in the newest WAL file, of each record written by the last ``append``."""
        self.full = ""
        """The disk-full error of the last append. Empty if that append succeeded or space has been freed since."""

    def append(self, records: list[Record], durability: Durability = Durability.SYNCED) -> int:
        """Append records and return the number of the WAL file that contains them.

        Raises DiskFull if space runs out, in which case nothing is stored. Any other OSError means that the WAL can no
        longer be trusted.
        """
        encoded = [encode_record(record) for record in records]
        sizes = [sum(map(len, buffers)) for buffers in encoded]
        self._append_started_s = started_s = time.monotonic()
        try:
            fd = self._writable()
            start = self._good + len(self._held)
            self._held = b"".join([self._held, *itertools.chain.from_iterable(encoded)])
            # A share reports a full disk only when it syncs, so a sync must succeed before others are deferred again.
            if self.full or durability is not Durability.EXPENDABLE:
                self._write(fd, syncs=bool(self.full) or durability is Durability.SYNCED or not self._sync_point)
        except DiskFull as error:
            self.full = error.message
            raise
        finally:
            self._append_started_s = None
        self._longest_append_s = max(self._longest_append_s, time.monotonic() - started_s)
        self.ends = list(itertools.accumulate(sizes, initial=start))[1:]
        self.full = ""
        return self.sequence

    @property
    def is_synced(self) -> bool:
        """Whether all appended records are on stable storage."""
        return not self._held and not self._is_dirty

    def sync(self) -> None:
        """Make all appended records durable. Raises DiskFull and OSError like ``append``."""
        if self._fd is not None and not self.is_synced:
            self.append([])

    def take_longest_append_s(self) -> float:
        """Return the duration of the longest append since the last call, including one in progress. Thread-safe."""
        started_s, longest_s, self._longest_append_s = self._append_started_s, self._longest_append_s, 0.0
        return longest_s if started_s is None else max(longest_s, time.monotonic() - started_s)

    def problems(self) -> list[str]:
        """Return messages about a full or unresponsive disk that is blocking writes. Thread-safe."""
        started_s = self._append_started_s
        waited_s = 0.0 if started_s is None else time.monotonic() - started_s
        found = [self.full] if self.full else []
        if waited_s > _STALL_THRESHOLD_S:
            found.append(
                f"the disk that holds {self.directory} has not responded for {waited_s:.0f}s; writes are blocked "
                "until it does"
            )
        return found

    def check_space(self) -> None:
        """Clear the disk-full state if space has been freed, without waiting for the next append."""
        with contextlib.suppress(OSError):
            has_bytes = self.full and space_of(self.directory).free >= _MIN_FREE_BYTES_TO_RESUME
            if has_bytes and not inode_note(self.directory):
                self.full = ""

    def _write(self, fd: int, *, syncs: bool) -> None:
        data, self._held, is_syncing = self._held, b"", False
        try:
            written = 0
            while written < len(data):
                written += os.pwrite(fd, memoryview(data)[written:], self._good + written)
            # A crash before this sync may persist any part of the group, which has not been acknowledged yet.
            if is_syncing := syncs:
                os.fdatasync(fd)
        except OSError as error:
            self._abandon(fd, may_sync=not is_syncing)
            if not is_disk_full(error):
                raise
            raise DiskFull(
                f"write-ahead log in {self.directory} is full; the points were not stored, and writes resume when "
                "space is freed"
            ) from error
        self._good += len(data)
        self._is_dirty = not syncs
        if syncs and self._sync_point:
            # If this fails, the next append overwrites the remains and reports the error.
            with contextlib.suppress(OSError):
                if os.pwrite(fd, self._sync_point, self._good) == len(self._sync_point):
                    self._good += len(self._sync_point)

    @property
    def fresh(self) -> bool:
        """Whether the newest WAL file was created by this writer and contains no records."""
        return self._good == HEADER_BYTES + len(self._sync_point) and not self._held

    def roll(self) -> None:
        """Rotate to a new file unless the current one is empty (``fresh``). Raises OSError or DiskFull."""
        if not self.fresh:
            self.close()
        self._writable()

    def _writable(self) -> int:
        """Return the file descriptor to append to, creating a new file if a rotation is due."""
        if self._fd is not None and self._good >= self._segment_bytes:
            self.close()
        if self._fd is not None:
            return self._fd
        sequence = self.sequence + 1
        path = self.directory / f"{sequence:08d}{_SUFFIX}"
        try:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o640)
            try:
                os.pwrite(fd, encode_header(sequence) + self._sync_point, 0)
                os.fsync(fd)
                durable_files.fsync_dir(self.directory)
            except OSError:
                os.close(fd)
                path.unlink(missing_ok=True)
                raise
        except OSError as error:
            if not is_disk_full(error):
                raise
            raise DiskFull(
                f"cannot create a write-ahead log file in {self.directory}: no space left{inode_note(self.directory)}; "
                "writes resume when space is freed"
            ) from error
        self._fd, self._good, self.sequence = fd, HEADER_BYTES + len(self._sync_point), sequence
        return fd

    def _abandon(self, fd: int, *, may_sync: bool) -> None:
        # If truncation fails, the records after the last valid offset are either corrupt or complete. Both outcomes are
        # acceptable for a write that returned an error.
        with contextlib.suppress(OSError):
            os.ftruncate(fd, self._good)
        if self._is_dirty and may_sync:
            with contextlib.suppress(OSError):
                os.fdatasync(fd)
        with contextlib.suppress(OSError):
            os.close(fd)
        self._fd, self._is_dirty = None, False
        if self.fresh:
            # Otherwise, every rejected write would leave an empty file while the disk is full.
            with contextlib.suppress(OSError):
                (self.directory / f"{self.sequence:08d}{_SUFFIX}").unlink()

    def close(self) -> None:
        """Sync and close the current WAL file. Raises DiskFull or OSError, after which the file is closed too."""
        if self._fd is not None:
            if not self.is_synced:
                self._write(self._fd, syncs=True)
            os.close(self._fd)
            self._fd = None


def log_files(directory: Path) -> list[tuple[int, Path]]:
    """Return the sequence number and path of each WAL file in a directory, oldest first."""
    files = [(int(path.stem), path) for path in directory.glob(f"*{_SUFFIX}") if path.stem.isdecimal()]
    return sorted(files)


def remove_before(directory: Path, sequence: int) -> int:
    """Delete the WAL files numbered below ``sequence`` and return how many were deleted.

    Files are deleted oldest first, because a DROP record must outlive the records that it invalidates.
    """
    removed = 0
    for number, path in log_files(directory):
        if number >= sequence:
            break
        path.unlink(missing_ok=True)  # another thread may trim the log concurrently
        removed += 1
    if removed:
        durable_files.fsync_dir(directory)
    return removed


Position = tuple[int, int]
"""A WAL file number and a record offset within that file. Positions sort in write order."""


def last_drops(directory: Path) -> dict[int, Position]:
    """Return the WAL position of each shard's last DROP record, which marks the removal of the shard.

    Raises OSError if a file cannot be read.
    """
    found: dict[int, Position] = {}
    for sequence, path in log_files(directory):
        content = read_around_bad_sectors(path)
        drops = None if content.unreadable_at else find_drops(memoryview(content.data))
        if drops is None:
            records = read_records(memoryview(content.data), CorruptionReport(), last_file=False)
            drops = [(at, record.key.shard_id) for at, record in records if record.kind is RecordKind.DROP]
        found.update((shard_id, (sequence, at)) for at, shard_id in drops)
    return found


def replay(
    directory: Path, report: Callable[[str], None], before_rewrite: Callable[[], object] = lambda: None
) -> Iterator[tuple[Position, Record]]:
    """Yield every valid WAL record with its position, oldest first, holding one file in memory at a time.

    A torn final record is truncated. A file with other corruption is quarantined in ``corrupt/`` and replaced by a copy
    with only its valid records. In that case, ``report`` receives a message, and ``before_rewrite`` is called first
    because record positions change. Raises OSError only if a file cannot be opened.
    """
    files = log_files(directory)
    for number, (sequence, path) in enumerate(files):
        data, unreadable_at = read_around_bad_sectors(path)
        corruption = CorruptionReport()
        count = 0
        for at, record in read_records(memoryview(data), corruption, last_file=number == len(files) - 1):
            count += 1
            yield (sequence, at), record
        corruption.add_unreadable(unreadable_at)
        if corruption.torn_at == 0 and len(data) > HEADER_BYTES:
            corruption.add_unreadable((0,))  # The header is synced before the first record, so no crash erases it.
        if corruption.corrupt_at:
            _quarantine(path, sequence, data, count, corruption, report, before_rewrite)
        elif corruption.torn_at is not None:
            _cut_torn_end(path, corruption.torn_at, len(data), report)
        elif number == len(files) - 1:
            # After a crash of the process, acknowledged records may exist only in the page cache.
            with contextlib.suppress(OSError):
                _sync_file(path)


def shards_of_corrupt_file(path: Path, known: Collection[ShardKey]) -> Collection[ShardKey]:
    """Return those of the ``known`` shards that may have lost records in a corrupt WAL file."""
    try:
        return shards_of_corrupt_records(memoryview(read_around_bad_sectors(path).data), known)
    except OSError:
        return known


def _cut_torn_end(path: Path, torn_at: int, size: int, report: Callable[[str], None]) -> None:
    """Truncate an incomplete final record, so that a later startup does not mistake it for corruption."""
    if torn_at < HEADER_BYTES:
        path.unlink()
        return
    try:
        os.truncate(path, torn_at)
        _sync_file(path)
    except OSError as error:
        report(f"WAL file {path}: cannot truncate an incomplete record of {size - torn_at} bytes: {error}")


def _sync_file(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def _link_or_copy(path: Path, quarantine_path: Path, data: bytes) -> None:
    """Keep a corrupt file at ``quarantine_path``, preferably as a hard link, for later recovery attempts."""
    quarantine_path.unlink(missing_ok=True)
    try:
        os.link(path, quarantine_path)
        durable_files.fsync_dir(quarantine_path.parent)
    except OSError:
        # Not every file system supports hard links.
        durable_files.write_atomic(quarantine_path, data)


def _quarantine(
    path: Path,
    sequence: int,
    data: bytes,
    count: int,
    corruption: CorruptionReport,
    report: Callable[[str], None],
    before_rewrite: Callable[[], object],
) -> None:
    """Quarantine a corrupt WAL file and rewrite it with its valid records. Safe to repeat after a crash."""
    offsets = ", ".join(str(offset) for offset in corruption.corrupt_at[:5])
    try:
        quarantine_path = quarantine_path_for(path)
        durable_files.make_dirs(quarantine_path.parent)
        _link_or_copy(path, quarantine_path, data)
        before_rewrite()
        durable_files.write_atomic(
            path, [encode_header(sequence), *(data[start:end] for start, end in corruption.good)]
        )
    except OSError as error:
        message = (
            f"WAL file {path} is corrupt at byte {offsets}: its {count} valid records were read, but the file "
            f"could not be quarantined: {error}"
        )
        report(Quarantined(message, path))
        return
    message = (
        f"WAL file {path} is corrupt at byte {offsets}: its {count} valid records were kept and the original was "
        f"quarantined as {quarantine_path}; "
        "anti-entropy repair will restore the missing rows of shards that have other "
        "replicas"
    )
    report(Quarantined(message, quarantine_path))
