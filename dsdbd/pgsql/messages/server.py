"""Encodes the messages that the server sends, except row data (see ``values/rows.py``). This module performs no I/O."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from dsdbd.pgsql.messages.client import PROTOCOL

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from dsdbd.pgsql.sqlstate import PgsqlError
    from dsdbd.sql.catalog.types import PostgresType

ENCRYPTION_YES, ENCRYPTION_NO = b"S", b"N"
"""The responses to an encryption request. They are single bytes without a message header."""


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
"""NoData, the response to Describe for a statement that returns no rows."""
EMPTY_QUERY = _message(b"I")
SUSPENDED = _message(b"s")
COPY_DONE = _message(b"c")


def supported_protocol(options: Sequence[str]) -> bytes:
    """Return NegotiateProtocolVersion: the server supports version 3.0 and none of the protocol ``options``."""
    # The protocol documentation calls the field a minor version, but PostgreSQL sends, and libpq expects, both parts.
    return _message(b"v", struct.pack(">II", PROTOCOL, len(options)), *map(_text, options))


def setting(name: str, value: str) -> bytes:
    """Return ParameterStatus, which reports the current value of a setting."""
    return _message(b"S", _text(name), _text(value))


def cancel_key(process: int, key: int) -> bytes:
    """Return BackendKeyData, which lets the client cancel its statements from another connection."""
    return _message(b"K", struct.pack(">II", process, key))


def ready(transaction: bytes) -> bytes:
    """Return ReadyForQuery. ``transaction`` is ``I`` (idle), ``T`` (in a transaction) or ``E`` (failed)."""
    return _message(b"Z", transaction)


def complete(tag: str) -> bytes:
    """Return CommandComplete with the given command tag."""
    return _message(b"C", _text(tag))


def parameter_types(oids: Iterable[int]) -> bytes:
    """Return ParameterDescription, which lists the parameter types of a prepared statement."""
    packed = [struct.pack(">I", oid) for oid in oids]
    return _message(b"t", struct.pack(">H", len(packed)), *packed)


def columns(
    names: Sequence[str], kinds: Sequence[PostgresType], modifiers: Sequence[int], is_binary: Sequence[bool]
) -> bytes:
    """Return RowDescription, which lists the names and types of the result columns."""
    parts = [struct.pack(">H", len(names))]
    for name, kind, modifier, binary in zip(names, kinds, modifiers, is_binary, strict=True):
        parts += (_text(name), struct.pack(">IHIhih", 0, 0, kind.oid, kind.length, modifier, binary))
    return _message(b"T", *parts)


def copy_out_response(column_count: int, *, is_binary: bool) -> bytes:
    """Return CopyOutResponse, which precedes the rows of a COPY."""
    return _message(b"H", struct.pack(">BH", is_binary, column_count), struct.pack(">H", is_binary) * column_count)


def copy_data(data: bytes) -> bytes:
    """Return a CopyData message that contains ``data``."""
    return _message(b"d", data)


def error(problem: PgsqlError, severity: str = "ERROR") -> bytes:
    """Return ErrorResponse. The severity FATAL tells the client that the connection is about to close."""
    more = {"H": problem.hint, "P": str(problem.position or ""), "R": problem.routine}
    return _message(b"E", _fields(severity, problem.state, problem.message, more))


def notice(state: str, message: str) -> bytes:
    """Return NoticeResponse for a warning, which does not abort the statement."""
    return _message(b"N", _fields("WARNING", state, message, {}))


def _fields(severity: str, state: str, message: str, more: Mapping[str, str]) -> bytes:
    fields = {"S": severity, "V": severity, "C": state, "M": message, **more}
    return b"".join(letter.encode() + _text(text) for letter, text in fields.items() if text) + b"\0"
