"""Decodes the protobuf fields for which the server declares no message."""

from __future__ import annotations

from typing import Any

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the number at an offset, and the offset that follows it. Raises IndexError if it is truncated."""
    number = shift = 0
    while (byte := data[at]) > 0x7F:
        number |= (byte & 0x7F) << shift
        at, shift = at + 1, shift + 7
    return number | byte << shift, at + 1


def fields(message: bytes) -> list[tuple[int, Any]]:
    """Return the number and the value of each field: an unsigned number, or bytes. Raises ValueError."""
    try:
        found: Any = UnknownFieldSet(Empty.FromString(message))
    except DecodeError as error:
        raise ValueError("it is truncated, or is not a protobuf message") from error
    return [(one.field_number, one.data) for one in found]
