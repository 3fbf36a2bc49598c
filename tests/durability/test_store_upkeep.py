"""What a store does after writes, deletes, drops and flushes. Its threads run on a simulated clock."""

import ctypes
import errno
import os
import time
from contextlib import closing, contextmanager
from types import SimpleNamespace

import pytest

from dsdbd.errors import DiskFull, ShardUnavailable
from dsdbd.storage import Store, StoreSettings
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.series_limit import Scope
from dsdbd.storage.shard.directory import TOMBSTONES_FILE
from dsdbd.system.memory.memory_budget import MemoryBudget, Share
from tests.durability.test_flush import OTHER, rows, wal_files
from tests.durability.test_wal import raising
from tests.inprocess.cluster import simulated
from tests.storage.storage_model import KEY, make_batch, open_store, put, scan, series_of

EVERYTHING = [Tombstone("m", None, 0, 99, 5)]


def store_with(home, **options):
    store = Store(data_dir=home / "data", wal_dir=home / "wal", **options)
    store.open(bool)
    return closing(store)


@contextmanager
def failing(call, part):
    """Make a function of ``os`` fail for the paths that contain ``part``, and yield the list of those paths."""
    original, paths = getattr(os, call), []

    def fail(path, *others, **options):
        if part in str(path):
            paths.append(path)
            raise OSError(errno.EIO, "failed")
        return original(path, *others, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, call, fail)
        yield paths


@simulated
def test_a_batch_is_announced_when_it_is_visible_but_not_yet_confirmed(tmp_path):
    seen = []

    def on_stored(key, points):
        seen.append((key, len(points[0]), len(scan(store.shard(1))), written.done()))

    with store_with(tmp_path, on_stored=on_stored) as store:
        written = store.submit(KEY, make_batch(1, rows(3)))
        written.result()
        store.delete(KEY, EVERYTHING)
    assert seen == [(KEY, 3, 3, False)]


@simulated
def test_a_series_counts_towards_the_limit_from_its_write_until_its_shard_is_removed(tmp_path):
    def is_rejected(limit):
        return store.index.limit.admit(Scope("db", None, frozenset([1])), [series_of("new").key()], limit)[1].all()

    with store_with(tmp_path) as store:
        assert is_rejected(0)
        put(store, 1, rows(1))
        assert is_rejected(1)
        store.shard_lookups["db"] = store.shard(1)
        store.retain(lambda _: False)
        assert not is_rejected(1) and not store.shard_lookups and not store.shards()


@pytest.mark.parametrize("is_flushed", [False, True], ids=["flush", "compaction"])
@simulated
def test_a_shard_that_returns_does_not_inherit_failures(tmp_path, is_flushed):
    with closing(open_store(tmp_path, flush_age_s=0, merge_files=2, shared_values=0)) as store:
        for version in (1, 2):
            put(store, version, rows(version))
            if is_flushed:
                store.flush()
        put(store, 3, rows(1))
        with failing("open", "-0000000" if is_flushed else ".parquet"):
            time.sleep(1.5)
            assert len(store.problems()) == 1
            store.retain(lambda _: False)
        store.open_shards([KEY])
        assert not store.problems()


@simulated
def test_the_wal_is_emptied_as_soon_as_the_last_shard_is_flushed(tmp_path):
    with closing(open_store(tmp_path, flush_age_s=1.5)) as store:
        put(store, 1, rows(1))
        time.sleep(1.1)
        put(store, 2, rows(1), OTHER)
        time.sleep(1)
        assert not store.shard(1).head_bytes and wal_files(tmp_path) == [1]
        time.sleep(1)
        assert wal_files(tmp_path) == [2]
        with failing("scandir", str(tmp_path / "wal")) as listed:
            time.sleep(2)
        assert not listed, "an idle store does not read the directory"


@simulated
def test_a_failed_rotation_is_reported_and_retried_after_the_next_flush(tmp_path):
    with closing(open_store(tmp_path, flush_age_s=0)) as store:
        put(store, 1, rows(1))
        with failing("open", "2.wal") as attempts:
            time.sleep(2.5)
        assert len(attempts) == 1 and "cannot create a new WAL file" in store.problems()[0]
        put(store, 2, rows(1))
        time.sleep(1)
        assert not store.problems() and wal_files(tmp_path) == [3]


@simulated
def test_an_idle_store_releases_memory_under_pressure(tmp_path):
    memory = MemoryBudget()
    with store_with(tmp_path, memory=memory):
        memory.track(Share.SQL, lambda: 0 if memory.releases else memory.total_bytes)
        time.sleep(1.5)
        assert memory.releases == 1


