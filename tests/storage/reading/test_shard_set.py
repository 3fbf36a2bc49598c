"""A ShardSet returns the rows, series and schema of all its shards, regardless of what is cached."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path

import pyarrow.parquet as pq
import pytest
from msgspec import structs

from dsdbd.model.columns import Batch
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES, TagEquals
from dsdbd.model.scan import Edge, MultiScanRequest
from dsdbd.storage import Shard, ShardKey, Store, StoreSettings
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.shard.directory import ShardResources
from tests.helpers.examples import by_profile
from tests.storage.storage_model import (
    KEY,
    Model,
    Row,
    as_points,
    make_batch,
    make_points,
    open_store,
    put,
    rows_of,
    scan,
    series_of,
)

WIDTH = 100
SHARDS = 7


@pytest.fixture(autouse=True)
def join_few_shards(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.storage.reading.shard_set._MIN_SHARDS_TO_CACHE", 4)


NAMES = ["m", "n", "o"]


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    opened = open_store(tmp_path, merge_files=3)
    yield opened
    opened.close()


def key_of(shard_id: int) -> ShardKey:
    return ShardKey("db", "autogen", shard_id)


def everything(store: Store) -> ShardSet:
    spans = [ShardSpan(one, one.shard_id * WIDTH, (one.shard_id + 1) * WIDTH) for one in store.shards()]
    (found,) = ShardSet.group(spans, store.measurement_cache)
    return found


def some_rows(chance: random.Random, shard_id: int) -> list[Row]:
    cells: list[dict] = [{"f": 0.5}, {"f": 1.5}, {"i": 3}, {"i": 4, "f": 2.5}]
    times = [shard_id * WIDTH + chance.randrange(WIDTH) for _ in range(chance.randrange(1, 6))]
    return [(chance.choice(["a", "b", "c", ""]), time_ns, chance.choice(cells)) for time_ns in times]


@pytest.mark.slow_except(seed=[1])
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=6)))
def test_shard_set_matches_model(tmp_path: Path, seed: int) -> None:
    store = open_store(tmp_path, merge_files=3)
    chance, models = random.Random(seed), {name: Model() for name in NAMES}
    version = 0
    for shard_id in range(1, SHARDS + 1):
        version += 1
        for name, model in models.items():
            rows = some_rows(chance, shard_id)
            put(store, version, rows, key_of(shard_id), name)
            model.write(version, rows, name)
    for _ in range(30):
        version += 1
        name = chance.choice(NAMES)
        model = models[name]
        shard_id = chance.randrange(1, SHARDS + 1)
        step = chance.choice(["write", "write", "delete", "flush", "flush", "merge", "purge", "reopen", "read", "read"])
        if step == "write":
            rows = some_rows(chance, shard_id)
            put(store, version, rows, key_of(shard_id), name)
            model.write(version, rows, name)
        elif step == "delete":
            host, first = chance.choice("ab"), shard_id * WIDTH
            tombstone = Tombstone(name, TagEquals("host", host), first, first + WIDTH // 2, version)
            store.delete(key_of(shard_id), [tombstone])
            for series, time_ns in list(model.cells):
                if series.tag("host") == host and first <= time_ns <= first + WIDTH // 2:
                    del model.cells[series, time_ns]
        elif step == "flush":
            store.flush(shard_id)
        elif step == "merge":
            store.shard(shard_id).merge(full=chance.random() < 0.5)
        elif step == "purge":
            store.shard(shard_id).purge(version + 1)
        elif step == "reopen":
            store.close()
            # Earlier versions stored each measurement in dedicated files.
            store = open_store(tmp_path, merge_files=3, shared_values=chance.choice([0, 100_000]))
        if chance.random() < 0.5:
            store.measurement_cache.values.find(everything(store).spans, 1)
        check(everything(store), model, name, chance)
        check_many(everything(store), models, chance)
    for name, model in models.items():
        check(everything(store), model, name, chance)
    assert store.problems() == []
    store.close()


@pytest.mark.slow_except(seed=[1])
@pytest.mark.parametrize("seed", range(4))
def test_fields_that_are_written_together_match_model(store: Store, seed: int) -> None:
    chance, model = random.Random(seed), Model()
    for version in range(1, 9):
        shard_id = chance.randrange(1, 4)
        rows = [
            (host, time_ns, {"f": chance.random(), "i": version} | chance.choice([{}, {}, {"s": host}]))
            for host, time_ns, _ in some_rows(chance, shard_id)
        ]
        for name in NAMES:
            put(store, version, rows, key_of(shard_id), name)
        model.write(version, rows, "m")
        check(everything(store), model, "m", chance)
        store.flush()
        assert store.shard(shard_id).state.shared
        check(everything(store), model, "m", chance)


def check(reader: ShardSet, model: Model, name: str, chance: random.Random) -> None:
    rows = model.rows()
    assert scan(reader, name) == rows
    low = chance.randrange(WIDTH, (SHARDS + 1) * WIDTH)
    high = low + chance.randrange(3 * WIDTH)
    assert scan(reader, name, min_ns=low, max_ns=high) == [row for row in rows if low <= row[1] <= high]
    only_a = scan(reader, name, predicate=TagEquals("host", "a"), fields=["f"])
    assert only_a == [
        (*row[:2], {"f": row[2]["f"]}) for row in rows if row[0] == series_of("a", name) and "f" in row[2]
    ]
    newest = scan(reader, name, edge=Edge(1, newest=True))
    assert {row[0]: row for row in rows} == {row[0]: row for row in newest}
    held = {row[0] for row in rows}
    assert set(reader.series(name, EVERY_SERIES).parsed()) == held
    assert (name in reader.measurements()) == bool(rows)
    fields, tags, extents, _ = reader.summary(name)
    assert {key for row in rows for key in row[2]} <= fields.keys()
    assert {key for one in held for key, _ in one.tags} <= tags
    assert sum(one.rows for one in extents) >= len(rows)


def check_many(reader: ShardSet, models: dict[str, Model], chance: random.Random) -> None:
    low = chance.randrange(WIDTH, (SHARDS + 1) * WIDTH)
    high = low + chance.randrange(3 * WIDTH)
    types = chance.choice([{"f": FieldType.FLOAT}, {"f": FieldType.FLOAT, "i": FieldType.INTEGER}])
    predicate = chance.choice([EVERY_SERIES, TagEquals("host", "a")])
    request = MultiScanRequest(measurements=["m", "o"], types=types, predicate=predicate, min_ns=low, max_ns=high)
    pieces, left = reader.scan_many(request)
    found = [row for piece in pieces for row in rows_of(as_points(piece))]
    for name, others in left.items():
        found += scan(others, name, min_ns=low, max_ns=high, fields=types, predicate=predicate)
    wanted = [
        (series, time_ns, {key: value for key, value in cells.items() if key in types})
        for name in ("m", "o")
        for series, time_ns, cells in models[name].rows()
        if low <= time_ns <= high and not types.keys().isdisjoint(cells)
        if predicate == EVERY_SERIES or series.tag("host") == "a"
    ]
    assert sorted(found, key=lambda row: (row[0].key(), row[1])) == wanted


def test_dropped_shard_is_no_longer_read(store: Store) -> None:
    for shard_id in range(1, SHARDS + 1):
        put(store, shard_id, [(f"h{shard_id}", shard_id * WIDTH, {"f": 1.0})], key_of(shard_id))
    for _ in range(3):
        assert len(scan(everything(store))) == SHARDS
    store.retain(lambda key: key.shard_id > 1)
    hosts = {one.tag("host") for one in everything(store).series("m", EVERY_SERIES).parsed()}
    assert hosts == {f"h{shard_id}" for shard_id in range(2, SHARDS + 1)}
    assert len(scan(everything(store))) == SHARDS - 1


def test_a_field_may_have_another_type_in_each_shard(store: Store) -> None:
    for shard_id in range(1, SHARDS + 1):
        points = make_points([("a", shard_id * WIDTH, {"i": shard_id, "f": 0.5})])
        retyped = structs.replace(points, fields={"x": points.fields["i" if shard_id % 2 else "f"]})
        store.submit(key_of(shard_id), Batch(shard_id, (retyped,))).result(20)
    for _ in range(3):
        found = [row[2]["x"] for row in scan(everything(store), fields=["x"])]
        assert found == [1, 0.5, 3, 0.5, 5, 0.5, 7]
        newest = scan(everything(store), fields=["x"], edge=Edge(1, newest=True))
        assert [row[1] for row in newest][-1] == SHARDS * WIDTH


def test_growing_measurement_moves_to_dedicated_files(tmp_path: Path) -> None:
    store = open_store(tmp_path, shared_values=10)
    for name in NAMES:
        put(store, 1, [("a", time_ns, {"f": 0.5}) for time_ns in range(8)], measurement=name)
    store.flush()
    (path,) = tmp_path.rglob("*.parquet")
    assert path.parent.name == "%" and pq.read_table(path).num_rows == 24
    put(store, 2, [("a", time_ns, {"f": 1.5}) for time_ns in range(6, 12)])
    put(store, 2, [("a", 20, {"f": 1.5})], measurement="n")
    store.flush()
    files = {path.parent.name: pq.read_table(path).num_rows for path in tmp_path.rglob("*.parquet")}
    assert files == {"m": 12, "%": 17}
    for _ in range(2):
        shard = store.shard(1)
        assert [row[2]["f"] for row in scan(shard)] == [0.5] * 6 + [1.5] * 6
        assert [len(scan(shard, name)) for name in "no"] == [9, 8]
        store.close()
        store = open_store(tmp_path, shared_values=10)
    store.close()


def test_full_compaction_combines_small_measurements(tmp_path: Path) -> None:
    store = open_store(tmp_path, shared_values=0)
    for version, name in enumerate(NAMES, 1):
        put(store, version, [("a", time_ns, {"f": 0.5, "s": name}) for time_ns in range(8)], measurement=name)
    store.flush()
    store.delete(KEY, [Tombstone("n", TagEquals("host", "a"), 0, 3, 9)])
    store.close()
    assert len(list(tmp_path.rglob("*.parquet"))) == 3
    store = open_store(tmp_path)
    before = {name: scan(store.shard(1), name) for name in NAMES}
    assert [len(rows) for rows in before.values()] == [8, 4, 8]
    store.shard(1).merge(full=True)
    for _ in range(2):
        assert {name: scan(store.shard(1), name) for name in NAMES} == before
        assert [path.parent.name for path in tmp_path.rglob("*.parquet")] == ["%"]
        assert not (tmp_path / "data" / "db" / "autogen" / "1" / "m").exists()
        store.close()
        store = open_store(tmp_path)
    store.close()


def test_full_catalog_accepts_no_more_shards(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.storage.catalog.series_catalog.MAX_CATALOG_SERIES", 3)
    for shard_id in range(1, SHARDS + 1):
        rows = [(f"h{shard_id}{letter}", shard_id * WIDTH, {"f": 1.0}) for letter in "ab"]
        put(store, shard_id, rows, key_of(shard_id))
    catalogs = [one.state.catalog for one in store.shards()]
    assert [catalogs.index(one) for one in catalogs] == [0, 0, 2, 2, 4, 4, 6]
    spans = [ShardSpan(one) for one in store.shards()]
    assert sum(len(scan(one)) for one in ShardSet.group(spans, store.measurement_cache)) == 2 * SHARDS


@pytest.mark.parametrize("read", ["newest rows", "series"])
def test_first_read_after_a_restart_finds_series_that_only_old_shards_have(tmp_path: Path, read: str) -> None:
    """The series of a segment are indexed by the first scan that reads it, or later in the background."""
    shards = [make_shard_at(tmp_path, number, SeriesCatalog()) for number in range(1, 6)]
    for shard in shards:
        host = "retired" if shard.shard_id == 1 else "active"
        shard.load()
        batch = make_batch(1, [(host, shard.shard_id * WIDTH, {"f": 1.0})])
        shard.check_types(batch)
        shard.insert(batch, 0, 0.0)
        shard.flush()
    catalog = SeriesCatalog()
    spans = [ShardSpan(make_shard_at(tmp_path, at, catalog), at * WIDTH, (at + 1) * WIDTH) for at in range(1, 6)]
    if read == "series":
        found = set(ShardSet(spans).series("m", EVERY_SERIES).parsed())
    else:
        found = {row[0] for row in scan(ShardSet(spans), edge=Edge(1, newest=True))}
    assert found == {series_of("retired"), series_of("active")}


def make_shard_at(home: Path, shard_id: int, catalog: SeriesCatalog) -> Shard:
    """Open a shard without a store, and so without its background warm-up."""
    resources = ShardResources(StoreSettings(), ColumnCache(1 << 20), pytest.fail)
    return Shard(key_of(shard_id), home / str(shard_id), resources, catalog=catalog)


def test_write_between_summary_and_scan_is_visible_to_later_queries(store: Store) -> None:
    for shard_id in range(1, SHARDS + 1):
        put(store, shard_id, [("a", shard_id * WIDTH, {"f": 1.0})], key_of(shard_id))
    running = everything(store)
    running.summary("m")
    put(store, 99, [("a", WIDTH + 1, {"f": 2.0})], key_of(1))
    scan(running)
    assert len(scan(everything(store))) == SHARDS + 1
