"""Failures of a Raft node: a full disk, damaged storage, a defect of the state machine."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from dsdbd.errors import DSDBError, StorageCorrupt, StorageFailed, StorageFull
from dsdbd.system.free_space import FULL_ERRNOS

DISK_FULL: Final = 100
"""Failure code beside those of the library: the leader has no disk space for another entry."""


class RaftStopped(Exception):
    """The node must not continue after an error, which is in ``RaftCore.fatal``."""


class ApplyFailed:
    """Result of a command on which the state machine raised."""

    def __init__(self, index: int, error: Exception) -> None:
        self.index = index
        self.error = error


def is_disk_full(error: Exception) -> bool:
    """Whether disk space, or a quota, ran out."""
    return isinstance(error, OSError) and error.errno in FULL_ERRNOS


def read_file(path: Path) -> bytes:
    """The content of a file. Raises OSError with the name of the file, also where only a page cannot be read."""
    try:
        return path.read_bytes()
    except OSError as error:
        error.filename = str(path)
        raise


def storage_error(what: str, error: Exception) -> DSDBError:
    """The error that ends the daemon after a failure of journal or snapshot."""
    if is_disk_full(error):
        return StorageFull(f"{what}: the disk is full; free space and start again")
    if isinstance(error, OSError):
        return StorageFailed(f"{what}: {error}; check the disk (sudo dmesg), then run: sudo service dsdb start")
    return StorageCorrupt(
        f"{what}: {error}; check the disk. If it cannot be read any more, restore the directory as it was when "
        "the node stopped; where other meta nodes run, they have the same metadata, and this node can be replaced"
    )
