"""The write-ahead log on disk: appending groups with one fdatasync, reading it back at start, deleting old files.

A file that once failed an fsync is never synced again: the kernel may have dropped the pages it could not write and
would report success. When the disk is full the log is rolled back to the last good offset and the file is left for
good; any other failure of the log ends the store.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from dsdbd.errors import DiskFull
from dsdbd.storage.bad_sectors import read_around_bad_sectors
from dsdbd.storage.problems import CORRUPT_DIR, Quarantined
from dsdbd.storage.wal.format import (
    HEADER_BYTES,
    Damage,
    Record,
    RecordKind,
    encode_header,
    encode_record,
    find_drops,
    read_records,
)
from dsdbd.system import durable_files
from dsdbd.system.free_space import FULL_ERRNOS, space_of

_SUFFIX = ".wal"


_STALLED_S = 1.0
"""An fdatasync that takes longer is reported, because writes of this node wait for it."""
SPACE_CHECK_S = 1.0
"""How often a full disk is checked for new space."""
_SPACE_BYTES = 16 << 20
"""Free space from which on a full disk no longer counts as full."""


def is_disk_full(error: OSError) -> bool:
    """Whether space, or the quota, has run out."""
    return error.errno in FULL_ERRNOS


class LogWriter:
    """Appends records to the newest file of the log; used by one thread.

    ``sequence``: number of the newest file; the first append after a start or a roll creates the next one.
    """

    def __init__(self, directory: Path, sequence: int, segment_bytes: int) -> None:
        self.directory = directory
        self.sequence = sequence
        self._segment_bytes = segment_bytes
        self._fd: int | None = None
        self._good = 0
        self._began_s: float | None = None
        self.ends: list[int] = []
        """Offsets in the newest file behind each of the records that were appended last."""
        self.full = ""
        """Why the last records were refused; empty when they were taken, or when there is space again."""

    def append(self, records: list[Record]) -> int:
        """Write records and make them durable; returns the number of the file they are in.

        Raises DiskFull when space ran out, nothing is stored then; any other OSError means that the log cannot be
        trusted any more.
        """
        self._began_s = time.monotonic()
        try:
            number = self._append(records)
        except DiskFull as error:
            self.full = error.message
            raise
        finally:
            self._began_s = None
        self.full = ""
        return number

    def problems(self) -> list[str]:
        """Why records are refused or wait now: no space, or a disk that does not answer. Any thread may call it."""
        began_s = self._began_s
        waited_s = 0.0 if began_s is None else time.monotonic() - began_s
        found = [self.full] if self.full else []
        if waited_s > _STALLED_S:
            found.append(f"the disk of {self.directory} has not answered for {waited_s:.0f}s; writes wait for it")
        return found

    def check_space(self) -> None:
        """Find out whether a full disk has space again, without waiting for the next record."""
        with contextlib.suppress(OSError):
            if self.full and space_of(self.directory).free >= _SPACE_BYTES:
                self.full = ""

    def _append(self, records: list[Record]) -> int:
        encoded = [encode_record(record) for record in records]
        data = b"".join(itertools.chain.from_iterable(encoded))
        fd = self._writable()
        try:
            written = 0
            while written < len(data):
                written += os.pwrite(fd, memoryview(data)[written:], self._good + written)
            # A crash before this line may keep any part of the group; nobody has been told that it is stored.
            os.fdatasync(fd)
        except OSError as error:
            if not is_disk_full(error):
                raise
            self._abandon(fd)
            raise DiskFull(
                f"write-ahead log in {self.directory} is full; the points were not stored, writes resume when there is "
                "space"
            ) from error
        sizes = [sum(map(len, pieces)) for pieces in encoded]
        self.ends = list(itertools.accumulate(sizes, initial=self._good))[1:]
        self._good += len(data)
        return self.sequence

    @property
    def fresh(self) -> bool:
        """Whether the newest file was begun by this writer and holds no record."""
        return self._good == HEADER_BYTES

    def roll(self) -> None:
        """Begin a new file, unless the newest is ``fresh``, so that the others can go. Raises OSError, DiskFull."""
        if self._fd is not None and not self.fresh:
            os.close(self._fd)
            self._fd = None
        self._writable()

    def _writable(self) -> int:
        """The descriptor of the file to append to; begins a new file where one is due."""
        if self._fd is not None and self._good >= self._segment_bytes:
            os.close(self._fd)
            self._fd = None
        if self._fd is not None:
            return self._fd
        sequence = self.sequence + 1
        path = self.directory / f"{sequence:08d}{_SUFFIX}"
        try:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o640)
            try:
                os.pwrite(fd, encode_header(sequence), 0)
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
                f"write-ahead log cannot begin a file in {self.directory}: no space; writes resume when there is some"
            ) from error
        self._fd, self._good, self.sequence = fd, HEADER_BYTES, sequence
        return fd

    def _abandon(self, fd: int) -> None:
        # If the truncation fails, records behind the good offset are either damaged or complete; both are allowed for a
        # write whose caller got an error.
        with contextlib.suppress(OSError):
            os.ftruncate(fd, self._good)
        with contextlib.suppress(OSError):
            os.close(fd)
        self._fd = None
        if self._good == HEADER_BYTES:
            # An empty file per refused write would pile up as long as the disk stays full.
            with contextlib.suppress(OSError):
                (self.directory / f"{self.sequence:08d}{_SUFFIX}").unlink()

    def close(self) -> None:
        """Close the file; everything appended is durable already."""
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None


def log_files(directory: Path) -> list[tuple[int, Path]]:
    """The files of a log, oldest first."""
    files = [(int(path.stem), path) for path in directory.glob(f"*{_SUFFIX}") if path.stem.isdecimal()]
    return sorted(files)


def remove_before(directory: Path, sequence: int) -> int:
    """Delete the files numbered below ``sequence``, oldest first; returns their number.

    Always the oldest first: a DROP record must not disappear before the records it makes void.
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
"""Number of a log file and offset of a record in it; positions are ordered as the records were written."""