@simulated
def test_freed_memory_is_returned_to_the_system_every_ten_seconds(tmp_path, monkeypatch):
    times_s = []
    libc = SimpleNamespace(malloc_trim=lambda _: times_s.append(time.monotonic()))
    monkeypatch.setattr(ctypes, "CDLL", lambda _: libc)
    with store_with(tmp_path):
        time.sleep(23)
    assert len(times_s) <= 3 and 10 <= times_s[1] - times_s[0] < 11.1


@simulated
def test_an_idle_store_notices_that_a_quarantined_file_was_removed(tmp_path):
    (tmp_path / "wal").mkdir()
    (tmp_path / "wal/00000001.wal").write_bytes(b"x" * 50)
    with store_with(tmp_path) as store:
        (path,) = store.quarantine.files
        path.unlink()
        time.sleep(1.5)
        assert not store.quarantine.files


@simulated
def test_a_tombstone_expires_in_the_background(tmp_path):
    with store_with(tmp_path, settings=StoreSettings(flush_age_s=0)) as store:
        put(store, 9, rows(1))
        store.delete(KEY, EVERYTHING)
        assert store.shard(1).tombstone_count == 1
        time.sleep(63)
        assert store.shard(1).tombstone_count == 0 and len(scan(store.shard(1))) == 1


@simulated
def test_a_delete_records_the_number_of_its_values(tmp_path):
    with store_with(tmp_path) as store:
        put(store, 1, rows(3))
        store.delete_all([(KEY, EVERYTHING)])
        assert [one.values for one in store.delete_log.of(1)] == [3]


@simulated
def test_a_delete_unloads_shards_while_the_index_is_over_its_limit(tmp_path):
    with store_with(tmp_path) as store:
        put(store, 1, [(f"{number:0600}", 100, {"f": 1.0}) for number in range(1_000)])
        put(store, 2, rows(1), OTHER)
        store.shard(1).written_s -= 60
        store.index.memory.limit_bytes = store.index.memory.used_bytes() * 3 // 4
        store.delete(KEY, EVERYTHING)
        assert not store.shard(1).state.loaded
        written = store.submit(KEY, make_batch(9, rows(1)))
        assert not store.shard(1).state.loaded, "the caller may be the event loop"
        written.result()


@simulated
def test_a_write_to_an_unreadable_shard_is_rejected_at_once(tmp_path):
    with store_with(tmp_path) as store:
        (tmp_path / "data/db/autogen/1" / TOMBSTONES_FILE).mkdir(parents=True)
        with pytest.raises(ShardUnavailable, match="cannot be read"):
            store.submit(KEY, make_batch(1, rows(1)))


@simulated
def test_a_flush_after_a_failure_moves_the_checkpoint_past_all_rows(tmp_path):
    with store_with(tmp_path) as store:
        for version in (1, 2, 3):
            put(store, version, rows(version))
            with failing("open", ".parquet"), pytest.raises(OSError):
                store.flush()
        assert store.shard(1).checkpoint() is None
        store.flush()
        assert store.shard(1).checkpoint() == (1, (tmp_path / "wal/00000001.wal").stat().st_size)


@simulated
def test_a_full_wal_recovers_without_a_write(tmp_path):
    with store_with(tmp_path) as store:
        with pytest.MonkeyPatch.context() as patch, pytest.raises(DiskFull):
            patch.setattr(os, "pwrite", raising(errno.ENOSPC))
            put(store, 1, rows(1))
        time.sleep(0.9)
        assert store.log_problems()
        time.sleep(0.2)
        assert not store.log_problems()


def test_a_store_accepts_no_write_before_its_wal_is_replayed(tmp_path):
    store = Store(data_dir=tmp_path / "data", wal_dir=tmp_path / "wal")
    with pytest.raises(ShardUnavailable, match="not open"):
        store.submit(KEY, make_batch(1, rows(1)))


@simulated
def test_a_measurement_that_has_grown_leaves_the_shared_segment(tmp_path):
    with closing(open_store(tmp_path, shared_values=5)) as store:
        for name in "mn":
            put(store, 1, rows(2), measurement=name)
        store.flush()
        for version, written in ((2, 2), (3, 1)):
            put(store, version, rows(9))
            assert store.shard(1).flush() == written
            assert [file.values for file in store.shard(1).state.shared] == [2]


@simulated
def test_a_delete_fails_if_its_record_cannot_be_logged(tmp_path):
    with store_with(tmp_path) as store, pytest.MonkeyPatch.context() as patch, pytest.raises(DiskFull):
        patch.setattr(os, "pwrite", raising(errno.ENOSPC))
        store.delete(KEY, EVERYTHING)
