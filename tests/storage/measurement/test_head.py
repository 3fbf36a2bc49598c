"""The head sorts rows lazily, merges blocks with similar fields, and tracks its size in bytes."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.row_ranges import coalesce, expand, first_at_least, gather, gather_column
from dsdbd.storage.blocks.rows import Rows, concat_rows, fold_for_storage, merge_versions, sort_rows
from dsdbd.storage.catalog.sample_values import field_numbers, values_of
from dsdbd.storage.catalog.series_catalog import CatalogEntry, SeriesCatalog
from dsdbd.storage.measurement import head_values
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.head_table import (
    MAX_READER_MERGE_ROWS,
    HeadTable,
    mergeable,
    overwritten_bytes,
)
from dsdbd.storage.measurement.memory_block import MemoryBlock, merge_blocks
from dsdbd.storage.measurement.shard_series import ShardSeries
from tests.helpers.examples import examples
from tests.helpers.samples import samples_of_rows
from tests.storage.blocks.test_rows import batches
from tests.storage.storage_model import CELLS, KEY, TYPES, make_points, open_store, scan, whole


def same_rows(one: Rows, other: Rows) -> None:
    assert one.series.tolist() == other.series.tolist() and one.time_ns.tolist() == other.time_ns.tolist()
    assert one.version.tolist() == other.version.tolist()
    for key in {*one.fields, *other.fields}:
        cells = [
            rows.fields[key].to_arrow().to_pylist() if key in rows.fields else [None] * len(rows)
            for rows in (one, other)
        ]
        assert cells[0] == cells[1]


def held_bytes(blocks: Iterable[MemoryBlock]) -> int:
    return sum(block.size_bytes for block in blocks)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(batches, st.lists(st.booleans(), min_size=6, max_size=6))
def test_rows_can_be_sorted_at_any_time(written: list, seals: list[bool]) -> None:
    """Neither the table's rows nor the flushed rows depend on when the table was sorted."""
    index, table, lock = ShardSeries(CatalogEntry()), HeadTable(), threading.Lock()
    changes: list[int] = []
    parts = []
    for (version, rows), seal in zip(written, seals, strict=False):
        points = make_points(rows)
        before = table.size_bytes
        table.add(points, version, index)
        changes.append(table.size_bytes - before)
        versions = np.full(len(points), version, dtype=np.int64)
        parts.append(Rows(index.numbers(points.series)[points.series_index], points.time_ns, versions, points.fields))
        if seal:
            table.sort_new_rows(lock, changes.append, MAX_READER_MERGE_ROWS)
    table.sort_new_rows(lock, changes.append, MAX_READER_MERGE_ROWS)
    blocks = table.snapshot()
    lost_bytes = sum(map(overwritten_bytes, table.overwritten))
    assert not table.has_new_rows and sum(changes) == table.size_bytes == held_bytes(blocks) + lost_bytes
    ranks = np.arange(index.count, dtype=np.int64)[::-1].copy()
    arrived = concat_rows(parts, TYPES)
    expected = sort_rows(Rows(ranks[arrived.series], arrived.time_ns, arrived.version, arrived.fields))
    same_rows(merge_versions(merge_blocks(blocks, TYPES, ranks)), merge_versions(expected))
    same_rows(merge_versions(merge_blocks(blocks, TYPES, ranks)), merge_versions(fold_for_storage(expected)))
    assert table.rows == sum(map(len, parts))
    assert (table.min_ns, table.max_ns) == (int(arrived.time_ns.min()), int(arrived.time_ns.max()))


def one_field(count: int, time_ns: np.ndarray, names: Iterable[str] = ("f",)) -> Points:
    fields = {name: Column(FieldType.FLOAT, np.arange(count, dtype=np.float64)) for name in names}
    return Points("m", (b"m,a=1", b"m,a=2"), (np.arange(count) % 2).astype(np.int32), time_ns, fields)


@pytest.mark.slow
def test_many_tiny_writes_leave_few_parts_and_few_blocks() -> None:
    index, table, lock = ShardSeries(CatalogEntry()), HeadTable(), threading.Lock()
    sealed = 0
    for number in range(5_000):
        table.add(one_field(1, np.array([number])), number, index)
        if number % 50 == 0:
            table.sort_new_rows(lock, lambda change: None, MAX_READER_MERGE_ROWS)
            sealed += 1
    table.sort_new_rows(lock, lambda change: None, MAX_READER_MERGE_ROWS)
    blocks = table.snapshot()
    assert sealed == 100 and len(blocks) < 20 and sum(block.rows for block in blocks) == 5_000
    # The object overhead of a block is amortized over its rows.
    assert table.size_bytes < 5_000 * 40


