"""The compiled and Python JSON row encoders produce identical bytes, formatted as Go formats them."""

from __future__ import annotations

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.query import SeriesBlock, SeriesRows
from dsdbd.query.output import json_encoder
from dsdbd.query.output.cells import format_float, json_string
from dsdbd.query.tables.column_ops import dictionary_column
from dsdbd.query.tables.groups import GroupSet

_FLOATS = st.one_of(
    st.floats(allow_nan=False, allow_infinity=False),
    st.integers(-(10**22), 10**22).map(float),
    st.floats(-1e16, 1e16).map(lambda value: round(value, 3)),
    st.floats(1e-8, 1e-3),
)
_TEXTS = st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0"), max_size=6)


def encode_rows(data: tuple[Column, ...], time_column: int | None, unit_ns: int | None) -> bytes:
    """Encode the rows as JSON, without the enclosing brackets."""
    rows = SeriesRows("", None, ("x",) * len(data), data, time_column)
    return both(rows, unit_ns).partition(b'"values":[')[2][:-2]


def both(rows: SeriesRows | SeriesBlock, unit_ns: int | None) -> bytes:
    text = b"".join(json_encoder.encode_series(rows, unit_ns))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(json_encoder, "_compiled", None)
        assert text == b"".join(json_encoder.encode_series(rows, unit_ns))
    return text


_INTS = st.integers(-(1 << 63), (1 << 63) - 1)


@pytest.mark.slow
@given(st.lists(_FLOATS, max_size=20))
@example([0.0, -0.0, 1e15, 1e15 - 1, 999999999999999.9, 1e-4, 9.999e-5, 1e21, 1e20, 5e-324, 0.1, 3.0])
def test_float_format_matches_go(values: list[float]) -> None:
    column = Column(FieldType.FLOAT, np.array(values, dtype=np.float64))
    assert encode_rows((column,), None, None).decode() == ",".join(f"[{format_float(value)}]" for value in values)


@pytest.mark.slow
def test_floats_of_every_moderate_magnitude_and_precision_match_go() -> None:
    rng, size = np.random.default_rng(56), 30_000
    zeros = rng.integers(0, 53, size) * rng.integers(0, 2, size)
    binary = np.ldexp(rng.integers(-(2**53), 2**53, size) >> zeros << zeros, rng.integers(-70, 2, size))
    decimal = (rng.integers(0, 2**53, size) >> zeros) / 10.0 ** rng.integers(0, 19, size)
    values = np.concatenate([binary, decimal, np.nextafter(decimal, 0)])
    found = encode_rows((Column(FieldType.FLOAT, values),), None, None).decode().split(",")
    assert found == [f"[{format_float(value)}]" for value in values.tolist()]


def test_short_decimals_and_their_neighbours_match_go() -> None:
    rng = np.random.default_rng(56)
    whole = rng.integers(-(10**16), 10**16, 5000) // 10 ** rng.integers(0, 16, 5000)
    short = whole / 10.0 ** rng.integers(0, 6, 5000)
    values = np.concatenate([short, np.nextafter(short, np.inf), np.nextafter(short, -np.inf)])
    wanted = ",".join(f"[{format_float(value)}]" for value in values.tolist())
    assert encode_rows((Column(FieldType.FLOAT, values),), None, None).decode() == wanted


@given(st.lists(st.one_of(_TEXTS, st.none()), max_size=8))
@example(["<&>", "\u2028\u2029", '"\\', "\x08\x0c\x1f\x7f", "é\U0001f600", None, ""])
def test_string_escapes_match_go(texts: list[str | None]) -> None:
    valid = np.array([text is not None for text in texts], dtype=np.bool_)
    column = Column(FieldType.STRING, pa.array(texts, pa.string()), None if valid.all() else valid)
    wanted = ",".join(f"[{'null' if text is None else json_string(text)}]" for text in texts)
    assert encode_rows((column,), None, None).decode() == wanted


@given(st.lists(_INTS, min_size=1, max_size=8))
@example([-(1 << 63), (1 << 63) - 1, -1, 0, 1_500_000_000_000_000_000, 1_500_000_000_120_000_000])
def test_timestamp_format_matches_go(times: list[int]) -> None:
    column = Column(FieldType.INTEGER, np.array(times, dtype=np.int64))
    assert encode_rows((column,), 0, None).decode() == ",".join(f'["{format_rfc3339nano(time)}"]' for time in times)


@pytest.mark.slow
@given(
    st.lists(_INTS | st.integers(0, 200_000).map(lambda second: second * 10**9), min_size=17, max_size=40),
    st.integers(1, 4),
)
def test_timestamp_format_matches_go_for_long_columns(times: list[int], again: int) -> None:
    column = Column(FieldType.INTEGER, np.array(times * again, dtype=np.int64))
    wanted = ",".join(f'["{format_rfc3339nano(time)}"]' for time in times * again)
    assert encode_rows((column,), 0, None).decode() == wanted


