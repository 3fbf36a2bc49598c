"""A cold shard is read without the series index, and returns what the indexed shard returns."""

from __future__ import annotations

import itertools
import os
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from dsdbd.errors import FieldTypeConflict, RequestError
from dsdbd.model.columns import Batch
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES, AllOf, AnyOf, TagEquals, TagMatches, TagPredicate
from dsdbd.model.scan import MultiScanRequest, ScanRequest
from dsdbd.storage import ShardKey, ShardReaders, Store, residency
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.cold import cold_shard, selection, small_measurements
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.segment import shared_segment
from dsdbd.storage.shard import placement
from dsdbd.system.memory.memory_budget import MemoryBudget
from dsdbd.system.memory.query_memory import QueryMemory
from tests.helpers.examples import by_profile
from tests.storage.storage_model import (
    KEY,
    MAX_NS,
    MIN_NS,
    Model,
    as_points,
    files_held_open,
    make_points,
    open_store,
    put,
    rows_of,
    scan,
    whole,
)

HOSTS = ["", "a", "ab", "b", "a b", "a,zone=za", "ü", "c\\d", *(f"h{number}" for number in range(20))]
NAMES = ["m", "n", "o p", "q"]
VALUES = {"f": 1.5, "i": 2, "s": "x"}


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    opened = open_store(tmp_path, merge_files=3, shared_values=60)
    yield opened
    opened.close()


def cold(store: Store) -> ColdShard:
    return ColdShard(store.shard(1), MIN_NS, MAX_NS, store.manifest_cache, SharedParts())


def any_predicate(chance: random.Random, depth: int = 0) -> TagPredicate:
    key, negated = chance.choice(["host", "host", "host", "zone", "other"]), chance.random() < 0.2
    match chance.randrange(3 if depth > 1 else 5):
        case 0 | 1:
            return TagEquals(key, chance.choice([*HOSTS[:10], "za"]), negated)
        case 2:
            return TagMatches(key, chance.choice(["^h1", "a", "^$", ".*", "^(a|b)$"]), negated)
    return chance.choice([AllOf, AnyOf])(tuple(any_predicate(chance, depth + 1) for _ in range(chance.randrange(4))))


def change(stores: list[Store], chance: random.Random, version: int) -> None:
    name, times = chance.choice(NAMES), chance.choice([(MIN_NS, MAX_NS), sorted(chance.choices(range(-9, 30), k=2))])
    tombstone = Tombstone(name, None if chance.random() < 0.3 else any_predicate(chance), *times, version)
    rows = [
        (
            chance.choice(HOSTS),
            chance.randrange(-9, 30),
            {key: VALUES[key] * version for key in chance.choices("ffis", k=2)},
        )
        for _ in range(chance.choice([1, 4, 80 if name == "m" else 8]))
    ]
    is_delete = version > 4 and chance.random() < 0.3
    for store in stores:
        if is_delete:
            store.delete(KEY, [tombstone])
        else:
            put(store, version, rows, measurement=name)


@pytest.mark.slow_except(seed=[1])
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=40)))
def test_cold_reads_equal_indexed_reads(store: Store, tmp_path: Path, monkeypatch, seed: int) -> None:
    chance, plain = random.Random(seed), open_store(tmp_path / "plain")
    monkeypatch.setattr(selection, "_MAX_COPIED_ROWS", chance.choice([0, 10, 1_000]))
    monkeypatch.setattr(selection, "_SAMPLE_SERIES", 2)
    monkeypatch.setattr(selection, "_MAX_SERIES_FOR_ALL_TAGS", 5)
    monkeypatch.setattr(selection, "_MIN_SERIES_PER_MATCH", 3)
    monkeypatch.setattr(shared_segment, "GROUP_ROWS", chance.choice([7, 1_000]))
    monkeypatch.setattr(residency, "_MAX_SMALL_SHARD_FILES", -1)
    monkeypatch.setattr(cold_shard, "_MANY_MEASUREMENTS", 1 if seed % 2 else 16)
    predicates = [EVERY_SERIES, *(any_predicate(chance) for _ in range(5))]
    try:
        for version in range(1, 30):
            change([store, plain], chance, version)
            shard = store.shard(1)
            upkeep = [shard.flush, partial(shard.merge, full=True), partial(shard.purge, MAX_NS)]
            for step in chance.sample([*upkeep, partial(store.index.unload, [shard])], chance.randrange(3)):
                step()
            expected, found = whole(plain.shard(1)), cold(store)
            assert found.measurements() == expected.measurements()
            for name in chance.sample(NAMES, 2):
                assert found.summary(name)[:2] == expected.summary(name)[:2]
                predicate = chance.choice(predicates)
                keys = [sorted(one.series(name, predicate).series_keys()) for one in (found, expected)]
                assert keys[0] == keys[1]
                request = {
                    "predicate": predicate,
                    "fields": chance.choice(["", "f", "fi", "fisb"]),
                    "min_ns": chance.choice([MIN_NS, 20]),
                }
                assert scan(found, name, **request) == scan(expected, name, **request)
        assert store.problems() == []
    finally:
        plain.close()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=40)))
