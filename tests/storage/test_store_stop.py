"""A clean shutdown leaves nothing to replay."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdbd.storage import Store
from dsdbd.storage.background.flusher import FlushDeadline
from tests.inprocess.cluster import simulated
from tests.storage.crash_child import KEYS
from tests.storage.storage_model import eventually, open_store, put, scan


def open_and_count(home: Path) -> int:
    store = open_store(home)
    found = sum(len(scan(shard)) for shard in store.shards())
    assert store.problems() == []
    store.close()
    return found


def test_startup_after_clean_shutdown_replays_nothing(tmp_path: Path) -> None:
    store = open_store(tmp_path, wal_segment_bytes=5_000)
    for number in range(30):
        put(store, number, [("a", number * 100 + row, {"f": 1.0}) for row in range(100)], KEYS[number % 2])
    store.close(flush_s=20.0)
    (path,) = (tmp_path / "wal").glob("*.wal")
    told: list[str] = []
    store = Store(data_dir=tmp_path / "data", wal_dir=tmp_path / "wal")
    store.open(told.append)
    assert "WAL replayed, 0 rows from 0 MB" in told and store.stats()["head_bytes"] == 0
    assert [len(scan(shard)) for shard in store.shards()] == [1_500, 1_500]
    put(store, 99, [("b", 1, {"f": 1.0})])
    # WAL file sequence numbers continue to increase.
    assert max(int(other.stem) for other in (tmp_path / "wal").glob("*.wal")) == int(path.stem) + 1
    store.close()


def test_shutdown_without_flush_time_leaves_rows_in_the_wal(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"f": 1.0})])
    store.close(flush_s=1e-9)
    assert not list(tmp_path.rglob("*.parquet"))
    assert open_and_count(tmp_path) == 1


def test_a_flush_can_be_stopped_between_measurements(tmp_path: Path) -> None:
    store = open_store(tmp_path, shared_values=0)
    for number in range(5):
        put(store, number, [("a", 1, {"f": 1.0})], measurement=f"m{number}")
    shard = store.shards()[0]
    assert shard.flush(lambda left: left == 2) == 3
    assert len(list(tmp_path.rglob("*.parquet"))) == 3 and shard.head_bytes > 0
    assert [len(scan(shard, measurement=f"m{number}")) for number in range(5)] == [1] * 5
    assert shard.flush() == 2 and shard.head_bytes == 0
    store.close()


@pytest.mark.parametrize(("each_s", "written"), [(0.001, 10_000), (0.01, 50)])
def test_flush_stops_early_if_it_would_exceed_the_deadline(each_s: float, written: int) -> None:
    now_s = 0.0
    deadline = FlushDeadline(12.0, lambda: now_s)
    left = 10_000
    while left and not deadline(left):
        left -= 1
        now_s += each_s
    assert 10_000 - left == written


@simulated
def test_idle_store_has_no_wal_to_replay(tmp_path: Path) -> None:
    store = open_store(tmp_path, flush_age_s=0.5)
    put(store, 1, [("a", 1, {"f": 1.0})])
    (path,) = (tmp_path / "wal").glob("*.wal")
    eventually(lambda: not path.exists())
    assert store.stats()["wal_files"] == 1 and store.problems() == []
    put(store, 2, [("a", 2, {"f": 1.0})])
    store.close()
    assert open_and_count(tmp_path) == 2
