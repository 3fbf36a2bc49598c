"""A kill or power cut after any file operation of writes, deletes, flushes and merges loses nothing acknowledged."""

from __future__ import annotations

import functools
import random
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from dsdbd.model.columns import Batch
from dsdbd.model.predicate import TagEquals
from dsdbd.storage import Shard, ShardKey, Store
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.helpers.disk import Disk
from tests.helpers.examples import by_profile
from tests.storage.shard.test_file_exchange import copies_of, replica_of, rows_of
from tests.storage.storage_model import KEY, MAX_NS, MIN_NS, make_points, open_store, put, scan
from tests.storage.test_store_deletes import DeletingModel

SETTINGS = {"merge_files": 2, "wal_segment_bytes": 2_000}
NAMES = ("m", "n")
"""Measurements that receive the same writes and deletes, in shared WAL records."""
HOSTS = ("a", "b", "c")
HOUSEKEEPING: dict[str, Callable[[Shard], object]] = {
    "flush": lambda shard: None,
    "merge": lambda shard: shard.merge(),
    "purge": lambda shard: shard.purge(1 << 62),
    # A WAL replay may restore any row, so no version is old enough to expire.
    "forget": lambda shard: shard.expire_tombstones(0),
}


def steps(chance: random.Random, store: Store, model: DeletingModel, count: int) -> Iterator[tuple[str, Callable]]:
    """Yield random operations. The model records each write or delete before it is acknowledged."""
    for version in range(10, 10 + count):
        name = chance.choice(["write", "write", "write", "delete", *HOUSEKEEPING, "flush"])
        shard = store.shard(KEY.shard_id)
        if name == "write" or shard is None:
            times = chance.sample(range(12), 4)
            rows = [(chance.choice(HOSTS), at, {"i": version, "s": f"v{version}"}) for at in times]
            model.writes.append((version, rows))
            batch = Batch(version, tuple(make_points(rows, name) for name in NAMES))
            yield "write", lambda batch=batch: store.submit(KEY, batch).result(20)
        elif name == "delete":
            predicate = chance.choice([None, TagEquals("host", chance.choice(HOSTS))])
            low, high = chance.choice([(MIN_NS, MAX_NS), (MIN_NS, 5), (3, 8)])
            both = [Tombstone(name, predicate, low, high, version) for name in NAMES]
            model.deletions.append(both[0])
            yield "delete", lambda both=both: store.delete(KEY, both)
        elif name == "flush":
            yield name, store.flush
        else:
            yield name, lambda name=name, shard=shard: HOUSEKEEPING[name](shard)


def rows_in(store: Store) -> list[tuple]:
    """Return the rows of the first measurement, after checking that the second has the same rows."""
    found, others = (scan(store.shard(KEY.shard_id), name) for name in NAMES)
    assert [row[1:] for row in found] == [row[1:] for row in others]
    return found


def reader(read: Callable[[Store], object], **settings: int) -> Callable[[Path], object]:
    """Return a function that opens the store in a directory and reads it."""

    def recover(root: Path) -> object:
        with closing(open_store(root, **settings)) as store:
            found = read(store)
            assert store.problems() == []
            return found

    return recover


WORKLOADS = [pytest.param(0, 0, marks=pytest.mark.slow), pytest.param(2, 1_000, marks=pytest.mark.slow), (3, 40)]


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "shared_values"), by_profile(quick=WORKLOADS, full=[*WORKLOADS, (1, 0)]))
def test_a_crash_after_any_file_operation_loses_nothing_acknowledged(disk: Disk, seed: int, shared_values: int) -> None:
    model, before = DeletingModel(), []
    recover = reader(rows_in, shared_values=shared_values, **SETTINGS)
    with closing(open_store(disk.root, shared_values=shared_values, **SETTINGS)) as store:
        for name, act in steps(random.Random(seed), store, model, 30):
            print(name)
            after = model.settle().rows()
            disk.check(act, recover, before, after)
            assert rows_in(store) == after
            before = after
    assert disk.calls >= {"fsync", "fdatasync", "pwrite", "rename", "unlink", "mkdir"}


