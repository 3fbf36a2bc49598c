"""Cached columns are decoded again at startup, before the first query. A corrupt column list is ignored."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from dsdbd.storage import Store
from dsdbd.storage.background.warmup import Warmup
from dsdbd.storage.segment.cache_snapshot import LIST_FILE, load_column_list, load_libraries
from tests.storage.storage_model import Model, eventually, open_store, put, scan

ROWS = [(host, time_ns, {"f": float(time_ns)}) for host in "ab" for time_ns in range(50)]


@pytest.fixture
def written(tmp_path: Path) -> tuple[Path, Model]:
    """Return the directory and model of a closed store with one file whose columns were read."""
    model = Model()
    model.write(1, ROWS)
    store = open_store(tmp_path)
    put(store, 1, ROWS)
    store.flush()
    assert scan(store.shard(1)) == model.rows()
    wait_until_warm(store)
    store.close(flush_s=60)
    return tmp_path, model


def kept(store: Store) -> int:
    return store.stats()["cache_extents"]


def wait_until_warm(store: Store) -> None:
    eventually(lambda: store.is_warm, 60)


def test_columns_cached_at_shutdown_are_decoded_at_startup(written: tuple[Path, Model]) -> None:
    home, model = written
    store = open_store(home)
    try:
        wait_until_warm(store)
        before = store.stats()
        assert before["cache_extents"] > 0
        assert scan(store.shard(1)) == model.rows()
        after = store.stats()
        assert after["cache_hits"] > before["cache_hits"]
        assert after["cache_misses"] == before["cache_misses"]
    finally:
        store.close()


def test_cached_columns_survive_a_second_restart_without_queries(written: tuple[Path, Model]) -> None:
    home, _ = written
    for _ in range(2):
        store = open_store(home)
        wait_until_warm(store)
        assert kept(store) > 0
        store.close()


def test_warmup_respects_cache_size_limit(written: tuple[Path, Model]) -> None:
    home, model = written
    store = open_store(home, read_cache_bytes=0)
    try:
        wait_until_warm(store)
        assert kept(store) == 0
        assert scan(store.shard(1)) == model.rows()
    finally:
        store.close()


def listed_as(path: Path, extents: list) -> bytes:
    return json.dumps({"format": 1, "files": {path.as_posix(): extents}}).encode()


@pytest.mark.slow
@pytest.mark.parametrize(
    "content",
    [
        None,
        b"",
        b"\xff{",
        b"[]",
        b'{"format": 2, "files": {"a": [["f", 0, 1]]}}',
        b'{"format": 1, "files": {"a": [["f", 0]]}}',
        b'{"format": 1, "files": {"../../gone.parquet": [["f", 0, 1]]}}',
        [["gone", 0, 1]],
        [["f", 0, 99]],
        [["f", -1, 1]],
        [["f", 1, 1]],
    ],
)
def test_corrupt_column_list_is_ignored(written: tuple[Path, Model], content: bytes | list | None) -> None:
    home, model = written
    data = next(home.rglob(LIST_FILE)).parent
    segment = next(data.rglob("*.parquet")).relative_to(data)
    (data / LIST_FILE).unlink()
    if content is not None:
        (data / LIST_FILE).write_bytes(content if isinstance(content, bytes) else listed_as(segment, content))
    store = open_store(home)
    try:
        wait_until_warm(store)
        assert kept(store) == 0
        assert scan(store.shard(1)) == model.rows()
        assert store.problems() == []
    finally:
        store.close()


def test_interrupted_warmup_preserves_the_column_list(written: tuple[Path, Model]) -> None:
    home, _ = written
    path = next(home.rglob(LIST_FILE))
    listed = path.read_bytes()
    store = open_store(home)
    try:
        interrupted = Warmup(store.shards, store._cache, path.parent, store.index.residency)
        interrupted.stop()
        interrupted.run()
        path.write_bytes(listed)
        interrupted.save_column_list()
        assert path.read_bytes() == listed
        assert load_column_list(path.parent)
    finally:
        store.close()


def test_adjacent_row_groups_are_preloaded_together(tmp_path: Path) -> None:
    extents = [["f", 3, 4], ["g", 4, 5], ["f", 0, 1], ["time", 16, 17], ["f", 2, 3], ["time", 1, 16], ["time", 0, 1]]
    (tmp_path / LIST_FILE).write_bytes(listed_as(Path("a"), extents))
    joined = [("time", 0, 16), ("time", 16, 17), ("f", 0, 1), ("f", 2, 4), ("g", 4, 5)]
    assert load_column_list(tmp_path) == {tmp_path / "a": joined}


def test_load_libraries_is_idempotent() -> None:
    load_libraries()
    load_libraries()
