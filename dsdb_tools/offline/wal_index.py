"""Indexes the WAL records by shard, so that shards can be read one at a time. The WAL is never modified."""

from __future__ import annotations

import contextlib
import itertools
import os
from array import array
from typing import TYPE_CHECKING

from dsdbd.storage.bad_sectors import read_around_bad_sectors
from dsdbd.storage.problems import CORRUPT_DIR
from dsdbd.storage.wal.checkpoint import LOG_ID_FILE
from dsdbd.storage.wal.format import CorruptionReport, RecordKind, read_record, read_records
from dsdbd.storage.wal.log import log_files

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from dsdb_tools.offline.findings import Findings
    from dsdbd.storage import Record, ShardKey
    from dsdbd.storage.wal.log import Position


class WalIndex:
    """An index of the intact records in a WAL. It uses 16 bytes of memory per record.

    Attributes:
        log_id: The ID of the WAL, which the shard checkpoints refer to.
        last_file: The number of the newest WAL file.
    """

    def __init__(self, directory: Path | None, findings: Findings) -> None:
        """Read the WAL one file at a time and report its corrupt parts. Without a directory, the index is empty."""
        self.directory = directory
        self.log_id = ""
        self._files = {} if directory is None else dict(log_files(directory))
        self.last_file = max(self._files, default=0)
        self._offsets: dict[ShardKey, dict[int, array[int]]] = {}
        if directory is None:
            return
        with contextlib.suppress(OSError):
            self.log_id = (directory / LOG_ID_FILE).read_bytes().decode("ascii", "replace")
        for number, path in self._files.items():
            try:
                self._add_file(number, path, findings)
            except OSError as error:
                findings.unreadable(path, error)
        for before, after in itertools.pairwise(self._files):
            # Report gaps in the file numbers. The daemon removes only the oldest files, and files that a crash or a
            # full disk left empty.
            if after > before + 1:
                findings.note(f"The WAL in {directory} has a gap between files {before} and {after}.")
        for _, path in log_files(directory / CORRUPT_DIR):
            findings.problem(
                f"{path} was not read: the daemon quarantined it as corrupt after recovering its intact records"
            )

    def _add_file(self, number: int, path: Path, findings: Findings) -> None:
        data, unreadable_at = read_around_bad_sectors(path)
        damage = CorruptionReport()
        for offset, record in read_records(memoryview(data), damage, last_file=number == self.last_file):
            if record.kind is RecordKind.DROP:
                self._offsets.pop(record.key, None)
            else:
                end = damage.good[-1][1]
                self._offsets.setdefault(record.key, {}).setdefault(number, array("q")).extend((offset, end))
        damage.add_unreadable(unreadable_at)
        if damage.corrupt_at:
            offsets = ", ".join(map(str, damage.corrupt_at))
            findings.problem(f"{path} is corrupt at byte {offsets}; the records there were not read")
        elif damage.torn_at is not None and data[damage.torn_at :].strip(b"\0"):
            size = len(data) - damage.torn_at
            if number == self.last_file:
                findings.note(f"{path} ends with {size} bytes of an incomplete record, which is normal after a crash.")
            else:
                findings.problem(f"{path} is truncated; its last {size} bytes were not read")

    def keys(self) -> list[ShardKey]:
        """Return the database, retention policy and ID of each shard that has records in the WAL."""
        return list(self._offsets)

    def records(self, key: ShardKey, start: Position = (0, 0)) -> Iterator[tuple[Position, Record]]:
        """Yield the WAL records of a shard from position ``start``, oldest first. Raises OSError, CorruptData."""
        for number, offsets in self._offsets.get(key, {}).items():
            with self._files[number].open("rb") as file:
                for offset, end in zip(offsets[::2], offsets[1::2], strict=True):
                    if (number, offset) >= start:
                        yield (number, offset), read_record(os.pread(file.fileno(), end - offset, offset))
