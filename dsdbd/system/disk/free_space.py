"""Tracks a node's free disk space and keeps a reserve on each file system that writes cannot use.

Statements that free space need some space themselves: a DELETE writes a WAL record and a file, and a DROP writes a Raft
log entry. Writes are therefore rejected while there is still space for these statements, and a warning is raised well
before that.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import NamedTuple

FULL_ERRNOS = frozenset({errno.ENOSPC, errno.EDQUOT})
"""The ``errno`` values for a full disk and an exhausted quota."""
_REFRESH_S = 1.0
MIN_RESERVE_BYTES = 16 << 20
"""The minimum disk space that writes must leave free, even on a tiny disk.

The space lets DELETE and DROP write their WAL records, tombstones and Raft log entries.
"""
_RESERVE_DIVISOR = 20
"""The disk space that writes must leave free is capped at the disk size divided by this value.

For example, the cap is 100 MB on a 2 GB SD card.
"""
_EXHAUSTED_INODES, _FEW_INODES = 8, 500
"""A failed flush frees the inodes that it has used, so an exhausted file system can show a few."""
_WARNING_DIVISOR = 20
"""The free space warning threshold is the disk size divided by this value, but at least twice the reserve."""


class Space(NamedTuple):
    """Free and total bytes of a file system."""

    free: int
    total: int
    withheld: int = 0
    """The unused bytes that the file system reserves for a privileged user."""
    free_inodes: int | None = None
    """The number of files that can still be created, or None if the file system has no such limit."""

    @property
    def capacity(self) -> int:
        """The used and free bytes together, on which ``df`` bases its percentages."""
        return self.total - self.withheld


def reserve_of(total_bytes: int, wanted_bytes: int) -> int:
    """Return the bytes that writes must leave free on a disk: the configured reserve, or less on a small disk."""
    if not wanted_bytes:
        return 0
    return max(MIN_RESERVE_BYTES, min(wanted_bytes, total_bytes // _RESERVE_DIVISOR))


def warn_below(total_bytes: int, reserve_bytes: int) -> int:
    """Return the free space, in bytes, below which the node reports a low disk space warning."""
    return max(2 * reserve_bytes, total_bytes // _WARNING_DIVISOR) if reserve_bytes else 0


def space_of(path: Path) -> Space:
    """Return the free and total space of the file system that contains ``path``. Raises OSError."""
    found = os.statvfs(existing_parent(path))
    # As in df, reserved blocks do not count: they may be reserved for a user other than root.
    blocks = found.f_bavail, found.f_blocks, max(0, found.f_bfree - found.f_bavail)
    free, total, withheld = (count * found.f_frsize for count in blocks)
    return Space(free, total, withheld, found.f_favail if found.f_files else None)


def inode_note(path: Path) -> str:
    """Return a clause for a message about a full disk if the disk lacks inodes, and an empty string otherwise."""
    with contextlib.suppress(OSError):
        space = space_of(path)
        if space.free_inodes is not None and space.free_inodes < _EXHAUSTED_INODES:
            return f" (it has {size_text(space.free)} left, but no inodes for new files; see df -i)"
    return ""


class Disk(NamedTuple):
    """The last measured state of a file system, and the node's directories on it."""

    directories: tuple[Path, ...]
    space: Space
    reserve: int

    @property
    def is_short(self) -> bool:
        """Whether the free space is below the reserve, so that writes are rejected."""
        return self.space.free < self.reserve

    def __str__(self) -> str:
        """Describe the free space for the operator."""
        where, left = ", ".join(map(str, self.directories)), size_text(self.space.free)
        if self.is_short:
            return (
                f"the disk that holds {where} has {left} left, and {size_text(self.reserve)} are reserved for "
                "deletes: writes are rejected until space is freed; expand the disk, or drop or delete data that "
                "is not needed"
            )
        return (
            f"the disk that holds {where} has {left} left; free up space, because writes are rejected below "
            f"{size_text(self.reserve)}"
        )


