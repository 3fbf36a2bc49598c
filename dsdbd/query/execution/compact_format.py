"""Encodes small partial results as plain MessagePack, because Arrow's framing overhead would exceed the payload.

Numeric arrays are stored as little-endian buffers. ``wire_format`` encodes all other partial results.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import msgspec
import numpy as np

from dsdbd.decoding import msgpack_decoder
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Column, Int32s
from dsdbd.model.field_type import FieldType
from dsdbd.query.execution.aggregate_state import AggregateStates
from dsdbd.query.tables.groups import GroupSet, single_group
from dsdbd.query.tables.sorting import BINARY_ID, small_array
from dsdbd.query.tables.table import Table

MAGIC: Final = b"\xc1"
"""The first byte of the compact format. MessagePack never uses this byte, so it distinguishes the two formats."""
_MAX_STRINGS: Final = 512
_INT32, _UINT32, _INT64 = np.dtype("<i4"), np.dtype("<u4"), np.dtype("<i8")
_DTYPES: Final[dict[FieldType, np.dtype[Any]]] = {
    FieldType.FLOAT: np.dtype("<f8"),
    FieldType.INTEGER: _INT64,
    FieldType.BOOLEAN: np.dtype(np.bool_),
}


class _Part(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """The aggregate states or one table of points of a partial result, in the compact wire format.

    ``texts`` and ``codes`` dictionary-encode the GROUP BY groups: the measurement names first, then each tag's values.
    """

    texts: list[list[str]]
    codes: list[bytes]
    group: bytes
    bucket: bytes
    columns: dict[str, tuple[FieldType, bytes, bytes | None]]
    time: bytes = b""
    series: bytes = b""
    series_keys: list[bytes] = []


_encoder = msgspec.msgpack.Encoder()
_decoder = msgpack_decoder(tuple[_Part | None, list[_Part | None]])


def encode_parts(states: AggregateStates | None, tables: Sequence[Table | None]) -> bytes | None:
    """Encode the aggregate states and point tables of a partial result in the compact MessagePack format.

    Returns None if they have string columns or too many groups or series.
    """
    parts = [states, *tables]
    if not all(part is None or _fits(part) for part in parts):
        return None
    first, *others = [None if part is None else _encode(part) for part in parts]
    return MAGIC + _encoder.encode((first, others))


def _fits(part: AggregateStates | Table) -> bool:
    strings = len(part.groups.names) + sum(map(len, part.groups.texts))
    strings += len(part.series_keys) if isinstance(part, Table) else 0
    return strings <= _MAX_STRINGS and all(column.type is not FieldType.STRING for column in part.columns.values())


def _buffer(values: Any, dtype: np.dtype[Any]) -> bytes:
    encoded: bytes = values.astype(dtype, copy=False).tobytes()
    return encoded


def _encode(part: AggregateStates | Table) -> _Part:
    groups = part.groups
    columns = {
        name: (one.type, _buffer(one.values, _DTYPES[one.type]), None if one.valid is None else one.valid.tobytes())
        for name, one in part.columns.items()
    }
    encoded = _Part(
        [texts.to_pylist() for texts in (groups.names, *groups.texts)],
        [_buffer(codes, _INT32) for codes in (groups.name_codes, *groups.codes)],
        _buffer(part.group, _INT32),
        _buffer(part.bucket, _INT64),
        columns,
    )
    if isinstance(part, Table):
        encoded.time, encoded.series = _buffer(part.time, _INT64), _buffer(part.series, _INT32)
        encoded.series_keys = part.series_keys.to_pylist()
    return encoded


def decode_parts(data: bytes) -> tuple[AggregateStates | None, list[Table | None]]:
    """Decode the aggregate states and point tables of a partial result. Raises CorruptData if they are invalid."""
    try:
        first, others = _decoder.decode(memoryview(data)[len(MAGIC) :])
        return None if first is None else _states(first), [None if one is None else _table(one) for one in others]
    except (msgspec.MsgspecError, UnicodeDecodeError, LookupError, ValueError) as error:
        raise CorruptData(f"partial query result of {len(data)} bytes cannot be decoded: {error}") from error


def _array(data: bytes, dtype: np.dtype[Any], rows: int) -> Any:
    if len(data) != rows * dtype.itemsize:
        raise ValueError("column lengths differ")
    return np.frombuffer(data, dtype)


def _positions(data: bytes, rows: int, size: int) -> Int32s:
    positions: Int32s = _array(data, _INT32, rows)
    if size and data == bytes(len(data)):
        return positions
    unsigned = np.frombuffer(data, _UINT32)
    if rows and unsigned.item(unsigned.argmax()) >= size:
        raise ValueError("a group or series index is out of range")
    return positions


def _groups(part: _Part) -> GroupSet:
    if len(part.texts) == 1 and len(part.texts[0]) == 1 and part.codes == [bytes(_INT32.itemsize)]:
        return single_group(part.texts[0][0], 1)
    count = len(part.codes[0]) // _INT32.itemsize
    codes = [_positions(data, count, len(texts)) for data, texts in zip(part.codes, part.texts, strict=True)]
    texts = [small_array(tuple(one)) for one in part.texts]
    return GroupSet(texts[0], codes[0], tuple(texts[1:]), tuple(codes[1:]))


def _states(part: _Part) -> AggregateStates:
    groups, rows = _groups(part), len(part.group) // _INT32.itemsize
    booleans = _DTYPES[FieldType.BOOLEAN]
    columns = {
        name: Column(
            kind, _array(values, _DTYPES[kind], rows), None if valid is None else _array(valid, booleans, rows)
        )
        for name, (kind, values, valid) in part.columns.items()
    }
    return AggregateStates(
        groups, _positions(part.group, rows, len(groups)), _array(part.bucket, _INT64, rows), columns
    )


def _table(part: _Part) -> Table:
    rows = _states(part)
    keys = small_array(tuple(part.series_keys), BINARY_ID)
    time, series = _array(part.time, _INT64, len(rows)), _positions(part.series, len(rows), len(keys))
    return Table(rows.groups, keys, rows.group, rows.bucket, time, series, rows.columns)