def test_blocks_with_dissimilar_fields_are_not_merged() -> None:
    """A block has a cell for every row and field; a merge must not multiply memory."""
    index, table, lock = ShardSeries(CatalogEntry()), HeadTable(), threading.Lock()
    for number in range(40):
        time_ns = np.arange(2_000) + number * 2_000
        table.add(one_field(2_000, time_ns, [f"f{number}_{at}" for at in range(10)]), number, index)
        table.sort_new_rows(lock, lambda change: None, MAX_READER_MERGE_ROWS)
    values = 40 * 2_000 * 10 * 8
    assert table.size_bytes < 3 * values


@given(st.lists(st.integers(1, 300_000), max_size=60))
def test_merging_bounds_block_count_and_row_copies(added: list[int]) -> None:
    rows: list[int] = []
    moved = 0
    for count in added:
        rows.append(count)
        while (start := mergeable(rows, MAX_READER_MERGE_ROWS)) is not None:
            moved += sum(rows[start:])
            assert sum(rows[start:]) <= max(MAX_READER_MERGE_ROWS, sum(rows) // 8)
            rows[start:] = [sum(rows[start:])]
    total = sum(added)
    assert len(rows) <= 3 * 8 + total / (MAX_READER_MERGE_ROWS / 8)
    assert moved <= 6 * total


ranges = st.lists(st.tuples(st.integers(0, 4), st.integers(1, 5)), min_size=1, max_size=20).map(
    lambda gaps: np.cumsum(np.array(gaps).ravel()).reshape(-1, 2).astype(np.int64)
)


@given(ranges)
def test_gather_matches_direct_indexing(bounds: np.ndarray) -> None:
    starts, stops = bounds[:, 0].copy(), bounds[:, 1].copy()
    values = np.arange(int(stops[-1]) + 3, dtype=np.int64) * 7
    wanted = [row for start, stop in bounds.tolist() for row in range(start, stop)]
    assert expand(starts, stops).tolist() == wanted
    for pair in ((starts, stops), coalesce(starts, stops)):
        assert gather(values, *pair).tolist() == values[wanted].tolist()
        column = Column(FieldType.INTEGER, values, values % 2 == 0)
        found = gather_column(column, *pair)
        assert found.values.tolist() == values[wanted].tolist() and found.valid is not None
        assert found.valid.tolist() == (values[wanted] % 2 == 0).tolist()
    assert (np.diff(coalesce(starts, stops)[0]) > 0).all()


@pytest.mark.slow
@given(ranges, st.lists(st.integers(-5, 200), min_size=20, max_size=20))
def test_first_row_at_or_after_timestamp_is_found_per_range(bounds: np.ndarray, wanted: list[int]) -> None:
    starts, stops = bounds[:, 0].copy(), bounds[:, 1].copy()
    times = np.arange(int(stops[-1]), dtype=np.int64) * 2
    limits = np.array(wanted[: len(starts)], dtype=np.int64)
    expected = [
        next((row for row in range(start, stop) if times[row] >= limit), stop)
        for start, stop, limit in zip(starts.tolist(), stops.tolist(), limits.tolist(), strict=True)
    ]
    assert first_at_least(times, starts, stops, limits).tolist() == expected


@pytest.mark.slow
def test_sorting_and_merging_release_the_gil() -> None:
    """A second thread must keep running during the sort, as the event loop has to."""
    index, table, lock = ShardSeries(CatalogEntry()), HeadTable(), threading.Lock()
    rng = np.random.default_rng(5)
    keys = tuple(b"m,host=h%d" % number for number in range(1_000))
    for number in range(60):
        fields = {f"f{at}": Column(FieldType.FLOAT, rng.random(5_000)) for at in range(10)}
        time_ns = np.repeat(np.arange(5, dtype=np.int64) + 5 * number, 1_000)
        table.add(Points("m", keys, np.tile(np.arange(1_000, dtype=np.int32), 5), time_ns, fields), number, index)
    turns = 0
    done = threading.Event()

    def count() -> None:
        nonlocal turns
        while not done.wait(0.001):
            turns += 1

    ticker = threading.Thread(target=count)
    ticker.start()
    table.sort_new_rows(lock, lambda change: None, MAX_READER_MERGE_ROWS)
    rows = merge_blocks(table.snapshot(), dict.fromkeys(fields, FieldType.FLOAT), np.arange(1_000))
    done.set()
    ticker.join()
    assert len(rows) == 300_000 and turns > 3


@pytest.mark.slow
def test_sparse_rows_use_memory_proportional_to_values(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    count = 3_000
    rows = [
        Points(
            "m",
            (b"m,a=1",),
            np.zeros(1, np.int32),
            np.array([at]),
            {f"f{at}": Column(FieldType.INTEGER, np.array([at]))},
        )
        for at in range(count)
    ]
    store.submit(KEY, Batch(1, tuple(rows))).result(20)
    store.submit(KEY, Batch(2, tuple(rows[:10]))).result(20)
    shard = store.shard(1)
    assert shard is not None
    for stored in ("in memory", "in a file"):
        assert [row[2] for row in scan(shard, fields=["f7", "f2999"])] == [{"f7": 7}, {"f2999": 2_999}], stored
        assert shard.head_bytes < count * 1_500
        store.flush()
        held = sum(file.values for file in shard.state.shared)
    assert held == count and len(whole(shard).summary("m").fields) == count
    (path,) = tmp_path.rglob("*.parquet")
    assert path.stat().st_size < 60 * count
    store.close()


@settings(deadline=None, max_examples=examples(60))
@given(
    st.lists(
        st.tuples(
            st.lists(st.tuples(st.integers(0, 7), CELLS), min_size=1, max_size=6),
            st.sampled_from(["", "m0", "m3", "other"]),
        ),
        max_size=8,
    )
)
def test_each_measurement_gets_its_samples(written: list[tuple[list[tuple[int, dict]], str]]) -> None:
    """Each write has samples for a subset of eight series, and may be followed by a read of one measurement."""
    with pytest.MonkeyPatch.context() as patch:
        # Lower the thresholds, so that a few values are concatenated and sorted like thousands.
        patch.setattr(head_values, "_MAX_LINEAR_SEARCH_VALUES", 5)
        patch.setattr(head_values, "_PARTS_PER_TIER", 3)
        check_samples(written)


def check_samples(written: list[tuple[list[tuple[int, dict]], str]]) -> None:
    held_bytes = 0

    def add_bytes(change: int) -> None:
        nonlocal held_bytes
        held_bytes += change

    catalog = SeriesCatalog()
    series = {f"m{number}": ShardSeries(catalog.entry(f"m{number}")) for number in range(4)}
    head, expected = Head(1, 0.0, add_bytes, catalog.fields), []
    for version, (points, asked) in enumerate(written):
        rows = [
            (b"m%d,host=%d" % (place % 4, place // 4), 100 * version + number, values)
            for number, (place, values) in enumerate(points)
        ]
        samples = samples_of_rows(rows)
        head.add_values(values_of(samples, field_numbers(samples, catalog), version, catalog))
        expected += [(key, time, version, name, value) for key, time, values in rows for name, value in values.items()]
        if asked in series:
            assert held_in(head.tables(asked, series[asked]), series[asked]) == of_measurement(expected, asked)
        assert held_bytes == head.size_bytes
    assert sum(map(len, head.values.parts())) == len(expected)
    for name, one in series.items():
        mine, tables = of_measurement(expected, name), head.tables(name, one)
        assert held_in(tables, one) == mine and one.count == len({value[0] for value in mine})
        for table in tables:
            head.drop(name, table)
        assert not head.tables(name, one) and held_bytes == head.size_bytes
    assert not head.has_rows


def of_measurement(values: list[tuple], name: str) -> list[tuple]:
    return sorted((value for value in values if value[0].startswith(name.encode() + b",")), key=repr)


def held_in(tables: Iterable[HeadTable], series: ShardSeries) -> list[tuple]:
    """Return the series key, timestamp, version, field key and value of each stored value."""
    found = [
        (series.entry.keys(np.array([number]))[0], time, version, field, value)
        for table in tables
        for rows in table.all_rows()
        for field, column in rows.fields.items()
        for number, time, version, value in zip(
            rows.series.tolist(),
            rows.time_ns.tolist(),
            rows.version.tolist(),
            column.to_arrow().to_pylist(),
            strict=True,
        )
        if value is not None
    ]
    return sorted(found, key=repr)
