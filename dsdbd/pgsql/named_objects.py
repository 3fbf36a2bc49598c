"""Stores the prepared statements or portals of a session by name, within a memory limit.

This module performs no I/O.
"""

from __future__ import annotations

from typing import Generic, TypeVar

from dsdbd.limits import MAX_SQL_SESSION_BYTES
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState

_Item = TypeVar("_Item")
_ITEM_BYTES = 1_000
"""The approximate memory overhead of an item, excluding its strings."""


class NamedObjects(Generic[_Item]):
    """A collection of named items with a limit on their total size. Only the unnamed item can be replaced.

    ``what`` is the term for an item in error messages. ``unknown`` and ``exists`` are the SQLSTATE codes for a missing
    name and a duplicate name.
    """

    def __init__(self, what: str, unknown: SqlState, exists: SqlState) -> None:
        self._what = what
        self._unknown = unknown
        self._exists = exists
        self._items: dict[str, tuple[_Item, int]] = {}
        self._size_bytes = 0

    def names(self) -> list[str]:
        """Return the names of all items."""
        return list(self._items)

    def get(self, name: str) -> _Item:
        """Return the item called ``name``. Raises PgsqlError if it does not exist."""
        found = self._items.get(name)
        if found is None:
            raise PgsqlError(self._unknown, f'{self._what} "{name}" does not exist')
        return found[0]

    def put(self, name: str, item: _Item, size_bytes: int) -> None:
        """Store an item. Raises PgsqlError if the name is in use or the size limit would be exceeded."""
        if name in self._items:
            if name:
                raise PgsqlError(self._exists, f'{self._what} "{name}" already exists')
            self.pop(name)
        size_bytes += _ITEM_BYTES
        if self._size_bytes + size_bytes > MAX_SQL_SESSION_BYTES:
            limit = f"{MAX_SQL_SESSION_BYTES >> 20} MB"
            raise PgsqlError(
                SqlState.OUT_OF_MEMORY,
                f"the {self._what}s of a connection are limited to {limit}",
                "Close any that you no longer need.",
            )
        self._items[name] = item, size_bytes
        self._size_bytes += size_bytes

    def pop(self, name: str) -> _Item | None:
        """Remove and return the item called ``name``, or return None if it does not exist."""
        item, size_bytes = self._items.pop(name, (None, 0))
        self._size_bytes -= size_bytes
        return item
