"""Decodes the encodings that InfluxDB's files and Prometheus' responses share: varints, Snappy and protobuf fields."""

from __future__ import annotations

from typing import Any

import pyarrow as pa
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

_SNAPPY = pa.Codec("snappy")
_MAX_SNAPPY_RATIO = 32
"""The maximum Snappy compression ratio. A block that claims a higher ratio is corrupt.

A Snappy copy element needs at least three bytes to produce at most 64.
"""


class CorruptBlock(ValueError):
    """A block of a TSM file or of a response is corrupt. The message contains the reason."""


def read_varint(data: bytes, start: int) -> tuple[int, int]:
    """Decode the varint at ``start``, and return its value and the offset of the next byte. Raises CorruptBlock."""
    value = shift = 0
    for offset in range(start, min(start + 10, len(data))):
        value |= (data[offset] & 0x7F) << shift
        if data[offset] < 0x80:
            return value % (1 << 64), offset + 1
        shift += 7
    raise CorruptBlock("a varint is not terminated")


def decompress_snappy(data: bytes) -> bytes:
    """Decompress a Snappy block, which starts with its uncompressed length. Raises CorruptBlock."""
    size, _ = read_varint(data, 0)
    if size > len(data) * _MAX_SNAPPY_RATIO:
        raise CorruptBlock(f"{len(data)} compressed bytes cannot expand to {size} bytes")
    try:
        return bytes(_SNAPPY.decompress(data, size, asbytes=True))
    except (OSError, ValueError) as error:
        raise CorruptBlock("it cannot be decompressed") from error


def fields(message: bytes) -> list[tuple[int, Any]]:
    """Return the number and the value of each field: an unsigned number, or bytes. Raises ValueError."""
    try:
        found: Any = UnknownFieldSet(Empty.FromString(message))
    except DecodeError as error:
        raise ValueError("it is truncated, or is not a protobuf message") from error
    return [(one.field_number, one.data) for one in found]
