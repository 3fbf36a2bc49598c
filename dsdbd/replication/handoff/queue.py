"""The on-disk hint queue for one owner, which uses the WAL record format.

Files are read oldest first, and the ``cursor`` file records how far delivery has progressed. A crash loses at most the
latest cursor update. Some hints are then delivered again, which is harmless because every row carries its version.
"""

from __future__ import annotations

import contextlib
import errno
import os
import threading
import time
from collections.abc import Iterable
from pathlib import Path

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.errors import DiskFull, Overloaded
from dsdbd.limits import MAX_HANDOFF_CORRUPT_BYTES
from dsdbd.storage.bad_sectors import read_around_bad_sectors
from dsdbd.storage.problems import CORRUPT_DIR
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.wal.format import CorruptionReport, Record, RecordKind, encode_record, read_records
from dsdbd.storage.wal.log import LogWriter, Position, log_files
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.free_space import Disks

_CURSOR = "cursor"
_QUARANTINE_FILE = "aside.wal"
MAX_QUARANTINE_BYTES = 16 << 20
"""The size limit for hints that an owner rejected and that are kept on disk for inspection.

Above the limit, a rejected hint is discarded and only its shard is recorded for repair.
"""
FILE_AGE_S = 3600.0
"""The age at which a hint queue starts a new file. A file expires as a whole, based on the age of its newest hint."""


class QueueFull(Overloaded):
    """Raised when an owner's hint queue has reached its size limit."""