@pytest.mark.slow
@pytest.mark.parametrize("shards", [2, pytest.param(6, marks=pytest.mark.slow)])
def test_a_crash_during_a_concurrent_shutdown_flush_loses_nothing(disk: Disk, shards: int) -> None:
    def times(store: Store) -> dict[ShardKey, list[int]]:
        return {shard.key: [scan(shard, name)[0][1] for name in NAMES] for shard in store.shards()}

    keys = [ShardKey(f"db{number % 2}", "autogen", number + 1) for number in range(shards)]
    store = open_store(disk.root, shared_values=1_000)
    for key in keys:
        for name in NAMES:
            put(store, 1, [("a", key.shard_id, {"f": 1.0})], key, measurement=name)
    expected = {key: [key.shard_id] * len(NAMES) for key in keys}
    disk.check(lambda: store.close(flush_s=60.0), reader(times, shared_values=1_000), expected)
    assert len(list(disk.root.rglob("*.parquet"))) == shards


@pytest.mark.slow
def test_a_crash_during_a_shutdown_flush_of_several_wal_files_loses_nothing(disk: Disk) -> None:
    def rows(store: Store) -> list[list[tuple]]:
        return [scan(store.shard(number)) for number in (1, 2)]

    store = open_store(disk.root, wal_segment_bytes=1)
    for turn in range(4):
        put(store, turn + 1, rows_of(turn), ShardKey("db", "autogen", 1 + turn % 2))
    disk.check(lambda: store.close(flush_s=60.0), reader(rows), rows(store))
    assert [path.name for path in disk.root.rglob("*.wal")] == ["00000005.wal"]


@pytest.mark.slow
def test_a_recovered_store_keeps_old_and_new_writes_through_another_restart(disk: Disk) -> None:
    """One shard is flushed more often than the other, so WAL files hold both flushed and unflushed rows."""

    def write(store: Store, number: int) -> None:
        put(store, number, [("a", number, {"i": number})], ShardKey("db", "autogen", 1 + number % 2))

    def recover(root: Path) -> object:
        reader(lambda store: write(store, 99))(root)
        return reader(lambda store: sorted(row[2]["i"] for shard in store.shards() for row in scan(shard)))(root)

    disk.check(lambda: open_store(disk.root).close(), recover, [99])
    with closing(open_store(disk.root, merge_files=2, wal_segment_bytes=500)) as store:
        for number in range(6):
            stored = [*range(number + 1), 99]
            disk.check(functools.partial(write, store, number), recover, [*range(number), 99], stored)
            if number % 2:
                disk.check(functools.partial(store.flush, None if number == 5 else 1), recover, stored)
                disk.check(store.shard(1).merge, recover, stored)


def test_a_dropped_shard_does_not_return(disk: Disk) -> None:
    with closing(open_store(disk.root)) as store:
        for key in (KEY, ShardKey("other", "autogen", 2)):
            put(store, 1, rows_of(0), key)
        store.flush(KEY.shard_id)
        shards = reader(lambda store: {shard.shard_id for shard in store.shards()})
        disk.check(lambda: store.retain(lambda key: key != KEY), shards, {1, 2}, {2})


@pytest.mark.slow
@pytest.mark.parametrize("deleted", [False, True])
@pytest.mark.parametrize("names", ["m", "mn"], ids=["dedicated", "shared"])
def test_a_received_file_is_adopted_completely_or_not_at_all(
    disk: Disk, tmp_path: Path, names: str, deleted: bool
) -> None:
    with closing(open_store(tmp_path / "source")) as source, closing(open_store(disk.root)) as target:
        for name in names:
            put(source, 5, rows_of(0), measurement=name)
        put(target, 1, [("z", 1, {"f": 1.0})])
        if deleted:
            target.delete(KEY, [Tombstone("m", None, 0, 1, 7)])
        target.flush()
        replica = replica_of(target)
        ((measurement, path),) = copies_of(source, replica.shard.directory)
        assert measurement == ("m" if names == "m" else "")
        before = scan(replica.shard)
        after = [row for row in scan(source.shard(1)) if row[1] > 1 or not deleted] + before
        disk.check(lambda: replica.adopt(measurement, path), reader(lambda store: scan(store.shard(1))), before, after)