class Disks:
    """Caches the free space of a node's ``meta``, ``data``, ``wal`` and ``hh`` directories. Thread-safe.

    ``refresh`` updates the cache once a second, and whenever writes appear to have used up the free space.
    """

    def __init__(self, directories: Mapping[str, Path], reserve_bytes: int) -> None:
        self.disks: dict[str, Disk] = {}
        """The file system of each directory, by name. An entry is added when its disk first responds."""
        self._directories = dict(directories)
        self._reserve_bytes = reserve_bytes
        self._left: dict[str, int] = {}

    def refresh(self) -> None:
        """Read the free space of every file system. This may block if a disk hangs."""
        found: dict[int, list[str]] = {}
        for name, directory in self._directories.items():
            with contextlib.suppress(OSError):
                found.setdefault(existing_parent(directory).stat().st_dev, []).append(name)
        for names in found.values():
            with contextlib.suppress(OSError):
                space = space_of(self._directories[names[0]])
                reserve = reserve_of(space.total, self._reserve_bytes)
                disk = Disk(tuple(self._directories[name] for name in names), space, reserve)
                self.disks.update(dict.fromkeys(names, disk))
                self._left.update(dict.fromkeys(names, space.free - reserve))

    async def watch(self, pause: Callable[[float], Awaitable[None]]) -> None:
        """Refresh the cached free space until cancelled. ``pause`` waits for a period of one second, or longer."""
        while True:
            await asyncio.to_thread(self.refresh)
            await pause(_REFRESH_S)

    def refusal(self, size_bytes: int, *names: str) -> str:
        """Reserve disk space for a write in the named directories; return "" on success, or the reason for rejection.

        The free space is refreshed before rejecting, so the call may block.
        """
        if not self._reserve_bytes or self._take(size_bytes, names):
            return ""
        self.refresh()
        if self._take(size_bytes, names):
            return ""
        return (
            "; ".join(self.problems(*names)) or f"there is not enough disk space for {size_text(size_bytes)} of points"
        )

    def _take(self, size_bytes: int, names: tuple[str, ...]) -> bool:
        # Writes are never rejected for a disk that has not been measured yet. The last write before the limit may use
        # half of the reserve, so that large writes are not rejected while small ones are accepted.
        known = [name for name in names if name in self._left]
        if any(self._left[name] < max(0, size_bytes - self.disks[name].reserve // 2) for name in known):
            return False
        for name in known:
            self._left[name] -= size_bytes
        return True

    def is_short(self, *names: str) -> bool:
        """Return True if any of the named directories had less free space than the disk reserve at the last check."""
        return any(name in self.disks and self.disks[name].is_short for name in names)

    def problems(self, *names: str) -> list[str]:
        """Return a message for each disk of the named directories whose free space is too low to accept writes."""
        return list(dict.fromkeys(str(self.disks[name]) for name in names if self.is_short(name)))

    def warnings(self) -> list[str]:
        """Return a message for each disk that is so full that writes are rejected, or soon will be."""
        low = [disk for disk in self.disks.values() if disk.space.free < warn_below(disk.space.capacity, disk.reserve)]
        inodes = [
            f"the disk that holds {', '.join(map(str, disk.directories))} has {size_text(disk.space.free)} left, but "
            f"only {left} inodes (df -i); remove small files, or move the data to a file system with more inodes"
            for disk in self.disks.values()
            if (left := disk.space.free_inodes) is not None and left < _FEW_INODES
        ]
        return list(dict.fromkeys([*map(str, low), *inodes]))


def existing_parent(path: Path) -> Path:
    """Return ``path`` or, if it does not exist yet, its nearest existing parent."""
    while not path.exists() and path != path.parent:
        path = path.parent
    return path


def size_text(size_bytes: int) -> str:
    """Format an amount of disk space in GB, or in whole MB, rounded down."""
    return f"{size_bytes / 1e9:.1f} GB" if size_bytes >= 1e9 else f"{size_bytes // 1_000_000} MB"
