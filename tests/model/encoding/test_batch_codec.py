"""Batches survive an encoding round trip, and encoded points are valid Arrow IPC streams."""

from __future__ import annotations

import msgspec
import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.encoding.batch_codec import decode_batch, decode_keys, decode_lazily, encode_batch, encode_points
from dsdbd.model.field_type import FieldType
from dsdbd.model.line_protocol.parser import parse_lines


def points(rows: int) -> Points:
    some = np.arange(rows) % 2 == 0
    fields = {
        "a": Column(FieldType.FLOAT, np.arange(rows) / 4),
        "b": Column(FieldType.INTEGER, np.arange(rows), some),
        "c": Column(FieldType.STRING, pa.array([f"text {row}" for row in range(rows)], pa.string())),
        "d": Column(FieldType.BOOLEAN, some),
    }
    return Points("m", (b"m",), np.zeros(rows, np.int32), np.arange(rows), fields)


def test_encoded_points_match_arrow_stream_writer() -> None:
    for rows in (0, 1, 7, 100):
        encoded = encode_points(points(rows))
        with pa.ipc.open_stream(encoded) as reader:
            schema, table = reader.schema, reader.read_all()
        assert schema.names == ["series", "time", "f:a", "f:b", "f:c", "f:d"]
        sink = pa.BufferOutputStream()
        with pa.ipc.new_stream(sink, schema) as writer:
            writer.write_table(table)
        if rows:
            assert sink.getvalue().to_pybytes() == encoded
        assert table["f:c"].to_pylist() == [f"text {row}" for row in range(rows)]
        assert table["f:b"].to_pylist() == [None if row % 2 else row for row in range(rows)]


def test_same_field_name_with_different_type_gets_separate_schema() -> None:
    for kind, values in ((FieldType.FLOAT, np.ones(1)), (FieldType.INTEGER, np.ones(1, np.int64))):
        one = Points("m", (b"m",), np.zeros(1, np.int32), np.zeros(1, np.int64), {"v": Column(kind, values)})
        with pa.ipc.open_stream(encode_points(one)) as reader:
            assert Column.from_arrow(reader.read_all()["f:v"]).type is kind


def test_numeric_points_encode_deterministically() -> None:
    for rows in (1, 2, 7, 100):
        for values in (np.arange(rows) / 4, np.arange(2 * rows)[::2] * -1.5):
            fields = {"a": Column(FieldType.FLOAT, values), "b": Column(FieldType.INTEGER, np.arange(rows)[::-1])}
            one = Points("m", (b"m",), np.arange(rows, dtype=np.int32), np.arange(rows) * 3, fields)
            first, second = encode_points(one), encode_points(one)
            assert first == second
            table = pa.ipc.open_stream(second).read_all()
            sink = pa.BufferOutputStream()
            with pa.ipc.new_stream(sink, table.schema) as writer:
                writer.write_table(table)
            assert sink.getvalue().to_pybytes() == second
            assert table["series"].to_pylist() == list(range(rows))
            assert table["time"].to_pylist() == [3 * row for row in range(rows)]
            assert table["f:a"].to_pylist() == values.tolist()
            assert table["f:b"].to_pylist() == list(reversed(range(rows)))


@pytest.mark.slow
@given(
    st.lists(st.lists(st.text("aü日\0f:", min_size=1, max_size=3), min_size=1, max_size=3, unique=True), max_size=20)
)
def test_field_names_of_equal_length_round_trip(batches: list[list[str]]) -> None:
    deceptive = "\5\0\0\0f:aaa\0"
    for names in ([deceptive, "aaa"], ["x" * len(deceptive), "bbb"], *batches):
        columns = {name: Column(FieldType.FLOAT, np.array([number / 2])) for number, name in enumerate(names)}
        one = Points("m", (b"m",), np.zeros(1, np.int32), np.zeros(1, np.int64), columns)
        table = pa.ipc.open_stream(encode_points(one)).read_all().drop_columns(["series", "time"])
        assert table.to_pydict() == {f"f:{name}": [number / 2] for number, name in enumerate(names)}
        (back,) = decode_batch(encode_batch(Batch(1, (one,)))).points
        assert {name: column.values.tolist() for name, column in back.fields.items()} == {
            name: [number / 2] for number, name in enumerate(names)
        }


def test_columns_with_and_without_missing_values_are_distinguished() -> None:
    whole = Points(
        "m", (b"m",), np.zeros(2, np.int32), np.zeros(2, np.int64), {"v": Column(FieldType.FLOAT, np.ones(2))}
    )
    part = Column(FieldType.FLOAT, np.ones(2), np.array([True, False]))
    for _ in range(2):
        for column, expected in ((whole.fields["v"], [1.0, 1.0]), (part, [1.0, None])):
            points = Points("m", whole.series, whole.series_index, whole.time_ns, {"v": column})
            assert pa.ipc.open_stream(encode_points(points)).read_all()["f:v"].to_pylist() == expected


