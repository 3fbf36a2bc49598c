"""The codec for batches of points in the WAL, in hints and between nodes.

A batch is a MessagePack envelope with one Arrow IPC stream per measurement, because measurements have different
columns. ``Samples`` are encoded as a single table instead (see ``samples_codec``). The node that receives a write
encodes the batch once, and the same bytes go to the WAL, hints and replicas.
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
from dsdbd.model.encoding.samples_codec import decode_samples, encode_samples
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
"""The format ID of an encoded write batch in which at least one measurement has per-row versions."""
# Only development builds wrote format 4. Do not reuse the number: releases 0.2.0 and 0.3.0 would decode it.
_FORMAT_COMPRESSED = 5
"""The format ID of a compressed write batch.

The payload is an encoded batch of another format, stored like a single measurement with an empty name.
"""
_FORMAT_SAMPLES = 6
"""The format ID of a write batch that holds ``Samples``, one table of values from many measurements.

The samples are stored like a single measurement with an empty name.
"""
_MIN_TABLES_TO_COMPRESS = 8
"""The minimum number of per-measurement tables that an encoded write batch must have to be compressed.

Small tables compress well, because they consist mostly of near-identical Arrow headers.
"""
_MAX_TABLE_BYTES_TO_COMPRESS = 8 << 10
"""A write batch is compressed only if its per-measurement tables average at most this many bytes.

Larger tables take longer to compress than to write.
"""
_MIN_SAMPLES_BYTES_TO_COMPRESS = 4 << 10
"""The minimum encoded size at which samples are compressed.

Samples shrink by 75% or more, because series share most of their tags.
"""
_MAX_BYTES_TO_COMPRESS = 1 << 20
"""The maximum size of a batch to compress.

Larger batches remain uncompressed, because queues rely on the encoded size to bound their memory.
"""
_lz4 = pa.Codec("lz4")


_encoder = msgspec.msgpack.Encoder()
_decoder = msgpack_decoder(_EncodedBatch)
_keys_decoder = msgpack_decoder(list[bytes])


_FIELD = "f:"
"""The prefix of field columns in an encoded batch, which separates them from ``series``, ``time`` and ``version``."""
_END_OF_STREAM = b"\xff\xff\xff\xff\0\0\0\0"
_MAX_LAYOUTS = 1_000
_MAX_LAYOUT_BYTES = 16 << 10
_Layout: TypeAlias = tuple[object, ...]


class _StreamHeader(NamedTuple):
    """The cached header of an Arrow IPC stream, with its column names and their byte offsets."""

    content: bytes
    names: list[bytes]
    names_at: list[int]


_headers: dict[_Layout, _StreamHeader | None] = {}
"""Cached Arrow IPC stream headers, which speed up encoding because most write batches have the same shape.

