"""Encodes and decodes the protobuf fields for which the server declares no message."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any


def varint(number: int) -> bytes:
    """Encode a number that is not negative."""
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def nested(field: int, content: bytes) -> bytes:
    """Encode a string or a message as a field with a number below 16."""
    return b"%c%b%b" % (field << 3 | 2, varint(len(content)), content)


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the number at an offset, and the offset that follows it. Raises IndexError if it is truncated."""
    number = shift = 0
    while (byte := data[at]) > 0x7F:
        number |= (byte & 0x7F) << shift
        at, shift = at + 1, shift + 7
    return number | byte << shift, at + 1


def fields(message: bytes) -> Iterator[tuple[int, Any]]:
    """Yield the number and the value of each varint, string or nested field. Raises ValueError or IndexError."""
    at = 0
    while at < len(message):
        tag = message[at]
        number, at = read_varint(message, at + 1)
        if tag & 0x87 == 0:
            yield tag >> 3, number
        elif tag & 0x87 == 2 and at + number <= len(message):
            yield tag >> 3, message[at : at + number]
            at += number
        else:
            raise ValueError("invalid protobuf message")
