"""The client's exceptions. If the server reported an error, the exception has the server's message.

::

    dsdb.Error
    ├── ConnectionFailed    no node is reachable, or a response was interrupted
    ├── Unavailable         a node is reachable but cannot serve the request now; retry later
    ├── AccessDenied        the credentials are wrong, or the user does not have the privilege
    ├── StatementError      a statement was rejected
    └── WriteError          some rows were not stored
"""

from __future__ import annotations

from collections.abc import Mapping


class Error(Exception):
    """Base class of all exceptions that this package defines."""


class ConnectionFailed(Error):
    """No node is reachable, or a response was interrupted."""


class Unavailable(Error):
    """A node is reachable but cannot serve the request now. It is safe to retry later."""


class AccessDenied(Error):
    """The credentials are missing or wrong, or the user does not have the required privilege."""


class StatementError(Error):
    """A statement was rejected. ``position`` is the 1-based character position of the error, or 0 if unknown."""

    def __init__(self, message: str, text: str = "", position: int = 0) -> None:
        super().__init__(message + (f"\n{_pointed(text, position - 1)}" if position else ""))
        self.position = position


class WriteError(Error):
    """Some rows were not stored. ``rows`` maps the 0-based indexes of the first few such rows to the reasons."""

    def __init__(self, message: str, rows: Mapping[int, str] | None = None) -> None:
        super().__init__(message)
        self.rows = dict(rows or {})


def _pointed(text: str, at: int) -> str:
    """Return the line that contains offset ``at``, followed by a caret under that character."""
    start = text.rfind("\n", 0, at) + 1
    return f"{text[start:].partition(chr(10))[0]}\n{' ' * (at - start)}^"
