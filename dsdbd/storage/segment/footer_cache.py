"""Keeps the parsed footers of large segments that are opened again and again.

The files of a cold shard are closed after each scan. A query that reads its series in many batches would spend most of
its time parsing their footers, which describe thousands of row groups.
"""

from __future__ import annotations

import random
import threading
from collections import Counter
from typing import Any
from weakref import WeakValueDictionary

_MIN_ROW_GROUPS = 64
_MIN_PARSES = 3
"""A single scan may open a file twice, and a scan of a long history should not fill the cache."""
_MAX_COUNTED_FILES = 1_024
_COLUMN_CHUNK_BYTES = 900
"""The approximate memory that a parsed footer uses for each column of each row group."""


class FooterCache:
    """A thread-safe cache of Parquet metadata by file ID. Eviction is random, because batches read files in a cycle."""

    def __init__(self, max_bytes: int) -> None:
        self.size_bytes = 0
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._footers: dict[int, Any] = {}
        self._in_use: WeakValueDictionary[int, Any] = WeakValueDictionary()
        """The footers of open readers, which further readers of the same files share."""
        self._parses: Counter[int] = Counter()
        self._random = random.Random(0)  # noqa: S311

    def get(self, file_id: int) -> Any | None:
        """Return the footer of a file, or None."""
        return self._footers.get(file_id)

    def in_use(self, file_id: int) -> Any | None:
        """Return the footer of an open reader of a file, or None."""
        with self._lock:
            return self._in_use.get(file_id)

    def offer(self, file_id: int, footer: Any) -> None:
        """Record that a footer has been parsed, and keep it if that is worthwhile."""
        if footer.num_row_groups < _MIN_ROW_GROUPS or _size_bytes(footer) > self._max_bytes:
            return
        with self._lock:
            self._in_use[file_id] = footer
            if len(self._parses) >= _MAX_COUNTED_FILES:
                self._parses.clear()
            self._parses[file_id] += 1
            if self._parses[file_id] >= _MIN_PARSES and file_id not in self._footers:
                self.size_bytes += _size_bytes(footer)
                while self.size_bytes > self._max_bytes:
                    self.size_bytes -= _size_bytes(self._footers.pop(self._random.choice(list(self._footers))))
                self._footers[file_id] = footer

    def drop(self, file_id: int) -> None:
        """Evict the footer of a file."""
        with self._lock:
            self._in_use.pop(file_id, None)
            if file_id in self._footers:
                self.size_bytes -= _size_bytes(self._footers.pop(file_id))

    def clear(self) -> None:
        """Evict all footers."""
        with self._lock:
            self._footers, self.size_bytes = {}, 0


def _size_bytes(footer: Any) -> int:
    return int(footer.num_row_groups * footer.num_columns * _COLUMN_CHUNK_BYTES)
