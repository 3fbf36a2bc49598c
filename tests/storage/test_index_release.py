"""Series are released from the index without a restart, and reads stay correct while that happens."""

from __future__ import annotations

import math
import random
import threading
import weakref
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from dsdbd.errors import Overloaded, ShardUnavailable
from dsdbd.model.predicate import EVERY_SERIES, TagEquals, TagMatches
from dsdbd.storage import ShardKey, Store
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.index_release import active_shards
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from tests.helpers.examples import by_profile
from tests.storage.storage_model import (
    KEY,
    MAX_NS,
    MIN_NS,
    Model,
    Row,
    eventually,
    open_store,
    put,
    put_samples,
    scan,
    series_of,
    whole,
)

WIDTH = 1_000
SHARD_IDS = range(1, 6)
NAMES = ("m", "n", "o")


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    opened = open_store(tmp_path, merge_files=2, shared_values=30)
    yield opened
    opened.close()


def key_of(shard_id: int) -> ShardKey:
    return ShardKey("db", "autogen", shard_id)


def pods(prefix: str, count: int, time_ns: int = 1) -> list[Row]:
    return [(f"{prefix}-{number:0600}", time_ns, {"f": 1.0}) for number in range(count)]


def parquet_files(store: Store) -> set[Path]:
    return set(store.shard(1).directory.rglob("*.parquet"))


@pytest.mark.slow
def test_deleted_series_are_released(store: Store) -> None:
    put(store, 1, [*pods("old", 2_000), *pods("live", 1)])
    store.flush()
    before_bytes, catalog = store.index.memory.used_bytes(), weakref.ref(store.shard(1).state.catalog)
    store.delete(KEY, [Tombstone("m", TagMatches("host", "^old"), MIN_NS, MAX_NS, 2)])
    eventually(lambda: catalog() is None)
    assert [row[0] for row in scan(store.shard(1))] == [series_of(pods("live", 1)[0][0])]
    assert store.index.memory.used_bytes() < before_bytes / 20


@pytest.mark.slow
def test_series_of_a_dropped_shard_are_released(store: Store) -> None:
    put(store, 1, pods("old", 2_000))
    put(store, 2, pods("live", 1), key_of(2))
    before_bytes = store.index.memory.used_bytes()
    store.retain(lambda key: key.shard_id == 2)
    eventually(lambda: store.index.memory.used_bytes() < before_bytes / 20)
    assert len(scan(store.shard(2))) == 1


def test_inactive_shards_are_unloaded_only_when_memory_is_short(store: Store) -> None:
    put(store, 1, pods("old", 1_000))
    put(store, 2, pods("live", 10), key_of(2))
    old, live = store.shard(1), store.shard(2)
    old.written_s -= 60
    assert active_shards([old, live], live.written_s) == {live}
    store.index.release.run_once()
    assert old.state.loaded
    store.index.memory.limit_bytes = before_bytes = store.index.memory.used_bytes()
    store.index.release.run_once()
    assert not old.state.loaded and not store.index.memory.is_full
    assert store.index.memory.used_bytes() < before_bytes / 10
    assert len(scan(old)) == 1_000 and len(scan(live)) == 10


def test_index_is_full_when_the_written_shard_needs_all_of_it(store: Store) -> None:
    put(store, 1, pods("a", 1_000))
    store.index.memory.limit_bytes = store.index.memory.used_bytes()
    store.index.release.run_once()
    assert store.index.memory.is_full
    keys = [series_of(host).key() for host, _, _ in (*pods("a", 1), *pods("b", 1))]
    assert store.indexed_series(KEY, {"m": keys}).tolist() == [True, False]


