"""A store neither reads, changes nor writes off a shard that it cannot reach."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from dsdbd.errors import ShardUnavailable
from dsdbd.storage import ShardKey, ShardReaders, Store
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.unreachable import LOST_MARK, Unreachable
from tests.storage.storage_model import MAX_NS, put, scan

KEY, OTHER = ShardKey("d", "p", 1), ShardKey("other", "p", 2)
LEVELS = pytest.mark.parametrize("level", ["d", "d/p", "d/p/1", "d/p/1/m"])
FAULTS = ["dangling link", "link to an empty directory", "empty mount point", "unreadable"]


@contextmanager
def unplugged(path: Path, fault: str, away: Path) -> Iterator[None]:
    """Replace a directory for the duration of the block, and check that nothing is written in its place."""
    path.rename(away)
    empty = path if fault == "empty mount point" else away.with_name("mount point")
    if "empty" in fault:
        empty.mkdir()
        os.utime(empty, (1, 1))
    if path != empty:
        # Unlike permissions, a loop also stops the superuser.
        path.symlink_to(path.name if fault == "unreadable" else empty)
    yield
    if "empty" in fault:
        empty.rmdir()
    path.unlink(missing_ok=True)
    away.rename(path)


@contextmanager
def running(home: Path, flush_s: float = 60) -> Iterator[Store]:
    store = Store(data_dir=home / "data", wal_dir=home / "wal", owned_key={1: KEY, 2: OTHER}.get)
    store.open(lambda _: None)
    try:
        yield store
    finally:
        store.close(flush_s)


def write(store: Store, at: int, key: ShardKey = KEY) -> None:
    put(store, at, [("a", at, {"i": at})], key)


def times(store: Store, shard_id: int = 1) -> list[int]:
    readers = ShardReaders(store, [(store.shard(shard_id), 0, MAX_NS)]).open()
    return [row[1] for reader in readers for row in scan(reader)]


def stored(home: Path) -> None:
    with running(home) as store:
        write(store, 1)


@pytest.mark.slow_except(fault=["unreadable", "empty mount point"], level=["d/p/1/m"])
@LEVELS
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("has_wal_rows", [False, True])
def test_everything_returns_with_the_disk(tmp_path: Path, level: str, fault: str, has_wal_rows: bool) -> None:
    stored(tmp_path)
    with running(tmp_path, 0 if has_wal_rows else 60) as store:
        write(store, 2)
    with unplugged(tmp_path / "data" / level, fault, tmp_path / "away"):
        for at in (3, 4):
            with running(tmp_path) as store:
                with pytest.raises(Unreachable):
                    times(store)
                with pytest.raises(ShardUnavailable):
                    write(store, at)
                with pytest.raises(ShardUnavailable):
                    store.delete(KEY, [Tombstone("m", None, 0, MAX_NS, 100)])
                write(store, at, OTHER)
                assert str(tmp_path / "data" / level) in str(store.problems())
    with running(tmp_path) as store:
        assert (times(store), times(store, 2), store.problems()) == ([1, 2], [3, 4], [])


@pytest.mark.parametrize("level", ["d", "d/p", "d/p/1"])
@pytest.mark.parametrize("fault", FAULTS)
def test_a_disk_that_disappears_under_a_cold_shard(tmp_path: Path, level: str, fault: str) -> None:
    stored(tmp_path)
    with running(tmp_path) as store:
        store.close()  # This stops the background threads.
        store.index.unload(store.shards())
        with unplugged(tmp_path / "data" / level, fault, tmp_path / "away"), pytest.raises(OSError):
            store.shard(1).manifest.recheck()
        assert times(store) == [1]


@pytest.mark.slow
@pytest.mark.parametrize("level", ["d", "d/p", "d/p/1"])
def test_a_shard_that_is_not_in_the_roster_is_not_empty(tmp_path: Path, level: str) -> None:
    stored(tmp_path)
    shutil.rmtree(tmp_path / "data/.shards")
    with unplugged(tmp_path / "data" / level, "dangling link", tmp_path / "away"), running(tmp_path) as store:
        with pytest.raises(Unreachable):
            times(store)
        assert store.shard(2) is None


def test_a_shard_whose_name_is_unknown_is_not_empty(tmp_path: Path) -> None:
    stored(tmp_path)
    shutil.rmtree(tmp_path / "data/.shards")
    (tmp_path / "data/d/p/1/shard.json").write_text("{")
    with running(tmp_path) as store, pytest.raises(Unreachable, match="is missing or damaged"):
        times(store)


def test_a_shard_on_another_file_system_is_in_the_roster(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as disk:
        (tmp_path / "data/d").symlink_to(disk)
        stored(tmp_path)
        shutil.rmtree(Path(disk, "p"))
        with running(tmp_path) as store, pytest.raises(Unreachable):
            times(store)
        Path(disk, LOST_MARK).touch()
        with running(tmp_path) as store:
            assert times(store) == [] and store.quarantine.may_lack(1, ["m"])


@LEVELS
def test_the_operator_can_declare_the_loss(tmp_path: Path, level: str) -> None:
    stored(tmp_path)
    shutil.rmtree(path := tmp_path / "data" / level)
    path.mkdir()
    (path / LOST_MARK).touch()
    os.utime(path, (1, 1))
    with running(tmp_path) as store:
        write(store, 2)
        assert times(store) == [2] and store.quarantine.may_lack(1, ["m"])


def test_a_dropped_shard_is_removed_when_its_disk_returns(tmp_path: Path) -> None:
    with running(tmp_path) as store:
        write(store, 1)
        write(store, 1, OTHER)
    with unplugged(tmp_path / "data/d", "empty mount point", tmp_path / "away"), running(tmp_path) as store:
        assert store.retain(lambda _: False) == 1
    with running(tmp_path) as store:
        assert store.retain(lambda _: False) == 1 and not (tmp_path / "data/d").exists()
