"""The compactor merges flushed segments, fully compacts idle shards, limits its rate and survives failures."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from dsdbd.storage import Store
from dsdbd.system.disk import durable_files
from tests.storage.storage_model import KEY, eventually, open_store, put, scan

pytestmark = pytest.mark.slow


def fill(store: Store, files: int) -> None:
    for number in range(files):
        put(store, number + 1, [(f"h{n}", number * 10 + n, {"i": number}) for n in range(5)])
        store.flush()


def parquet_files(home: Path) -> list[str]:
    return sorted(path.name for path in (home / "data").rglob("*.parquet"))


def test_idle_shard_is_compacted_into_one_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.storage.background.compactor._IDLE_ROUND_S", 0.05)
    store = open_store(tmp_path, merge_files=8)
    fill(store, 5)
    time.sleep(0.2)
    assert len(parquet_files(tmp_path)) == 5, "a day has not passed"
    store.close()
    # Rows that are still in the WAL are flushed again before the shard is considered idle.
    store = open_store(tmp_path, merge_files=8, full_merge_age_s=0.1, flush_age_s=0.05)
    assert len(scan(store.shard(1))) == 25
    eventually(lambda: len(parquet_files(tmp_path)) == 1 and parquet_files(tmp_path)[0].startswith("00000001-"))
    assert len(scan(store.shard(1))) == 25
    eventually(lambda: store.stats()["merges"] >= 1 and store.stats()["merged_bytes"] > 0)
    store.close()


def test_failed_compaction_is_reported_and_retried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.storage.background.compactor._RETRY_S", 0.05)
    original = durable_files.replacing

    def refuse_merged(path: Path, **options: int):
        if "-" in path.name:
            raise OSError(5, "Input/output error")
        return original(path, **options)

    store = open_store(tmp_path, merge_files=2, flush_age_s=0.05)
    with monkeypatch.context() as patch:
        patch.setattr(durable_files, "replacing", refuse_merged)
        for number in range(2):
            put(store, number + 1, [("a", number, {"i": number})])
            eventually(lambda: store.stats()["head_bytes"] == 0)
        eventually(lambda: any("cannot compact shard 1: [Errno 5]" in text for text in store.problems()))
        put(store, 9, [("a", 9, {"i": 9})])
        assert len(scan(store.shard(1))) == 3
    eventually(lambda: store.problems() == [] and any("-" in name for name in parquet_files(tmp_path)))
    assert len(scan(store.shard(1))) == 3
    store.close()


def test_slow_compaction_delays_neither_flushes_nor_shutdown(tmp_path: Path) -> None:
    store = open_store(tmp_path, merge_files=2, merge_bytes_per_s=1, flush_age_s=0.05)
    for number in range(4):
        put(store, number + 1, [("a", number, {"i": number})])
        eventually(lambda: store.stats()["head_bytes"] == 0)
    assert store.stats()["merges"] == 0 and len(scan(store.shard(1))) == 4
    store.close()
    assert store.stats()["merges"] == 0, "the shutdown interrupts the compaction"
    store = open_store(tmp_path)
    assert len(scan(store.shard(KEY.shard_id))) == 4 and store.problems() == []
    store.close()
