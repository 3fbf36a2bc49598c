"""Reads InfluxDB tombstone files, which list the keys and time ranges deleted from the TSM file of the same name."""

from __future__ import annotations

import struct
import zlib
from typing import TypeAlias

FIRST_NS, LAST_NS = -(1 << 63), (1 << 63) - 1
Deleted: TypeAlias = "dict[bytes, set[tuple[int, int]]]"
"""The deleted time ranges of each TSM key (a series and a field), as pairs of first and last timestamp."""

_BINARY, _PACKED, _PACKED_IN_PARTS = (0x1500 + version for version in (2, 3, 4))
_HEADER_BYTES = 4
_GZIP = 16 + zlib.MAX_WBITS
_CHUNK_BYTES = 1 << 20
_LENGTH = struct.Struct(">I")
_RANGE = struct.Struct(">qq")
_LONGEST_RECORD_BYTES = _LENGTH.size + 0xFFFF + _RANGE.size


def read_tombstones(data: bytes) -> tuple[Deleted, bool]:
    """Return the deleted time ranges in a tombstone file, and whether the whole file could be read."""
    version = int.from_bytes(data[:_HEADER_BYTES])
    deleted: Deleted = {}
    if version == _BINARY:
        return deleted, not _parse_records(data[_HEADER_BYTES:], deleted)
    if version in (_PACKED, _PACKED_IN_PARTS):
        return deleted, _decompress_records(data[_HEADER_BYTES:], deleted)
    # Version 1 of the format has one key per line.
    return {key: {(FIRST_NS, LAST_NS)} for key in data.split(b"\n") if key}, True


def _decompress_records(data: bytes, deleted: Deleted) -> bool:
    """Add the tombstones in consecutive gzip members to ``deleted``. Return False if a member is corrupt."""
    while data:
        unpacker = zlib.decompressobj(_GZIP)
        rest = b""
        while not unpacker.eof:
            try:
                chunk = unpacker.decompress(data, _CHUNK_BYTES)
            except zlib.error:
                return False
            if not chunk and not unpacker.eof:
                return False
            data = unpacker.unconsumed_tail
            rest = _parse_records(rest + chunk, deleted)
            if len(rest) > _LONGEST_RECORD_BYTES:
                return False
        if rest:
            return False
        data = unpacker.unused_data
    return True


def _parse_records(data: bytes, deleted: Deleted) -> bytes:
    """Add the complete tombstone records in ``data`` to ``deleted``, and return the remaining bytes."""
    offset = 0
    while offset < len(data):
        try:
            (length,) = _LENGTH.unpack_from(data, offset)
            start = offset + _LENGTH.size
            times = _RANGE.unpack_from(data, start + length)
        except struct.error:
            break
        deleted.setdefault(data[start : start + length], set()).add(times)
        offset = start + length + _RANGE.size
    return data[offset:]
