"""Decodes the messages that PostgreSQL clients send. This module performs no I/O."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

import msgspec

from dsdbd.pgsql.messages.reader import ProtocolViolation

if TYPE_CHECKING:
    from collections.abc import Sequence

PROTOCOL = 3 << 16
"""The protocol version number for version 3.0 of the PostgreSQL wire protocol."""
_CANCEL, _TLS, _GSS = 80_877_102, 80_877_103, 80_877_104


class Startup(msgspec.Struct, frozen=True):
    """A StartupMessage. ``version`` is the protocol version that the client requests, 3.0 or later."""

    version: int
    parameters: dict[str, str]


class EncryptionRequest(msgspec.Struct, frozen=True):
    """An SSLRequest or a GSSENCRequest. GSSAPI encryption is not supported."""

    is_tls: bool


class CancelRequest(msgspec.Struct, frozen=True):
    """A request to cancel the statement running on another connection.

    The process ID and the key that identify that connection are both secret.
    """

    process: int
    key: int


class Parse(msgspec.Struct, frozen=True):
    """A Parse message, which creates a prepared statement.

    ``types`` holds the type OIDs of the leading parameters; 0 means unspecified.
    """

    name: str
    text: str
    types: tuple[int, ...]


class Bind(msgspec.Struct, frozen=True):
    """A Bind message, which supplies the parameter values for a prepared statement.

    Each list of formats has one code per value, or a single code for all values: 0 for text, 1 for binary.
    """

    portal: str
    statement: str
    parameter_formats: tuple[int, ...]
    parameters: tuple[bytes | None, ...]
    result_formats: tuple[int, ...]


class Target(msgspec.Struct, frozen=True):
    """The prepared statement or portal that a Describe or Close message refers to."""

    is_portal: bool
    name: str


class Execute(msgspec.Struct, frozen=True):
    """An Execute message, which fetches up to ``max_rows`` rows from a portal; 0 means no limit."""

    portal: str
    max_rows: int


def parse_startup(content: bytes) -> Startup | EncryptionRequest | CancelRequest:
    """Decode the first message of a connection. Raises ProtocolViolation."""
    fields = _Fields(content)
    code = fields.number(">I")
    if code in (_TLS, _GSS):
        return EncryptionRequest(code == _TLS)
    if code == _CANCEL:
        return CancelRequest(fields.number(">I"), fields.number(">I"))
    if code >> 16 != PROTOCOL >> 16:
        raise ProtocolViolation(f"protocol {code >> 16}.{code & 0xFFFF} is not supported: this server supports 3.0")
    parameters: dict[str, str] = {}
    while name := fields.text():
        parameters[name] = fields.text()
    return Startup(code, parameters)


def parse_text(content: bytes) -> str:
    """Decode the string in a PasswordMessage or Query message. Raises ProtocolViolation."""
    return _Fields(content).text()


def parse_parse(content: bytes) -> Parse:
    """Decode a Parse message. Raises ProtocolViolation."""
    fields = _Fields(content)
    return Parse(fields.text(), fields.text(), fields.numbers(">I"))


def parse_bind(content: bytes) -> Bind:
    """Decode a Bind message. Raises ProtocolViolation."""
    fields = _Fields(content)
    portal, statement, formats = fields.text(), fields.text(), fields.numbers(">H")
    values = tuple(fields.value() for _ in range(fields.number(">H")))
    return Bind(portal, statement, formats, values, fields.numbers(">H"))


def parse_target(content: bytes) -> Target:
    """Decode a Describe or Close message. Raises ProtocolViolation."""
    if content[:1] not in (b"S", b"P"):
        raise ProtocolViolation("the target of a Describe or Close message must be a statement or a portal")
    return Target(content[:1] == b"P", _Fields(content[1:]).text())


def parse_execute(content: bytes) -> Execute:
    """Decode an Execute message. Raises ProtocolViolation."""
    fields = _Fields(content)
    return Execute(fields.text(), fields.number(">I"))


def binary_flags(formats: Sequence[int], count: int) -> list[bool]:
    """Return a flag for each of ``count`` values that is True if the value is in binary format.

    An empty ``formats`` means text, and a single format code applies to all values.
    """
    if len(formats) not in (0, 1, count) or any(one > 1 for one in formats):
        raise ProtocolViolation(f"invalid format codes {list(formats)[:10]} for {count} values")
    return [bool(one) for one in formats] if len(formats) > 1 else [bool(formats and formats[0])] * count


class _Fields:
    """Reads the fields of one message in order."""

    def __init__(self, content: bytes) -> None:
        self._content = content
        self._offset = 0

    def text(self) -> str:
        end = self._content.find(b"\0", self._offset)
        if end < 0:
            raise ProtocolViolation("unterminated string in message")
        start, self._offset = self._offset, end + 1
        try:
            return self._content[start:end].decode()
        except UnicodeDecodeError as error:
            raise ProtocolViolation("string in message is not valid UTF-8") from error

    def number(self, form: str) -> int:
        try:
            (number,) = struct.unpack_from(form, self._content, self._offset)
        except struct.error as error:
            raise ProtocolViolation("message is too short") from error
        self._offset += struct.calcsize(form)
        return int(number)

    def numbers(self, form: str) -> tuple[int, ...]:
        count = self.number(">H")
        return tuple(self.number(form) for _ in range(count))

    def value(self) -> bytes | None:
        length = self.number(">i")
        if length < 0:
            return None
        start, self._offset = self._offset, self._offset + length
        if self._offset > len(self._content):
            raise ProtocolViolation("message is too short")
        return self._content[start : self._offset]
