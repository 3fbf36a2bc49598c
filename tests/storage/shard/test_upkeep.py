"""Deletes, statistics and background jobs load an old shard only if its files must change."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from dsdbd.errors import FieldTypeConflict
from dsdbd.model.columns import Batch
from dsdbd.model.predicate import TagEquals
from dsdbd.storage import ShardKey, Store
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.compaction.merge import Throttle
from dsdbd.storage.reading.series_counts import count_series
from tests.helpers.examples import by_profile
from tests.storage.storage_model import (
    KEY,
    MAX_NS,
    MIN_NS,
    Model,
    eventually,
    make_batch,
    make_shard,
    open_store,
    put,
    put_samples,
    scan,
)

HOSTS = [f"h{number}" for number in range(1_100)]
"""More series than a shard may have to be indexed at startup."""


def key(shard_id: int) -> ShardKey:
    return ShardKey(KEY.database, KEY.policy, shard_id)


def write_history(home: Path, shard_ids: list[int]) -> None:
    with closing(open_store(home)) as store:
        for at, shard_id in enumerate(shard_ids):
            store.submit(key(shard_id), make_batch(1, [(host, at, {"f": 1.0}) for host in HOSTS])).result(20)
            store.flush()
        store.close(flush_s=20)


def is_untouched(store: Store, shard_id: int) -> bool:
    return not store.shard(shard_id).state.loaded and not store.shard(shard_id).was_moved


def test_deletes_and_statistics_leave_a_shard_unloaded(tmp_path: Path) -> None:
    write_history(tmp_path, [1, 2, 3, 4])
    for version in (2, 3):  # The second start replays the deletes.
        with closing(open_store(tmp_path)) as store:
            dropped = [("m", TagEquals("host", "h0")), ("absent", None)]
            store.delete_all([(KEY, [Tombstone(*one, MIN_NS, MAX_NS, version) for one in dropped])])
            shard = store.shard(1)
            (file,) = shard.directory.rglob("*.parquet")
            assert shard.sizes() == (1, file.stat().st_size, 1, len(HOSTS), True)
            count_series(store.shards())
            assert shard.expire_tombstones(9) == 1 and is_untouched(store, 1)
    with closing(open_store(tmp_path)) as store:
        store.delete(KEY, [Tombstone("m", None, MIN_NS, MAX_NS, 4)])
        assert not file.exists()


def test_old_shards_are_compacted_and_purged_after_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_history(tmp_path, [1, 2, 2, 3, 4, 5, 6])
    with closing(open_store(tmp_path)) as store:
        store.shard(1).delete(Tombstone("m", TagEquals("host", "h0"), MIN_NS, MAX_NS, 2))
    monkeypatch.setattr("dsdbd.storage.background.compactor._IDLE_ROUND_S", 0.02)
    with closing(open_store(tmp_path, full_merge_age_s=0)) as store:
        eventually(lambda: store.shard(2).sizes().files == 1)
        eventually(lambda: not store.shard(1).has_rows_to_purge(MAX_NS))
        assert store.shard(1).manifest.current().series_count() == len(HOSTS) - 1
        assert is_untouched(store, 3) and not store.problems()


@pytest.mark.slow_except(seed=[3])
@pytest.mark.parametrize("seed", range(by_profile(quick=4, full=12)))
def test_deletes_in_unloaded_shards_match_the_model(tmp_path: Path, seed: int) -> None:
    random, model, store = Random(seed), Model(), open_store(tmp_path)
    try:
        for version in range(1, 70):
            step = random.choice(
                ["write", "delete", "delete", "unload", "unload", "expire", "purge", "merge", "reopen", "check"]
            )
            shard = store.shard(1)
            if shard is None or step == "write":
                rows = [(host, random.randrange(6), {"i": version}) for host in "abc"]
                put(store, version, rows)
                model.write(version, rows)
                if seed % 2:  # Two small measurements share a file.
                    store.submit(KEY, make_batch(version, rows, "other")).result(20)
            elif step == "delete":
                host, (low, high) = random.choice([*"abc", None]), sorted(random.choices(range(6), k=2))
                store.delete(KEY, [Tombstone("m", host and TagEquals("host", host), low, high, version)])
                for series, time_ns in list(model.cells):
                    if host in (None, series.tag("host")) and low <= time_ns <= high:
                        del model.cells[series, time_ns]
            elif step == "unload":
                store.index.unload([shard])
            elif step == "expire":
                shard.expire_tombstones(0 if shard.oldest_wal() is not None else version)
            elif step == "purge":
                shard.purge(version)
            elif step == "merge":
                shard.merge(full=True)
            elif step == "reopen":
                store.close(flush_s=random.choice([0, 20]))
                store = open_store(tmp_path)
            else:
                assert scan(shard) == model.rows()
        assert scan(store.shard(1)) == model.rows()
    finally:
        store.close()


@pytest.mark.slow
def test_dropping_a_measurement_frees_the_types_that_a_rejected_write_looked_up(tmp_path: Path) -> None:
    with closing(open_store(tmp_path)) as store:
        (points,) = make_batch(1, [(host, 1, {"i": 1}) for host in HOSTS]).points
        store.submit(KEY, Batch(1, (replace(points, fields={"f": points.fields["i"]}),))).result(20)
        put(store, 1, [("a", 1, {"i": 1})], measurement="other")
        store.index.unload(store.shards())
        with pytest.raises(FieldTypeConflict):
            put_samples(store, 2, [("a", 2, {"f": 2.5})])
        store.delete(KEY, [Tombstone("m", None, MIN_NS, MAX_NS, 3)])
        put_samples(store, 4, [("a", 2, {"f": 2.5})])
        assert [row[2] for row in scan(store.shard(1))] == [{"f": 2.5}]


def test_delete_during_a_purge_survives_expiry_and_a_crash(tmp_path: Path) -> None:
    shard, crashed = make_shard(tmp_path / "shard", pytest.fail), tmp_path / "crashed"
    shard.load()
    shard.check_types(batch := make_batch(1, [("a", at, {"i": 1}) for at in range(3)]))
    shard.insert(batch, 1, 0.0)
    shard.flush()
    shard.delete(Tombstone("m", None, 0, 0, 2))

    def delete_and_expire(_: int) -> None:
        shard.delete(Tombstone("m", None, 1, 1, 3))
        shard.expire_tombstones(0)
        shutil.copytree(shard.directory, crashed)

    shard.purge(3, Throttle(delete_and_expire, bool))
    (output,) = shard.directory.glob("m/*.parquet")
    shutil.copy(output, crashed / "m")  # The crash occurs as soon as the output has its final name.
    for one in (shard, make_shard(crashed, pytest.fail)):
        one.purge(9)
        assert one.expire_tombstones(9) == 0
        assert [row[1] for row in scan(one)] == [2]
