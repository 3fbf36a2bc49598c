"""The on-disk state of an unfinished shard transfer: partial files, and the list of files already added.

The state is stored in a temporary subdirectory of the shard, and is removed with the shard. Losing it only costs time:
copying a file twice is harmless, and the comparison at the end of a transfer finds any missing rows.
"""

from __future__ import annotations

import contextlib
import hashlib
import shutil
from typing import TYPE_CHECKING

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.system.disk import durable_files

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable
    from pathlib import Path

    from dsdbd.replication.transfer.messages import FileEntry

WORK_DIR = "transfer" + durable_files.TEMPORARY_SUFFIX
_TAKEN_FILE = "taken.json"
_PART_SUFFIX = ".part"

AdoptedFile = tuple[int, str, str, int]
"""The source data node ID, measurement, file name and size in bytes of a transferred file."""


class Workspace:
    """The working directory of one shard transfer. Methods that access the disk block and can raise OSError."""

    def __init__(self, shard_directory: Path) -> None:
        self.directory = shard_directory / WORK_DIR
        self._adopted: set[AdoptedFile] = set()

    def open(self) -> None:
        """Create the working directory, or load the state of an earlier attempt."""
        durable_files.make_dirs(self.directory)
        try:
            stored = decode_json((self.directory / _TAKEN_FILE).read_bytes(), list[AdoptedFile])
        except (FileNotFoundError, msgspec.MsgspecError):
            return
        self._adopted = set(stored)

    def is_adopted(self, source: int, entry: FileEntry) -> bool:
        """Return True if a file has already been added to the shard."""
        return (source, entry.measurement, entry.name, entry.size_bytes) in self._adopted

    def mark_adopted(self, source: int, entry: FileEntry) -> None:
        """Record that a file has been added to the shard. After a crash before this call, the file is copied again."""
        self._adopted.add((source, entry.measurement, entry.name, entry.size_bytes))
        durable_files.write_atomic(self.directory / _TAKEN_FILE, msgspec.json.encode(sorted(self._adopted)))

    def partial_path(self, source: int, entry: FileEntry) -> Path:
        """Return the path to which a file is downloaded."""
        name = f"{source}/{entry.measurement}/{entry.name}/{entry.size_bytes}"
        return self.directory / (hashlib.blake2b(name.encode(), digest_size=16).hexdigest() + _PART_SUFFIX)

    def remove_other_parts(self, source: int, entries: Iterable[FileEntry]) -> None:
        """Remove partial files that the source no longer lists."""
        wanted = {self.partial_path(source, entry) for entry in entries}
        for path in self.directory.glob(f"*{_PART_SUFFIX}"):
            if path not in wanted:
                path.unlink(missing_ok=True)


def remove_leftovers(data_dir: Path, is_wanted: Callable[[int], bool], shard_ids: Collection[int] | None = None) -> int:
    """Remove the working directories of abandoned transfers, and return how many were removed. Raises OSError.

    Only the given shards are searched, or all if ``shard_ids`` is None.
    """
    removed, names = 0, ["*"] if shard_ids is None else list(map(str, shard_ids))
    for directory in (path for name in names for path in data_dir.glob(f"*/*/{name}/{WORK_DIR}")):
        shard = directory.parent
        if shard.name.isdecimal() and not is_wanted(int(shard.name)):
            shutil.rmtree(directory, ignore_errors=True)
            # The shard directory is empty if no file was ever added to the shard.
            with contextlib.suppress(OSError):
                shard.rmdir()
            removed += 1
    return removed
