"""Writes leave a reserve of free disk space, so that deletes can still run."""

from __future__ import annotations

import os
import random
import subprocess
from typing import TYPE_CHECKING

import pytest

from dsdbd.errors import DiskFull
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.storage import ShardKey, Store, StoreSettings
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.system.disk.free_space import MIN_RESERVE_BYTES, Disks, reserve_of, space_of, warn_below
from tests.storage.storage_model import KEY, eventually, make_batch, put, scan

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

GB = 1 << 30


def test_reserve_scales_with_disk_size() -> None:
    assert reserve_of(2000 * GB, GB) == GB
    assert reserve_of(2 * GB, GB) == 2 * GB // 20
    assert reserve_of(GB // 16, GB) == MIN_RESERVE_BYTES
    assert reserve_of(2000 * GB, 0) == 0
    for total in (GB // 16, 2 * GB, 2000 * GB):
        assert warn_below(total, reserve_of(total, GB)) >= 2 * reserve_of(total, GB)
    assert warn_below(2000 * GB, GB) == 100 * GB


@pytest.mark.parametrize(("free", "warnings"), [(6, 0), (4, 1)])
def test_the_warning_agrees_with_the_percentage_of_df(tmp_path, monkeypatch, free, warnings):
    space = os.statvfs_result((GB, GB, 250, 150 + free, free, 10**6, 10**6, 10**6, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: space)
    disks = Disks({"data": tmp_path}, GB)
    disks.refresh()
    assert len(disks.warnings()) == warnings
    assert disks.disks["data"].space.total == 250 * GB


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    mount = tmp_path / "small"
    mount.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "tmpfs", str(mount)], capture_output=True).returncode:
        pytest.skip("cannot mount a tmpfs here")
    yield mount
    subprocess.run(["umount", "-l", str(mount)], check=True)


@pytest.mark.root
@pytest.mark.slow
def test_rows_can_be_deleted_from_a_full_disk(disk: Path) -> None:
    disks = Disks({"data": disk / "data", "wal": disk / "wal"}, GB)
    store = Store(
        data_dir=disk / "data",
        wal_dir=disk / "wal",
        settings=StoreSettings(wal_segment_bytes=1 << 20, reserve_bytes=GB),
        disks=disks,
    )
    store.open(lambda text: None)
    stored = 0
    try:
        with pytest.raises(DiskFull, match="writes are rejected"):
            for number in range(1_000):
                put(
                    store,
                    number,
                    [("a", number * 10 + row, {"s": random.randbytes(25_000).hex()}) for row in range(10)],
                )
                stored += 10
        disks.refresh()
        left = disks.disks["wal"].space.free
        assert MIN_RESERVE_BYTES - (1 << 20) < left < MIN_RESERVE_BYTES
        assert disks.is_short("data")
        assert store.log_problems() == disks.warnings() != []
        assert len(scan(store.shard(1))) == stored > 0
        # A flush would consume the space that deletes need, and the rows are safe in the WAL.
        shard = store.shard(1)
        assert shard is not None
        with pytest.raises(OSError, match="No space"):
            shard.flush()
        disks.refresh()
        assert disks.disks["data"].space.free > MIN_RESERVE_BYTES - (1 << 20)
        store.delete(KEY, [Tombstone("m", EVERY_SERIES, 0, 10, 50_000)])
        assert store.retain(lambda key: False) == 1

        def has_room() -> bool:
            disks.refresh()
            return disks.disks["wal"].space.free > left + (10 << 20)

        eventually(has_room)
        assert store.log_problems() == []
        put(store, 60_000, [("b", 1, {"f": 1.0})])
    finally:
        store.close()


@pytest.mark.root
@pytest.mark.slow
def test_live_rows_do_not_pin_the_wal_of_a_dropped_shard_on_a_full_disk(disk: Path) -> None:
    store = Store(data_dir=disk / "data", wal_dir=disk / "wal", settings=StoreSettings(reserve_bytes=GB))
    store.open(lambda text: None)
    try:
        put(store, 1, [("a", 1, {"f": 1.0})], ShardKey("live", "p", 2))
        for number in range(10):
            put(store, 2, [("a", number, {"s": random.randbytes(900_000).hex()})])
        # Fill the disk externally, leaving only the space that the Raft log's ballast file frees.
        (disk / "filler").write_bytes(bytes(space_of(disk).free - (4 << 20)))
        store.flush(2)
        assert store.retain(lambda key: key != KEY) == 1
        eventually(lambda: space_of(disk).free > MIN_RESERVE_BYTES)
    finally:
        store.close()


@pytest.mark.root
@pytest.mark.slow
def test_full_disk_rejects_writes_and_recovers(tmp_path: Path) -> None:
    mount = tmp_path / "small"
    mount.mkdir()
    made = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", str(mount)], capture_output=True)
    if made.returncode:
        pytest.skip("cannot mount a tmpfs here")
    store = Store(data_dir=tmp_path / "data", wal_dir=mount / "wal")
    stored = 0
    try:
        store.open(lambda text: None)
        filler = mount / "filler"
        filler.write_bytes(bytes(1_500_000))
        with pytest.raises(DiskFull, match="write-ahead log"):
            for number in range(1_000):
                put(store, number, [("a", number * 100 + row, {"f": row / 7}) for row in range(100)])
                stored += 100
        assert stored > 1_000
        large = make_batch(5_000, [("z", row, {"f": row / 7}) for row in range(20_000)])
        for _ in range(20):
            with pytest.raises(DiskFull):
                store.submit(KEY, large).result(20)
        assert len(scan(store.shard(1))) == stored and any("write-ahead log" in text for text in store.problems())
        assert len(list((mount / "wal").iterdir())) <= 3
        filler.unlink()
        put(store, 10_000, [("b", 1, {"f": 1.0})])
        assert store.problems() == []
        store.close()
        store = Store(data_dir=tmp_path / "data", wal_dir=mount / "wal")
        store.open(lambda text: None)
        assert len(scan(store.shard(1))) == stored + 1 and store.problems() == []
    finally:
        store.close()
        subprocess.run(["umount", str(mount)], check=True)
