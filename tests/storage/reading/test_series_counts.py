"""Measurement and series counts track the shards."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.storage import ShardKey, Store
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.reading.series_counts import SeriesCounts, count_series
from tests.storage.storage_model import KEY, MAX_NS, MIN_NS, eventually, make_batch, open_store

if TYPE_CHECKING:
    from pathlib import Path

OTHER = ShardKey(KEY.database, KEY.policy, 2)


def write(store: Store, key: ShardKey, version: int, *hosts: str, measurement: str = "m") -> None:
    batch = make_batch(version, [(host, 1, {"f": 1.0}) for host in hosts], measurement)
    store.submit(key, batch).result(20)


def test_counts_track_writes_deletes_and_dropped_databases(tmp_path: Path) -> None:
    store = open_store(tmp_path)

    def counts() -> SeriesCounts:
        return count_series(store.shards())

    assert counts() == (0, 0)
    write(store, KEY, 1, "a", "b")
    assert counts() == (1, 2)
    write(store, OTHER, 2, "b", "c")
    assert counts() == (1, 3)
    write(store, OTHER, 3, "a", measurement="n")
    assert counts() == (2, 4)
    store.delete(OTHER, [Tombstone("n", None, MIN_NS, MAX_NS, 4)])
    assert counts() == (1, 3)
    write(store, OTHER, 5, "a", measurement="n")
    assert counts() == (2, 4), "a write after a deletion brings the series back"
    store.close(flush_s=20)
    store = open_store(tmp_path)
    eventually(lambda: counts() == (2, 4))
    store.close()


def test_shard_sizes_include_files_before_and_after_loading(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    write(store, KEY, 1, "a", "b")
    assert store.shards()[0].sizes()[:4] == (0, 0, 1, 2)
    store.flush()
    files = list(tmp_path.rglob("*.parquet"))
    expected = len(files), sum(path.stat().st_size for path in files)
    assert files and store.shards()[0].sizes()[:2] == expected
    store.close()
    store = open_store(tmp_path)
    assert store.shards()[0].sizes()[:2] == expected
    store.shards()[0].load()
    assert store.shards()[0].sizes()[:2] == expected
    store.close()
