"""Simulates a directory after a crash: a kill preserves everything, and a power cut only synced data.

A power cut is modelled as the worst case: each file has the content of its last fsync, and each directory has the
entries of its last fsync, regardless of any kernel writeback.
"""

from __future__ import annotations

import os
import stat
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

_CALLS: dict[str, Any] = {"fsync": os, "fdatasync": os, "pwrite": os, "rename": Path, "unlink": Path, "mkdir": Path}

Image = tuple[tuple[str, bytes | None], ...]
"""The relative path and the content of everything in a directory, parents first. A subdirectory has no content."""


def write_image(image: Image, target: Path) -> None:
    """Create the directory ``target`` with the contents of an image."""
    target.mkdir(parents=True)
    for name, content in image:
        if content is None:
            (target / name).mkdir()
        else:
            (target / name).write_bytes(content)


def _entries(directory: str, prefix: str = "") -> Iterator[tuple[str, bytes | None]]:
    with os.scandir(directory) as listing:
        entries = sorted(listing, key=lambda entry: entry.name)
    for entry in entries:
        if entry.is_dir():
            yield prefix + entry.name, None
            yield from _entries(entry.path, f"{prefix}{entry.name}/")
        else:
            yield prefix + entry.name, Path(entry.path).read_bytes()


class CrashDisk:
    """Tracks this process's file operations under ``home``, and calls ``crashed`` with the name of each operation.

    Syncs are not executed; the data that each sync would have persisted is recorded instead. If ``hold_back`` is set,
    syncs are ignored.
    """

    def __init__(self, home: Path, patch: pytest.MonkeyPatch) -> None:
        self.home = home
        self.crashed: Callable[[str], None] = lambda label: None
        self.calls: set[str] = set()
        self._lock = threading.RLock()
        self._inside = False
        self._bytes: dict[int, bytes] = {}
        self._names: dict[int, dict[str, int]] = {}
        # Holding a descriptor open prevents the inode number from being reused.
        self._held: dict[int, int] = {}
        self.hold_back = False
        for name, owner in _CALLS.items():
            patch.setattr(owner, name, self._watched(name, getattr(owner, name)))
        self._fsync_dir(home)

    def close(self) -> None:
        for descriptor in self._held.values():
            os.close(descriptor)

    def _watched(self, name: str, original: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            is_sync = name in ("fsync", "fdatasync")
            # Block other threads, so that no file is moved while the directory is copied.
            with self._lock:
                result = None if is_sync else original(*arguments, **options)
                if self._inside:
                    return result
                self._inside = True
                try:
                    if is_sync and not self.hold_back:
                        self._sync(arguments[0])
                    self.calls.add(name)
                    self.crashed(name)
                finally:
                    self._inside = False
            return result

        return call

    def _sync(self, descriptor: int) -> None:
        about = os.fstat(descriptor)
        path = Path(f"/proc/self/fd/{descriptor}")
        if not path.resolve().is_relative_to(self.home):
            return
        if stat.S_ISDIR(about.st_mode):
            self._fsync_dir(path.resolve())
        else:
            self._hold(path)
            self._bytes[about.st_ino] = path.read_bytes()

    def _fsync_dir(self, path: Path) -> None:
        self._hold(path)
        self._names[path.stat().st_ino] = {entry.name: entry.stat().st_ino for entry in path.iterdir()}
        for entry in path.iterdir():
            self._hold(entry)

    def _hold(self, path: Path) -> None:
        number = path.stat().st_ino
        if number not in self._held:
            self._held[number] = os.open(path, os.O_RDONLY)

    def images(self) -> dict[str, Image]:
        """Return the files that would survive a process kill, and those that would survive a power cut."""
        with self._lock:
            return {
                "kill": tuple(_entries(str(self.home))),
                "power cut": tuple(self._synced_entries(self.home.stat().st_ino)),
            }

    def _synced_entries(self, directory: int, prefix: str = "") -> Iterator[tuple[str, bytes | None]]:
        for name, number in sorted(self._names.get(directory, {}).items()):
            if stat.S_ISDIR(os.fstat(self._held[number]).st_mode):
                yield prefix + name, None
                yield from self._synced_entries(number, f"{prefix}{name}/")
            else:
                yield prefix + name, self._bytes.get(number, b"")
