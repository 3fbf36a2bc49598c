"""A kill or power cut after any file operation of writes, deletes, flushes and merges loses nothing acknowledged."""

from __future__ import annotations

import functools
import random
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from dsdbd.model.columns import Batch
from dsdbd.model.predicate import TagEquals
from dsdbd.storage import Shard, ShardKey, Store
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.helpers.examples import by_profile
from tests.storage.crash_disk import CrashDisk, Image, write_image
from tests.storage.storage_model import KEY, MAX_NS, MIN_NS, make_points, open_store, put, scan
from tests.storage.test_store_deletes import DeletingModel

pytestmark = pytest.mark.slow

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


def check_workload(place: Path, seed: int, shared_values: int = 0, *, hold_back: bool = False) -> set[str]:
    """Run a workload, check the store after both kinds of crash at each file operation, and return the operations."""
    home = place / "home"
    home.mkdir()
    model = DeletingModel()
    during: list[tuple[str, dict[str, Image]]] = []

    @functools.cache  # Many file operations do not change what survives a crash.
    def found_in(image: Image) -> list[tuple]:
        write_image(image, place / "image")
        recovered = open_store(place / "image", shared_values=shared_values, **SETTINGS)
        try:
            assert recovered.problems() == []
            return rows_in(recovered)
        finally:
            recovered.close()
            shutil.rmtree(place / "image")

    with pytest.MonkeyPatch.context() as patch:
        disk = CrashDisk(home, patch)
        store = open_store(home, shared_values=shared_values, **SETTINGS)
        disk.hold_back = hold_back
        try:
            before = model.settle().rows()
            for name, act in steps(random.Random(seed), store, model, 30):
                after = model.settle().rows()
                disk.crashed = lambda call: during.append((call, disk.images()))
                act()
                disk.crashed = lambda call: None
                assert rows_in(store) == after
                acknowledged = disk.images()
                for call, images in during:
                    for crash, image in images.items():
                        assert found_in(image) in (before, after), f"{crash} during {name}, after {call}"
                for crash, image in acknowledged.items():
                    assert found_in(image) == after, f"{crash} after acknowledged {name}"
                during.clear()
                before = after
        finally:
            store.close()
            disk.close()
    return disk.calls


WORKLOADS = [(0, 0), (2, 1_000), (3, 40)]


@pytest.mark.parametrize(("seed", "shared_values"), by_profile(quick=WORKLOADS, full=[*WORKLOADS, (1, 0)]))
def test_a_crash_after_any_file_operation_loses_nothing_acknowledged(
    tmp_path: Path, seed: int, shared_values: int
) -> None:
    calls = check_workload(tmp_path, seed, shared_values)
    assert calls == {"fsync", "fdatasync", "pwrite", "rename", "unlink", "mkdir"}


def test_crash_during_concurrent_shutdown_flush_loses_nothing(tmp_path: Path) -> None:
    home = tmp_path / "home"
    home.mkdir()
    keys = [ShardKey(f"db{number % 2}", "autogen", number) for number in range(1, 7)]
    crashes: list[dict[str, Image]] = []
    with pytest.MonkeyPatch.context() as patch:
        disk = CrashDisk(home, patch)
        store = open_store(home, shared_values=1_000)
        for key in keys:
            for name in NAMES:
                put(store, 1, [("a", key.shard_id, {"f": 1.0})], key, measurement=name)
        disk.crashed = lambda _: crashes.append(disk.images())
        store.close(flush_s=60.0)
        disk.close()
    assert len(crashes) > 10 * len(keys)
    distinct = {image: crash for images in crashes for crash, image in images.items()}
    for number, (image, crash) in enumerate(distinct.items()):
        write_image(image, tmp_path / str(number))
        store = open_store(tmp_path / str(number), shared_values=1_000)
        assert {shard.key: [scan(shard, name)[0][1] for name in NAMES] for shard in store.shards()} == {
            key: [key.shard_id] * len(NAMES) for key in keys
        }, crash
        assert store.problems() == [], crash
        store.close()


def test_harness_detects_a_disk_that_ignores_syncs(tmp_path: Path) -> None:
    """Check that the tests above can fail: without syncs, a power cut loses acknowledged writes."""
    with pytest.raises(AssertionError, match="power cut after acknowledged"):
        check_workload(tmp_path, 0, hold_back=True)
