"""A store accounts for each write, and keeps its WAL file and its memory until the write is flushed."""

import errno
import os
from contextlib import closing

import pytest

from dsdbd.errors import Overloaded
from dsdbd.storage import ShardKey
from tests.inprocess.cluster import simulated
from tests.storage.storage_model import KEY, eventually, make_batch, open_store, put, scan

OTHER = ShardKey(KEY.database, KEY.policy, 2)


def rows(count):
    return [("a", time, {"f": 1.0}) for time in range(count)]


def wal_files(home):
    return sorted(int(path.stem) for path in (home / "wal").glob("*.wal"))


def test_a_wal_file_is_kept_until_its_last_shard_is_flushed(tmp_path):
    with closing(open_store(tmp_path, wal_segment_bytes=100)) as store:
        for version, key in enumerate((KEY, OTHER, KEY), 1):
            put(store, version, rows(version), key)
        assert (store.shard(1).writes, store.shard(1).points) == (2, 4)
        assert store.stats().items() >= {"writes": 3, "rows": 6}.items()
        before = wal_files(tmp_path)
        store.flush(1)
        assert store.shard(1).head_bytes == 0 < store.shard(2).head_bytes
        assert wal_files(tmp_path) == before[1:]
        store.flush()
        assert wal_files(tmp_path) == before[-1:]


@pytest.mark.parametrize("allowed", range(4))
def test_a_stopped_flush_counts_its_segments_and_can_be_resumed(tmp_path, allowed):
    sizes, asked = {"large": 9, "larger": 10, "small": 1, "tiny": 1}, []
    with closing(open_store(tmp_path, shared_values=5)) as store:
        for name, count in sizes.items():
            put(store, 1, rows(count), measurement=name)
        shard = store.shard(1)
        assert shard.flush(lambda left: asked.append(left) or len(asked) > allowed) == allowed
        assert asked == [2, 1, 1][: allowed + 1]
        assert len(list(tmp_path.rglob("*.parquet"))) == allowed
        assert (shard.oldest_wal() is None) == (allowed == 3)
        assert shard.flush() == 3 - allowed
        assert shard.head_bytes == 0 and {name: len(scan(shard, name)) for name in sizes} == sizes


def test_only_admitted_writes_may_exceed_the_memory_limit(tmp_path):
    with closing(open_store(tmp_path, head_hard_bytes=5_000)) as store:
        put(store, 1, rows(1))
        with store.shard(1).state.files_lock:  # delays flushes
            for version in range(2, 12):
                store.submit(KEY, make_batch(version, rows(100)), is_admitted=True).result(20)
            store.flush(OTHER.shard_id)
            with pytest.raises(Overloaded, match="cannot keep up"):
                store.submit(KEY, make_batch(12, rows(1)))
            store.submit(KEY, make_batch(12, rows(1)), is_admitted=True).result(20)
        assert store.stats()["overloaded"] == 1
        store.flush()
        put(store, 13, rows(1))


@simulated
def test_a_wal_file_that_cannot_be_removed_is_reported_until_it_is_gone(tmp_path, monkeypatch):
    unlink = os.unlink

    def failing(path, **options):
        if str(path).endswith(".wal"):
            raise OSError(errno.EIO, "failed")
        unlink(path, **options)

    with closing(open_store(tmp_path, flush_age_s=0)) as store:
        monkeypatch.setattr(os, "unlink", failing)
        put(store, 1, rows(1))
        eventually(lambda: "old WAL files" in "".join(store.problems()))
        monkeypatch.undo()
        put(store, 2, rows(1))
        eventually(lambda: not store.problems() and wal_files(tmp_path) == [3])