def test_combined_reads_equal_separate_reads(store: Store, tmp_path: Path, monkeypatch, seed: int) -> None:
    chance, combined_rows = random.Random(seed), 0
    monkeypatch.setattr(cold_shard, "_MANY_MEASUREMENTS", 1)
    monkeypatch.setattr(small_measurements, "_MAX_VALUES", chance.choice([30, 1_000]))
    monkeypatch.setattr(shared_segment, "GROUP_ROWS", chance.choice([7, 1_000]))
    monkeypatch.setattr(placement, "_MAX_DEDICATED_FILES_PER_FLUSH", 0)
    types = {"f": FieldType.FLOAT, "i": FieldType.INTEGER, "s": FieldType.STRING}
    with closing(open_store(tmp_path / "plain")) as plain:
        for one, name in itertools.product((store, plain), NAMES):
            put(one, 1, [(host, 25, {"f": 1.0}) for host in HOSTS[:8]], measurement=name)
        for version in range(2, 30):
            change([store, plain], chance, version)
            if chance.random() < 0.8:
                store.flush()
            expected, found, names = whole(plain.shard(1)), cold(store), chance.sample(NAMES, 3)
            assert found.measurements() == expected.measurements()
            assert [one[:2] for _, one in found.summaries(names)] == [expected.summary(name)[:2] for name in names]
            within = {
                "predicate": chance.choice([EVERY_SERIES, any_predicate(chance)]),
                "min_ns": chance.choice([MIN_NS, 20]),
                "max_ns": MAX_NS,
            }
            chunks, left = found.scan_many(MultiScanRequest(measurements=names, types=types, **within))
            rows = [row for chunk in chunks for row in rows_of(as_points(chunk))]
            assert sorted(rows) == sorted(row for name in names - left.keys() for row in scan(expected, name, **within))
            combined_rows += len(rows)
    assert combined_rows


@pytest.mark.parametrize("is_cold", [False, True])
def test_rows_beyond_the_end_of_a_group_are_ignored(store: Store, monkeypatch, is_cold: bool) -> None:
    monkeypatch.setattr(residency, "_MAX_SMALL_SHARD_FILES", -1)
    for name in NAMES:
        put(store, 1, [("a", time_ns, {"f": 1.0}) for time_ns in range(10)], measurement=name)
    expected = scan(store.shard(1), max_ns=4)
    if is_cold:
        store.index.unload(store.shards())
    (reader,) = ShardReaders(store, [(store.shard(1), 0, 10)], {1: 4}).open()
    assert isinstance(reader, ColdShard) == is_cold
    assert (scan(reader), scan(reader, min_ns=5), len(expected)) == (expected, [], 5)
    types = {"f": FieldType.FLOAT}
    request = MultiScanRequest(measurements=NAMES, types=types, predicate=EVERY_SERIES, min_ns=0, max_ns=9)
    chunks, left = reader.scan_many(request)
    assert sum(map(len, chunks)) + sum(len(scan(one, name)) for name, one in left.items()) == 5 * len(NAMES)


