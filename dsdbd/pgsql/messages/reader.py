"""Splits the byte stream from a client into messages. This module performs no I/O."""

from __future__ import annotations

import struct

from dsdbd.limits import MAX_SQL_MESSAGE_BYTES
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState

_MAX_STARTUP_BYTES = 10_000
"""The maximum size of a startup message, which is the same as in PostgreSQL."""
MAX_LOGIN_BYTES = 65_535
"""The maximum size of a message before the client has authenticated."""
_LENGTH = struct.Struct(">I")


class ProtocolViolation(PgsqlError):
    """A malformed message, after which the rest of the client's input cannot be decoded."""

    def __init__(self, message: str) -> None:
        super().__init__(SqlState.PROTOCOL_VIOLATION, message)


class MessageReader:
    """Buffers incoming bytes and extracts complete messages from them."""

    def __init__(self) -> None:
        self._bytes = bytearray()
        self.max_bytes = MAX_LOGIN_BYTES
        """The maximum size of one message."""

    def __len__(self) -> int:
        """Return the number of buffered bytes."""
        return len(self._bytes)

    def feed(self, data: bytes) -> None:
        """Append received bytes to the buffer."""
        self._bytes += data

    def mark_authenticated(self) -> None:
        """Raise the message size limit after the client has authenticated."""
        self.max_bytes = MAX_SQL_MESSAGE_BYTES

    def take_startup(self) -> bytes | None:
        """Return the startup message, which has no type byte, or None if incomplete. Raises ProtocolViolation."""
        return self._take(0, _MAX_STARTUP_BYTES)

    def take(self) -> tuple[bytes, bytes] | None:
        """Return the next message's type byte and payload, or None if incomplete. Raises ProtocolViolation."""
        content = self._take(1, self.max_bytes)
        return None if content is None else (content[:1], content[1:])

    def _take(self, letters: int, max_bytes: int) -> bytes | None:
        """Consume one message and return it without its length field, or return None if it is incomplete."""
        if len(self._bytes) < letters + _LENGTH.size:
            return None
        (length,) = _LENGTH.unpack_from(self._bytes, letters)
        if not _LENGTH.size <= length <= max_bytes:
            raise ProtocolViolation(f"invalid message length of {length} bytes: the maximum is {max_bytes}")
        end = letters + length
        if len(self._bytes) < end:
            return None
        message = bytes(self._bytes[:letters] + self._bytes[letters + _LENGTH.size : end])
        del self._bytes[:end]
        return message