def test_whole_second_timestamps_have_no_fraction() -> None:
    times = [second * 10**9 for second in range(-90_000, 90_000, 7_201)]
    column = Column(FieldType.INTEGER, np.array(times, dtype=np.int64))
    assert encode_rows((column,), 0, None).decode() == ",".join(f'["{format_rfc3339nano(time)}"]' for time in times)


@st.composite
def _blocks(draw: st.DrawFn) -> SeriesBlock:
    lengths = draw(st.lists(st.integers(1, 4), min_size=1, max_size=20))
    size, count = sum(lengths), len(lengths)

    def valid() -> np.ndarray[tuple[int], np.dtype[np.bool_]] | None:
        marks = draw(st.one_of(st.none(), st.lists(st.booleans(), min_size=size, max_size=size)))
        return None if marks is None else np.array(marks, dtype=np.bool_)

    tags = sorted(draw(st.sets(_TEXTS, min_size=count, max_size=count)))
    numbers = np.arange(count, dtype=np.int32)
    dimensions = draw(st.sampled_from([(), ("host",), ("zone", "host")]))
    texts = tuple(pa.array(tags, pa.string()) for _ in dimensions)
    groups = GroupSet(
        pa.array(["cpu<"], pa.string()), np.zeros(count, dtype=np.int32), texts, tuple(numbers for _ in dimensions)
    )
    codes = draw(st.lists(st.integers(-1, 1), min_size=size, max_size=size))
    data = (
        Column(FieldType.INTEGER, np.array(draw(st.lists(_INTS, min_size=size, max_size=size)), dtype=np.int64)),
        Column(FieldType.FLOAT, np.array(draw(st.lists(_FLOATS, min_size=size, max_size=size))), valid()),
        Column(FieldType.BOOLEAN, np.array(draw(st.lists(st.booleans(), min_size=size, max_size=size))), valid()),
        dictionary_column(pa.array(["a", "b<"], pa.string()), np.array(codes, dtype=np.int32)),
    )
    starts = np.cumsum([0, *lengths[:-1]])
    width = draw(st.sampled_from([3, 4]))
    return SeriesBlock(groups, numbers, starts, dimensions, ("time", 'f"', "b", "s")[:width], data[:width])


@pytest.mark.slow
@given(_blocks(), st.sampled_from([None, 1, 1000, 60_000_000_000]))
def test_blocks_are_written_as_their_series(block: SeriesBlock, unit_ns: int | None) -> None:
    assert both(block, unit_ns) == b",".join(both(one, unit_ns) for one in block)


@pytest.mark.slow_except(count=[5])
@pytest.mark.parametrize(("count", "distinct"), [(5, 5), (5, 500), (500, 5), (500, 200), (500, 2000)])
def test_many_names_and_tag_values_are_quoted_like_single_ones(count: int, distinct: int) -> None:
    source = np.random.default_rng(count + distinct)
    suffixes = ["", "", '"', "\\", "<&>", "\u2028", "\x00\n", "ü\x7f"]
    strings = pa.array([f"s{number}{suffixes[number % len(suffixes)]}" for number in range(distinct)])
    name_codes, tag_codes = source.integers(distinct, size=(2, count), dtype=np.int32)
    groups, rows = GroupSet(strings, name_codes, (strings,), (tag_codes,)), np.arange(count)
    block = SeriesBlock(groups, rows.astype(np.int32), rows, ("host",), ("time",), (Column(FieldType.INTEGER, rows),))
    assert both(block, 1) == b",".join(both(one, 1) for one in block)


@pytest.mark.parametrize("most_bytes", [1, 100, 5_000])
def test_chunks_concatenate_to_complete_output(monkeypatch: pytest.MonkeyPatch, most_bytes: int) -> None:
    times = np.arange(300) * 10**9
    texts = dictionary_column(pa.array(["a", "b" * 40], pa.string()), (times // 10**9 % 3 - 1).astype(np.int32))
    starts = np.array([0, 7, 150])
    numbers = np.arange(3, dtype=np.int32)
    groups = GroupSet(pa.array(["m"]), np.zeros(3, np.int32), (pa.array(["x", "y", "z"]),), (numbers,))
    data = (Column(FieldType.INTEGER, times), Column(FieldType.FLOAT, times / 7), texts)
    block = SeriesBlock(groups, numbers, starts, ("host",), ("time", "f", "s"), data)
    whole = both(block, None)
    monkeypatch.setattr(json_encoder, "_CHUNK_BYTES", most_bytes)
    pieces = list(json_encoder.encode_series(block, None))
    assert b"".join(pieces) == whole and len(pieces) > 1


def test_empty_series_has_no_values_key() -> None:
    nothing = SeriesRows("cpu", None, ("time",), (Column(FieldType.INTEGER, np.empty(0, dtype=np.int64)),))
    assert b"".join(json_encoder.encode_series(nothing, 1)) == b'{"name":"cpu","columns":["time"]}'
