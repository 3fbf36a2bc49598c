"""A disk model that shows what a crash would leave of a directory. It observes only the calls of the ``os`` module.

The model assumes no more than POSIX promises: syncing a file makes its content durable, and syncing a directory makes
its entries durable. It does not model torn writes, which the tests of each file format cover.
"""

from __future__ import annotations

import contextlib
import enum
import os
import stat
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self

import pytest

_SYNCS = ("fsync", "fdatasync")
_CHANGES = ("open", "write", "pwrite", "truncate", "ftruncate", "rename", "replace", "link", "unlink", "mkdir", "rmdir")
_open = os.open

Image = tuple[tuple[str, bytes | None], ...]
"""The relative path and the content of everything in a directory, parents first. A subdirectory has no content."""


class Crash(enum.Enum):
    KILL = "a kill"
    """Everything survives."""
    POWER = "a power failure"
    """Only synced contents and synced directory entries survive."""
    POWER_KEEPING_NAMES = "a power failure that keeps directory changes"
    """Creations, renames and deletions survive, but unsynced contents do not."""


def write_image(image: Image, target: Path) -> None:
    """Fill the empty directory ``target`` with the contents of an image."""
    for name, content in image:
        if content is None:
            (target / name).mkdir()
        else:
            (target / name).write_bytes(content)


class Disk:
    """Tracks the durable state of ``root``, whose initial contents count as durable.

    Inside a ``with`` block, the model replaces the sync calls of the whole process. Otherwise, pass each sync to
    ``sync``, and call ``close`` at the end.

    Attributes:
        before_sync: Called with the path of each file or directory that is about to be synced. It may block or raise.
        calls: The names of the functions that were called during ``check``.
    """

    def __init__(self, root: Path) -> None:
        root.mkdir(parents=True, exist_ok=True)
        self.root = root.resolve()
        self.before_sync: Callable[[Path], object] = lambda path: None
        self.calls: set[str] = set()
        self._lock = threading.RLock()
        self._patch = pytest.MonkeyPatch()
        self._contents: dict[int, bytes] = {}
        self._entries: dict[int, dict[str, int]] = {}
        self._held: dict[int, int] = {}
        self._crashes: dict[Image, str] | None = None
        self._recovered: dict[tuple[Callable[[Path], Any], Image], Any] = {}
        for path in (self.root, *self.root.rglob("*")):
            self._persist(path)

    def __enter__(self) -> Self:
        for name in (*_SYNCS, *_CHANGES):
            self._patch.setattr(os, name, self._watched(name, getattr(os, name)))
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._patch.undo()
        while self._held:
            os.close(self._held.popitem()[1])

    def sync(self, descriptor: int) -> None:
        """Record what a sync of the descriptor makes durable, without asking the kernel to sync."""
        link = Path(f"/proc/self/fd/{descriptor}")
        if (path := link.readlink()).is_relative_to(self.root):
            self.before_sync(path)
            with self._lock:
                self._persist(link)

    @contextlib.contextmanager
    def failing(self, code: int, pattern: str = "*") -> Iterator[None]:
        """Fail the syncs of the paths that match ``pattern`` with the error number ``code``."""

        def fail(path: Path) -> None:
            if path.match(pattern):
                raise OSError(code, os.strerror(code))

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self, "before_sync", fail)
            yield

    def image(self, crash: Crash = Crash.POWER) -> Image:
        """Return what a crash at this moment would leave."""
        with self._lock:
            if crash is Crash.POWER:
                return tuple(self._synced(self.root.stat().st_ino, ""))
            return tuple(self._listed(str(self.root), "", crash))

    def recover(self, read: Callable[[Path], Any], image: Image) -> Any:
        """Return what ``read`` finds in a copy of an image."""
        if (read, image) not in self._recovered:
            with tempfile.TemporaryDirectory(dir=self.root.parent) as place:
                write_image(image, Path(place))
                self._recovered[read, image] = read(Path(place))
        return self._recovered[read, image]

    def check(self, act: Callable[[], object], read: Callable[[Path], Any], *states: object) -> None:
        """Call ``act``, and check what ``read`` finds after each kind of crash at each file operation.

        It must find one of ``states`` while ``act`` runs, and the last one as soon as ``act`` has returned.
        """
        crashes: dict[Image, str] = {}
        self._crashes = crashes
        try:
            act()
        finally:
            with self._lock:
                self._crashes = None
                final = {crash: self.image(crash) for crash in Crash}
        for crash, image in final.items():
            found = self.recover(read, image)
            assert found == states[-1], f"{crash.value} after the acknowledgement left {found}, not {states[-1]}"
        for image, moment in crashes.items():
            found = self.recover(read, image)
            assert found in states, f"{moment} left {found}, not one of {states}"

    def _watched(self, name: str, original: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            if name in _SYNCS:
                self.sync(*arguments)
            # The lock stops other threads from moving files while an image is taken.
            with self._lock:
                result = None if name in _SYNCS else original(*arguments, **options)
                if self._crashes is not None:
                    self.calls.add(name)
                    for crash in Crash:
                        self._crashes.setdefault(self.image(crash), f"{crash.value} after {name}{arguments[:1]}")
            return result

        return call

    def _persist(self, path: Path) -> None:
        if path.is_dir():
            self._entries[self._hold(path)] = {entry.name: self._hold(entry) for entry in path.iterdir()}
        else:
            self._contents[self._hold(path)] = path.read_bytes()

    def _hold(self, path: Path) -> int:
        """Return a file's inode number, and keep the file open so that the number is not reused."""
        inode = path.stat().st_ino
        if inode not in self._held:
            self._held[inode] = _open(path, os.O_PATH)
        return inode

    def _synced(self, directory: int, prefix: str) -> Iterator[tuple[str, bytes | None]]:
        for name, inode in sorted(self._entries.get(directory, {}).items()):
            if stat.S_ISDIR(os.fstat(self._held[inode]).st_mode):
                yield prefix + name, None
                yield from self._synced(inode, f"{prefix}{name}/")
            else:
                yield prefix + name, self._contents.get(inode, b"")

    def _listed(self, directory: str, prefix: str, crash: Crash) -> Iterator[tuple[str, bytes | None]]:
        for entry in sorted(os.scandir(directory), key=lambda entry: entry.name):
            if entry.is_dir():
                yield prefix + entry.name, None
                yield from self._listed(entry.path, f"{prefix}{entry.name}/", crash)
            elif crash is Crash.KILL:
                with open(entry, "rb", buffering=0) as file:
                    yield prefix + entry.name, file.read()
            else:
                yield prefix + entry.name, self._contents.get(entry.stat().st_ino, b"")
