"""Scans over in-memory blocks match a dictionary model for any distribution of rows over blocks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.model.scan import Edge, SeriesSet
from dsdbd.model.series import Series, parse_key
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import DeletedRanges, DeletionMask
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.scan.block_reader import BlockReader, Limits, ScanSource
from dsdbd.storage.scan.run_selection import RunLookup, WantedSeries
from dsdbd.storage.scan.scan import Scan
from tests.helpers.examples import examples
from tests.storage.storage_model import (
    CELLS,
    MAX_NS,
    MIN_NS,
    TYPES,
    as_points,
    make_rows,
    rows_of,
    series_of,
)

HOSTS = ("a", "b", "c", "")
times = st.one_of(st.integers(0, 12), st.sampled_from([MIN_NS, MAX_NS]))
rows_written = st.lists(st.tuples(st.sampled_from(HOSTS), times, CELLS), min_size=1, max_size=14)
bounds = st.one_of(st.integers(-1, 13), st.sampled_from([MIN_NS, MAX_NS]))
edges = st.one_of(st.none(), st.builds(Edge, st.integers(1, 4), st.booleans()))
limits = st.builds(Limits, st.integers(1, 9), st.integers(1, 9), st.integers(1, 9), st.integers(1, 3))
chosen_hosts = st.sets(st.sampled_from(HOSTS), min_size=1)
field_choices = st.one_of(st.just(()), st.sets(st.sampled_from("fisb"), min_size=1).map(tuple))
deletions = st.lists(
    st.tuples(st.sets(st.sampled_from(HOSTS)), times, times, st.integers(0, 6)).map(
        lambda one: (one[0], *sorted(one[1:3]), one[3])
    ),
    max_size=2,
)


def blocks_of(written: list[list]) -> list[MemoryBlock]:
    return [MemoryBlock.from_unsorted(make_rows(version, rows, HOSTS)) for version, rows in enumerate(written, 1)]


def scan_of(
    blocks: list[MemoryBlock],
    hosts: set[str],
    low: int,
    high: int,
    fields: tuple,
    edge: Edge | None = None,
    deletions: Sequence[DeletionMask] = (),
    **more: Any,
) -> Scan:
    numbers = np.array([number for number, host in enumerate(HOSTS) if host in hosts], dtype=np.int64)
    series = SeriesSet.of("m", [series_of(HOSTS[number]) for number in numbers.tolist()])
    sources = [ScanSource(block, RunLookup(block.runs()), deletions) for block in blocks]
    types = {key: TYPES[key] for key in fields}
    reader = BlockReader(sources, types, low, high, **more)
    return Scan(series, WantedSeries(numbers, len(HOSTS)), reader, bool(fields), edge)


def found_by(scan: Scan) -> list[tuple]:
    rows = [row for piece in scan.pieces() for row in rows_of(as_points(piece))]
    assert len({row[:2] for row in rows}) == len(rows), "each series and time once"
    return sorted(rows, key=lambda row: (row[0].key(), row[1]))


def expected_rows(
    written: list[list], hosts: set[str], low: int, high: int, fields: tuple, deleted: list = ()
) -> list[tuple]:
    cells: dict[tuple[Series, int], dict[str, Any]] = {}
    for version, rows in enumerate(written, 1):
        for host, time_ns, values in rows:
            gone = any(host in who and a <= time_ns <= b and version < at for who, a, b, at in deleted)
            if host in hosts and low <= time_ns <= high and not gone:
                cells.setdefault((series_of(host), time_ns), {}).update(values)
    wanted = [(*place, {key: values[key] for key in values if key in fields}) for place, values in cells.items()]
    kept = [row for row in wanted if row[2] or not fields]
    return sorted(kept, key=lambda row: (row[0].key(), row[1]))


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(st.lists(rows_written, min_size=1, max_size=7), chosen_hosts, bounds, bounds, field_choices, limits)
def test_scan_returns_each_series_and_timestamp_once(
    written: list, hosts: set, one: int, other: int, fields: tuple, limit: Limits
) -> None:
    low, high = sorted((one, other))
    scan = scan_of(blocks_of(written), hosts, low, high, fields, limits=limit)
    assert found_by(scan) == expected_rows(written, hosts, low, high, fields)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(st.lists(rows_written, min_size=1, max_size=7), chosen_hosts, bounds, bounds, field_choices, limits, edges)
def test_edge_hint_returns_all_required_rows(
    written: list, hosts: set, one: int, other: int, fields: tuple, limit: Limits, edge: Edge | None
) -> None:
    low, high = sorted((one, other))
    found = found_by(scan_of(blocks_of(written), hosts, low, high, fields, limits=limit, edge=edge))
    every = expected_rows(written, hosts, low, high, fields)
    assert all(row in every for row in found)
    for host in hosts:
        mine = [row for row in every if row[0] == series_of(host)]
        count = len(mine) if edge is None else edge.count
        needed = mine[-count:] if edge is not None and edge.newest else mine[:count]
        assert all(row in found for row in needed)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(
    st.lists(rows_written, min_size=1, max_size=6),
    chosen_hosts,
    bounds,
    bounds,
    field_choices,
    limits,
    edges,
    deletions,
)
def test_deleted_rows_are_hidden_and_later_writes_are_not(
    written: list, hosts: set, one: int, other: int, fields: tuple, limit: Limits, edge: Edge | None, deleted: list
) -> None:
    low, high = sorted((one, other))
    ordered = [host for host in HOSTS if host in hosts]
    hidden = [
        DeletionMask(np.array([host in who for host in ordered]), DeletedRanges([a], [b], [at]))
        for who, a, b, at in deleted
    ]
    found = found_by(scan_of(blocks_of(written), hosts, low, high, fields, limits=limit, deletions=hidden, edge=edge))
    every = expected_rows(written, hosts, low, high, fields, deleted)
    assert all(row in every for row in found)
    if edge is None:
        assert found == every


def far_apart(series: int, each: int, blocks: int) -> list[MemoryBlock]:
    """Return blocks with adjacent time ranges, as produced by in-order writes."""
    made = []
    for number in range(blocks):
        time_ns = np.tile(np.arange(each, dtype=np.int64) + number * each, series)
        rows = Rows(np.repeat(np.arange(series, dtype=np.int64), each), time_ns, np.full(series * each, 1), {})
        made.append(MemoryBlock.from_unsorted(rows))
    return made


def test_blocks_with_disjoint_time_ranges_are_read_without_copying() -> None:
    blocks = far_apart(4, 500, 3)
    pieces = list(scan_of(blocks, set(HOSTS), MIN_NS, MAX_NS, (), limits=Limits(800, 800, 100)).pieces())
    assert sum(map(len, pieces)) == 6_000 and max(map(len, pieces)) <= 800
    assert all(any(np.shares_memory(piece.time_ns, block.time_ns) for block in blocks) for piece in pieces)


def test_small_selections_from_many_blocks_form_one_chunk() -> None:
    (piece,) = scan_of(far_apart(4, 500, 3), {"b"}, 400, 1_100, ()).pieces()
    assert piece.time_ns.tolist() == list(range(400, 1_101)) and len(piece.run_starts) == 1


def test_large_selection_is_trimmed_in_groups_of_series() -> None:
    scan = scan_of(
        far_apart(4, 500, 1), set(HOSTS), 100, MAX_NS, (), Edge(500, True), limits=Limits(1_900, trim_pieces=1)
    )
    assert [len(piece.run_series) for piece in scan.pieces()] == [2, 2]


def test_large_selection_without_merges_is_trimmed_batch_by_batch() -> None:
    scan = scan_of(far_apart(4, 500, 1), set(HOSTS), 100, MAX_NS, (), limits=Limits(1_900, trim_pieces=1))
    assert [len(piece) for piece in scan.pieces()] == [1_200, 400]


def test_only_series_with_duplicate_timestamps_are_copied() -> None:
    blocks = [*far_apart(4, 500, 2), MemoryBlock.from_unsorted(make_rows(2, [("c", 100, {"i": 1})], HOSTS))]
    pieces = list(scan_of(blocks, set(HOSTS), MIN_NS, MAX_NS, (), limits=Limits(join_rows=10)).pieces())
    assert sum(map(len, pieces)) == 4_000
    copied = [piece for piece in pieces if not np.shares_memory(piece.time_ns, blocks[0].time_ns)]
    assert {parse_key(key).tag("host") for key in copied[0].series.series_keys()} == set(HOSTS)
    assert set(copied[0].run_series.tolist()) == {HOSTS.index("c")}


def test_overlapping_blocks_without_duplicates_are_not_copied() -> None:
    """Writes over several connections arrive slightly out of order, so the resulting blocks overlap in time."""
    rows = np.arange(4_000, dtype=np.int64).reshape(4, 1_000)
    late = (rows % 1_000 >= 480) & (rows % 2 == 0)
    blocks = []
    for chosen in ((rows % 1_000 < 520) & ~late, (rows % 1_000 >= 520) | late):
        series, time_ns = np.nonzero(chosen)
        blocks.append(MemoryBlock.from_unsorted(Rows(series, time_ns, np.full(len(series), 1), {})))
    scan = scan_of(blocks, set(HOSTS), MIN_NS, MAX_NS, (), limits=Limits(join_rows=10))
    pieces = list(scan.pieces())
    assert len(pieces) == 2 and len(found_by(scan)) == 4_000
    assert all(np.shares_memory(piece.time_ns, block.time_ns) for piece, block in zip(pieces, blocks, strict=True))


def test_newest_row_per_series_is_found_without_full_read() -> None:
    scan = scan_of(far_apart(4, 500, 3), set(HOSTS), MIN_NS, MAX_NS, (), edge=Edge(1, True))
    pieces = list(scan.pieces())
    assert sum(map(len, pieces)) == 4
    assert [time_ns for piece in pieces for time_ns in piece.time_ns.tolist()] == [1_499] * 4


@pytest.mark.parametrize("limit", [7, 64])
def test_long_series_with_many_versions_is_returned_in_chunks(limit: int) -> None:
    rng = np.random.default_rng(3)
    parts = []
    for version in range(1, 5):
        when = rng.choice(1_000, 400, replace=False).astype(np.int64)
        rows = [("a", int(time_ns), {"i": version}) for time_ns in when]
        parts.append(rows)
    scan = scan_of(blocks_of(parts), {"a"}, 50, 900, ("i",), limits=Limits(limit, limit, limit))
    assert max(len(piece) for piece in scan.pieces()) <= 8 * limit
    assert found_by(scan) == expected_rows(parts, {"a"}, 50, 900, ("i",))
