"""Encodes a batch of points as the log and hints store it, and as nodes send it to each other.

It is MessagePack around one Arrow IPC stream for each measurement, because measurements have different columns. Samples
are one table instead (``samples_codec``). A batch is encoded once, by the node that received the write; log,
hints and replicas get the same bytes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, TypeAlias

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdbd.decoding import msgpack_decoder
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.encoding.arrow_layout import layout_of, names_at
from dsdbd.model.encoding.samples_codec import decode_numbers, decode_samples, encode_samples
from dsdbd.model.field_type import FieldType
from dsdbd.model.samples import Samples


class _WirePoints(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    measurement: str
    series: list[bytes]
    table: bytes


class _EncodedPoints(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    measurement: str
    series: msgspec.Raw
    table: bytes


class _EncodedBatch(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    format: int
    version: int
    points: list[_EncodedPoints]


class _WireBatch(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    format: int
    version: int
    points: list[_WirePoints]


_FORMAT = 2
_FORMAT_VERSIONS = 3
"""Format with a column of versions in some table."""
_FORMAT_NUMBERS = 4
"""Format whose only entry holds ``Samples`` with one float each; its measurement is empty. It is only read."""
_FORMAT_PACKED = 5
"""Format whose only entry holds a batch of another format, packed; its measurement is empty."""
_FORMAT_SAMPLES = 6
"""Format whose only entry holds ``Samples``; its measurement is empty."""
_PACKED_TABLES = 8
"""Batches of so many tables are packed: most of their bytes are the heads of the tables, which are nearly the same."""
_MAX_PACKED_TABLE_BYTES = 8 << 10
"""Tables of a larger average size consist mostly of values, which take longer to compress than to write."""
_PACKED_SAMPLES_BYTES = 4 << 10
"""Samples of so many bytes are packed, to a fourth or less: their series have most of their tags in common."""
_MAX_PACKED_BYTES = 1 << 20
"""Larger batches stay as they are: their size is what limits the memory of those that wait."""
_packer = pa.Codec("lz4")


_encoder = msgspec.msgpack.Encoder()
_decoder = msgpack_decoder(_EncodedBatch)
_keys_decoder = msgpack_decoder(list[bytes])


_FIELD = "f:"
"""Prefix of the column name of a field."""
_END_OF_STREAM = b"\xff\xff\xff\xff\0\0\0\0"
_MAX_LAYOUTS = 1_000
_MAX_LAYOUT_BYTES = 16 << 10
_Layout: TypeAlias = tuple[object, ...]


class _Head(NamedTuple):
    """Bytes in front of the values, and which names of columns are where in them."""

    content: bytes
    names: list[bytes]
    names_at: list[int]


_heads: dict[_Layout, _Head | None] = {}
"""By number of points, lengths of the names and types of the fields: most batches have the same. None where the values
are not simply one column after the other."""
_WORDS = (FieldType.FLOAT, FieldType.INTEGER)


def encode_points(points: Points) -> bytes:
    """Arrow IPC stream of the columns ``series``, ``time``, ``f:<field key>`` for each field, ``version`` if any."""
    if points.versions is not None:
        return _encoded(points, [pa.array(points.versions, pa.int64())], ["version"])
    values = _plain_values(points)
    if not values:
        return _encoded(points)
    names = [(_FIELD + name).encode() for name in points.fields]
    layout = len(points), *map(len, names), *[column.type for column in points.fields.values()]
    head = _heads.get(layout)
    if head is not None:
        content: bytes | bytearray = head.content
        if names != head.names:
            content = bytearray(content)
            for at, name in zip(head.names_at, names, strict=True):
                content[at : at + len(name)] = name
        return b"".join((content, *values, _END_OF_STREAM))
    encoded = _encoded(points)
    if layout not in _heads:
        _cache_head(layout, names, encoded, b"".join((*values, _END_OF_STREAM)))
    return encoded


def _encoded(points: Points, more: Sequence[Any] = (), names: Sequence[str] = ()) -> bytes:
    """The bytes that an Arrow stream writer would write, without creating one; ``more``: arrays behind the others."""
    arrays = [pa.array(points.series_index, pa.int32()), pa.array(points.time_ns, pa.int64())]
    arrays += [column.to_arrow() for column in points.fields.values()]
    known = ["series", "time", *(_FIELD + name for name in points.fields)]
    batch = pa.RecordBatch.from_arrays([*arrays, *more], names=[*known, *names])
    return b"".join((batch.schema.serialize(), batch.serialize(), _END_OF_STREAM))


def _plain_values(points: Points) -> list[Any]:
    """The columns as a record batch stores them; empty where one has strings, booleans or missing values."""
    columns = points.fields.values()
    for column in columns:
        if column.valid is not None or column.type not in _WORDS:
            return []
    gap = b"\0\0\0\0" if len(points) & 1 else b""
    return [
        np.ascontiguousarray(points.series_index, np.int32),
        gap,
        *(np.ascontiguousarray(values) for values in (points.time_ns, *(column.values for column in columns))),
    ]


def _cache_head(layout: _Layout, names: list[bytes], encoded: bytes, values: bytes) -> None:
    """Cache the bytes in front of the values, if the values are exactly as Arrow wrote them."""
    head = None
    if encoded.endswith(values):
        content = encoded[: len(encoded) - len(values)]
        if len(content) > _MAX_LAYOUT_BYTES:
            return
        places = names_at(content, names)
        head = None if places is None else _Head(content, names, places)
    if len(_heads) >= _MAX_LAYOUTS:
        _heads.clear()
    _heads[layout] = head


def encode_batch(batch: Batch, *, may_pack: bool = False) -> bytes:
    """Encode a batch: MessagePack around an Arrow IPC stream for each measurement, or around the columns of samples.

    ``may_pack``: every reader knows packed batches; those of the first release do not.
    """
    if type(batch.points) is Samples:
        item = _WirePoints("", list(batch.points.keys), encode_samples(batch.points))
        encoded = _encoder.encode(_WireBatch(_FORMAT_SAMPLES, batch.version, [item]))
        is_packed = len(encoded) >= _PACKED_SAMPLES_BYTES
    else:
        items = [_WirePoints(p.measurement, list(p.series), encode_points(p)) for p in batch.points]
        own = any(points.versions is not None for points in batch.points)
        encoded = _encoder.encode(_WireBatch(_FORMAT_VERSIONS if own else _FORMAT, batch.version, items))
        is_packed = len(items) >= _PACKED_TABLES and len(encoded) <= _MAX_PACKED_TABLE_BYTES * len(items)
    if not may_pack or not is_packed or len(encoded) > _MAX_PACKED_BYTES:
        return encoded
    packed = len(encoded).to_bytes(4, "little") + _packer.compress(encoded, asbytes=True)
    return _encoder.encode(_WireBatch(_FORMAT_PACKED, batch.version, [_WirePoints("", [], packed)]))


def _unpacked(table: bytes) -> bytes:
    """The batch that a packed one holds; raises CorruptData and OSError."""
    size = int.from_bytes(table[:4], "little")
    if size > _MAX_PACKED_BYTES:
        raise CorruptData(f"packed batch says that it has {size} bytes")
    unpacked: bytes = _packer.decompress(table[4:], decompressed_size=size, asbytes=True)
    return unpacked


def decode_batch(data: bytes) -> Batch:
    """Decode the bytes of ``encode_batch``; raises CorruptData for anything else."""
    return _decode(data, lambda _, encoded: tuple(decode_keys(encoded)))


def decode_lazily(data: bytes | memoryview, keys: Callable[[str, bytes | memoryview, int], Sequence[bytes]]) -> Batch:
    """Decode a batch whose checksum is right, without its series keys: ``keys`` makes ``Points.series``.

    It is called with measurement, encoded keys and their number; ``decode_keys`` decodes them. The batch has no
    reference to ``data``, unless ``keys`` keeps its argument.
    """
    return _decode(data, lambda measurement, encoded: keys(measurement, encoded, _array_length(encoded)))


def decode_keys(encoded: bytes | memoryview) -> list[bytes]:
    """Decode the series keys of an encoded batch; raises CorruptData for anything else."""
    try:
        return _keys_decoder.decode(encoded)
    except msgspec.MsgspecError as error:
        raise CorruptData(f"series keys of {len(encoded)} bytes cannot be decoded: {error}") from error


def _array_length(encoded: bytes | memoryview) -> int:
    """Number of entries of a complete MessagePack array."""
    first = encoded[0]
    if first >> 4 == 0x9:
        return first & 0xF
    width = {0xDC: 2, 0xDD: 4}.get(first)
    if width is None:
        raise CorruptData("series keys of a batch are no list")
    return int.from_bytes(encoded[1 : 1 + width], "big")


def _decode(data: bytes | memoryview, keys: Callable[[str, memoryview], Sequence[bytes]]) -> Batch:
    try:
        wire = _decoder.decode(data)
        if wire.format == _FORMAT_PACKED:
            (item,) = wire.points
            wire = _decoder.decode(_unpacked(item.table))
        if wire.format in (_FORMAT_NUMBERS, _FORMAT_SAMPLES):
            (item,) = wire.points
            decode_columns = decode_numbers if wire.format == _FORMAT_NUMBERS else decode_samples
            return Batch(wire.version, decode_columns(decode_keys(item.series), item.table))
        if wire.format not in (_FORMAT, _FORMAT_VERSIONS):
            raise CorruptData(
                f"batch has format {wire.format}; this version reads formats {_FORMAT} to {_FORMAT_SAMPLES}"
            )
        points = [_decode_points(item, keys(item.measurement, memoryview(item.series))) for item in wire.points]
        return Batch(wire.version, tuple(points))
    except (msgspec.MsgspecError, pa.ArrowException, OSError, KeyError, ValueError) as error:  # OSError: a cut stream
        raise CorruptData(f"batch of {len(data)} bytes cannot be decoded: {error}") from error


def _decode_points(item: _EncodedPoints, series: Sequence[bytes]) -> Points:
    columns, fields = _columns_of(item.table)
    index = columns["series"].astype(np.int32, copy=False)
    time_ns = columns["time"].astype(np.int64, copy=False)
    if len(index) and (int(index.min()) < 0 or int(index.max()) >= len(series)):
        raise CorruptData(f"batch of measurement {item.measurement!r} names a series it does not hold")
    own = columns.get("version")
    versions = None if own is None else own.astype(np.int64, copy=False)
    return Points(item.measurement, series, index, time_ns, fields, versions)


def _columns_of(stream: bytes) -> tuple[dict[str, npt.NDArray[Any]], dict[str, Column]]:
    """The columns that every batch has, and those of the fields."""
    layout = layout_of(stream)
    if layout is not None:
        rows = layout.rows
        columns = {one.name: one.values(stream, rows) for one in layout.places if not one.name.startswith(_FIELD)}
        fields = {
            one.name.removeprefix(_FIELD): Column(one.field_type(), one.values(stream, rows), one.valid(stream, rows))
            for one in layout.places
            if one.name.startswith(_FIELD)
        }
        return columns, fields
    with pa.ipc.open_stream(stream) as reader:
        table = reader.read_all()
    arrays = dict(zip(table.column_names, table.columns, strict=True))
    fields = {
        name.removeprefix(_FIELD): Column.from_arrow(array) for name, array in arrays.items() if name.startswith(_FIELD)
    }
    return {name: array.to_numpy() for name, array in arrays.items() if not name.startswith(_FIELD)}, fields
