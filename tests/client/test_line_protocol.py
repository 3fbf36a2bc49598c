"""Table rows round-trip through the client's encoder and the daemon's line protocol parser."""

from __future__ import annotations

import datetime
import math
from itertools import accumulate
from typing import Any

import dsdb
import polars as pl
import pyarrow as pa
import pytest
from dsdb.line_protocol import Layout, Lines
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.model.line_protocol.grammar import read_point
from dsdbd.model.line_protocol.line_reader import numbered_lines
from dsdbd.model.line_protocol.parser import parse_lines

NOW_NS = 7
NOON = datetime.datetime(2026, 1, 1, 12, tzinfo=datetime.UTC)
TEXTS = st.text(st.sampled_from('ab1 ,="\\#\n\r\té{'), max_size=6)
NAMES = st.text(st.sampled_from('ab1 ,="\\#é'), max_size=4)
VALUES = {
    "float": (pa.float64(), st.floats()),
    "integer": (pa.int64(), st.integers(-(1 << 63), (1 << 63) - 1)),
    "large": (pa.uint64(), st.integers(0, (1 << 64) - 1)),
    "text": (pa.string(), TEXTS),
    "boolean": (pa.bool_(), st.booleans()),
}


@st.composite
def tables(draw: st.DrawFn) -> tuple[pa.Table, list[str]]:
    """Draw a table with a ``time`` column, and the names of its tag columns."""
    rows = draw(st.integers(1, 5))

    def column(kind: str) -> pa.Array:
        arrow_type, values = VALUES[kind]
        return pa.array(draw(st.lists(st.none() | values, min_size=rows, max_size=rows)), arrow_type)

    names = draw(st.lists(NAMES, min_size=1, max_size=5, unique=True))
    tags = names[: draw(st.integers(0, len(names) - 1))]
    columns = {name: column("text" if name in tags else draw(st.sampled_from(sorted(VALUES)))) for name in names}
    times = draw(st.lists(st.integers(-(10**12), 10**12), min_size=rows, max_size=rows))
    return pa.table({**columns, "time": pa.array(times, pa.timestamp("us"))}), tags


def is_plain(text: str) -> bool:
    """Return True if line protocol can represent the string as a name or tag value."""
    return not set(text) & set("\r\n") and not text.endswith("\\") and not any(f"\\{mark}" in text for mark in " ,=")


def expected(row: dict[str, Any], tags: list[str]) -> tuple[dict[str, str], dict[str, object]] | None:
    """Return the tags and fields that should be stored, or None if the row should be rejected."""
    keys = {name: row[name] for name in tags if row[name]}
    fields = {name: value for name, value in row.items() if name not in (*tags, "time") and value is not None}
    if not all(map(is_plain, keys.values())) or any(
        value in (math.inf, -math.inf) or (type(value) is int and value >= 1 << 63) for value in fields.values()
    ):
        return None
    return keys, {name: value for name, value in fields.items() if value == value}


@pytest.mark.slow
@given(tables(), NAMES)
def test_rows_round_trip(given_table: tuple[pa.Table, list[str]], measurement: str) -> None:
    table, tags = given_table
    layout = Layout(measurement, tags, "time", NOW_NS)
    names = [measurement, *table.column_names]
    if measurement.startswith("#") or not all(name and is_plain(name) and '\\"' not in name for name in names):
        with pytest.raises(ValueError, match="in line protocol"):
            layout.check(table.schema)
        return
    layout.check(table.schema)
    lines = Lines(table, layout)
    starts = list(accumulate((text.count("\n") for text in lines.texts.to_pylist()), initial=1))
    body = "".join(lines.texts.to_pylist()).encode()
    found = {starts.index(number): read_point(line, 1000) for number, line in numbered_lines(body)}
    assert parse_lines(body, precision="us", default_time_ns=0).error_count == 0
    for number, row in enumerate(table.to_pylist()):
        wanted = expected(row, tags)
        assert (number in lines.problems) == (wanted is None)
        if wanted is None or not wanted[1]:
            assert number not in found
            continue
        point = found[number]
        assert (point.series.measurement, dict(point.series.tags), dict(point.cells)) == (measurement, *wanted)
        assert point.time == table["time"][number].value


def test_data_frame_column_types() -> None:
    frame = pl.DataFrame(
        {
            "day": [NOON.date()],
            "city": pl.Series(["Bern"], dtype=pl.Categorical),
            "kind": pl.Series(["wet"], dtype=pl.Enum(["dry", "wet"])),
            "small": pl.Series([-1], dtype=pl.Int8),
            "short": pl.Series([0.1], dtype=pl.Float32),
            "price": pl.Series(["1.50"]).cast(pl.Decimal(10, 2)),
            "nothing": [None],
        }
    )
    layout = Layout("air", ["city"], "day", NOW_NS)
    layout.check(pa.table(frame).schema)
    (line,) = Lines(pa.table(frame), layout).texts.to_pylist()
    assert line == 'air,city=Bern kind="wet",small=-1i,short=0.1,price=1.5 1767225600\n'


def test_empty_write_sends_no_request() -> None:
    dsdb.connect("nowhere").write([], "m")


@pytest.mark.parametrize(
    ("columns", "options", "said"),
    [
        ({"v": [1]}, {"tags": "host"}, "column 'host' does not exist; the columns are 'v'"),
        ({"at": [NOON], "v": [1]}, {}, "If this column holds the timestamps, pass time='at'"),
        ({"time": ["noon"], "v": [1]}, {}, "column 'time' must contain timestamps, but has type string"),
        ({"host": ["a"], "time": [1]}, {"tags": ["host"]}, "has no field columns"),
        ({"host": ["a", "b", "a"], "v": [1, 2, 3]}, {"tags": ["host"]}, "have no timestamps"),
        ({"v": [[1, 2]], "w": [1]}, {}, "column 'v' has type list<.*fields must be numbers, strings or booleans$"),
    ],
)
def test_unwritable_table_is_rejected(columns: dict[str, list[object]], options: dict[str, Any], said: str) -> None:
    with pytest.raises((TypeError, ValueError), match=said):
        dsdb.connect("nowhere", database="d").write(pa.table(columns), "m", **options)


def test_non_table_input_is_rejected() -> None:
    with pytest.raises(TypeError, match="cannot read rows from str"):
        dsdb.connect("nowhere", database="d").write("m v=1", "m")
