"""Encodes aggregate states and tables for other nodes: MessagePack around Arrow IPC streams."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa

from dsdbd.decoding import msgpack_decoder
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query.execution.aggregate_state import AggregateStates
from dsdbd.query.tables.groups import GroupSet
from dsdbd.query.tables.table import Table
from dsdbd.system.memory.large_buffers import copied, packed


class _Wire(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """The aggregate states or one table of points of a partial result, encoded as Arrow streams.

    ``groups`` holds the dictionary codes of the measurement and tags. ``texts`` holds the dictionaries: one Arrow
    stream for the measurements and one for each tag.
    """

    groups: bytes
    texts: list[bytes]
    series_keys: bytes
    rows: memoryview


_decoder = msgpack_decoder(tuple[_Wire | None, list[_Wire | None]])


def encode_parts(states: AggregateStates | None, tables: Sequence[Table | None]) -> bytes:
    """Encode the aggregate states and tables of a partial result."""
    encoded_states = None if states is None else _wire(states, b"", {"group": states.group, "bucket": states.bucket})
    encoded_tables = [None if table is None else _table_wire(table) for table in tables]
    size_bytes = sum(len(wire.rows) for wire in (encoded_states, *encoded_tables) if wire is not None)
    return packed((encoded_states, encoded_tables), size_bytes)


def decode_parts(data: bytes) -> tuple[AggregateStates | None, list[Table | None]]:
    """Decode the aggregate states and tables of a partial result. Raises CorruptData if the data is invalid."""
    try:
        encoded_states, encoded_tables = _decoder.decode(data)
        states = None if encoded_states is None else _states(encoded_states)
        return states, [None if wire is None else _table(wire) for wire in encoded_tables]
    except (msgspec.MsgspecError, UnicodeDecodeError, pa.ArrowException, KeyError, ValueError, TypeError) as error:
        raise CorruptData(f"partial query result of {len(data)} bytes cannot be decoded: {error}") from error


def _table_wire(table: Table) -> _Wire:
    keys = {"group": table.group, "bucket": table.bucket, "time": table.time, "member": table.series}
    return _wire(table, _stream({"": table.series_keys}), keys)


def _wire(part: Table | AggregateStates, members: bytes, keys: Mapping[str, Any]) -> _Wire:
    groups = part.groups
    codes = {str(number): codes for number, codes in enumerate((groups.name_codes, *groups.codes))}
    texts = [_stream({"": texts}) for texts in (groups.names, *groups.texts)]
    rows: dict[str, Any] = dict(keys)
    for name, column in part.columns.items():
        rows["c:" + name] = _array(column)
    return _Wire(_stream(codes), texts, members, _stream_view(rows))


def _array(column: Column) -> Any:
    """Return an Arrow array in which missing values are null. Dictionary-encoded strings keep their encoding."""
    if column.type is not FieldType.STRING or not pa.types.is_dictionary(column.values.type):
        return column.to_arrow()
    if column.valid is None:
        return column.values
    return column.values.take(pa.array(np.arange(len(column)), mask=~column.valid))


def _stream(columns: Mapping[str, Any]) -> bytes:
    return copied(_stream_view(columns))


def _stream_view(columns: Mapping[str, Any]) -> memoryview:
    arrays = [pa.array(column) if isinstance(column, np.ndarray) else column for column in columns.values()]
    batch = pa.RecordBatch.from_arrays(arrays, names=list(columns))
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, batch.schema) as writer:
        writer.write_batch(batch)
    return memoryview(sink.getvalue())


def _columns(data: bytes) -> dict[str, Any]:
    with pa.ipc.open_stream(data) as reader:
        table = reader.read_all()
    table.validate(full=True)
    columns = {}
    for name, column in zip(table.column_names, table.columns, strict=True):
        columns[name] = column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()
    return columns


def _groups(wire: _Wire) -> GroupSet:
    texts = [_columns(data)[""] for data in wire.texts]
    if any(not pa.types.is_string(one.type) or one.null_count for one in texts):
        raise CorruptData("a partial query result has group names that are not strings")
    codes = _columns(wire.groups)
    codes_of = [_checked_indices(codes[str(number)], len(one)) for number, one in enumerate(texts)]
    return GroupSet(texts[0], codes_of[0], tuple(texts[1:]), tuple(codes_of[1:]))


def _checked_indices(array: Any, size: int) -> Any:
    """Return the indices as a NumPy array. Raises CorruptData unless all are int32 values in [0, ``size``)."""
    places = array.to_numpy()
    if places.dtype != np.int32 or (len(places) and (int(places.min()) < 0 or int(places.max()) >= size)):
        raise CorruptData("a partial query result references a group or series that it does not contain")
    return places


def _numbers(array: Any) -> Any:
    numbers = array.to_numpy()
    if numbers.dtype != np.int64:
        raise CorruptData("a partial query result has invalid timestamps")
    return numbers


def _row_columns(arrays: Mapping[str, Any]) -> dict[str, Column]:
    return {name.removeprefix("c:"): _column(array) for name, array in arrays.items() if name.startswith("c:")}


def _column(array: Any) -> Column:
    if not pa.types.is_dictionary(array.type):
        return Column.from_arrow(array)
    if array.type.index_type != pa.int32() or array.type.value_type != pa.string():
        raise CorruptData("a partial query result has an invalid string column")
    return Column(FieldType.STRING, array, None if array.null_count == 0 else np.asarray(array.is_valid()))


def _states(wire: _Wire) -> AggregateStates:
    groups, arrays = _groups(wire), _columns(copied(wire.rows))
    group = _checked_indices(arrays["group"], len(groups))
    return AggregateStates(groups, group, _numbers(arrays["bucket"]), _row_columns(arrays))


def _table(wire: _Wire) -> Table:
    groups, arrays = _groups(wire), _columns(copied(wire.rows))
    members = _columns(wire.series_keys)[""]
    if not pa.types.is_binary(members.type) or members.null_count:
        raise CorruptData("a partial query result has series without keys")
    group = _checked_indices(arrays["group"], len(groups))
    member = _checked_indices(arrays["member"], len(members))
    bucket, time = _numbers(arrays["bucket"]), _numbers(arrays["time"])
    return Table(groups, members, group, bucket, time, member, _row_columns(arrays))
