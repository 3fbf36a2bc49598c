"""Errors of a Raft node: a full disk, corrupt storage, or a bug in the state machine."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from dsdbd.errors import DSDBError, StorageCorrupt, StorageFailed, StorageFull
from dsdbd.system.disk.free_space import FULL_ERRNOS

DISK_FULL: Final = 100
"""An additional pysyncobj failure code, which means that the leader has no disk space for another log entry."""


class RaftStopped(Exception):
    """The Raft node has stopped after a fatal error, which is stored in ``RaftCore.fatal``."""


class ApplyFailed:
    """The result of a command for which the state machine raised an exception."""

    def __init__(self, index: int, error: Exception) -> None:
        self.index = index
        self.error = error


def is_disk_full(error: Exception) -> bool:
    """Return True if ``error`` indicates a full disk or an exceeded quota."""
    return isinstance(error, OSError) and error.errno in FULL_ERRNOS


def read_file(path: Path) -> bytes:
    """Return a file's contents. Any OSError includes the file name, even for a failed read."""
    try:
        return path.read_bytes()
    except OSError as error:
        error.filename = str(path)
        raise


def storage_error(what: str, error: Exception) -> DSDBError:
    """Return the fatal error to report after a journal or snapshot failure."""
    if is_disk_full(error):
        return StorageFull(f"{what}: the disk is full; free up space and restart the node")
    if isinstance(error, OSError):
        return StorageFailed(f"{what}: {error}; check the disk (sudo dmesg), then run: sudo service dsdb start")
    return StorageCorrupt(
        f"{what}: {error}; check the disk. If the data is no longer readable, restore the directory as it was "
        "when the node stopped; if other meta nodes are running, they have the same metadata and this node can "
        "be replaced"
    )
