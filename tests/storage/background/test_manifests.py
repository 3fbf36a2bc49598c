"""The stored manifest of a shard is brought up to date once the shard is flushed and quiet, and at shutdown."""

import time

import pytest

from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE, read_manifest, read_note_index
from tests.inprocess.cluster import simulated
from tests.storage.shard.test_quarantine_caches import cold_times
from tests.storage.storage_model import KEY, open_store, put


@simulated
def test_the_manifest_follows_a_quiet_shard_and_a_clean_shutdown(tmp_path):
    store = open_store(tmp_path)

    def write(name):
        put(store, 1, [("a", 1, {"f": 1.0})], measurement=name)

    def stored_names():
        manifest = read_manifest(store.shard(KEY.shard_id).directory / MANIFEST_FILE)
        return [] if manifest is None else manifest.names

    try:
        write("a")
        store.flush()
        time.sleep(3)
        assert stored_names() == [], "the shard may still be changing"
        time.sleep(2)
        assert stored_names() == ["a"]
        write("b")
        store.flush()
        write("c")
        time.sleep(5)
        assert stored_names() == ["a"], "the shard has unflushed rows"
    finally:
        store.close(flush_s=5)
    assert stored_names() == ["a", "b", "c"]


@pytest.mark.parametrize("is_recent", [False, True])
@simulated
def test_a_large_shard_gets_its_notes_but_its_inventory_waits_while_its_points_are_recent(tmp_path, is_recent):
    store = open_store(tmp_path)
    try:
        put(store, 1, [(f"h{host}", time.time_ns() * is_recent, {"f": 1.0}) for host in range(8192)])
        store.flush()
        time.sleep(7)
        notes = {key.split(".")[0] for key in read_note_index(store.shard(KEY.shard_id).directory / MANIFEST_FILE)}
        assert ("usage" in notes, "inventory" in notes) == (True, not is_recent)
    finally:
        store.close()


@simulated
def test_a_clean_shutdown_stores_the_inventory_that_was_due(tmp_path):
    store = open_store(tmp_path)
    put(store, 1, [(f"h{host}", 0, {"f": 1.0}) for host in range(8192)])
    path = store.shard(KEY.shard_id).directory / MANIFEST_FILE
    store.close(flush_s=60)
    assert any(key.startswith("inventory") for key in read_note_index(path))


@simulated
def test_a_missing_file_that_is_put_back_is_added_without_a_restart(tmp_path):
    store = open_store(tmp_path)
    try:
        put(store, 1, [("a", 1, {"f": 1.0})], measurement="m")
        store.flush()
        shard, (path,) = store.shard(KEY.shard_id), tmp_path.rglob("*.parquet")
        path.rename(tmp_path / "saved")
        shard.files.verify()
        assert cold_times(shard) == []
        (tmp_path / "saved").rename(path)
        time.sleep(3)
        assert cold_times(shard) == [1]
    finally:
        store.close()