def test_row_versions_round_trip_and_are_optional() -> None:
    versions = np.array([5, 3, (1 << 62) + 1, -4], np.int64)
    plain = points(4)
    own = structs.replace(plain, versions=versions)
    table = pa.ipc.open_stream(encode_points(own)).read_all()
    assert table.schema.names == ["series", "time", "f:a", "f:b", "f:c", "f:d", "version"]
    encoded = encode_batch(Batch(own.newest_version(0), (own, plain)))
    for batch in (decode_batch(encoded), decode_lazily(encoded, lambda name, keys, count: decode_keys(keys))):
        assert batch.version == (1 << 62) + 1
        assert batch.points[0].versions is not None and batch.points[0].versions.tolist() == versions.tolist()
        assert batch.points[1].versions is None and set(batch.points[0].fields) == {"a", "b", "c", "d"}
    rows = np.array([2, 0])
    for some in (own.take(rows), own.select(rows)):
        assert some.versions is not None and some.versions.tolist() == [(1 << 62) + 1, 5]
    assert plain.take(rows).versions is None and plain.newest_version(7) == 7
    # A node that does not support row versions must reject such a batch.
    assert (encode_batch(Batch(1, (plain,)))[1], encoded[1]) == (2, 3)


def test_field_named_version_is_distinct_from_row_version() -> None:
    column = Column(FieldType.INTEGER, np.arange(2))
    one = Points("m", (b"m",), np.zeros(2, np.int32), np.arange(2), {"version": column}, np.array([8, 9]))
    (back,) = decode_batch(encode_batch(Batch(9, (one,)))).points
    assert back.versions is not None and back.versions.tolist() == [8, 9]
    assert back.fields["version"].values.tolist() == [0, 1]


@pytest.mark.parametrize("count", [0, 3, 20, 70_000])
def test_keys_are_counted_without_decoding(count: int) -> None:
    series = tuple(b"m,id=%d" % number for number in range(count))
    index = np.arange(count, dtype=np.int32)
    points = Points(
        "m", series, index, index.astype(np.int64), {"f": Column(FieldType.FLOAT, index.astype(np.float64))}
    )
    encoded = encode_batch(Batch(7, (points,)))
    counted: list[int] = []

    def keys(measurement: str, block: bytes | memoryview, length: int) -> list[bytes]:
        assert measurement == "m"
        counted.append(length)
        return decode_keys(block)

    batch = decode_lazily(memoryview(encoded), keys)
    assert counted == [count] and tuple(batch.points[0].series) == series == decode_batch(encoded).points[0].series


@pytest.mark.parametrize("keys", [7, {"a": 1}, [1, 2], ["text"], None])
def test_invalid_key_lists_are_rejected(keys: object) -> None:
    encoded = encode_batch(Batch(7, (Points("m", (), np.empty(0, np.int32), np.empty(0, np.int64), {}),)))
    content = msgspec.msgpack.decode(encoded)
    content[2][0][1] = keys
    with pytest.raises(CorruptData):
        decode_batch(msgspec.msgpack.encode(content))
    with pytest.raises(CorruptData):
        decode_lazily(msgspec.msgpack.encode(content), lambda _, block, __: decode_keys(block))


def test_batch_of_many_small_tables_is_compressed() -> None:
    tables = tuple(structs.replace(points(3), measurement=f"m{number}") for number in range(30))
    plain, packed = encode_batch(Batch(7, tables)), encode_batch(Batch(7, tables), may_pack=True)
    assert len(packed) < len(plain) / 5
    expected = encode_batch(decode_batch(plain))
    assert encode_batch(decode_batch(packed)) == expected
    assert encode_batch(decode_lazily(packed, lambda _, keys, count: decode_keys(keys)[:count])) == expected
    few = Batch(7, tables[:3])
    assert encode_batch(few, may_pack=True) == encode_batch(few)


def test_samples_are_compressed_above_size_threshold() -> None:
    def batch(count: int) -> Batch:
        lines = [
            b'm%d,datacenter=eu-central-1,host=h%d v=1,w=2i,text="a" 5' % (number, number) for number in range(count)
        ]
        return Batch(7, parse_lines(b"\n".join(lines), precision="ns", default_time_ns=0).points)

    many, few = batch(200), batch(10)
    plain, packed = encode_batch(many), encode_batch(many, may_pack=True)
    assert len(packed) < len(plain) / 3
    assert encode_batch(decode_batch(packed)) == encode_batch(decode_batch(plain)) == plain
    assert encode_batch(few, may_pack=True) == encode_batch(few)


@given(st.data())
def test_corrupt_compressed_batch_is_detected(data: st.DataObject) -> None:
    batch = Batch(7, tuple(structs.replace(points(1), measurement=f"m{number}") for number in range(9)))
    packed = encode_batch(batch, may_pack=True)
    with pytest.raises(CorruptData):
        decode_batch(packed[: data.draw(st.integers(0, len(packed) - 1))])
    version, table = msgspec.msgpack.decode(packed)[1], msgspec.msgpack.decode(packed)[2][0][2]
    for broken in (b"", table[:4], b"\xff" * 4 + table[4:], b"\0" * 4 + table[4:]):
        with pytest.raises(CorruptData):
            decode_batch(msgspec.msgpack.encode([5, version, [["", [], broken]]]))
    inner = msgspec.msgpack.encode([5, version, [["", [], table]]])
    nested = len(inner).to_bytes(4, "little") + pa.compress(inner, codec="lz4", asbytes=True)
    with pytest.raises(CorruptData, match="format 5"):
        decode_batch(msgspec.msgpack.encode([5, version, [["", [], nested]]]))
