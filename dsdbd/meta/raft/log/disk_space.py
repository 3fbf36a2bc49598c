"""Checks whether the disk has space for more Raft log entries. Used on the Raft thread."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final

from dsdbd import limits
from dsdbd.meta.raft.library import LONG_AGO_S, monotonic_s

CHECK_PERIOD_S: Final = 1.0
BALLAST_BYTES: Final = 4 << 20
"""The size of the file that reserves disk space for the Raft log, which is deleted when the disk is full.

The space is enough for thousands of drop commands.
"""


class BallastFile:
    """A file that reserves disk space and is deleted to free that space when the disk is full."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def create(self) -> None:
        """Create the file unless it exists, ignoring errors such as a full disk."""
        if not self._path.exists():
            with contextlib.suppress(OSError), self._path.open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, BALLAST_BYTES)

    def remove(self) -> bool:
        """Remove the file and return True if it existed."""
        try:
            self._path.unlink()
        except OSError:
            return False
        return True


class DiskSpace:
    """Tracks the free space on the Raft log's disk, polled at most once a second; a failed poll counts as full.

    ``creates`` identifies commands that create objects. They are rejected first as the disk fills, which leaves space
    for drop commands. ``ballast`` is deleted when there is no space even for drop commands.
    """

    def __init__(
        self,
        read_free_bytes: Callable[[], int],
        creates: Callable[[bytes], bool] = lambda _: False,
        ballast: BallastFile | None = None,
    ) -> None:
        self._read_free_bytes, self._creates, self._ballast = read_free_bytes, creates, ballast
        self._free_bytes, self._checked_s = 0, LONG_AGO_S

    def has(self, needed_bytes: int = limits.MIN_RAFT_FREE_BYTES) -> bool:
        """Return True if the Raft log's disk has ``needed_bytes`` free; the default is the minimum for any entry."""
        if monotonic_s() - self._checked_s >= CHECK_PERIOD_S:
            self.ran_out()
            with contextlib.suppress(OSError):
                self._free_bytes = self._read_free_bytes()
                self._manage_ballast()
        return self._free_bytes >= needed_bytes

    def _manage_ballast(self) -> None:
        if self._ballast is None:
            return
        if self._free_bytes > limits.MIN_METADATA_FREE_BYTES + BALLAST_BYTES:
            self._ballast.create()
        elif self._free_bytes < limits.MIN_RAFT_FREE_BYTES and self._ballast.remove():
            self._free_bytes = self._read_free_bytes()

    def admits(self, command: bytes) -> bool:
        """Return True if the disk has enough space for the leader to append ``command`` to the Raft log.

        The command is empty for a read barrier.
        """
        return self.has(limits.MIN_METADATA_FREE_BYTES) or (self.has() and not (command and self._creates(command)))

    def ran_out(self) -> None:
        """Record that a write failed for lack of space."""
        self._free_bytes, self._checked_s = 0, monotonic_s()
