"""The documented file patterns match each shard of a host once, whichever process stores it."""

import shutil

import duckdb
import pytest

from dsdbd.config.processes import process_directory
from dsdbd.storage import ShardKey, Store
from tests.storage.storage_model import put


@pytest.fixture
def start(tmp_path):
    stores = {}

    def restart(number):
        if number in stores:
            stores[number].close()
        data, wal = (process_directory(tmp_path / kind, kind, number) for kind in ("data", "wal"))
        store = stores[number] = Store(data_dir=data, wal_dir=wal)
        store.open(lambda _: None)
        return store

    yield restart
    for store in stores.values():
        store.close()


def add(store, shard_id):
    put(store, 1, [("a", shard_id * 1000, {"f": 1.0})], ShardKey("d", "p", shard_id))
    store.flush()


def visible(root):
    rows = duckdb.execute(f"SELECT epoch_us(time) FROM '{root}/data/d/p/*/*/*.parquet'").fetchall()
    return sorted(shard_id for (shard_id,) in rows)


def test_a_link_follows_its_shard(start, tmp_path):
    source = start(1)
    add(source, 7)
    for number in (3, 2, 1, 2):
        target = start(number)
        add(target, 7)
        assert visible(tmp_path) == ([7, 7] if number == 1 else [7])
        source.retain(lambda _: False)
        assert visible(tmp_path) == [7]
        assert len(list((tmp_path / "data/d/p").iterdir())) == 1
        source = target
    source.set_aside(source.shards())
    assert not (tmp_path / "data/d").exists()


def test_the_first_process_neither_opens_nor_deletes_linked_shards(start, tmp_path):
    add(start(1), 1)
    add(start(2), 2)
    first = start(1)
    assert (visible(tmp_path), first.problems()) == ([1, 2], [])
    assert first.retain(lambda _: False) == 1
    assert visible(tmp_path) == [2]


def test_startup_repairs_links(start, tmp_path):
    add(start(2), 2)
    link = tmp_path / "data/d/p/2.link"
    link.unlink()
    start(2).close()
    assert visible(tmp_path) == [2]
    assert not link.readlink().is_absolute()
    shutil.rmtree(tmp_path / "data/.processes")
    start(1)
    assert not (tmp_path / "data/d").exists()
