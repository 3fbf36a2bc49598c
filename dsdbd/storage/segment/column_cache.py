"""Store-wide caches of decoded segment columns and of open Parquet readers."""

from __future__ import annotations

import itertools
import threading
from collections import deque
from typing import Any

import msgspec

from dsdbd.model.columns import Column
from dsdbd.storage.blocks.rows import column_bytes
from dsdbd.storage.segment.footer_cache import FooterCache

_PROBATION_SIZE_DIVISOR = 4
"""Newly cached columns may occupy the column cache's size divided by this value.

They are held in a probationary queue, which makes the cache resistant to large scans.
"""
_file_ids = itertools.count(1)


def next_file_id() -> int:
    """Return a process-wide unique segment ID. File names cannot serve as IDs, because they may be reused."""
    return next(_file_ids)


class CachedColumn(msgspec.Struct, eq=False):
    """A decoded column for the consecutive row groups ``first`` to ``stop`` (exclusive) of one file."""

    file_id: int
    name: str
    first: int
    stop: int
    column: Column
    size_bytes: int = 0
    used: bool = msgspec.field(default=True)

    def __post_init__(self) -> None:
        self.size_bytes = column_bytes(self.column)

    def __len__(self) -> int:
        """Return the number of row groups."""
        return self.stop - self.first


class ColumnCache:
    """A thread-safe, scan-resistant cache of decoded columns, keyed by file, column and row group.

    New columns enter a probationary queue, which is limited to a fraction of ``max_bytes``, and then move to the main
    queue. When the cache is full, the head of the main queue is evicted. If that column was used since it was last at
    the head, it gets a second chance at the tail, and the oldest probationary column is evicted instead, provided that
    it has been read. A repeated scan that exceeds the cache size therefore still gets some hits, whereas FIFO would
    evict every column just before its next use.

    ``files`` is the pool of open readers. ``piece_bytes`` is the batch size limit from ``StoreSettings``.
    """

    def __init__(self, max_bytes: int, max_files: int = 128, piece_bytes: int = 64 << 20) -> None:
        self.piece_bytes = piece_bytes
        self.files = ReaderPool(max_files)
        # Like the footers of the open readers, these are in addition to the columns, and are released first.
        self.footers = FooterCache(2 * max_bytes)
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._columns: dict[tuple[int, str], dict[int, CachedColumn]] = {}
        self._new: deque[CachedColumn] = deque()
        self._main_queue: deque[CachedColumn] = deque()
        self._new_bytes = 0
        self._bytes = 0
        self._hits = 0
        self._misses = 0

    def get(self, file_id: int, name: str, groups: list[int]) -> dict[int, CachedColumn]:
        """Return the cached columns for the given row groups, keyed by row group. Misses are omitted."""
        with self._lock:
            cached = self._columns.get((file_id, name), {})
            found = {group: cached[group] for group in groups if group in cached}
            for column in found.values():
                column.used = True
            self._hits += len(found)
            self._misses += len(groups) - len(found)
            return found

    def find(self, file_id: int, name: str, group: int) -> CachedColumn | None:
        """Return the cached column for one row group, or None. Unlike ``get``, this does not count misses."""
        with self._lock:
            found = self._columns.get((file_id, name), {}).get(group)
            if found is not None:
                found.used = True
                self._hits += 1
            return found

    def missing(self, file_id: int, name: str, groups: list[int]) -> list[int]:
        """Return the row groups that are not cached, without updating the hit and miss counters."""
        with self._lock:
            cached = self._columns.get((file_id, name), {})
            return [group for group in groups if group not in cached]

    def put(self, column: CachedColumn) -> None:
        """Add a column to the cache, replacing any shorter entries that it contains.

        The column is not cached if it overlaps any other entry or is larger than half of the cache.
        """
        if column.size_bytes * 2 > self._max_bytes:
            return
        with self._lock:
            cached = self._columns.get((column.file_id, column.name), {})
            groups = range(column.first, column.stop)
            parts = {cached[group] for group in groups if group in cached}
            if any(len(part) >= len(groups) or part.first < column.first or part.stop > column.stop for part in parts):
                return
            for part in parts:
                self._remove(part, self._new if part in self._new else self._main_queue)
            # Evict before inserting: the new column is about to be read and must not be evicted itself.
            while self._bytes + column.size_bytes > self._max_bytes:
                self._evict_one()
            column.used = False
            cached = self._columns.setdefault((column.file_id, column.name), {})
            cached.update(dict.fromkeys(groups, column))
            self._new.append(column)
            self._new_bytes += column.size_bytes
            self._bytes += column.size_bytes
            while self._new_bytes * _PROBATION_SIZE_DIVISOR > self._max_bytes:
                self._main_queue.append(self._new.popleft())
                self._new_bytes -= self._main_queue[-1].size_bytes

    def size_bytes(self) -> int:
        """Return the memory used by the cached columns and footers, in bytes."""
        return self._bytes + self.footers.size_bytes

    def shrink(self) -> None:
        """Evict half of the cache, and close the idle readers, whose parsed footers can be large."""
        self.files.close_idle()
        self.footers.clear()
        with self._lock:
            goal_bytes = self._bytes // 2
            while self._bytes > goal_bytes:
                self._evict_one()

    def _evict_one(self) -> None:
        """Evict one column, or give the head of the main queue a second chance."""
        queue = self._main_queue or self._new
        if self._main_queue and self._main_queue[0].used:
            self._main_queue[0].used = False
            self._main_queue.rotate(-1)
            if not self._new or not self._new[0].used:
                return
            queue = self._new
        self._remove(queue[0], queue)

    def _remove(self, column: CachedColumn, queue: deque[CachedColumn]) -> None:
        queue.remove(column)
        self._bytes -= column.size_bytes
        self._new_bytes -= column.size_bytes if queue is self._new else 0
        cached = self._columns.get((column.file_id, column.name), {})
        for group in range(column.first, column.stop):
            cached.pop(group, None)
        if not cached:
            self._columns.pop((column.file_id, column.name), None)

    def drop(self, file_id: int) -> None:
        """Evict the columns of a file and close its idle readers."""
        self.files.drop(file_id)
        self.footers.drop(file_id)
        with self._lock:
            if all(key[0] != file_id for key in self._columns):
                return
            self._columns = {key: cached for key, cached in self._columns.items() if key[0] != file_id}
            self._new = deque(column for column in self._new if column.file_id != file_id)
            self._main_queue = deque(column for column in self._main_queue if column.file_id != file_id)
            self._new_bytes = sum(column.size_bytes for column in self._new)
            self._bytes = self._new_bytes + sum(column.size_bytes for column in self._main_queue)

    def newest(self, limit: int) -> list[CachedColumn]:
        """Return up to ``limit`` cached columns, most recently added first."""
        with self._lock:
            return list(itertools.islice(itertools.chain(reversed(self._new), reversed(self._main_queue)), limit))

    def has_room(self) -> bool:
        """Return True if more than a quarter of the cache is free."""
        return self._bytes * 4 < self._max_bytes * 3

    def stats(self) -> dict[str, int]:
        """Return the cache's size, its number of entries, and its hit and miss counts in row groups."""
        with self._lock:
            return {
                "cache_bytes": self._bytes,
                "cache_extents": len(self._new) + len(self._main_queue),
                "cache_hits": self._hits,
                "cache_misses": self._misses,
            }


