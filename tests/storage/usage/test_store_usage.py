"""Stored counts, and counts of shards whose files change."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage import Shard
from dsdbd.storage.usage.store_usage import StoreUsage
from tests.storage.storage_model import open_store, put


def counts(store):
    usage = store.usage.of(store.shards()[0])
    return usage.amounts.points.sum(), sum(usage.series.counts().values())


def add(store, version, hosts):
    put(store, version, [(f"h{host}", version, {"f": 1.0}) for host in hosts])


def damage(path):
    before = path.stat()
    path.write_bytes(bytes(before.st_size))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


@pytest.mark.slow
@pytest.mark.parametrize("shared_values", [0, 100_000])
def test_flushes_and_compactions_lose_no_series(tmp_path, shared_values):
    with closing(open_store(tmp_path, shared_values=shared_values)) as store, ThreadPoolExecutor(1) as threads:
        for step in range(1, 9):
            add(store, step, range(10 * step))
            work = threads.submit(lambda: (store.flush(), store.shards()[0].merge(full=True)))
            while not work.done():
                assert counts(store)[1] == 10 * step
            work.result()
            assert counts(store) == (5 * step * (step + 1), 10 * step)


@pytest.mark.slow
def test_a_large_shard_is_counted_at_shutdown(tmp_path):
    store = open_store(tmp_path, shared_values=0)
    add(store, 1, range(9_000))
    store.close(flush_s=600.0)
    (shard,) = store.shards()
    damage(next(tmp_path.rglob("*.parquet")))
    reopened = Shard(shard.key, shard.directory, store._resources)
    assert list(StoreUsage(SizedCache(0)).of(reopened).series.counts().values()) == [9_000]


def test_a_note_from_before_a_crash_counts_replayed_rows_once(tmp_path):
    with closing(open_store(tmp_path, shared_values=0)) as store:
        add(store, 1, range(9_000))
        store.flush()
        add(store, 2, range(8_990, 9_010))
        store.usage.prepare(store.shards()[0], bool)
    with closing(open_store(tmp_path, shared_values=0)) as store:
        assert counts(store) == (9_020, 9_010)


def test_a_corrupt_file_is_reported_and_left_out(tmp_path):
    with closing(open_store(tmp_path, shared_values=0)) as store:
        for version, hosts in ((1, range(5)), (2, range(3))):
            add(store, version, hosts)
            store.flush()
        store.index.unload(store.shards())
        store.shards()[0].manifest.current()
        damage(min(tmp_path.rglob("*.parquet")))
        assert counts(store) == (3, 3) and store.problems()