class HandoffQueue:
    """A durable, size-limited queue of hints. Thread-safe. Methods raise OSError on disk errors.

    ``lost_shards`` holds the shards that need repair because hints for them were not stored or not delivered.
    ``unreadable`` holds the errors for discarded files whose shards are unknown. ``quarantined_bytes`` is the size of
    the rejected records and corrupt files, which will not be delivered.
    """

    def __init__(
        self, directory: Path, *, max_size_bytes: int, segment_bytes: int = 16 << 20, disks: Disks | None = None
    ) -> None:
        """Open the queue in ``directory``.

        ``disks`` enforces the free space reserve on the ``hh`` disk. Without it, hints can fill the disk.
        """
        durable_files.make_dirs(directory)
        self.directory = directory
        self.lost_shards: set[ShardKey] = set()
        self.unreadable: list[str] = []
        self.quarantined = 0
        self.quarantined_bytes = 0
        self._max_size_bytes = max_size_bytes
        self._disks = disks or Disks({}, 0)
        self._lock = threading.Lock()
        files = log_files(directory)
        self._cursor = self._stored_cursor()
        # Never reuse the number of a deleted file, because the cursor would skip the new file.
        newest = max([self._cursor[0], *(number for number, _ in files)])
        self._log = LogWriter(directory, newest, min(segment_bytes, max(max_size_bytes // 4, 1 << 10)))
        self._active_file = (newest, 0.0)
        self._sizes = {number: path.stat().st_size for number, path in files}
        # For a file written before the restart, only the time of its last record is known.
        self._since_s = {number: path.stat().st_mtime for number, path in files}
        self._records: tuple[int, list[tuple[int, Record]]] | None = None
        self._trim_quarantine()

    @property
    def size_bytes(self) -> int:
        """The total size of the files that contain undelivered hints."""
        return sum(self._sizes.values())

    @property
    def empty(self) -> bool:
        """True if all hints have been delivered."""
        return not self._sizes

    def oldest_s(self) -> float:
        """Return the age in seconds of the first hint in the oldest queue file, or 0 if the queue is empty.

        For a file written before the last restart, the age of its last hint is used. Performs no I/O.
        """
        oldest = min(tuple(self._since_s.values()), default=None)
        return 0.0 if oldest is None else max(0.0, time.time() - oldest)

    def append(self, records: list[Record]) -> None:
        """Durably append hints. Raises QueueFull, DiskFull or OSError, in which case nothing is stored."""
        size = sum(len(piece) for record in records for piece in encode_record(record))
        with self._lock:
            if self.size_bytes + size > self._max_size_bytes:
                self.lost_shards.update(record.key for record in records)
                raise QueueFull(
                    f"the hint queue in {self.directory} has reached its limit of {self._max_size_bytes} bytes"
                )
            points = any(record.kind is RecordKind.WRITE for record in records)
            if refusal := self._disks.refusal(size, "hh") if points else "":
                self.lost_shards.update(record.key for record in records)
                raise DiskFull(f"cannot store hints in {self.directory}: {refusal}")
            if not 0 <= time.time() - self._active_file[1] < FILE_AGE_S:
                # Close the current file, so that the next record starts a new file.
                self._log.close()
            number = self._log.append(records)
            if number != self._active_file[0]:
                self._active_file = number, time.time()
                self._since_s[number] = self._active_file[1]
            self._sizes[number] = (self.directory / f"{number:08d}.wal").stat().st_size
            if self._records is not None and self._records[0] == number:
                self._records = None

    def next(self, max_bytes: int) -> list[tuple[Position, Record]]:
        """Return the oldest undelivered hints, up to ``max_bytes`` but at least one, unless the queue is empty."""
        with self._lock:
            while self._sizes:
                number = min(self._sizes)
                records = self._read(number)
                after = self._cursor[1] if self._cursor[0] == number else -1
                found: list[tuple[Position, Record]] = []
                size = 0
                for at, record in records:
                    if at > after and (not found or size + len(record.payload) <= max_bytes):
                        found.append(((number, at), record))
                        size += len(record.payload)
                    elif found:
                        break
                if found:
                    return found
                self._drop_file(number)
            return []

    def delivered(self, position: Position) -> None:
        """Mark the hints up to the one at ``position`` as delivered. The next call to ``save`` persists this.

        The event loop calls this, so it must not wait for the lock, which ``append`` holds during a sync. Nothing else
        changes the position.
        """
        self._cursor = max(self._cursor, position)

    def save(self) -> None:
        """Persist the delivery position, and delete the queue files whose hints have all been delivered."""
        with self._lock:
            number, after = self._cursor
            for older in [one for one in self._sizes if one < number]:
                self._drop_file(older)
            if number in self._sizes and not any(at > after for at, _ in self._read(number)):
                self._drop_file(number)
            durable_files.write_atomic(self.directory / _CURSOR, msgspec.json.encode((number, after)))

    def quarantine(self, record: Record) -> None:
        """Quarantine a hint that its target node rejects permanently. The hint is saved if the size limit allows."""
        with self._lock:
            self.quarantined += 1
            self.lost_shards.add(record.key)
            path = self.directory / _QUARANTINE_FILE
            data = b"".join(encode_record(record))
            if (path.stat().st_size if path.exists() else 0) + len(data) <= MAX_QUARANTINE_BYTES:
                with path.open("ab") as file:
                    file.write(data)
                self.quarantined_bytes += len(data)

    def quarantine_oldest_file(self) -> None:
        """Move the oldest queue file, which is unreadable, to ``corrupt``, so that later hints can be delivered."""
        with self._lock:
            if not self._sizes:
                return
            number = min(self._sizes)
            path = self.directory / f"{number:08d}.wal"
            kept = self.directory / CORRUPT_DIR / path.name
            durable_files.make_dirs(kept.parent)
            path.rename(kept)
            self.unreadable.append(f"{kept} cannot be read")
            self._drop_file(number)
            self._trim_quarantine()

    def expire(self, max_age_s: float) -> int:
        """Delete files whose newest record is older than ``max_age_s``, and return the number of files deleted.

        Their shards are added to ``lost_shards``. An expired file that cannot be read is also deleted, and is reported
        in ``unreadable``. Quarantined records and files expire at the same age.
        """
        with self._lock:
            old_s = time.time() - max_age_s
            self._trim_quarantine(old_s)
            doomed = [number for number, path in log_files(self.directory) if path.stat().st_mtime < old_s]
            for number in doomed:
                try:
                    self.lost_shards.update(record.key for _, record in self._read(number))
                except OSError as error:
                    self.unreadable.append(str(error))
                self._drop_file(number)
            return len(doomed)

    def close(self) -> None:
        """Persist the delivery position and close the queue files."""
        self.save()
        with self._lock:
            self._log.close()

    def _read(self, number: int) -> Iterable[tuple[int, Record]]:
        """Return the valid hints in a queue file. They are cached until it grows or a different file is read."""
        if self._records is None or self._records[0] != number:
            path = self.directory / f"{number:08d}.wal"
            data, unreadable_at = read_around_bad_sectors(path)
            damage = CorruptionReport()
            records = list(read_records(memoryview(data), damage, last_file=number == max(self._sizes, default=number)))
            damage.add_unreadable(unreadable_at)
            if unreadable_at and not records:
                raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))
            if damage.corrupt_at:
                self._quarantine_corrupt(path, data)
                self.lost_shards.update(record.key for _, record in records)
            self._records = (number, records)
        return self._records[1]

    def _quarantine_corrupt(self, path: Path, data: bytes) -> None:
        kept = self.directory / CORRUPT_DIR / path.name
        if not kept.exists():
            durable_files.make_dirs(kept.parent)
            durable_files.write_atomic(kept, data)
            self._trim_quarantine()

    def _corrupt_files(self) -> list[tuple[float, int, Path]]:
        """Return the modification time, size and path of every file in ``corrupt``, oldest first."""
        found = []
        with contextlib.suppress(FileNotFoundError):
            for path in (self.directory / CORRUPT_DIR).iterdir():
                about = path.stat()
                found.append((about.st_mtime, about.st_size, path))
        return sorted(found)

    def _trim_quarantine(self, old_s: float = 0.0) -> None:
        """Delete quarantined files modified before ``old_s``, and the oldest corrupt files over the size limit."""
        files = self._corrupt_files()
        left = sum(size for _, size, _ in files)
        for modified_s, size, path in files:
            if modified_s < old_s or left > MAX_HANDOFF_CORRUPT_BYTES:
                path.unlink(missing_ok=True)
                left -= size
        quarantined = self.directory / _QUARANTINE_FILE
        if quarantined.exists() and quarantined.stat().st_mtime < old_s:
            quarantined.unlink()
        self.quarantined_bytes = left + (quarantined.stat().st_size if quarantined.exists() else 0)

    def _drop_file(self, number: int) -> None:
        """Delete a queue file. Its hints are not resent, even after a crash before the cursor is saved."""
        if number == self._log.sequence:
            self._log.close()
        (self.directory / f"{number:08d}.wal").unlink(missing_ok=True)
        # Remove the age first, so that a concurrent reader never sees an age for an empty queue.
        self._since_s.pop(number, None)
        self._sizes.pop(number, None)
        if self._records is not None and self._records[0] == number:
            self._records = None

    def _stored_cursor(self) -> Position:
        try:
            return decode_json((self.directory / _CURSOR).read_bytes(), tuple[int, int])
        except (OSError, msgspec.MsgspecError):
            # Without a cursor all hints are delivered again.
            return (0, 0)
