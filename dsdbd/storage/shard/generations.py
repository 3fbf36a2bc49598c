"""What the successive states of one shard share.

Series numbers are never reused within a catalog. To release series, a shard therefore replaces its ``ShardState`` with
one that has the same files and a new catalog. The previous state is *retired*: it never changes a file again, and it
remains a consistent snapshot for the queries that still use it.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple
from weakref import WeakKeyDictionary

from dsdbd.storage.blocks.tombstone import Tombstone


class FileRef(NamedTuple):
    """A segment file and its range of file numbers."""

    path: Path
    low: int
    high: int


class ShardContents(NamedTuple):
    """Everything that a new state needs from its predecessor. It contains no series numbers.

    The new state cannot list the directory instead, because that also holds replaced files that are still being read,
    and files that are being received. ``next_numbers``: the next unused file number of each measurement.
    """

    segments: Sequence[FileRef]
    shared: Sequence[FileRef]
    next_numbers: Mapping[str, int]
    tombstones: tuple[Tombstone, ...]

    def without(self, path: Path) -> ShardContents:
        """Return the contents without one file."""
        segments, shared = ([file for file in files if file.path != path] for files in (self.segments, self.shared))
        return self._replace(segments=segments, shared=shared)


class Generations:
    """The locks that serialize changes to the files of a shard, and the files that retired states can still read.

    A state is replaced only while ``merge_lock`` and ``files_lock`` are both held. ``dropped``: the shard was removed.
    """

    def __init__(self) -> None:
        self.files_lock = threading.RLock()
        self.merge_lock = threading.RLock()
        self.dropped = False
        self._lock = threading.Lock()
        self._protected: WeakKeyDictionary[object, frozenset[Path]] = WeakKeyDictionary()
        self._replaced: list[Path] = []

    def protect(self, retired: object, contents: ShardContents) -> None:
        """Keep files on disk until a retired state is garbage."""
        with self._lock:
            self._protected[retired] = frozenset(file.path for file in (*contents.segments, *contents.shared))

    def remove(self, paths: Iterable[Path] = ()) -> None:
        """Remove files that were replaced, and those from earlier calls, unless a retired state can still read them."""
        with self._lock:
            replaced, self._replaced = [*self._replaced, *paths], []
            for path in replaced:
                if any(path in protected for protected in self._protected.values()):
                    self._replaced.append(path)
                else:
                    with contextlib.suppress(OSError):
                        path.unlink(missing_ok=True)
