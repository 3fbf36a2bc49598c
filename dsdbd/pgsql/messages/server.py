"""The messages that a client gets. Those with rows are made in ``values/rows.py``. Pure."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from dsdbd.pgsql.messages.client import PROTOCOL

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from dsdbd.pgsql.sqlstate import PgsqlError
    from dsdbd.sql.catalog.types import PostgresType

ENCRYPTION_YES, ENCRYPTION_NO = b"S", b"N"
"""Answers to a request for encryption, which are no messages."""


def _message(letter: bytes, *parts: bytes) -> bytes:
    content = b"".join(parts)
    return letter + struct.pack(">I", len(content) + 4) + content


def _text(text: str) -> bytes:
    return text.replace("\0", "").encode(errors="replace") + b"\0"


LOGIN_OK = _message(b"R", struct.pack(">I", 0))
PASSWORD_REQUEST = _message(b"R", struct.pack(">I", 3))
PARSED = _message(b"1")
BOUND = _message(b"2")
CLOSED = _message(b"3")
NO_ROWS = _message(b"n")
"""The description of a statement that gives none."""
EMPTY_QUERY = _message(b"I")
SUSPENDED = _message(b"s")
COPY_DONE = _message(b"c")


def supported_protocol(options: Sequence[str]) -> bytes:
    """Return NegotiateProtocolVersion: the server supports version 3.0 and none of the protocol ``options``."""
    # The protocol documentation calls the field a minor version, but PostgreSQL sends, and libpq expects, both parts.
    return _message(b"v", struct.pack(">II", PROTOCOL, len(options)), *map(_text, options))


def setting(name: str, value: str) -> bytes:
    """The present value of a setting that clients follow."""
    return _message(b"S", _text(name), _text(value))


def cancel_key(process: int, key: int) -> bytes:
    """What the client needs to end its statements from another connection."""
    return _message(b"K", struct.pack(">II", process, key))


def ready(transaction: bytes) -> bytes:
    """The next question may come. ``transaction``: ``I`` for none, ``T`` within one, ``E`` after an error in one."""
    return _message(b"Z", transaction)


def complete(tag: str) -> bytes:
    """A statement has ended."""
    return _message(b"C", _text(tag))


def parameter_types(oids: Iterable[int]) -> bytes:
    """The types of the parameters of a prepared statement."""
    packed = [struct.pack(">I", oid) for oid in oids]
    return _message(b"t", struct.pack(">H", len(packed)), *packed)


def columns(
    names: Sequence[str], kinds: Sequence[PostgresType], modifiers: Sequence[int], is_binary: Sequence[bool]
) -> bytes:
    """Names and types of the columns of the rows that follow."""
    parts = [struct.pack(">H", len(names))]
    for name, kind, modifier, binary in zip(names, kinds, modifiers, is_binary, strict=True):
        parts += (_text(name), struct.pack(">IHIhih", 0, 0, kind.oid, kind.length, modifier, binary))
    return _message(b"T", *parts)


def copy_begins(column_count: int, *, is_binary: bool) -> bytes:
    """The rows of a COPY follow."""
    return _message(b"H", struct.pack(">BH", is_binary, column_count), struct.pack(">H", is_binary) * column_count)


def copy_data(data: bytes) -> bytes:
    """A part of a COPY that is no row."""
    return _message(b"d", data)


def error(problem: PgsqlError, severity: str = "ERROR") -> bytes:
    """An error; with the severity FATAL the connection ends."""
    more = {"H": problem.hint, "P": str(problem.position or ""), "R": problem.routine}
    return _message(b"E", _fields(severity, problem.state, problem.message, more))


def notice(state: str, message: str) -> bytes:
    """A warning, after which the statement goes on."""
    return _message(b"N", _fields("WARNING", state, message, {}))


def _fields(severity: str, state: str, message: str, more: Mapping[str, str]) -> bytes:
    fields = {"S": severity, "V": severity, "C": state, "M": message, **more}
    return b"".join(letter.encode() + _text(text) for letter, text in fields.items() if text) + b"\0"
