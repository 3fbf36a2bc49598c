"""Reads a TSM file, which consists of blocks of timestamps and values, and an index sorted by key.

Files are read with ``pread`` instead of mmap, so that a bad sector raises an error instead of crashing the process.
"""

from __future__ import annotations

import enum
import os
import struct
import zlib
from collections.abc import Iterator
from typing import IO, NamedTuple

from dsdb_cli.importing.influxdb_files.number_blocks import count_numbers
from dsdb_cli.importing.influxdb_files.tombstones import Deleted
from dsdb_cli.importing.wire import CorruptBlock, read_varint

FIELD_SEPARATOR = b"#!~#"
INDEX_CHUNK_BYTES = 1 << 20
"""The number of index bytes that are read at a time."""

_HEADER = b"\x16\xd1\x16\xd1\x01"
_FOOTER_BYTES = 8
_ENTRY = struct.Struct(">qqqI")
_KEY_LENGTH = struct.Struct(">H")
_TYPE_AND_COUNT = struct.Struct(">BH")
_CHECKSUM_BYTES = 4


class BlockType(enum.IntEnum):
    """The value type of a TSM block, as stored in the block's first byte."""

    FLOAT = 0
    INTEGER = 1
    BOOLEAN = 2
    STRING = 3
    UNSIGNED = 4


class CorruptTsmFile(Exception):
    """Part of a TSM file cannot be read. The message contains the reason, and ``offset`` is the byte position."""

    def __init__(self, cause: str, offset: int) -> None:
        super().__init__(cause)
        self.offset = offset


class BlockLocation(NamedTuple):
    """The index entry of a TSM block: its time range, file offset and size."""

    first_ns: int
    last_ns: int
    offset: int
    size_bytes: int


class Block(NamedTuple):
    """An encoded block of ``length`` timestamps and values, from a TSM file or an InfluxDB WAL.

    In a WAL block, ``times`` is None, because the timestamps are interleaved with the values.
    """

    type: BlockType
    length: int
    times: bytes | None
    values: bytes


class TsmFile:
    """An open TSM file, with the time ranges that its tombstones delete.

    The constructor raises CorruptTsmFile if the index cannot be located.
    """

    def __init__(self, name: str, file: IO[bytes], deleted: Deleted) -> None:
        self.name = name
        self.deleted = deleted
        self.file = file
        self._descriptor = file.fileno()
        size = os.fstat(self._descriptor).st_size
        if size < len(_HEADER) + _FOOTER_BYTES or self._read(0, len(_HEADER)) != _HEADER:
            raise CorruptTsmFile("it does not start with a TSM header", 0)
        self._index_end = size - _FOOTER_BYTES
        self._index_start = int.from_bytes(self._read(self._index_end, _FOOTER_BYTES))
        if not len(_HEADER) <= self._index_start < self._index_end:
            raise CorruptTsmFile("it is truncated, and its series index is missing", size)
        self.size_bytes = self._index_start - len(_HEADER)

    def fields(self) -> Iterator[tuple[bytes, int, list[BlockLocation]]]:
        """Yield each key (a series and a field) with its value type and the locations of its blocks, in key order.

        Raises CorruptTsmFile if the index is corrupt.
        """
        start, data, place = self._index_start, b"", 0
        while start + place < self._index_end:
            try:
                key, kind, entries, following = _index_entry(data, place)
            except struct.error:
                # The index entry extends past the buffered part of the index, or is larger than the buffer.
                start, size_bytes = start + place, INDEX_CHUNK_BYTES if place else max(INDEX_CHUNK_BYTES, 2 * len(data))
                chunk = self._read(start, min(size_bytes, self._index_end - start))
                if not place and len(chunk) <= len(data):
                    raise CorruptTsmFile("its series index is corrupt", start) from None
                data, place = chunk, 0
            else:
                yield key, kind, list(map(BlockLocation._make, _ENTRY.iter_unpack(entries)))
                place = following

    def block(self, place: BlockLocation) -> Block:
        """Read a block and verify its checksum. Raise CorruptTsmFile if it is corrupt."""
        if not len(_HEADER) <= place.offset <= self._index_start - place.size_bytes:
            raise CorruptTsmFile("its offset in the series index is invalid", place.offset)
        data = self._read(place.offset, place.size_bytes)
        content = memoryview(data)[_CHECKSUM_BYTES:]
        if len(data) != place.size_bytes or zlib.crc32(content) != int.from_bytes(data[:_CHECKSUM_BYTES]):
            raise CorruptTsmFile("checksum mismatch", place.offset)
        try:
            length, start = read_varint(data, _CHECKSUM_BYTES + 1)
            times = data[start : start + length]
            return Block(
                BlockType(data[_CHECKSUM_BYTES]), count_numbers(times, times=True), times, data[start + length :]
            )
        except CorruptBlock as error:
            raise CorruptTsmFile(str(error), place.offset) from error
        except (IndexError, ValueError) as error:
            raise CorruptTsmFile("its type is unknown", place.offset) from error

    def _read(self, offset: int, size_bytes: int) -> bytes:
        try:
            return os.pread(self._descriptor, size_bytes, offset)
        except OSError as error:
            raise CorruptTsmFile(f"it cannot be read: {error.strerror}", offset) from error


def _index_entry(data: bytes, place: int) -> tuple[bytes, int, bytes, int]:
    """Parse an index entry and return its key, type, encoded block list and end offset.

    Raises struct.error if the entry extends past the end of ``data``.
    """
    (length,) = _KEY_LENGTH.unpack_from(data, place)
    place += _KEY_LENGTH.size
    key = data[place : place + length]
    place += length
    kind, count = _TYPE_AND_COUNT.unpack_from(data, place)
    place += _TYPE_AND_COUNT.size
    stop = place + count * _ENTRY.size
    if stop > len(data):
        raise struct.error
    return key, kind, data[place:stop], stop