The key is the row count, the field name lengths and the field types. None marks a shape whose columns are not stored
contiguously.
"""
_FIXED_WIDTH_TYPES = (FieldType.FLOAT, FieldType.INTEGER)


def encode_points(points: Points) -> bytes:
    """Encode points as an Arrow IPC stream.

    The columns are ``series``, ``time``, ``f:<field key>`` for each field, and ``version`` if rows have versions.
    """
    if points.versions is not None:
        return _encoded(points, [pa.array(points.versions, pa.int64())], ["version"])
    values = _plain_values(points)
    if not values:
        return _encoded(points)
    names = [(_FIELD + name).encode() for name in points.fields]
    layout = len(points), *map(len, names), *[column.type for column in points.fields.values()]
    header = _headers.get(layout)
    if header is not None:
        content: bytes | bytearray = header.content
        if names != header.names:
            content = bytearray(content)
            for at, name in zip(header.names_at, names, strict=True):
                content[at : at + len(name)] = name
        return b"".join((content, *values, _END_OF_STREAM))
    encoded = _encoded(points)
    if layout not in _headers:
        _cache_header(layout, names, encoded, b"".join((*values, _END_OF_STREAM)))
    return encoded


def _encoded(points: Points, more: Sequence[Any] = (), names: Sequence[str] = ()) -> bytes:
    """Encode points as an Arrow IPC stream without creating a stream writer. ``more`` holds extra columns."""
    arrays = [pa.array(points.series_index, pa.int32()), pa.array(points.time_ns, pa.int64())]
    arrays += [column.to_arrow() for column in points.fields.values()]
    known = ["series", "time", *(_FIELD + name for name in points.fields)]
    batch = pa.RecordBatch.from_arrays([*arrays, *more], names=[*known, *names])
    return b"".join((batch.schema.serialize(), batch.serialize(), _END_OF_STREAM))


def _plain_values(points: Points) -> list[Any]:
    """Return the column buffers of the points, arranged as in the body of an Arrow record batch.

    Return an empty list if there are strings, booleans or missing values.
    """
    columns = points.fields.values()
    for column in columns:
        if column.valid is not None or column.type not in _FIXED_WIDTH_TYPES:
            return []
    gap = b"\0\0\0\0" if len(points) & 1 else b""
    return [
        np.ascontiguousarray(points.series_index, np.int32),
        gap,
        *(np.ascontiguousarray(values) for values in (points.time_ns, *(column.values for column in columns))),
    ]


def _cache_header(layout: _Layout, names: list[bytes], encoded: bytes, values: bytes) -> None:
    """Cache an Arrow IPC stream header for reuse, provided that ``values`` matches the body that Arrow wrote."""
    header = None
    if encoded.endswith(values):
        content = encoded[: len(encoded) - len(values)]
        if len(content) > _MAX_LAYOUT_BYTES:
            return
        places = names_at(content, names)
        header = None if places is None else _StreamHeader(content, names, places)
    if len(_headers) >= _MAX_LAYOUTS:
        _headers.clear()
    _headers[layout] = header


def encode_batch(batch: Batch, *, may_pack: bool = False) -> bytes:
    """Encode a batch as a MessagePack envelope around per-measurement Arrow IPC streams or sample columns.

    ``may_pack`` allows compression. Set it only if every reader supports compressed batches, which version 0.1.0 does
    not.
    """
    if type(batch.points) is Samples:
        keys = batch.points.keys
        item = _WirePoints("", keys if type(keys) is list else list(keys), encode_samples(batch.points))
        encoded = _encoder.encode(_WireBatch(_FORMAT_SAMPLES, batch.version, [item]))
        should_compress = len(encoded) >= _MIN_SAMPLES_BYTES_TO_COMPRESS
    else:
        items = [_WirePoints(p.measurement, list(p.series), encode_points(p)) for p in batch.points]
        own = any(points.versions is not None for points in batch.points)
        encoded = _encoder.encode(_WireBatch(_FORMAT_VERSIONS if own else _FORMAT, batch.version, items))
        should_compress = len(items) >= _MIN_TABLES_TO_COMPRESS and len(encoded) <= _MAX_TABLE_BYTES_TO_COMPRESS * len(
            items
        )
    if not may_pack or not should_compress or len(encoded) > _MAX_BYTES_TO_COMPRESS:
        return encoded
    packed = len(encoded).to_bytes(4, "little") + _lz4.compress(encoded, asbytes=True)
    return _encoder.encode(_WireBatch(_FORMAT_COMPRESSED, batch.version, [_WirePoints("", [], packed)]))


def _decompress(table: bytes) -> bytes:
    """Decompress the payload of a compressed batch. Raises CorruptData or OSError if it is invalid."""
    size = int.from_bytes(table[:4], "little")
    if size > _MAX_BYTES_TO_COMPRESS:
        raise CorruptData(f"compressed batch declares an invalid size of {size} bytes")
    unpacked: bytes = _lz4.decompress(table[4:], decompressed_size=size, asbytes=True)
    return unpacked


def decode_batch(data: bytes) -> Batch:
    """Decode the output of ``encode_batch``. Raises CorruptData if the data is invalid."""
    return _decode(data, lambda _, encoded: tuple(decode_keys(encoded)))


def decode_lazily(data: bytes | memoryview, keys: Callable[[str, bytes | memoryview, int], Sequence[bytes]]) -> Batch:
    """Decode a batch whose checksum has been verified, without decoding its series keys.

    The ``keys`` callback builds ``Points.series``. It receives the measurement, the encoded keys (see ``decode_keys``)
    and the number of keys. The batch holds no reference to ``data`` unless the callback retains the encoded keys.
    """
    return _decode(data, lambda measurement, encoded: keys(measurement, encoded, _array_length(encoded)))


def decode_keys(encoded: bytes | memoryview) -> list[bytes]:
    """Decode the series keys of an encoded batch. Raises CorruptData if they are invalid."""
    try:
        return _keys_decoder.decode(encoded)
    except msgspec.MsgspecError as error:
        raise CorruptData(f"series keys of {len(encoded)} bytes cannot be decoded: {error}") from error


def _array_length(encoded: bytes | memoryview) -> int:
    """Return the number of entries in an encoded MessagePack array."""
    first = encoded[0]
    if first >> 4 == 0x9:
        return first & 0xF
    width = {0xDC: 2, 0xDD: 4}.get(first)
    if width is None:
        raise CorruptData("series keys of a batch are not a list")
    return int.from_bytes(encoded[1 : 1 + width], "big")


def _decode(data: bytes | memoryview, keys: Callable[[str, memoryview], Sequence[bytes]]) -> Batch:
    try:
        wire = _decoder.decode(data)
        if wire.format == _FORMAT_COMPRESSED:
            (item,) = wire.points
            wire = _decoder.decode(_decompress(item.table))
        if wire.format == _FORMAT_SAMPLES:
            (item,) = wire.points
            return Batch(wire.version, decode_samples(decode_keys(item.series), item.table))
        if wire.format not in (_FORMAT, _FORMAT_VERSIONS):
            raise CorruptData(
                f"batch has format {wire.format}; this version reads formats "
                f"{_FORMAT}, {_FORMAT_VERSIONS}, {_FORMAT_COMPRESSED} and {_FORMAT_SAMPLES}"
            )
        points = [_decode_points(item, keys(item.measurement, memoryview(item.series))) for item in wire.points]
        return Batch(wire.version, tuple(points))
    # OSError: truncated stream
    except (msgspec.MsgspecError, pa.ArrowException, OSError, KeyError, ValueError) as error:
        raise CorruptData(f"batch of {len(data)} bytes cannot be decoded: {error}") from error


def _decode_points(item: _EncodedPoints, series: Sequence[bytes]) -> Points:
    columns, fields = _columns_of(item.table)
    index = columns["series"].astype(np.int32, copy=False)
    time_ns = columns["time"].astype(np.int64, copy=False)
    if len(index) and (int(index.min()) < 0 or int(index.max()) >= len(series)):
        raise CorruptData(f"batch of measurement {item.measurement!r} references a series that it does not contain")
    own = columns.get("version")
    versions = None if own is None else own.astype(np.int64, copy=False)
    return Points(item.measurement, series, index, time_ns, fields, versions)


def _columns_of(stream: bytes) -> tuple[dict[str, npt.NDArray[Any]], dict[str, Column]]:
    """Decode an Arrow IPC stream into its system columns (series, time, version) and its field columns."""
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