def last_drops(directory: Path) -> dict[int, Position]:
    """Shard id to the position of its last DROP record. Raises OSError where a file cannot be read."""
    found: dict[int, Position] = {}
    files = log_files(directory)
    for number, (sequence, path) in enumerate(files):
        content = read_around_bad_sectors(path)
        drops = None if content.unreadable_at else find_drops(memoryview(content.data))
        if drops is None:
            last_file = number == len(files) - 1
            records = read_records(memoryview(content.data), Damage(), last_file=last_file)
            drops = [(at, record.key.shard_id) for at, record in records if record.kind is RecordKind.DROP]
        found.update((shard_id, (sequence, at)) for at, shard_id in drops)
    return found


def replay(
    directory: Path, report: Callable[[str], None], before_rewrite: Callable[[], object] = lambda: None
) -> Iterator[tuple[Position, Record]]:
    """Every good record with its position, oldest first; one file at a time is in memory.

    A torn record at the end is cut off. A file with damage before good records is kept in ``corrupt/`` and replaced by
    one with the records that pass their check: ``report`` gets a sentence about it, and ``before_rewrite`` is called,
    because the records get other positions. Raises OSError only where a file cannot be opened.
    """
    files = log_files(directory)
    for number, (sequence, path) in enumerate(files):
        data, unreadable_at = read_around_bad_sectors(path)
        damage = Damage()
        count = 0
        for at, record in read_records(memoryview(data), damage, last_file=number == len(files) - 1):
            count += 1
            yield (sequence, at), record
        damage.add_unreadable(unreadable_at)
        if damage.corrupt_at:
            _quarantine(path, sequence, data, count, damage, report, before_rewrite)
        elif damage.torn_at is not None:
            _cut_torn_end(path, damage.torn_at, len(data), report)


def _cut_torn_end(path: Path, torn_at: int, size: int, report: Callable[[str], None]) -> None:
    """Remove an unfinished record at the end, so that a later start does not take it for damage."""
    if torn_at < HEADER_BYTES:
        path.unlink()
        return
    try:
        os.truncate(path, torn_at)
        fd = os.open(path, os.O_RDONLY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)
    except OSError as error:
        report(f"log file {path}: an unfinished record of {size - torn_at} bytes could not be cut off: {error}")


def _link_or_copy(path: Path, kept: Path, data: bytes) -> None:
    """Keep a damaged file under another name: the file itself, because later more of it may be readable."""
    kept.unlink(missing_ok=True)
    try:
        os.link(path, kept)
        durable_files.fsync_dir(kept.parent)
    except OSError:
        # Not every file system has hard links.
        durable_files.write_atomic(kept, data)


def _quarantine(
    path: Path,
    sequence: int,
    data: bytes,
    count: int,
    damage: Damage,
    report: Callable[[str], None],
    before_rewrite: Callable[[], object],
) -> None:
    """Keep the damaged file in ``corrupt/``, then replace it by its good records; after a crash both are repeated."""
    kept = path.parent / CORRUPT_DIR / path.name
    offsets = ", ".join(str(offset) for offset in damage.corrupt_at[:5])
    try:
        durable_files.make_dirs(kept.parent)
        _link_or_copy(path, kept, data)
        before_rewrite()
        durable_files.write_atomic(path, [encode_header(sequence), *(data[start:end] for start, end in damage.good)])
    except OSError as error:
        report(
            f"log file {path} is damaged at byte {offsets}: its {count} good records were read, but the file could "
            f"not be set aside: {error}"
        )
        return
    message = (
        f"log file {path} is damaged at byte {offsets}: its {count} good records were kept, the damaged file is "
        f"{kept}; repair restores the missing rows of shards that have other owners"
    )
    report(Quarantined(message, kept))