def test_combined_read_leaves_a_missing_file_to_separate_reads(store: Store) -> None:
    for name in NAMES:
        put(store, 1, [("a", 1, {"f": 1.0})], measurement=name)
    store.index.unload(store.shards())
    (file,) = store.shard(1).manifest.current().files
    (store.shard(1).directory / file.path).unlink()
    request = MultiScanRequest(
        measurements=["m"], types={"f": FieldType.FLOAT}, predicate=EVERY_SERIES, min_ns=0, max_ns=MAX_NS
    )
    chunks, left = cold(store).scan_many(request)
    assert chunks == scan(left["m"]) == [] and store.quarantine.may_lack(1, ["m"])


@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=20)))
def test_consecutive_files_with_equal_or_similar_series(tmp_path: Path, seed: int) -> None:
    chance, model, store = random.Random(seed), Model(), open_store(tmp_path, shared_values=0, merge_files=99)
    lists = [["a", "bc"], ["ab", "c"], ["", "a", "bc"], HOSTS, HOSTS[1:], ["a,zone=za", "b"], ["a", "b,zone=za"]]
    for version, hosts in enumerate(chance.sample(lists, 7) + lists * 2, 1):
        for repeat in range(chance.randrange(1, 3)):
            rows = [(host, chance.randrange(9), {"f": chance.random()}) for host in hosts]
            put(store, 2 * version + repeat, rows)
            model.write(2 * version + repeat, rows)
            store.flush()
    store.close()
    with closing(open_store(tmp_path, merge_files=99)) as store:
        for predicate in (EVERY_SERIES, *(any_predicate(chance) for _ in range(3))):
            assert scan(cold(store), predicate=predicate) == scan(store.shard(1), predicate=predicate)
        assert scan(cold(store)) == model.rows()


def write_weeks(store: Store, weeks: int, pods: int, width: int = 8) -> None:
    for week in range(1, weeks + 1):
        rows = [(host, week, {"f": 1.0}) for host in ("db", *(f"{week}-{pod:0{width}}" for pod in range(pods)))]
        put(store, 1, rows, ShardKey("db", "autogen", week))
    while loaded := [shard for shard in store.shards() if shard.state.loaded]:
        store.index.unload(loaded)


def readers(store: Store) -> list[ColdShard | ShardSet]:
    return ShardReaders(store, [(one, one.shard_id, one.shard_id + 1) for one in store.shards()]).open()


@pytest.mark.slow
def test_queries_do_not_index_large_old_shards(store: Store) -> None:
    write_weeks(store, 4, 1_500)
    for predicate, rows in ((TagEquals("host", "db"), 4), (EVERY_SERIES, 4 * 1_501)):
        assert sum(len(scan(one, predicate=predicate)) for one in readers(store)) == rows
    assert store.index.memory.used_bytes() == 0
    assert files_held_open(store.shard(1).directory) == []


@pytest.mark.slow
def test_queries_do_not_wait_while_the_shard_is_indexed(store: Store) -> None:
    write_weeks(store, 1, 1_500)
    state, is_indexing, may_finish = store.shard(1).state, threading.Event(), threading.Event()
    state.load()

    def slow_hash(key):
        is_indexing.set()
        may_finish.wait()
        return hash(key)

    state.catalog.entry("m").index._hash_of = slow_hash
    with ThreadPoolExecutor(2) as threads:
        indexing = threads.submit(state.number_all_series)
        try:
            assert is_indexing.wait(20)
            during = threads.submit(lambda: scan(*readers(store))).result(20)
        finally:
            may_finish.set()
        indexing.result()
    assert len(during) == 1_501
    assert during == scan(whole(store.shard(1)))


def test_late_write_does_not_index_the_shard(store: Store) -> None:
    write_weeks(store, 1, 1_500)
    put(store, 2, [("db", 1, {"f": 2.0})])
    store.index.release.run_once()
    (reader,) = readers(store)
    assert [row[2] for row in scan(reader, predicate=TagEquals("host", "db"))] == [{"f": 2.0}]
    assert store.shard(1).state.catalog.series_count == 1 and not store.shard(1).state.loaded


