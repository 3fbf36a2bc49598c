"""State that is shared by the successive ``ShardState`` generations of one shard.

Series IDs are never reused within a catalog. To release series, a shard therefore replaces its ``ShardState`` with one
that has the same files and a new catalog. The previous state is *retired*: it never changes a file again, and it
remains a consistent snapshot for the queries that still use it.
"""

from __future__ import annotations

import contextlib
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple
from weakref import WeakKeyDictionary, WeakMethod

from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.nonblocking import must_not_block
from dsdbd.storage.problems import may_exist
from dsdbd.storage.segment.file_name import parse_segment_name


class FileRef(NamedTuple):
    """A segment file, and the range of file numbers in its name (the flushed files that were compacted into it)."""

    path: Path
    low: int
    high: int


class ShardContents(NamedTuple):
    """The files and tombstones that a shard keeps when it replaces its in-memory state to free series IDs.

    The new ``ShardState`` cannot list the directory instead, because that also holds replaced files that are still
    being read and files that are being received. This object contains no series IDs. ``next_numbers`` holds the next
    unused file number of each measurement.
    """

    segments: Sequence[FileRef]
    shared: Sequence[FileRef]
    next_numbers: Mapping[str, int]
    tombstones: tuple[Tombstone, ...]

    def without(self, path: Path) -> ShardContents:
        """Return a copy of the shard's file list and tombstones without the file at ``path``."""
        segments, shared = ([file for file in files if file.path != path] for files in (self.segments, self.shared))
        return self._replace(segments=segments, shared=shared)


class Generations:
    """The locks and file protection that persist when a shard replaces its in-memory ``ShardState``.

    The locks serialize changes to the shard's files. Files are kept on disk while queries may still read them through a
    replaced (retired) state. A state is replaced only while both ``merge_lock`` and ``files_lock`` are held.
    ``dropped`` is True once the shard has been removed.
    """

    def __init__(self) -> None:
        self.files_lock = threading.RLock()
        self.merge_lock = threading.RLock()
        self.dropped = False
        self._lock = threading.RLock()  # the garbage collector can end a scan, and with it ``keeping``
        self._protected: WeakKeyDictionary[object, frozenset[Path]] = WeakKeyDictionary()
        self._replaced: list[Path] = []
        self._withdrawn: set[Path] = set()
        self._kept: Counter[Path] = Counter()
        self.removals = 0
        """The number of files that have stopped being part of the shard."""
        self.before_first_load: WeakMethod[Callable[[], None]] | None = None
        """Looks for missing files, which a listing of the directory would silently omit."""
        self.was_loaded = False
        self.verified_s: dict[Path, float] = {}
        """The monotonic time at which each file was checked for a shard transfer."""
        self.corrupt_paths: set[Path] = set()
        self.corrupt_numbers: dict[Path, int] = {}
        """The highest number of a corrupt segment in each directory.

        New files need higher numbers, because the segment or the files that it replaced may still be withdrawn.
        """

    def withdraw(self, path: Path) -> None:
        """Record that a file is no longer part of the shard, although it may still be on disk."""
        with self._lock:
            self.removals += 1
            self.verified_s.pop(path, None)
            if path.exists():
                self._withdrawn.add(path)

    def withdraw_corrupt(self, path: Path) -> None:
        """Withdraw a corrupt file if it is a segment, and reserve its numbers."""
        if (numbers := parse_segment_name(path.name)) is not None:
            with self._lock:
                self.corrupt_numbers[path.parent] = max(numbers[1], self.corrupt_numbers.get(path.parent, 0))
                self.corrupt_paths.add(path)
                self.withdraw(path)

    def forget_if_moved(self, path: Path) -> None:
        """Forget a withdrawn file unless it is still on disk."""
        with self._lock:
            if not may_exist(path):
                self._withdrawn.discard(path)

    def withdrawn(self) -> frozenset[Path]:
        """Return the files that are on disk but no longer part of the shard."""
        with self._lock:
            return frozenset(self._withdrawn)

    @contextlib.contextmanager
    def keeping(self, paths: Sequence[Path]) -> Iterator[None]:
        """Postpone the deletion of files until the end of the ``with`` block."""
        with self._lock:
            self._kept.update(paths)
        try:
            yield
        finally:
            with self._lock:
                self._kept -= Counter(paths)
            if self._replaced:
                self.remove()

    @property
    def has_postponed_deletions(self) -> bool:
        """Whether ``remove`` must be called again to delete replaced files."""
        return bool(self._replaced)

    def protect(self, retired: object, contents: ShardContents) -> None:
        """Keep the files in ``contents`` on disk while queries still use ``retired``, a shard's replaced state.

        The protection ends when ``retired`` is garbage collected.
        """
        with self._lock:
            self._protected[retired] = frozenset(file.path for file in (*contents.segments, *contents.shared))

    def remove(self, paths: Iterable[Path] = ()) -> None:
        """Delete replaced segment files, postponing those that queries may still read through an old shard state.

        ``_lock`` is released before the deletion, and a query on the event loop leaves the deletion to a thread.
        """
        unused: list[Path] = []
        with self._lock:
            replaced, self._replaced = [*self._replaced, *paths], []
            for path in replaced:
                if path in self._kept or any(path in protected for protected in self._protected.values()):
                    self._replaced.append(path)
                else:
                    unused.append(path)
        if unused and must_not_block():
            threading.Thread(target=self.remove, args=(unused,), name="dsdb-unlink", daemon=True).start()
            return
        for path in unused:
            try:
                path.unlink(missing_ok=True)
            except OSError:  # On SMB, another program may have the file open.
                with self._lock:
                    self._replaced += [] if self.dropped else [path]
            else:
                with self._lock:
                    self._withdrawn.discard(path)
