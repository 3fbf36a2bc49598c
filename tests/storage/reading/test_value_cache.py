"""ValueCache combines the values of unchanged shards, up to its size limit."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanRequest
from dsdbd.storage import Shard, ShardKey, Store, StoreSettings
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.reading.joined_values import VALUE_BYTES
from dsdbd.storage.reading.measurement_cache import MeasurementCache
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import JoinedShards, ShardSpan, ValueCache
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.shard.directory import ShardResources
from tests.storage.storage_model import eventually, open_store, put

WIDTH = 100
SHARDS = 6


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    opened = open_store(tmp_path)
    for shard_id in range(1, SHARDS + 1):
        rows = [("a", shard_id * WIDTH + offset, {"f": 1.0}) for offset in range(10)]
        put(opened, shard_id, rows, ShardKey("db", "autogen", shard_id))
    yield opened
    opened.close()


def spans_of(store: Store, first: int = 1) -> list[ShardSpan]:
    return [
        ShardSpan(one, one.shard_id * WIDTH, (one.shard_id + 1) * WIDTH)
        for one in store.shards()
        if one.shard_id >= first
    ]


def unopened(store: Store) -> list[ShardSpan]:
    """Return the shards as they are at startup, with no files opened."""
    catalog, resources = SeriesCatalog(), ShardResources(StoreSettings(), ColumnCache(0), lambda _: None)
    return [
        ShardSpan(Shard(shard.key, shard.directory, resources, catalog=catalog), span.start_ns, span.end_ns)
        for shard, span in zip(store.shards(), spans_of(store), strict=True)
    ]


def ids(found: tuple[list[JoinedShards], list[ShardSpan]]) -> tuple[list[list[int]], list[int]]:
    return [sorted(table.shards) for table in found[0]], [span.shard_id for span in found[1]]


def test_only_the_changed_shard_is_reread(store: Store) -> None:
    cache = ValueCache(max_bytes=1 << 30)
    assert ids(cache.find(spans_of(store), SHARDS + 1)) == ([], [1, 2, 3, 4, 5, 6])
    assert ids(cache.find(spans_of(store), 1)) == ([[1, 2, 3, 4, 5, 6]], [])
    put(store, 9, [("b", 4 * WIDTH + 50, {"f": 2.0})], ShardKey("db", "autogen", 4))
    assert ids(cache.find(spans_of(store), 2)) == ([[1, 2, 3, 5, 6]], [4])
    tables, missing = cache.find(spans_of(store), 1)
    assert ids((tables, missing)) == ([[4], [1, 2, 3, 5, 6]], [])
    assert [len(table.values) for table in tables] == [11, 50]


def test_time_range_query_gets_only_matching_shards(store: Store) -> None:
    cache = ValueCache(max_bytes=1 << 30)
    cache.find(spans_of(store), 1)
    tables, missing = cache.find(spans_of(store, 5), SHARDS)
    assert ids((tables, missing)) == ([[5, 6]], [])
    assert [len(table.values) for table in tables] == [20]


def test_newest_shards_are_cached_when_space_is_limited(store: Store) -> None:
    for shard_id in range(1, SHARDS + 1):
        # Add a second measurement, because a single small measurement gets a dedicated file.
        rows = [("a", shard_id * WIDTH + offset, {"f": 1.0}) for offset in range(10)]
        put(store, 9, rows, ShardKey("db", "autogen", shard_id), "n")
    store.flush()
    cache = ValueCache(max_bytes=1_000)
    assert ids(cache.find(spans_of(store), 1)) == ([[4, 5, 6]], [1, 2, 3])
    assert ids(cache.find(spans_of(store), 1)) == ([[4, 5, 6]], [1, 2, 3])


def test_query_does_not_wait_for_large_cache_fill(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    cache = ValueCache(max_bytes=1 << 30)
    *found, is_joining = cache.find_soon(spans_of(store), 4)
    assert not is_joining
    assert ids((found[0], found[1])) == ([[1, 2, 3, 4, 5, 6]], [])
    monkeypatch.setattr("dsdbd.storage.reading.value_cache._MAX_SYNCHRONOUS_JOIN_BYTES", 0)
    cache = ValueCache(max_bytes=1 << 30)
    *found, is_joining = cache.find_soon(spans_of(store), 4)
    assert is_joining
    assert ids((found[0], found[1])) == ([], [1, 2, 3, 4, 5, 6])
    eventually(lambda: cache.find_soon(spans_of(store), 4)[1] == [])
    cache.close()


def test_unopened_shards_count_towards_synchronous_fill_limit(
    store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for shard_id in range(1, SHARDS + 1):
        # Add a second measurement, because a single small measurement gets a dedicated file.
        put(store, 9, [("a", shard_id * WIDTH, {"f": 1.0})], ShardKey("db", "autogen", shard_id), "n")
    store.flush()
    monkeypatch.setattr("dsdbd.storage.reading.value_cache._MAX_SYNCHRONOUS_JOIN_BYTES", SHARDS * 10 * VALUE_BYTES)
    cache = ValueCache(max_bytes=1 << 30)
    *_, is_joining = cache.find_soon(unopened(store), 4)
    assert is_joining
    cache.close()


def test_time_range_query_opens_only_matching_shards(store: Store) -> None:
    store.flush()
    spans = unopened(store)
    request = ScanRequest(measurement="m", predicate=EVERY_SERIES, min_ns=3 * WIDTH, max_ns=5 * WIDTH - 1, fields=["f"])
    assert sum(map(len, ShardSet(spans, MeasurementCache(StoreSettings())).scan(request))) == 20
    assert [span.shard_id for span in spans if span.state.loaded] == [3, 4]
