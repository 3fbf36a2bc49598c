"""The format of a shared segment, which stores the values of many small measurements of a shard.

A shared segment is a Parquet file with one row per value, ordered by measurement, field, series and time.
docs/format/segment.md documents the format for external readers.

The metadata is also stored as arrays, so a file with ten thousand measurements can be opened without creating a Python
object for each.
"""

from __future__ import annotations

import hashlib
import zlib
from typing import NamedTuple

import msgspec
import numpy as np
from isal import isal_zlib

from dsdbd.decoding import decode_json, decode_msgpack
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import TYPES
from dsdbd.storage.segment.format import RunTableLocation, checked_content

SHARED_FORMAT = 2
SHARED_KEY = b"dsdb.shared"
"""The key of DSDB's entry in the Parquet footer of a shared segment."""
_ENTRY = SHARED_KEY + b"\x18"
"""The bytes that start DSDB's footer entry: the key and the Thrift field header of the value.

The value's length follows as a varint.
"""
_MAX_VARINT_BYTES = 4
_DIGEST_BYTES = 16


class ColumnNames(NamedTuple):
    """The names of the columns in a shared segment. A column holds the values of one field of one series.

    ``measurements``, ``fields`` and ``series`` list names in order of first appearance in the file. The other
    attributes are int64 index arrays.

    Attributes:
        field_measurement: For each field, an index into ``measurements``.
        field_type: For each field, an index into ``TYPES``.
        series_measurement: For each series, an index into ``measurements``.
        column_field: For each column, an index into ``fields``.
        column_series: For each column, an index into ``series``.
    """

    measurements: list[str]
    fields: list[str]
    series: list[bytes]
    field_measurement: Int64s
    field_type: Int64s
    series_measurement: Int64s
    column_field: Int64s
    column_series: Int64s

    def check(self) -> None:
        """Raise CorruptData if an index is out of range or the array lengths are inconsistent."""
        for places, found in (
            (self.field_measurement, self.measurements),
            (self.field_type, TYPES),
            (self.series_measurement, self.measurements),
            (self.column_field, self.fields),
            (self.column_series, self.series),
        ):
            if len(places) and not 0 <= int(places.min()) <= int(places.max()) < len(found):
                raise CorruptData("corrupt column table: a name index is out of range")
        if (len(self.field_measurement), len(self.field_type)) != (len(self.fields),) * 2:
            raise CorruptData("corrupt column table: the field arrays have different lengths")
        if len(self.series_measurement) != len(self.series) or len(self.column_field) != len(self.column_series):
            raise CorruptData("corrupt column table: the series or column arrays have different lengths")


class ColumnBounds(NamedTuple):
    """Statistics for each column (one field of one series) in a shared segment, as int64 arrays.

    They are the value count, the minimum and maximum timestamp, and the highest version.
    """

    lengths: Int64s
    first_ns: Int64s
    last_ns: Int64s
    newest: Int64s


class SharedFooter(msgspec.Struct, frozen=True):
    """DSDB's entry in the Parquet footer of a shared segment, the file that holds many small measurements.

    ``measurements`` is the location of the column table, which lists the file's fields and series.
    """

    format: int
    values: int
    measurements: RunTableLocation


class _Names(msgspec.Struct, frozen=True, array_like=True):
    """The serialized form of ``ColumnNames``. ``places`` holds its index arrays as little-endian int32."""

    measurements: list[str]
    fields: list[str]
    series: list[bytes]
    places: list[bytes]


class _Table(msgspec.Struct, frozen=True, array_like=True):
    """The serialized list of a shared segment's fields and series, with their statistics.

    It holds compressed MessagePack ``_Names`` and the compressed ``ColumnBounds`` arrays.
    """

    names: bytes
    bounds: bytes


def encode_columns(names: ColumnNames, bounds: ColumnBounds) -> bytes:
    """Encode a shared segment's column table: the names and statistics of each (field, series) pair in the file."""
    texts, places = names[:3], [array.astype("<i4").tobytes() for array in names[3:]]
    packed = msgspec.msgpack.encode(_Names(*texts, places))
    numbers = np.stack(bounds).astype("<i8").tobytes()
    return msgspec.msgpack.encode(_Table(isal_zlib.compress(packed, 1), isal_zlib.compress(numbers, 1)))


class ColumnTable:
    """The encoded names and statistics of each column (one field of one series) in a shared segment.

    Decoding may raise CorruptData, ValueError, or a zlib or msgspec error. ``digest`` is a hash of the column names.
    Files of consecutive shards often have identical names, which then need to be decoded only once.
    """

    def __init__(self, encoded: bytes) -> None:
        table = decode_msgpack(encoded, _Table)
        self._names = table.names
        self.digest = hashlib.blake2b(table.names, digest_size=_DIGEST_BYTES).digest()
        self.bounds = ColumnBounds(*np.frombuffer(zlib.decompress(table.bounds), "<i8").reshape(4, -1))

    def names(self) -> ColumnNames:
        """Decode and validate the column names."""
        found = decode_msgpack(zlib.decompress(self._names), _Names)
        places = (np.frombuffer(array, "<i4").astype(np.int64) for array in found.places)
        names = ColumnNames(found.measurements, found.fields, found.series, *places)
        names.check()
        if len(names.column_field) != len(self.bounds.lengths):
            raise CorruptData("corrupt column table: the number of column names does not match the number of columns")
        return names


def find_shared_footer(end: bytes) -> bytes | None:
    """Find DSDB's footer entry in the last bytes of a file, or return None if a full footer parse is needed.

    Parsing the whole Parquet footer would dominate the cost of opening the file.
    """
    at = end.rfind(_ENTRY) + len(_ENTRY)
    size = shift = 0
    for place in range(at, min(at + _MAX_VARINT_BYTES, len(end)) if at >= len(_ENTRY) else 0):
        size |= (end[place] & 0x7F) << shift
        shift += 7
        if end[place] < 0x80:
            return end[place + 1 : place + 1 + size]
    return None


def decode_shared_footer(encoded: bytes) -> SharedFooter:
    """Decode the footer of a shared segment. Raises CorruptData or ValueError if the footer is invalid."""
    footer = decode_json(checked_content(encoded), SharedFooter)
    if footer.format != SHARED_FORMAT:
        raise CorruptData(f"unsupported file format {footer.format}; this version reads format {SHARED_FORMAT}")
    return footer
