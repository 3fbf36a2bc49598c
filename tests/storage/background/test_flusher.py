"""The conditions that trigger a shard flush."""

from __future__ import annotations

import os
import threading
import time
from pathlib import Path

import pytest

from dsdbd.storage import ShardKey, StoreSettings
from dsdbd.storage.background import flusher
from tests.storage.storage_model import KEY, open_store, put


def test_shard_is_flushed_after_idle_timeout(tmp_path: Path) -> None:
    store = open_store(tmp_path, flush_age_s=1e9)
    settings = StoreSettings(flush_age_s=60.0)
    begun_s = time.monotonic()
    for number in range(3):
        put(store, number, [("a", number, {"f": 1.0})])
    since_s, written_s = store.shard(KEY.shard_id).memory_times_s() or (0.0, 0.0)
    assert begun_s <= since_s < written_s

    def due(now_s: float, *, is_short: bool = False) -> int:
        return len(flusher.shards_to_flush(store.shards(), settings, now_s, is_short=is_short))

    assert [due(since_s + 60.0), due(written_s + 60.1)] == [0, 1]
    assert [due(written_s + 9.0, is_short=True), due(written_s + 10.1, is_short=True)] == [0, 1]
    store.close()


def test_continuously_written_shard_is_eventually_flushed(tmp_path: Path) -> None:
    store = open_store(tmp_path, flush_age_s=1e9)
    put(store, 1, [("a", 1, {"f": 1.0})])
    shard = store.shard(KEY.shard_id)
    assert shard.state.head is not None
    now_s = shard.state.head.written_s = shard.state.head.since_s + 700.0
    for age_s, is_due in ((60.0, True), (80.0, False)):
        assert flusher.shards_to_flush([shard], StoreSettings(flush_age_s=age_s), now_s) == [shard] * is_due
    now_s = shard.state.head.written_s = shard.state.head.since_s + 3601.0
    assert flusher.shards_to_flush([shard], StoreSettings(flush_age_s=3600.0), now_s) == [shard]
    store.close()


def test_idle_shards_are_flushed_early_above_memory_threshold(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = open_store(tmp_path, flush_age_s=1e9)
    for key in (KEY, ShardKey("db", "autogen", 2)):
        put(store, 1, [("a", 1, {"f": 1.0})], key=key)
    shards, settings = store.shards(), StoreSettings(flush_age_s=60.0)
    now_s = time.monotonic() + 6.0
    assert not flusher.shards_to_flush(shards, settings, now_s)
    monkeypatch.setattr(flusher, "_IDLE_FLUSH_THRESHOLD_BYTES", sum(shard.head_bytes for shard in shards) - 1)
    assert set(flusher.shards_to_flush(shards, settings, now_s)) == set(shards)
    assert shards[1].state.head is not None
    shards[1].state.head.written_s = now_s
    assert not flusher.shards_to_flush(shards, settings, now_s)
    store.close()


def test_shutdown_syncs_shards_concurrently(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"f": 1.0})])
    store.flush()
    keys = [ShardKey("db", "autogen", number) for number in range(2, 6)]
    for key in keys:
        put(store, 1, [("a", 1, {"f": 1.0})], key)
    fsync, syncing, at_once = os.fsync, set(), threading.Event()

    def wait_for_another(descriptor: int) -> None:
        if threading.current_thread() is not threading.main_thread():
            syncing.add(threading.get_ident())
            if len(syncing) > 1:
                at_once.set()
            assert at_once.wait(20.0)
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", wait_for_another)
    store.close(flush_s=60.0)
    assert at_once.is_set() and store.problems() == []
    assert all(shard.head_bytes == 0 for shard in store.shards())
