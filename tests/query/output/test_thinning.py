"""Downsampled series retain their extremes, regardless of how the rows are split into parts."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query import ResultPart, SeriesBlock, SeriesDownsampler, SeriesRows
from dsdbd.query.tables.groups import GroupSet
from dsdbd.query.tables.series_rows import slice_columns

Cells = list[list[Any]]
"""The rows of a series: the timestamp, then a value or None for each column."""
VALUES: dict[FieldType, st.SearchStrategy[Any]] = {
    FieldType.FLOAT: st.sampled_from([float("-inf"), -1.5, 0.0, 2.25, float("inf")]) | st.floats(-9, 9),
    FieldType.INTEGER: st.sampled_from([-(1 << 63), (1 << 63) - 1]) | st.integers(-9, 9),
    FieldType.BOOLEAN: st.booleans(),
    FieldType.STRING: st.sampled_from(["", "a", "b"]),
}
DTYPES: dict[FieldType, Any] = {FieldType.FLOAT: np.float64, FieldType.INTEGER: np.int64, FieldType.BOOLEAN: np.bool_}
TIMES = st.sampled_from([(0, 50), (-70, 10**12), (MIN_TIME_NS, MAX_TIME_NS)])


def column_of(kind: FieldType, values: list[Any]) -> Column:
    present = [value is not None for value in values]
    valid = None if all(present) else np.array(present)
    if kind is FieldType.STRING:
        return Column(kind, pa.array(values, pa.string()).dictionary_encode(), valid)
    return Column(kind, np.array([value or 0 for value in values], dtype=DTYPES[kind]), valid)


def block_of(kinds: list[FieldType], series: list[Cells]) -> SeriesBlock:
    """Build a block from non-empty series, each with a distinct tag value."""
    columns = list(zip(*(row for rows in series for row in rows), strict=True))
    data = [column_of(kind, list(values)) for kind, values in zip([FieldType.INTEGER, *kinds], columns, strict=True)]
    count = len(series)
    tags = pa.array([f"{number:02}" for number in range(count)])
    groups = GroupSet(pa.array(["m"]), np.zeros(count, np.int32), (tags,), (np.arange(count, dtype=np.int32),))
    starts = np.cumsum([0, *map(len, series)])[:-1]
    titles = ("time", *(f"c{number}" for number in range(len(kinds))))
    return SeriesBlock(groups, np.arange(count, dtype=np.int32), starts, ("h",), titles, tuple(data))


def cells_of(rows: SeriesRows) -> Cells:
    return [list(row) for row in zip(*(column.to_arrow().to_pylist() for column in rows.data), strict=True)]


@st.composite
def answers(draw: st.DrawFn) -> tuple[list[FieldType], list[Cells]]:
    kinds = draw(st.lists(st.sampled_from(list(VALUES)), min_size=1, max_size=4))
    low, high = draw(TIMES)
    row = st.tuples(st.integers(low, high), *(st.none() | VALUES[kind] for kind in kinds)).map(list)
    series = draw(st.lists(st.lists(row, min_size=1, max_size=60), min_size=1, max_size=4))
    # A series with more than 16 times the row limit is downsampled before all its rows have arrived.
    series = [rows * draw(st.sampled_from([1, 1, 5])) for rows in series]
    order = draw(st.sampled_from(["ascending", "descending", "none"]))
    if order != "none":
        series = [sorted(rows, key=lambda row: row[0], reverse=order == "descending") for rows in series]
    return kinds, series


@st.composite
def divided(draw: st.DrawFn, block: SeriesBlock) -> list[ResultPart]:
    """Split the block into parts at arbitrary rows."""
    cuts = sorted(draw(st.sets(st.integers(1, max(len(block) - 1, 1)), max_size=12)) | {0, len(block)})
    parts = []
    for start, stop in pairwise(cuts):
        first = int(np.searchsorted(block.starts, start, side="right")) - 1
        last = int(np.searchsorted(block.starts, stop, side="left"))
        starts = np.maximum(block.starts[first:last] - start, 0)
        data = slice_columns(block.data, start, stop)
        part = replace(block, group=block.group[first:last], starts=starts, data=data)
        parts.append(ResultPart([part], continues=start not in block.starts.tolist()))
    return parts


def thinned(parts: list[ResultPart], most: int) -> tuple[list[Cells], bool]:
    thinner = SeriesDownsampler(most)
    found = [rows for part in parts for rows in thinner.part(part)] + thinner.end()
    names = [rows.tags for block in found if isinstance(block, SeriesBlock) for rows in block]
    assert names == [{"h": f"{number:02}"} for number in range(len(names))]
    return [cells_of(rows) for block in found if isinstance(block, SeriesBlock) for rows in block], thinner.has_thinned


def needed(kinds: list[FieldType], rows: Cells, most: int) -> Cells:
    """Return the rows that downsampling must retain, computed row by row."""
    if len(rows) <= most:
        return rows
    used = [number for number in range(len(kinds)) if any(row[number + 1] is not None for row in rows)]
    stay = sum(1 if kinds[number] is FieldType.STRING else 2 for number in used)
    count = max((most - 2) // max(stay, 1), 1)
    times = [row[0] for row in rows]
    bits = next(bits for bits in range(65) if (max(times) >> bits) - (min(times) >> bits) < 8 * count)
    first = min(times) >> bits
    cells = (max(times) >> bits) - first + 1
    buckets: dict[int, list[int]] = {}
    for place, time in enumerate(times):
        buckets.setdefault(((time >> bits) - first) // -(-cells // count), []).append(place)
    assert len(buckets) <= count
    kept = {0, len(rows) - 1}
    for places in buckets.values():
        of_bucket = set()
        for number in used:
            present = [place for place in places if rows[place][number + 1] is not None]
            if present and kinds[number] is FieldType.STRING:
                of_bucket.add(present[0])
            elif present:
                of_bucket.add(min(present, key=lambda place, column=number + 1: rows[place][column]))
                of_bucket.add(max(present, key=lambda place, column=number + 1: rows[place][column]))
        kept |= of_bucket or {places[0]}
    return [rows[place] for place in sorted(kept)]


@pytest.mark.slow
@given(answers(), st.integers(4, 30), st.data())
def test_extremes_of_each_bucket_are_retained(
    answer: tuple[list[FieldType], list[Cells]], most: int, data: st.DataObject
) -> None:
    kinds, series = answer
    parts = data.draw(divided(block_of(kinds, series)))
    found, has_thinned = thinned(parts, most)
    assert found == [needed(kinds, rows, most) for rows in series]
    assert has_thinned == any(len(rows) > most for rows in series)
    for few, rows in zip(found, series, strict=True):
        assert len(few) <= max(most, 2 * len(kinds) + 2)
        assert (few[0], few[-1]) == (rows[0], rows[-1])
        for number, kind in enumerate(kinds, 1):
            values = [row[number] for row in rows if row[number] is not None]
            if values and kind is not FieldType.STRING:
                left = [row[number] for row in few if row[number] is not None]
                assert (min(left), max(left)) == (min(values), max(values))


@pytest.mark.parametrize("step", [1, -1])
def test_a_long_series_is_held_in_bounded_memory(step: int) -> None:
    """The parts have a realistic size, and one value is an outlier."""
    size, parts, most = 20_000, 30, 100
    times = np.arange(size * parts, dtype=np.int64)[::step] * 10**9
    values = np.sin(times / 10**14)
    values[123_456] = 7
    one = block_of([FieldType.FLOAT], [[[0, 0.0]]])
    thinner = SeriesDownsampler(most)
    for start in range(0, len(times), size):
        data = (
            Column(FieldType.INTEGER, times[start : start + size]),
            Column(FieldType.FLOAT, values[start : start + size]),
        )
        assert thinner.part(ResultPart([replace(one, data=data)], continues=start > 0)) == []
        assert sum(map(len, thinner._held)) <= 8 * most
    (rows,) = thinner.end()
    assert most // 2 < len(rows) <= most
    assert rows.data[1].values.max() == 7
    assert rows.data[0].values[[0, -1]].tolist() == times[[0, -1]].tolist()


def test_short_series_and_tables_are_unchanged() -> None:
    block = block_of([FieldType.INTEGER, FieldType.STRING], [[[n, n, "a"] for n in range(9)]] * 3)
    table = SeriesRows("", None, ("name",), (Column(FieldType.STRING, pa.array(["d"] * 90)),), time_column=None)
    thinner = SeriesDownsampler(9)
    assert thinner.part(ResultPart([block])) == []
    (first,) = thinner.part(ResultPart([])) or thinner.end()
    assert first is block
    assert thinner.part(ResultPart([table])) == [table]
    assert thinner.end() == []
    assert not thinner.has_thinned