class ReaderPool:
    """A thread-safe pool of idle Parquet readers, each with an open file and a parsed footer.

    A thread takes a reader for exclusive use and then returns it. If there are more than ``max_files`` idle readers,
    the least recently used reader is closed.
    """

    def __init__(self, max_files: int) -> None:
        self._max_files = max_files
        self._lock = threading.Lock()
        self._idle: list[Any] = []
        self._file_ids: list[int] = []
        """The file of each idle reader, most recently used first."""

    def take(self, file_id: int) -> Any | None:
        """Remove an idle reader of the file from the pool and return it, or return None if there is none."""
        with self._lock:
            if file_id not in self._file_ids:
                return None
            del self._file_ids[at := self._file_ids.index(file_id)]
            return self._idle.pop(at)

    def put_back(self, file_id: int, reader: Any) -> None:
        """Put a reader back into the pool, closing the oldest idle reader if the pool is full."""
        with self._lock:
            self._file_ids.insert(0, file_id)
            self._idle.insert(0, reader)
        self.close_idle(self._max_files)

    def drop(self, file_id: int) -> None:
        """Close the idle readers of a file."""
        while (reader := self.take(file_id)) is not None:
            reader.close()

    def close_idle(self, kept: int = 0) -> None:
        """Close all idle readers except the ``kept`` most recently used ones."""
        with self._lock:
            readers = self._idle[kept:]
            del self._idle[kept:], self._file_ids[kept:]
        for reader in readers:
            reader.close()

    def __len__(self) -> int:
        return len(self._idle)
