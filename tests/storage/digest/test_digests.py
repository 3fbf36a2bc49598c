"""Shard digests and exports during writes and with corrupt files, and the digest caches."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest
from msgspec import structs

from dsdbd.errors import ShardUnavailable
from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import TagEquals
from dsdbd.storage import Replica, Store
from dsdbd.storage.background.tombstone_gc import TombstoneCollector
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.digest import digests
from tests.storage.storage_model import (
    KEY,
    MAX_NS,
    MIN_NS,
    Row,
    eventually,
    make_batch,
    make_shard,
    open_store,
    put,
    scan,
)

END_NS = 10_000


def rows_at(times: range, value: int = 0) -> list[Row]:
    return [(f"h{at % 5}", at, {"i": at + value, "s": f"t{at % 7}"}) for at in times]


def replica_of(store: Store) -> Replica:
    return store.make_replica(KEY, 0, END_NS)


def total(replica: Replica, measurement: str = "m", **chosen: int) -> int:
    grid = replica.digests([measurement], **chosen).get(measurement)
    return 0 if grid is None else grid.total


def copy_to(replica: Replica, store: Store, measurement: str = "m") -> None:
    """Copy all missing rows to the target store."""
    other = replica_of(store)
    for points in replica.export(measurement):
        missing = other.missing(points)
        if missing is not None and missing.versions is not None:
            store.submit(KEY, Batch(int(missing.versions.max()), (missing,))).result(20)


@pytest.fixture
def stores(tmp_path: Path) -> Iterator[tuple[Store, Store]]:
    first, second = open_store(tmp_path / "a", merge_files=2), open_store(tmp_path / "b", merge_files=2)
    yield first, second
    first.close()
    second.close()


@pytest.mark.slow
def test_concurrent_writes_do_not_leave_stale_cached_digests(stores: tuple[Store, Store]) -> None:
    """Compute digests during writes, flushes, compactions and deletes, then check that the final digest is correct."""
    store, other = stores
    replica = replica_of(store)
    failed: list[BaseException] = []
    done = threading.Event()

    def ask() -> None:
        try:
            while not done.is_set():
                replica.digests()
                replica.digests(below=150)
                for points in replica.export("m", range(0, 1024, 2)):
                    replica.missing(points)
        except BaseException as error:
            failed.append(error)

    threads = [threading.Thread(target=ask) for _ in range(2)]
    for thread in threads:
        thread.start()
    for turn in range(60):
        put(store, 100 + 2 * turn, rows_at(range(turn * 20, turn * 20 + 60), turn))
        if turn % 4 == 3:
            store.flush()
        if turn % 8 == 7:
            replica.shard.merge()
            store.delete(KEY, [Tombstone("m", TagEquals("host", "h1"), turn * 5, turn * 9, 101 + 2 * turn)])
    done.set()
    for thread in threads:
        thread.join(60)
    assert not failed and not any(thread.is_alive() for thread in threads)
    copy_to(replica, other)
    other.flush()
    assert total(replica) == total(replica_of(other)) != 0
    assert scan(replica.shard) == scan(other.shard(1))


def test_digest_excludes_rows_at_or_above_version_bound(stores: tuple[Store, Store]) -> None:
    store, other = stores
    old, new = rows_at(range(300)), rows_at(range(200, 600), 1)
    put(store, 10, old)
    put(store, 20, new)
    put(other, 10, old)
    assert total(replica_of(store), below=20) == total(replica_of(other))
    put(other, 20, new)
    assert total(replica_of(store)) == total(replica_of(other)) == total(replica_of(other), below=21)


def test_unchanged_rows_are_not_rehashed(stores: tuple[Store, Store], monkeypatch: pytest.MonkeyPatch) -> None:
    store, _ = stores
    replica = replica_of(store)
    for turn in range(3):
        put(store, 10 + turn, rows_at(range(turn * 100, turn * 100 + 100)))
        store.flush()
    put(store, 20, [("other", 1, {"f": 1.0})], measurement="n")
    before = replica.digests()
    hashed = 0
    original = digests.row_sums

    def counted(series, times, versions, fields):
        nonlocal hashed
        hashed += len(times)
        return original(series, times, versions, fields)

    monkeypatch.setattr(digests, "row_sums", counted)
    for chosen in ({}, {"below": 21}, {"min_ns": 0, "max_ns": 300}, {"min_ns": MIN_NS, "max_ns": MAX_NS}):
        assert {name: grid.total for name, grid in replica.digests(**chosen).items()} == {
            name: grid.total for name, grid in before.items()
        }
    changes = replica.shard.changes
    store.flush()
    replica.shard.merge()
    assert replica.digests().keys() == {"m", "n"} and hashed == 0 and replica.shard.changes == changes
    put(store, 30, rows_at(range(500, 510)))
    assert replica.digests()["n"].total == before["n"].total
    assert replica.digests()["m"].total != before["m"].total and 10 <= hashed < 400
    assert total(replica, below=30) == before["m"].total
    # A delete invalidates only the digests of the files that overlap its time range.
    store.flush()
    replica.digests()
    hashed = 0
    store.delete(KEY, [Tombstone("m", None, 505, 505, 40)])
    assert total(replica) not in (0, before["m"].total) and hashed < 300
    assert replica.digests(["n", "unknown"]).keys() == {"n"}


def test_corrupt_segment_is_detected_and_skipped(stores: tuple[Store, Store]) -> None:
    store, _ = stores
    replica = replica_of(store)
    for number in range(4):
        put(store, 10 + number, rows_at(range(number * 100, number * 100 + 100)))
        store.flush()
    whole, points = total(replica), list(replica.export("m"))
    notes: list[str] = []
    for turn in range(3):
        path = min(replica.shard.directory.glob("m/*.parquet"))
        damage(path)
        # Reopen the shard, so that nothing from the file is cached.
        again = Replica(make_shard(replica.shard.directory, notes.append), 0, END_NS)
        if turn == 0:
            assert total(again) not in (0, whole)
        elif turn == 1:
            with pytest.raises(ShardUnavailable, match="retry the request"):
                list(again.export("m"))
            assert sum(map(len, again.export("m"))) == 200
        else:
            found = [one for one in map(again.missing, points) if one is not None]
            assert sum(map(len, found)) == 300
        assert not path.exists() and (path.parent / "corrupt" / path.name).exists()
    assert sum("cannot be read" in note for note in notes) == 3


def damage(path: Path) -> None:
    """Corrupt the end of the timestamp column."""
    group = pq.ParquetFile(path).metadata.row_group(0)
    (column,) = [one for at in range(group.num_columns) if (one := group.column(at)).path_in_schema == "time"]
    content = bytearray(path.read_bytes())
    content[column.data_page_offset + column.total_compressed_size - 4] ^= 0x55
    path.write_bytes(content)


def test_conflicting_values_with_equal_versions_converge(stores: tuple[Store, Store]) -> None:
    """Two coordinators should never assign the same version, but replicas must still converge if they do."""
    for store, value in zip(stores, (1.0, 2.0), strict=True):
        put(store, 5, [("a", 1, {"f": value, "i": 7}), ("b", 1, {"s": str(value)})])
        store.flush()
    first, second = map(replica_of, stores)
    assert total(first) != total(second)
    copy_to(first, stores[1])
    copy_to(second, stores[0])
    for flushed in (False, True):
        assert total(first) == total(second), flushed
        assert scan(first.shard) == scan(second.shard)
        for store in stores:
            store.flush()
            replica_of(store).shard.merge(full=True)
    assert all(one.missing(points) is None for one in (first, second) for points in second.export("m"))


def test_export_batches_are_about_one_megabyte(stores: tuple[Store, Store]) -> None:
    store, other = stores
    count = 30_000
    fields = {
        "f": Column(FieldType.FLOAT, np.arange(count) / 3),
        "i": Column(FieldType.INTEGER, np.arange(count), np.arange(count) % 3 == 0),
    }
    keys = tuple(f"m,host=h{at:05d}".encode() for at in range(count // 10))
    points = Points("m", keys, np.arange(count, dtype=np.int32) // 10, np.arange(count) % 10, fields)
    store.submit(KEY, Batch(7, (points,))).result(20)
    put(store, 8, [("long", at, {"s": "x" * 60_000}) for at in range(40)])
    found = list(replica_of(store).export("m"))
    assert sum(map(len, found)) == count + 40 and 3 <= len(found) <= 12
    for one in found:
        assert len(set(one.series)) == len(one.series) == len(np.unique(one.series_index))
        assert all(column.valid is None or column.valid.any() for column in one.fields.values())
        text = one.fields.get("s")
        assert len(one) * 40 + (0 if text is None else text.values.nbytes) < 3 << 20
    copy_to(replica_of(store), other)
    assert total(replica_of(store)) == total(replica_of(other))


def test_an_empty_replica_has_no_digest(stores: tuple[Store, Store]) -> None:
    store, other = stores
    put(other, 5, rows_at(range(10)))
    (points,) = replica_of(other).export("m")
    replica = replica_of(store)
    assert replica.digests() == {} and list(replica.export("m")) == [] and replica.tombstones() == ()
    assert replica.missing(points) is points
    assert replica.missing(points.take(np.arange(0))) is None
    store.delete(KEY, [Tombstone("m", TagEquals("host", "h1"), MIN_NS, MAX_NS, 6)])
    some = replica.missing(points)
    assert some is not None and len(some) == 8 and not any(b"h1" in key for key in some.series)
    assert replica.tombstones() == (Tombstone("m", TagEquals("host", "h1"), MIN_NS, MAX_NS, 6),)
    assert len(list(replica_of(other).export("m", []))) == 0
    store.retain(lambda key: False)
    with pytest.raises(ShardUnavailable):
        replica.missing(points)
    assert replica.digests() == {}


def test_adopted_files_wake_the_compactor(stores: tuple[Store, Store]) -> None:
    store, other = stores
    put(other, 5, rows_at(range(10)))
    replica = replica_of(store)
    replica.shard.directory.mkdir(parents=True)
    with replica_of(other).files() as held:
        for number in range(4):
            path = replica.shard.directory / f"{number}.part"
            path.write_bytes(held.files[0].path.read_bytes())
            replica.adopt("m", path)
    eventually(lambda: store.stats()["merges"] > 0)
    assert total(replica) == total(replica_of(other)) and scan(replica.shard) == scan(other.shard(1))


@pytest.mark.parametrize(("settled", "left"), [(None, 0), (5, 0), (4, 1)])
def test_tombstone_is_retained_until_all_owners_have_it(tmp_path: Path, settled: int | None, left: int) -> None:
    shard = make_shard(tmp_path / "shard", pytest.fail)
    shard.insert(make_batch(1, rows_at(range(3))), 1, 0.0)
    shard.delete(Tombstone("m", None, MIN_NS, MAX_NS, 5))
    (tmp_path / "wal").mkdir()
    asked: list[int] = []

    def version(shard_id: int) -> int:
        asked.append(shard_id)
        return settled or 0

    TombstoneCollector(lambda: [shard], tmp_path / "wal", lambda: 0, None if settled is None else version).run_if_due()
    assert shard.tombstone_count == left and asked == ([] if settled is None else [1])


def test_tombstone_write_failure_does_not_block_other_shards(tmp_path: Path) -> None:
    shards = [make_shard(tmp_path / str(n), pytest.fail) for n in range(3)]
    for shard in shards:
        shard.delete(Tombstone("m", None, MIN_NS, MAX_NS, 5))
    (path,) = shards[0].directory.glob("tombstones*")
    path.unlink()
    path.mkdir()
    (tmp_path / "wal").mkdir()
    with pytest.raises(IsADirectoryError):
        TombstoneCollector(lambda: shards, tmp_path / "wal", lambda: 0).run_if_due()
    assert [shard.tombstone_count for shard in shards] == [1, 0, 0]


def test_missing_rows_are_found_in_any_input_order(stores: tuple[Store, Store]) -> None:
    store, other = stores
    put(store, 5, rows_at(range(50)))
    put(other, 5, rows_at(range(0, 50, 2)))
    put(other, 6, rows_at(range(10, 12), 100))
    (points,) = replica_of(store).export("m")
    assert points.versions is not None
    shuffled = points.take(np.random.default_rng(3).permutation(len(points)))
    missing = replica_of(other).missing(shuffled)
    assert missing is not None and sorted(missing.time_ns.tolist()) == [at for at in range(1, 50, 2) if at != 11]
    twice = structs.replace(
        points,
        series_index=np.tile(points.series_index, 2),
        time_ns=np.tile(points.time_ns, 2),
        versions=np.concatenate([points.versions, points.versions + 2]),
        fields={"i": Column(FieldType.INTEGER, np.tile(points.fields["i"].values, 2))},
    )
    again = replica_of(store).missing(twice)
    assert again is not None and again.versions is not None and set(again.versions.tolist()) == {7}
