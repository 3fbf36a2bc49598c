"""A least-recently-used cache that is limited by the memory of its values."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Any


class SizedCache:
    """A thread-safe cache whose callers state the size of each value.

    A value is kept only if ``min_entries`` values of its size would fit.

    A value that can become outdated is stored with a token of its source, and is returned only for an equal token. The
    token must be read before the source, so that a concurrent change invalidates the value.
    """

    def __init__(self, max_bytes: int = 32 << 20, min_entries: int = 1) -> None:
        self.max_bytes = max_bytes
        self._min_entries = min_entries
        self._lock = threading.Lock()
        self._entries: OrderedDict[Hashable, tuple[Any, int, object]] = OrderedDict()
        self._size_bytes = 0

    def get(self, key: Hashable, token: object = None) -> Any:
        """Return the cached value, or None."""
        with self._lock:
            found = self._entries.get(key)
            if found is None or found[2] != token:
                return None
            self._entries.move_to_end(key)
            return found[0]

    def put(self, key: Hashable, value: object, size_bytes: int, token: object = None) -> None:
        """Add or replace a value, evicting the least recently used values if necessary."""
        with self._lock:
            self._size_bytes -= self._entries.pop(key, (None, 0))[1]
            if size_bytes * self._min_entries <= self.max_bytes:
                self._entries[key] = value, size_bytes, token
                self._size_bytes += size_bytes
                self._evict(self.max_bytes)

    def discard(self, is_unwanted: Callable[[Any], bool]) -> None:
        """Remove the entries whose keys are unwanted."""
        with self._lock:
            for key in list(filter(is_unwanted, self._entries)):
                self._size_bytes -= self._entries.pop(key)[1]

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
