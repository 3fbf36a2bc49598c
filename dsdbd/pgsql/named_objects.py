"""Stores the prepared statements or portals of a session by name, within a memory limit.

This module performs no I/O.
"""

from __future__ import annotations

from typing import Generic, TypeVar

from dsdbd.limits import MAX_SQL_SESSION_BYTES
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState

_Item = TypeVar("_Item")
_ITEM_BYTES = 1_000
"""The approximate memory overhead of a stored prepared statement or portal, excluding its strings."""


class NamedObjects(Generic[_Item]):
    """A session's prepared statements or portals, stored by name, with a limit on their total size.

    Only the unnamed statement or portal can be replaced. ``what`` is the term for a stored object in error messages.
    ``unknown`` and ``exists`` are the SQLSTATE codes for a missing name and a duplicate name.
    """

    def __init__(self, what: str, unknown: SqlState, exists: SqlState) -> None:
        self._what = what
        self._unknown = unknown
        self._exists = exists
        self._items: dict[str, tuple[_Item, int]] = {}
        self._size_bytes = 0

    def names(self) -> list[str]:
        """Return the names of all stored prepared statements or portals."""
        return list(self._items)

    def get(self, name: str) -> _Item:
        """Return the prepared statement or portal called ``name``. Raises PgsqlError if it does not exist."""
        found = self._items.get(name)
        if found is None:
            raise PgsqlError(self._unknown, f'{self._what} "{name}" does not exist')
        return found[0]

    def put(self, name: str, item: _Item, size_bytes: int) -> None:
        """Store a prepared statement or portal.

        Raises PgsqlError if the name is in use or it does not fit the size limit.
        """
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
        """Remove and return the prepared statement or portal called ``name``, or return None if it does not exist."""
        item, size_bytes = self._items.pop(name, (None, 0))
        self._size_bytes -= size_bytes
        return item
