"""A least-recently-used cache that is limited by the memory of its values."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Hashable
from typing import Any


class SizedCache:
    """A thread-safe cache whose callers state the size of each value. A value that exceeds the limit is not kept."""

    def __init__(self, max_bytes: int = 32 << 20) -> None:
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._entries: OrderedDict[Hashable, tuple[Any, int]] = OrderedDict()
        self._size_bytes = 0

    def get(self, key: Hashable) -> Any:
        """Return the cached value, or None."""
        with self._lock:
            found = self._entries.get(key)
            if found is None:
                return None
            self._entries.move_to_end(key)
            return found[0]

    def put(self, key: Hashable, value: object, size_bytes: int) -> None:
        """Add or replace a value, evicting the least recently used values if necessary."""
        with self._lock:
            self._size_bytes -= self._entries.pop(key, (None, 0))[1]
            if size_bytes <= self._max_bytes:
                self._entries[key] = value, size_bytes
                self._size_bytes += size_bytes
                self._evict(self._max_bytes)

    def size_bytes(self) -> int:
        """Return the memory used by the cached values, in bytes."""
        return self._size_bytes

    def shrink(self) -> None:
        """Evict half of the cache."""
        with self._lock:
            self._evict(self._size_bytes // 2)

    def _evict(self, goal_bytes: int) -> None:
        while self._size_bytes > goal_bytes:
            self._size_bytes -= self._entries.popitem(last=False)[1][1]
