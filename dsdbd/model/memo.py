"""Caches for the results of pure functions, which are bounded by memory and never need to be invalidated."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any, TypeVar
from weakref import WeakValueDictionary

_Key = TypeVar("_Key", bound=Hashable)
_Value = TypeVar("_Value")
_DEFAULT_BYTES = 32 << 20
_ENTRY_BYTES = 150
"""The memory overhead of a cache entry: its dictionary slot and the object headers of its key and value."""


class MemoLimit:
    """A memory budget shared by several function result caches, which are all cleared when the budget is full.

    ``max_bytes`` is the size of the budget.
    """

    def __init__(self, max_bytes: int = _DEFAULT_BYTES) -> None:
        self.max_bytes = max_bytes
        self.size_bytes = 0
        self.memos: WeakValueDictionary[int, LimitedDict[Any, Any]] = WeakValueDictionary()

    def add(self, size_bytes: int) -> None:
        """Charge a new cache entry to the shared memory budget, first clearing all caches if it would not fit."""
        if self.size_bytes + size_bytes > self.max_bytes:
            self.clear()
        self.size_bytes += size_bytes

    def clear(self) -> None:
        """Empty all caches that share this memory budget."""
        self.size_bytes = 0
        for reference in self.memos.valuerefs():
            if (memo := reference()) is not None:
                memo.clear()


SERIES_MEMOS = MemoLimit()


class LimitedDict(dict[_Key, _Value]):
    """A thread-safe cache that is cleared when a shared limit is reached. Lookups cost as little as in any ``dict``."""

    def __init__(self, limit: MemoLimit) -> None:
        self._limit = limit
        limit.memos[id(self)] = self

    def put(self, key: _Key, value: _Value, size_bytes: int) -> None:
        """Add an entry, given the size of its key and value without object headers."""
        self._limit.add(_ENTRY_BYTES + size_bytes)
        self[key] = value


class Memo(LimitedDict[_Key, _Value]):
    """A thread-safe cache in which ``memo[key]`` returns ``compute(key)``. Exceptions are not cached.

    Clients control the length of names, so a limit on the number of entries would not bound memory usage. ``size_of``
    estimates the size of a key and its value in bytes, excluding object headers.
    """

    def __init__(
        self, compute: Callable[[_Key], _Value], size_of: Callable[[_Key, _Value], int], limit: MemoLimit = SERIES_MEMOS
    ) -> None:
        self._compute = compute
        self._size_of = size_of
        super().__init__(limit)

    def __missing__(self, key: _Key) -> _Value:
        value = self._compute(key)
        self._limit.add(_ENTRY_BYTES + self._size_of(key, value))
        self[key] = value
        return value
