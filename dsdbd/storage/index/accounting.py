"""Memory accounting for series indexes, and the shared size limit of their key caches."""

from __future__ import annotations

import threading
from collections.abc import Sequence

from dsdbd.storage.index.key_numbers import KeyCache

_DEFAULT_CACHE_BYTES = 40 << 20
_CACHE_ENTRY_BYTES = 130
"""Memory overhead of caching one series key: the dictionary slot, the key's object header and the series ID."""
_CLEAR_AFTER_OVERFLOW_FACTOR = 4
"""Controls when the full caches of series IDs are cleared, so that new series keys can replace stale keys.

The caches are cleared once the keys that did not fit add up to this multiple of the size limit.
"""


class Meter:
    """Tracks the estimated memory usage of a structure. Changes propagate to the ``parent`` meter, if any."""

    __slots__ = ("__weakref__", "_parent", "size_bytes")

    def __init__(self, parent: Meter | None = None) -> None:
        self.size_bytes = 0
        self._parent = parent

    def add(self, size_bytes: int) -> None:
        """Adjust the recorded memory usage by ``size_bytes``, which may be negative."""
        self.size_bytes += size_bytes
        if self._parent is not None:
            self._parent.add(size_bytes)

    def set(self, size_bytes: int) -> None:
        """Replace the recorded memory usage."""
        self.add(size_bytes - self.size_bytes)


class OwnedMeter(Meter):
    """A meter whose usage is deducted from its parent when it is garbage collected."""

    __slots__ = ()

    def __del__(self) -> None:
        self.add(-self.size_bytes)


class KeyCaches:
    """Limits the total size of the tables that cache series IDs by series key. Thread-safe.

    The owner of a table reads it directly, but must insert only through ``add``.
    """

    def __init__(self, max_bytes: int = _DEFAULT_CACHE_BYTES) -> None:
        self.size_bytes = 0
        self._max_bytes = max_bytes
        self._missed_bytes = 0
        self._caches: dict[int, KeyCache] = {}
        self._lock = threading.RLock()

    def add(self, cache: KeyCache, keys: Sequence[bytes], numbers: Sequence[int]) -> None:
        """Add series keys and their IDs to a lookup cache, unless all such caches would exceed their size limit."""
        size_bytes = sum(map(len, keys)) + _CACHE_ENTRY_BYTES * len(keys)
        with self._lock:
            if self.size_bytes + size_bytes > self._max_bytes:
                self._missed_bytes += size_bytes
                if self._missed_bytes > _CLEAR_AFTER_OVERFLOW_FACTOR * self._max_bytes:
                    self.clear()
                return
            self.size_bytes += size_bytes
            self._caches[id(cache)] = cache
            cache.update(zip(keys, numbers, strict=True))

    def clear(self) -> None:
        """Empty all caches that map series keys to series IDs."""
        with self._lock:
            for cache in self._caches.values():
                cache.clear()
            self._caches = {}
            self.size_bytes = self._missed_bytes = 0
