"""A cache of the column offsets in small Arrow IPC streams, keyed by the stream header.

Arrow creates several objects per column when it opens a stream, which takes longer than reading the values of a typical
batch. The header (the schema and the metadata of the single record batch) determines all offsets. The offsets can
therefore be reused for every stream whose header is identical or differs only in column names of the same length.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdbd.model.field_type import FieldType

_DTYPES: dict[Any, np.dtype[Any]] = {
    pa.int32(): np.dtype(np.int32),
    pa.int64(): np.dtype(np.int64),
    pa.float64(): np.dtype(np.float64),
}
_FIELD_TYPES: dict[np.dtype[Any] | None, FieldType] = {
    np.dtype(np.int64): FieldType.INTEGER,
    np.dtype(np.float64): FieldType.FLOAT,
    None: FieldType.BOOLEAN,
}
_BOOLEAN = pa.bool_()
_PREFIX = struct.Struct("<II")
"""The prefix of an Arrow IPC message: the continuation marker and the size of the message metadata."""
_CONTINUATION_MARKER = 0xFFFFFFFF
_MAX_LAYOUTS = 1_000
_MAX_HEADER_BYTES = 16 << 10
_MAX_TEMPLATES_PER_KEY = 8


class ColumnLocation(NamedTuple):
    """The location of one column in an Arrow IPC stream.

    ``dtype`` is None for bit-packed booleans. ``values_at`` and ``valid_at`` are the byte offsets of the values and of
    the validity bitmap.
    """

    name: str
    dtype: np.dtype[Any] | None
    values_at: int
    valid_at: int | None

    def field_type(self) -> FieldType:
        """Return the field type of the column. Raises KeyError if no field type has the column's dtype."""
        return _FIELD_TYPES[self.dtype]

    def values(self, stream: bytes, rows: int) -> npt.NDArray[Any]:
        """Read the column's values from ``stream``. The values of null entries are unspecified."""
        if self.dtype is None:
            return _bits(stream, self.values_at, rows)
        return np.frombuffer(stream, self.dtype, rows, self.values_at)

    def valid(self, stream: bytes, rows: int) -> npt.NDArray[np.bool_] | None:
        """Return a mask of the rows that have a value, or None if the column has no nulls."""
        return None if self.valid_at is None else _bits(stream, self.valid_at, rows)


class Layout(NamedTuple):
    """The column locations, row count and total size of an Arrow IPC stream."""

    places: tuple[ColumnLocation, ...]
    rows: int
    size_bytes: int


class _LayoutTemplate(NamedTuple):
    """The column offsets shared by Arrow IPC streams that differ only in column names of equal length.

    ``schema`` is the encoded schema with the names zeroed, and ``names_at`` holds the byte range of each name.
    """

    schema: bytes
    names_at: list[tuple[int, int]]
    layout: Layout


_layouts: dict[bytes, Layout | None] = {}
"""The cached column offsets of Arrow IPC streams, keyed by stream header.

None marks a stream whose columns ``ColumnLocation`` cannot describe.
"""
_templates: dict[tuple[int, bytes], list[_LayoutTemplate]] = {}
"""The cached column offsets that Arrow IPC streams share if they differ only in their column names.

The key is the schema size and the record batch metadata.
"""


def layout_of(stream: bytes) -> Layout | None:
    """Return the column offsets of an Arrow IPC stream that holds one record batch of numbers and booleans.

    Return None for any other stream, including a corrupt stream.
    """
    schema_bytes = _message_end(stream, 0)
    header = stream[: _message_end(stream, schema_bytes)]
    if not schema_bytes or len(header) <= schema_bytes:
        return None
    if header not in _layouts:
        if len(_layouts) >= _MAX_LAYOUTS:
            _layouts.clear()
            _templates.clear()
        _layouts[header] = _layout_from_template(header, schema_bytes) or _read_layout(stream, schema_bytes)
    found = _layouts[header]
    return found if found is not None and found.size_bytes == len(stream) else None


def names_at(schema: bytes, names: Sequence[bytes]) -> list[int] | None:
    """Return the offset of each column name in an encoded schema, or None if any offset is ambiguous."""
    # Arrow encodes a string with a length prefix and a terminating zero byte.
    texts = [struct.pack("<I", len(name)) + name + b"\0" for name in names]
    return [schema.index(text) + 4 for text in texts] if all(schema.count(text) == 1 for text in texts) else None


def _message_end(stream: bytes, at: int) -> int:
    """Return the end offset of the Arrow IPC message metadata at offset ``at``, or 0 if invalid or too long."""
    if at + _PREFIX.size > len(stream):
        return 0
    mark, size = _PREFIX.unpack_from(stream, at)
    end: int = at + _PREFIX.size + size
    return end if mark == _CONTINUATION_MARKER and end <= min(_MAX_HEADER_BYTES, len(stream)) else 0


def _without_names(schema: bytes, names_at: Sequence[tuple[int, int]]) -> bytes:
    blank = bytearray(schema)
    for start, stop in names_at:
        blank[start:stop] = bytes(stop - start)
    return bytes(blank)


def _layout_from_template(header: bytes, schema_bytes: int) -> Layout | None:
    """Derive an Arrow IPC stream's column offsets from a cached stream that differs only in its column names."""
    schema = header[:schema_bytes]
    for known in _templates.get((schema_bytes, header[schema_bytes:]), ()):
        if _without_names(schema, known.names_at) == known.schema:
            names = [schema[start:stop].decode() for start, stop in known.names_at]
            places = [ColumnLocation(name, *place[1:]) for name, place in zip(names, known.layout.places, strict=True)]
            return known.layout._replace(places=tuple(places))
    return None


def _read_layout(stream: bytes, schema_bytes: int) -> Layout | None:
    base_address = pa.py_buffer(stream).address
    with pa.ipc.open_stream(stream) as reader:
        batches = list(reader)
    if len(batches) != 1 or not batches[0].num_rows:
        return None
    places = []
    for name, array in zip(batches[0].schema.names, batches[0].columns, strict=True):
        dtype = _DTYPES.get(array.type)
        if array.offset or (dtype is None and array.type != _BOOLEAN):
            return None
        valid, values = array.buffers()
        valid_at = valid.address - base_address if array.null_count else None
        places.append(ColumnLocation(name, dtype, values.address - base_address, valid_at))
        for one in (values, valid if array.null_count else values):
            if not 0 <= one.address - base_address <= len(stream) - one.size:
                return None
    layout = Layout(tuple(places), batches[0].num_rows, len(stream))
    schema, names = stream[:schema_bytes], [place.name.encode() for place in places]
    starts = names_at(schema, names)
    if starts is not None:
        bounds = [(start, start + len(name)) for start, name in zip(starts, names, strict=True)]
        alike = _templates.setdefault((schema_bytes, stream[schema_bytes : _message_end(stream, schema_bytes)]), [])
        alike.append(_LayoutTemplate(_without_names(schema, bounds), bounds, layout))
        del alike[:-_MAX_TEMPLATES_PER_KEY]
    return layout


def _bits(stream: bytes, at: int, rows: int) -> npt.NDArray[np.bool_]:
    held = np.frombuffer(stream, np.uint8, (rows + 7) // 8, at)
    return np.unpackbits(held, count=rows, bitorder="little").view(np.bool_)