def test_late_write_is_checked_against_the_stored_types(store: Store) -> None:
    write_weeks(store, 1, 1_500)
    points = make_points([("db", 1, {"i": 1})])
    batch = Batch(3, (replace(points, fields={"f": points.fields["i"]}),))
    with pytest.raises(FieldTypeConflict):
        store.submit(KEY, batch).result()
    store.delete(KEY, [Tombstone("m", None, MIN_NS, MAX_NS, 2)])
    store.submit(KEY, batch).result()
    assert [row[2] for row in scan(cold(store))] == [{"f": 1}]


@pytest.mark.slow
@pytest.mark.parametrize("flush_s", [0, 60])
def test_late_writes_survive_a_restart_without_loading_old_shards(tmp_path: Path, flush_s: int) -> None:
    with closing(open_store(tmp_path)) as store:
        write_weeks(store, 3, 1_500)
        for shard in store.shards():
            put(store, 2, [("late", shard.shard_id, {"f": 2.0})], shard.key)
        store.close(flush_s)
    with closing(open_store(tmp_path)) as store:
        assert [len(scan(one)) for one in readers(store)] == [1_502] * 3
        assert not store.shard(1).state.loaded and bool(store.shard(1).head_bytes) == (not flush_s)


def test_shard_that_receives_many_writes_is_indexed_again(store: Store) -> None:
    write_weeks(store, 1, 1_500)
    for version in (2, 3, 4):
        put(store, version, [("db", at, {"f": 2.0}) for at in range(2_000)])
        store.index.release.run_once()
    assert [type(one) for one in readers(store)] == [ShardSet]


@pytest.mark.slow
def test_small_shards_are_indexed_until_their_series_churn(store: Store) -> None:
    write_weeks(store, 8, 500, width=2_000)
    *old, indexed = readers(store)
    assert len(old) >= 5 and [span.shard_id for span in indexed.spans] == list(range(len(old) + 1, 9))


@pytest.mark.slow
def test_shards_that_background_jobs_load_do_not_block_new_series(store: Store) -> None:
    store.index.release.stop()
    write_weeks(store, 2, 1_500)
    put(store, 1, [("db", 3, {"f": 1.0})], ShardKey("db", "autogen", 3))
    for shard in store.shards():
        shard.state.number_all_series()
    store.index.memory.limit_bytes = store.index.memory.used_bytes() // 4
    assert store.index.accepts_new_series


@pytest.mark.slow
def test_files_of_a_running_scan_outlive_a_delete(store: Store) -> None:
    for version in (1, 2):
        put(store, version, [("a", version * 40_000 + at, {"s": "x"}) for at in range(20_000)])
        store.flush()
    batches = cold(store).scan(
        ScanRequest(measurement="m", predicate=EVERY_SERIES, min_ns=0, max_ns=MAX_NS, fields="s")
    )
    first = len(next(batches))
    store.delete(KEY, [Tombstone("m", None, MIN_NS, MAX_NS, 3)])
    assert scan(cold(store)) == []
    assert 0 < first == 40_000 - sum(map(len, batches)) < 40_000
    assert not list(store.shard(1).directory.rglob("*.parquet"))


@pytest.mark.parametrize("rows", [10, 1_000, 5_000])
def test_corrupt_page_is_quarantined(store: Store, rows: int) -> None:
    for name in ("m", "n"):
        put(store, 1, [("a", at, {"f": float(at)}) for at in range(rows)], measurement=name)
    store.index.unload(store.shards())
    (part,) = store.shard(1).manifest.parts_of("m")
    path = store.shard(1).directory / part.file.path
    with path.open("r+b") as file:
        file.write(b"PAR1" + bytes(600))
    os.utime(path, ns=(0, part.file.modified_ns))
    assert scan(cold(store)) == []
    assert store.quarantine.may_lack(1, ["m"]) and store.shard(1).damages == 1


@pytest.mark.slow
def test_selection_beyond_the_budget_is_a_permanent_error(store: Store) -> None:
    write_weeks(store, 1, 1_500, width=2_000)
    memory = QueryMemory(MemoryBudget())
    memory._limit_bytes = 2 << 20
    assert len(memory.run(lambda: scan(cold(store), predicate=TagEquals("host", "db")))) == 1
    with pytest.raises(RequestError, match="the query needs more than 2 MiB"):
        memory.run(lambda: scan(cold(store)))
