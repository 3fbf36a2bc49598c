"""MessagePack responses contain the same rows as JSON responses and have a size limit."""

from __future__ import annotations

import struct
from typing import Any

import msgpack
import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import RequestError
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query import MsgpackDocument, ResultPart, SeriesRows, StatementResult
from dsdbd.query.output.msgpack_encoder import encode_results_msgpack

INT64 = st.integers(-(2**63) + 2, 2**63 - 2)
FLOAT = st.floats(allow_nan=False, allow_infinity=False)
TEXT = st.text(max_size=40)
ROW = st.tuples(INT64, st.none() | FLOAT, st.none() | INT64, st.none() | st.booleans(), st.none() | TEXT)
UNITS_NS = {None: 1, "ns": 1, "ms": 10**6, "h": 3600 * 10**9}
KINDS = (FieldType.FLOAT, FieldType.INTEGER, FieldType.BOOLEAN, FieldType.STRING)
DTYPES = {FieldType.FLOAT: np.float64, FieldType.INTEGER: np.int64, FieldType.BOOLEAN: np.bool_}


def series(rows: list[tuple[Any, ...]], name: str = "m", *, partial: bool = False) -> SeriesRows:
    times, *columns = zip(*rows, strict=True) if rows else ((), (), (), (), ())
    data = [Column(FieldType.INTEGER, np.array(times, dtype=np.int64))]
    for kind, cells in zip(KINDS, columns, strict=True):
        valid = np.array([cell is not None for cell in cells], dtype=np.bool_)
        if kind is FieldType.STRING:
            values: Any = pa.array(list(cells), pa.string())
        else:
            values = np.array([0 if cell is None else cell for cell in cells], dtype=DTYPES[kind])
        data.append(Column(kind, values, None if valid.all() else valid))
    return SeriesRows(name, {"t": "x"}, ("time", "f", "i", "b", "s"), tuple(data), partial=partial)


def moment_ns(code: int, data: bytes) -> int:
    assert code == 5
    seconds, nanoseconds = struct.unpack(">qI", data)
    return int(seconds * 10**9 + nanoseconds)


def decoded(pieces: Any) -> Any:
    return msgpack.unpackb(b"".join(pieces), ext_hook=moment_ns)


@pytest.mark.slow
@given(st.lists(ROW, max_size=30), st.sampled_from(list(UNITS_NS)))
def test_rows_survive_encoding(rows: list[tuple[Any, ...]], epoch: str | None) -> None:
    result = StatementResult(3, (series(rows),), messages=(("warning", "w"),))
    found = decoded(encode_results_msgpack([result], epoch=epoch))["results"][0]
    unit_ns = UNITS_NS[epoch]
    wanted = [[-(-row[0] // unit_ns) if row[0] < 0 else row[0] // unit_ns, *row[1:]] for row in rows]
    assert found["series"][0].pop("values") == wanted
    del found["series"][0]["columns"]
    assert found == {
        "statement_id": 3,
        "messages": [{"level": "warning", "text": "w"}],
        "series": [{"name": "m", "tags": {"t": "x"}}],
    }


@pytest.mark.slow
@given(st.lists(st.lists(ROW, min_size=1, max_size=8), min_size=1, max_size=5))
def test_parts_of_one_series_are_joined(parts: list[list[tuple[Any, ...]]]) -> None:
    document = MsgpackDocument(epoch=None)
    document.begin(0)
    for number, rows in enumerate(parts):
        list(document.part(ResultPart([series(rows, partial=number == len(parts) - 1)], continues=number > 0)))
    document.end()
    (found,) = decoded(document.pieces())["results"][0]["series"]
    assert found["values"] == [list(row) for rows in parts for row in rows]
    assert found["partial"] is True


@pytest.mark.slow_except(count=[15])
@pytest.mark.parametrize("count", [15, 16, 65_535, 65_536, 70_001])
def test_lengths_of_arrays(count: int) -> None:
    times = Column(FieldType.INTEGER, np.arange(count, dtype=np.int64))
    rows = SeriesRows("m", None, ("time", "i"), (times, times))
    document = MsgpackDocument(epoch="ns")
    document.begin(0)
    steps = list(document.part(ResultPart([rows])))
    document.end(partial=True)
    found = decoded(document.pieces())["results"][0]
    assert found["series"][0]["values"] == [[number, number] for number in range(count)]
    assert found["partial"] is True
    assert len(steps) == -(-count // 5_000)


def test_rows_of_a_failed_statement_are_discarded() -> None:
    document = MsgpackDocument(epoch=None)
    for number, error in enumerate([None, "it failed", None]):
        document.begin(number)
        document.mark()
        list(document.part(ResultPart([series([(1, 1.5, 2, True, "x")])])))
        if error is not None:
            document.back()
        document.end(error)
    first, failed, last = decoded(document.pieces())["results"]
    assert failed == {"error": "it failed"}
    assert first["series"] == last["series"]
    assert (first["statement_id"], last["statement_id"]) == (0, 2)


def test_oversized_response_is_rejected() -> None:
    document = MsgpackDocument(epoch=None, most_bytes=10_000)
    document.begin(0)
    part = ResultPart([series([(1, 1.5, 2, True, "x" * 100)] * 50)])
    list(document.part(part))
    with pytest.raises(RequestError, match="chunked=true"):
        list(document.part(part))


@pytest.mark.parametrize(
    ("value", "encoded"),
    [
        *((127, "7f"), (128, "d10080"), (2**15 - 1, "d17fff"), (2**15, "d200008000"), (2**31 - 1, "d27fffffff")),
        *((2**31, "d30000000080000000"), (2**63 - 1, "d37fffffffffffffff"), (-1, "ff"), (-200, "d1ff38")),
    ],
)
def test_integers_and_timestamps_are_signed_as_in_influxdb(value: int, encoded: str) -> None:
    result = StatementResult(0, [series([(value, None, value, None, None)])])
    assert b"".join(encode_results_msgpack([result], epoch="ns")).hex().endswith(f"95{encoded}c0{encoded}c0c0")
