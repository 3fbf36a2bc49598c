"""Points written as line protocol parse to the same points."""

from __future__ import annotations

import struct

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType, field_of
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.line_protocol.writer import format_lines, joined
from tests.helpers.examples import examples

NOW_NS = 1_700_000_000_123_456_789


def parsed(body: bytes) -> Parsed:
    return parse_lines(body, precision="ns", default_time_ns=NOW_NS)


def text_of(points: Points, step: int) -> bytes:
    pieces = range(0, len(points), step)
    return b"".join(joined(format_lines(points, start, min(start + step, len(points)))) for start in pieces)


def shown(value: object) -> object:
    """Return a form of the value that compares by type and, for floats, bit by bit."""
    return struct.pack("<d", value) if isinstance(value, float) else (type(value), value)


def rows(result: Parsed) -> list[tuple]:
    found = []
    for points in result.points:
        columns = {key: column.to_arrow().to_pylist() for key, column in points.fields.items()}
        for row in range(len(points)):
            values = {field_of(key): shown(cells[row]) for key, cells in columns.items() if cells[row] is not None}
            found.append((points.series[points.series_index[row]], int(points.time_ns[row]), values))
    return found


def check(body: bytes, step: int = 3) -> None:
    first = parsed(body)
    again = parsed(b"".join(text_of(points, step) for points in first.points))
    assert not again.errors
    assert not again.conflicts
    assert rows(again) == rows(first)


# Strings of special and ordinary characters, escaped as clients escape them. A literal backslash only precedes a
# letter: before an escaped character, it would make the end of the line depend on the following lines, as in InfluxDB
# 1.x.
def texts(pieces: list[str], least: int = 0) -> st.SearchStrategy[str]:
    return st.lists(st.sampled_from(pieces), min_size=least, max_size=6).map("".join)


NAMES = texts(["a", "b", "é", "#", "{", "'", '"', "\\b", "\\,", "\\ ", "\\="], 1)
STRINGS = texts(["a", " ", ",", "=", "\n", "\r", "#", "é", "日", '\\"', "\\\\", "\\n"])
VALUES = st.one_of(
    st.floats(allow_nan=False, allow_infinity=False).map(repr),
    st.integers(-(2**63), 2**63 - 1).map("{}i".format),
    st.integers(0, 2**63 - 1).map("{}u".format),
    st.booleans().map(str),
    STRINGS.map('"{}"'.format),
)


@st.composite
def lines(draw: st.DrawFn) -> str:
    name = draw(NAMES)
    tags = "".join(f",{key}={value}" for key, value in draw(st.lists(st.tuples(NAMES, NAMES), max_size=3)))
    fields = ",".join(
        f"{key}={value}" for key, value in draw(st.lists(st.tuples(NAMES, VALUES), min_size=1, max_size=4))
    )
    return f"{name}{tags} {fields} {draw(st.integers(-(2**62), 2**62))}"


@pytest.mark.slow
@settings(max_examples=examples(60))
@given(st.lists(lines(), min_size=1, max_size=4), st.integers(1, 5))
def test_written_lines_parse_to_the_same_points(written: list[str], step: int) -> None:
    check("\n".join(written).encode(), step)


def test_large_block_round_trips() -> None:
    source = [
        f'cpu,host=h{row % 7},region=eu\\ west usage={row / 7},idle={row}i,ok={row % 2 == 0},s="x {row}" {row * 10}'
        for row in range(500)
    ] + [f"cpu,host=h{row} other=1e{row % 300} {row}" for row in range(500)]
    check("\n".join(source).encode(), 300)


def test_lines_are_written_as_clients_write_them() -> None:
    (points,) = parsed(b'm\\ 1,b=2,a=1 f=1.5,i=-3i,k\\ =F,s="a \\"b\\" \\\\ c",t=T 7\nm\\ 1,a=1,b=2 f=1e300 8').points
    assert text_of(points, 2).decode().splitlines() == [
        'm\\ 1,a=1,b=2 f=1.5,i=-3i,k\\ =false,s="a \\"b\\" \\\\ c",t=true 7',
        "m\\ 1,a=1,b=2 f=1e+300 8",
    ]


@pytest.mark.parametrize("value", [float("nan"), float("inf")])
def test_nan_and_infinity_are_omitted(value: float) -> None:
    number = Column(FieldType.FLOAT, np.array([value, value]))
    text = Column(FieldType.STRING, pa.array([None, "x"]), np.array([False, True]))
    points = Points("m", [b"m"], np.zeros(2, np.int32), np.array([1, 2], np.int64), {"v": number, "s": text})
    assert text_of(points, 2) == b'm s="x" 2\n'


def test_empty_row_range_produces_no_output() -> None:
    (points,) = parsed(b"m v=1 1").points
    assert joined(format_lines(points, 1, 1)) == b""


def test_subscribers_receive_unsigned_values_as_integers() -> None:
    assert text_of(parsed(b"m v=3u 1").points[0], 1) == b"m v=3i 1\n"