@pytest.fixture
def manual_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let only the test start rounds of the release task, and never postpone their counts. List it before ``store``."""
    monkeypatch.setattr("dsdbd.storage.index_release._RELEASE_INTERVAL_S", 3600.0)
    monkeypatch.setattr("dsdbd.storage.index_release._RECOUNT_DELAY_FACTOR_LOW_MEMORY", 0)


def test_shards_that_a_backfill_has_left_do_not_make_the_index_full(manual_rounds: None, store: Store) -> None:
    def write(shard_id: int) -> bool:
        put(store, shard_id, pods(f"s{shard_id}", 300), key_of(shard_id))
        store.shard(shard_id).created_s = -math.inf
        store.index.memory.limit_bytes = store.index.memory.used_bytes()
        store.index.release.run_once()
        return store.index.memory.is_full

    for shard_id in (1, 2):
        put(store, shard_id, pods(f"s{shard_id}", 300), key_of(shard_id))
    assert not any(map(write, (2, 2, 3, 3)))
    assert [write(1), write(2)] == [False, True]


def test_only_the_last_shards_of_a_fast_backfill_are_active(store: Store) -> None:
    for shard_id in range(1, 20):
        put(store, shard_id, pods("a", 1), key_of(shard_id))
        store.shard(shard_id).created_s, store.shard(shard_id).written_s = shard_id / 2, shard_id / 2 + 0.4
    assert {shard.shard_id for shard in active_shards(store.shards(), 10.0)} == {17, 18, 19}


@pytest.mark.slow
def test_reads_cannot_load_more_than_twice_the_limit(store: Store) -> None:
    for shard_id in SHARD_IDS:
        put(store, shard_id, pods(f"s{shard_id}", 1_000), key_of(shard_id))
    store.index.release.stop()
    store.index.memory.limit_bytes = store.index.memory.used_bytes() // 10
    store.index.move_to_new_catalog(store.shards())
    with pytest.raises(Overloaded, match="limit for reads"):
        for shard in store.shards():
            scan(shard)
    # Deletes free memory, so they must still work.
    store.delete(key_of(5), [Tombstone("m", None, MIN_NS, MAX_NS, 9)])


def test_files_of_a_running_read_outlive_a_compaction(store: Store) -> None:
    shard = None
    for version in (1, 2):
        put(store, version, pods(f"v{version}", 50))
        store.flush()
        shard = store.shard(1)
    reader, files = whole(shard), parquet_files(store)
    store.index.move_to_new_catalog([shard])
    store.delete(KEY, [Tombstone("m", TagMatches("host", "^v1"), MIN_NS, MAX_NS, 3)])
    shard.purge(MAX_NS)
    shard.merge(full=True)
    assert len(scan(shard)) == 50
    assert len(scan(reader)) == 100
    del reader
    eventually(lambda: len(parquet_files(store)) == 1 and parquet_files(store) != files)


def test_read_that_starts_before_its_shard_was_ever_loaded(tmp_path: Path) -> None:
    first = open_store(tmp_path)
    put(first, 1, pods("a", 50))
    first.close(10)
    store = Store(data_dir=tmp_path / "data", wal_dir=tmp_path / "wal")
    store.index.memory.limit_bytes = 0  # no warm-up
    store.open(lambda _: None)
    try:
        store.index.release.stop()
        reader = whole(store.shard(1))
        assert not reader.spans[0].state.loaded
        for _ in range(2):
            store.index.move_to_new_catalog(store.shards())
        store.index.memory.limit_bytes = 1 << 30
        assert len(scan(reader)) == len(scan(store.shard(1))) == 50
    finally:
        store.close()


def test_only_the_current_state_quarantines_a_file(store: Store) -> None:
    put(store, 1, pods("a", 50))
    store.index.move_to_new_catalog(store.shards())
    (path,) = parquet_files(store)
    store.index.release.stop()
    store.index.move_to_new_catalog(store.shards())
    reader = whole(store.shard(1))
    store.index.move_to_new_catalog(store.shards())
    path.write_bytes(b"corrupt")
    with pytest.raises(ShardUnavailable, match="retry the request"):
        scan(reader)
    assert scan(store.shard(1)) == []
    assert store.shard(1).damages == 1


def test_measurements_with_many_series_get_dedicated_files(tmp_path: Path) -> None:
    store = open_store(tmp_path, merge_memory_bytes=100_000)
    try:
        for name, count in {"many": 200, "some": 100, "few": 2}.items():
            put(store, 1, pods("a", count), measurement=name)
        store.flush()
        shard = store.shard(1)
        shard.merge(full=True)
        assert [segment.measurement for segment in shard.state.segments()] == ["many"]
        assert [len(scan(shard, name)) for name in ("many", "some", "few")] == [200, 100, 2]
    finally:
        store.close()


class History:
    """Records every state of each measurement in each shard. The last state may not be acknowledged yet."""

    def __init__(self) -> None:
        self.models = {(shard_id, name): Model() for shard_id in SHARD_IDS for name in NAMES}
        self.contents: dict[tuple[int, str], list[list[tuple]]] = {place: [[]] for place in self.models}
        self.acknowledged = dict.fromkeys(self.models, 0)

    def change(self, store: Store, chance: random.Random, version: int) -> None:
        place = shard_id, name = chance.choice(list(self.models))
        model, key = self.models[place], key_of(shard_id)
        hosts = [f"h{version // 10 + chance.randrange(4)}" for _ in range(chance.randint(1, 12))]
        rows = [(host, shard_id * WIDTH + chance.randrange(20), {"f": float(version)}) for host in hosts]
        is_delete, doomed = chance.random() < 0.2, chance.choice([None, *hosts])
        if is_delete:
            model.cells = {at: one for at, one in model.cells.items() if doomed not in (None, at[0].tag("host"))}
        else:
            model.write(version, rows, name)
        self.contents[place].append(model.rows())
        if is_delete:
            store.delete(key, [Tombstone(name, doomed and TagEquals("host", doomed), MIN_NS, MAX_NS, version)])
        elif place == (1, "m"):
            put_samples(store, version, rows)
        else:
            put(store, version, rows, key, name)
        self.acknowledged[place] += 1

    def check(self, store: Store, chance: random.Random, is_done: threading.Event) -> None:
        """Check that a read returns, for each shard, a content that the shard had while the read was running."""
        name, first = chance.choice(NAMES), dict(self.acknowledged)
        spans = [ShardSpan(one, one.shard_id * WIDTH, (one.shard_id + 1) * WIDTH) for one in store.shards()]
        sets = ShardSet.group(spans, store.measurement_cache)
        is_done.wait(chance.choice((0, 0, 0.05)))
        rows = [row for one in sets for row in scan(one, name)]
        keys = {key for one in sets for key in one.series(name, EVERY_SERIES).series_keys()}
        always, ever = set(), set()
        for shard_id in SHARD_IDS:
            possible = self.contents[shard_id, name][first[shard_id, name] :]
            assert [row for row in rows if row[1] // WIDTH == shard_id] in possible
            series = [{row[0].key() for row in content} for content in possible]
            always |= set.intersection(*series)
            ever |= set.union(*series)
        assert always <= keys <= ever


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=2)))
def test_reads_are_correct_while_series_are_released(tmp_path: Path, seed: int) -> None:
    store, history, is_done = open_store(tmp_path, merge_files=2, shared_values=30), History(), threading.Event()

    def release() -> None:
        chance = random.Random(seed)
        while not is_done.wait(0.005):
            if shards := store.shards():
                store.index.move_to_new_catalog(chance.sample(shards, chance.randint(1, len(shards))))
                shard = chance.choice(shards)
                shard.load()
                chance.choice([shard.flush, partial(shard.merge, full=True), partial(shard.purge, MAX_NS)])()

    def read(number: int) -> None:
        chance = random.Random(f"{seed} {number}")
        while not is_done.is_set():
            history.check(store, chance, is_done)

    try:
        with ThreadPoolExecutor(3) as pool:
            tasks = [pool.submit(release), pool.submit(read, 1), pool.submit(read, 2)]
            try:
                chance = random.Random(seed)
                for version in range(1, 150):
                    history.change(store, chance, version)
            finally:
                is_done.set()
            for task in tasks:
                task.result()
        assert all(shard.was_moved for shard in store.shards())
        assert store.problems() == []
    finally:
        store.close()
    store = open_store(tmp_path)
    try:
        for (shard_id, name), model in history.models.items():
            assert scan(store.shard(shard_id), name) == model.rows()
    finally:
        store.close()


@pytest.mark.slow
def test_pinned_file_does_not_restore_deleted_rows_after_restart(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    try:
        for version, name in enumerate(("m", "n"), 1):
            put(store, version, [("a", 1, {"f": 1.0}), ("a", 2, {"f": 2.0})], measurement=name)
            store.flush()
        shard = store.shard(1)
        reader, files = whole(shard), parquet_files(store)
        store.index.move_to_new_catalog([shard])
        shard.load()
        shard.merge(full=True)
        assert not shard.state.segments() and files < parquet_files(store)
        store.delete(KEY, [Tombstone("m", None, 1, 1, 3)])
    finally:
        store.close(flush_s=10)
    del reader
    store = open_store(tmp_path)
    try:
        shard = store.shard(1)
        shard.purge(MAX_NS)
        assert shard.expire_tombstones(MAX_NS) == 0
        assert [row[1] for row in scan(shard)] == [2]
    finally:
        store.close()
