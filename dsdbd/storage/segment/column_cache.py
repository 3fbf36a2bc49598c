"""ColumnCache: decoded columns of segments, and open readers of their files, for all shards of a store."""

from __future__ import annotations

import itertools
import threading
from collections import OrderedDict, deque
from typing import Any

import msgspec

from dsdbd.model.columns import Column
from dsdbd.storage.blocks.rows import column_bytes

_NEW_PARTS = 4
"""New columns wait in one of so many parts of the cache."""
_file_ids = itertools.count(1)


def next_file_id() -> int:
    """A number that no other segment of this process gets; names of files may be used again."""
    return next(_file_ids)


class CachedColumn(msgspec.Struct, eq=False):
    """A decoded column of the neighbouring row groups ``first`` to ``stop`` (exclusive) of one file."""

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
        """Number of row groups."""
        return self.stop - self.first


class ColumnCache:
    """Decoded columns by file, column and row group; thread-safe.

    New columns wait in a queue with a part of ``max_bytes``, then they join the queue of the others. When
    the cache is full the first of the others is evicted, unless it was used since it last was first: then it goes to
    the end once more, and the first new one is evicted, if it has been read. So a scan of more than fits finds a part
    of it the next time, where a plain queue would have evicted every column just before its use.

    ``files``: open readers of the same files. ``piece_bytes``: as in StoreSettings.
    """

    def __init__(self, max_bytes: int, max_files: int = 128, piece_bytes: int = 64 << 20) -> None:
        self.piece_bytes = piece_bytes
        self.files = OpenFiles(max_files)
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._columns: dict[tuple[int, str], dict[int, CachedColumn]] = {}
        self._new: deque[CachedColumn] = deque()
        self._others: deque[CachedColumn] = deque()
        self._new_bytes = 0
        self._bytes = 0
        self._hits = 0
        self._misses = 0

    def get(self, file_id: int, name: str, groups: list[int]) -> dict[int, CachedColumn]:
        """The cached columns by row group, without those that are missing."""
        with self._lock:
            cached = self._columns.get((file_id, name), {})
            found = {group: cached[group] for group in groups if group in cached}
            for column in found.values():
                column.used = True
            self._hits += len(found)
            self._misses += len(groups) - len(found)
            return found

    def find(self, file_id: int, name: str, group: int) -> CachedColumn | None:
        """As ``get`` for one row group; it counts as a miss only when it is asked for again with ``get``."""
        with self._lock:
            found = self._columns.get((file_id, name), {}).get(group)
            if found is not None:
                found.used = True
                self._hits += 1
            return found

    def missing(self, file_id: int, name: str, groups: list[int]) -> list[int]:
        """The row groups that are not cached; counts neither as hit nor as miss."""
        with self._lock:
            cached = self._columns.get((file_id, name), {})
            return [group for group in groups if group not in cached]

    def put(self, column: CachedColumn) -> None:
        """Cache a column in place of shorter ones that are parts of it.

        Not if any other has one of its row groups, or if it would take half of the cache.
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
                self._remove(part, self._new if part in self._new else self._others)
            # Before it is added: the new column is about to be read and must not be the one that is evicted.
            while self._bytes + column.size_bytes > self._max_bytes:
                self._evict_one()
            column.used = False
            cached = self._columns.setdefault((column.file_id, column.name), {})
            cached.update(dict.fromkeys(groups, column))
            self._new.append(column)
            self._new_bytes += column.size_bytes
            self._bytes += column.size_bytes
            while self._new_bytes * _NEW_PARTS > self._max_bytes:
                self._others.append(self._new.popleft())
                self._new_bytes -= self._others[-1].size_bytes

    def size_bytes(self) -> int:
        """Return the memory of the cached columns."""
        return self._bytes

    def shrink(self) -> None:
        """Evict half of the cache, and close the idle readers, whose parsed footers can be large."""
        self.files.close_idle()
        with self._lock:
            goal_bytes = self._bytes // 2
            while self._bytes > goal_bytes:
                self._evict_one()

    def _evict_one(self) -> None:
        """Evict a column, or make one of the others the next to be evicted."""
        queue = self._others or self._new
        if self._others and self._others[0].used:
            self._others[0].used = False
            self._others.rotate(-1)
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
        """Drop the columns of a file, and close its readers."""
        self.files.drop(file_id)
        with self._lock:
            if all(key[0] != file_id for key in self._columns):
                return
            self._columns = {key: cached for key, cached in self._columns.items() if key[0] != file_id}
            self._new = deque(column for column in self._new if column.file_id != file_id)
            self._others = deque(column for column in self._others if column.file_id != file_id)
            self._new_bytes = sum(column.size_bytes for column in self._new)
            self._bytes = self._new_bytes + sum(column.size_bytes for column in self._others)

    def newest(self, limit: int) -> list[CachedColumn]:
        """Up to ``limit`` cached columns, the new ones first."""
        with self._lock:
            return list(itertools.islice(itertools.chain(reversed(self._new), reversed(self._others)), limit))

    def has_room(self) -> bool:
        """Whether a quarter of the cache is free for the next queries."""
        return self._bytes * 4 < self._max_bytes * 3

    def stats(self) -> dict[str, int]:
        """Size, number of columns, and how many row groups were found or missed."""
        with self._lock:
            return {
                "cache_bytes": self._bytes,
                "cache_extents": len(self._new) + len(self._others),
                "cache_hits": self._hits,
                "cache_misses": self._misses,
            }


class OpenFiles:
    """Pool of idle Parquet readers, each with its file open and its footer parsed; thread-safe.

    One thread at a time uses a reader: it takes it out and gives it back. Of more than ``max_files`` idle readers the
    one that was idle longest is closed.
    """

    def __init__(self, max_files: int) -> None:
        self._max_files = max_files
        self._lock = threading.Lock()
        self._idle: OrderedDict[int, tuple[int, Any]] = OrderedDict()
        self._of_file: dict[int, list[int]] = {}
        self._tickets = itertools.count()

    def take(self, file_id: int) -> Any | None:
        """An idle reader of the file, which now belongs to the caller; None without any."""
        with self._lock:
            tickets = self._of_file.get(file_id)
            if not tickets:
                return None
            ticket = tickets.pop()
            if not tickets:
                del self._of_file[file_id]
            return self._idle.pop(ticket)[1]

    def give(self, file_id: int, reader: Any) -> None:
        """Return a reader to the pool."""
        with self._lock:
            ticket = next(self._tickets)
            self._idle[ticket] = (file_id, reader)
            self._of_file.setdefault(file_id, []).append(ticket)
            doomed = self._pop_oldest() if len(self._idle) > self._max_files else None
        if doomed is not None:
            doomed.close()

    def _pop_oldest(self) -> Any:
        ticket, (file_id, reader) = self._idle.popitem(last=False)
        self._of_file[file_id].remove(ticket)
        if not self._of_file[file_id]:
            del self._of_file[file_id]
        return reader

    def drop(self, file_id: int) -> None:
        """Close the idle readers of a file."""
        while (reader := self.take(file_id)) is not None:
            reader.close()

    def close_idle(self) -> None:
        """Close all idle readers."""
        with self._lock:
            readers = [self._pop_oldest() for _ in range(len(self._idle))]
        for reader in readers:
            reader.close()

    def __len__(self) -> int:
        return len(self._idle)
