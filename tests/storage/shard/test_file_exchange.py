"""Segment files are pinned while another replica copies them, and adopted completely or not at all."""

from __future__ import annotations

import errno
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from dsdbd.errors import CorruptData, ShardUnavailable
from dsdbd.storage import Store
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.compaction.merge import Throttle
from dsdbd.system.disk import durable_files
from tests.storage.storage_model import KEY, MAX_NS, MIN_NS, Model, Row, open_store, put, scan, whole

END_NS = 1_000


def replica_of(store: Store):
    return store.make_replica(KEY, 0, END_NS)


def rows_of(turn: int) -> list[Row]:
    return [(f"h{n % 3}", turn * 10 + n, {"i": turn, "s": f"t{n}"}) for n in range(5)]


def copies_of(store: Store, place: Path) -> list[tuple[str, Path]]:
    """Copy all of the shard's files into ``place``, the directory of a different replica."""
    place.mkdir(parents=True, exist_ok=True)
    with replica_of(store).files() as held:
        found = [(one.measurement, place / f"{at}.tmp") for at, one in enumerate(held.files)]
        for (_, target), one in zip(found, held.files, strict=True):
            assert one.path.stat().st_size == one.size_bytes and one.rows > 0
            shutil.copyfile(one.path, target)
    return found


def test_pinned_files_are_complete_and_survive_compaction(tmp_path: Path) -> None:
    store = open_store(tmp_path, merge_files=2)
    model = Model()
    for turn in range(2):
        put(store, turn + 1, rows_of(turn))
        model.write(turn + 1, rows_of(turn))
        store.flush()
    put(store, 3, rows_of(2), measurement="other")
    replica = replica_of(store)
    with replica.files() as held:
        assert sorted(one.measurement for one in held.files) == ["m", "m", "other"]
        assert sum(one.rows for one in held.files) == 15 and held.tombstones == ()
        replica.shard.merge(full=True)
        assert all(one.path.exists() for one in held.files)
    assert [one.path.exists() for one in held.files if one.measurement == "m"] == [False, False]
    assert scan(replica.shard) == model.rows()
    store.close()


def test_adopted_rows_are_resolved_by_version_and_survive_restart(tmp_path: Path) -> None:
    source, target = open_store(tmp_path / "a"), open_store(tmp_path / "b", merge_files=2)
    model = Model()
    for store, version, rows in ((source, 5, rows_of(1)), (target, 4, rows_of(1)), (target, 9, rows_of(0))):
        put(store, version, rows)
        model.write(version, rows)
    replica = replica_of(target)
    for measurement, path in copies_of(source, replica.shard.directory):
        changes = replica.shard.changes
        replica.adopt(measurement, path)
        assert not path.exists() and replica.shard.changes > changes
    assert scan(replica.shard) == model.rows()
    target.flush()
    replica.shard.merge(full=True)
    assert scan(replica.shard) == model.rows()
    target.close()
    target = open_store(tmp_path / "b")
    assert scan(target.shard(1)) == model.rows() and target.problems() == []
    source.close()
    target.close()


@pytest.mark.parametrize("reopened", [False, True])
def test_tombstones_hide_rows_of_an_adopted_file(tmp_path: Path, reopened: bool) -> None:
    source, target = open_store(tmp_path / "a", shared_values=0), open_store(tmp_path / "b")
    put(source, 5, rows_of(0))
    put(source, 5, rows_of(0), measurement="erased")
    replica = replica_of(target)
    target.delete(KEY, [Tombstone("m", None, 0, 1, 7), Tombstone("erased", None, MIN_NS, MAX_NS, 6)])
    assert {one.version for one in replica.tombstones()} == {6, 7}
    files = copies_of(source, replica.shard.directory)
    for measurement, path in files:
        replica.adopt(measurement, path)
    # One tombstone is retained for the adopted file. The tombstone for the file that was skipped expires.
    assert replica.shard.expire_tombstones(100) == 1
    if reopened:
        target.close()
        target = open_store(tmp_path / "b")
        replica = replica_of(target)
    assert [row[1] for row in scan(replica.shard)] == [3, 4, 2] and scan(replica.shard, "erased") == []
    reader = whole(replica.shard)
    assert reader.measurements() == ["m"] and reader.summary("erased").fields == {}
    assert replica.shard.purge(100) == 1 and replica.shard.expire_tombstones(100) == 0
    assert [row[1] for row in scan(replica.shard)] == [3, 4, 2]
    source.close()
    target.close()


@pytest.mark.slow
def test_corrupt_file_or_wrong_measurement_is_rejected(tmp_path: Path) -> None:
    source, target = open_store(tmp_path / "a"), open_store(tmp_path / "b")
    put(source, 1, rows_of(0))
    replica = replica_of(target)
    ((_, path),) = copies_of(source, replica.shard.directory)
    with pytest.raises(CorruptData, match="belongs to measurement 'm'"):
        replica.adopt("n", path)
    whole = path.read_bytes()
    refused = 0
    for at in range(4, len(whole) - 4, 97):
        path.write_bytes(whole[:at] + bytes((whole[at] ^ 0xFF,)) + whole[at + 1 :])
        try:
            replica.adopt("m", path)
        except CorruptData:
            refused += 1
            assert path.exists()
        else:
            # Unchecked Parquet metadata that only other readers use may be corrupt, but the rows must be intact.
            assert scan(replica.shard) == scan(source.shard(1))
            path.write_bytes(whole)
    assert refused > 5
    path.write_bytes(whole[: len(whole) // 2])
    with pytest.raises(CorruptData):
        replica.adopt("m", path)
    path.write_bytes(whole)
    target.retain(lambda key: False)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(whole)
    with pytest.raises(ShardUnavailable):
        replica.adopt("m", path)
    source.close()
    target.close()


def failing_behind_renames(real: Callable[[Path], None]) -> Callable[[Path], None]:
    """Make directory syncs fail after a segment is renamed into place, so that the rename is not durable."""

    def call(path: Path) -> None:
        if any(one.suffix == ".parquet" for one in path.iterdir()):
            raise OSError(errno.EMFILE, "Too many open files")
        real(path)

    return call


def test_a_file_that_could_not_be_added_does_not_restore_deleted_rows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, target = open_store(tmp_path / "a"), open_store(tmp_path / "b", flush_age_s=1e9)
    put(source, 5, rows_of(0))
    put(target, 6, rows_of(1))
    replica = replica_of(target)
    ((_, path),) = copies_of(source, replica.shard.directory)
    with monkeypatch.context() as patch:
        patch.setattr(durable_files, "fsync_dir", failing_behind_renames(durable_files.fsync_dir))
        with pytest.raises(OSError, match="Too many"):
            replica.adopt("m", path)
        with pytest.raises(OSError, match="Too many"):
            replica.shard.flush()
    assert path.exists() and list(replica.shard.directory.rglob("*.parquet")) == []
    path.unlink()
    replica.shard.delete(Tombstone("m", None, MIN_NS, MAX_NS, 7))
    target.flush()
    assert replica.shard.expire_tombstones(8) == 0
    assert list(replica.shard.directory.rglob("*.parquet")) == []
    source.close()
    target.close()


@pytest.mark.parametrize("deleted", [False, True])
def test_failed_compaction_leaves_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, deleted: bool) -> None:
    store = open_store(tmp_path, merge_files=9)
    for turn in range(2):
        put(store, turn + 1, rows_of(turn))
        store.flush()
    shard = replica_of(store).shard
    before, files = scan(shard), sorted(shard.directory.rglob("*.parquet"))

    def failing(path: Path, *arguments: object, **options: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    def delete_once(size_bytes: int) -> None:
        # Delete during the compaction, which must then record the tombstone that it did not apply.
        if deleted and not shard.tombstone_count:
            shard.delete(Tombstone("m", None, 0, 1, 7))
            patch.setattr(durable_files, "write_atomic", failing)

    with monkeypatch.context() as patch:
        if not deleted:
            patch.setattr(durable_files, "fsync_dir", failing_behind_renames(durable_files.fsync_dir))
        with pytest.raises(OSError, match=r"Too many|No space"):
            shard.merge(Throttle(delete_once, lambda: False), full=True)
    assert sorted(shard.directory.rglob("*.parquet")) == files
    assert len(scan(shard)) == len(before) - (2 if deleted else 0)
    assert shard.merge(full=True) == 1
    assert len(list(shard.directory.rglob("*.parquet"))) == 1
    store.close()


def test_tombstones_are_retained_while_unknown_segment_exists(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 5, rows_of(0))
    store.flush()
    shard = replica_of(store).shard
    (path,) = shard.directory.rglob("*.parquet")
    strange = path.with_name("00000009.parquet")
    shutil.copyfile(path, strange)
    shard.delete(Tombstone("m", None, MIN_NS, MAX_NS, 7))
    assert not path.exists()
    assert shard.expire_tombstones(8) == 1
    strange.unlink()
    assert shard.expire_tombstones(8) == 0
    store.close()


@pytest.mark.slow
@pytest.mark.parametrize("reopened", [False, True])
def test_small_measurements_are_copied_in_one_file(tmp_path: Path, reopened: bool) -> None:
    source, target = open_store(tmp_path / "a"), open_store(tmp_path / "b")
    names = [f"m{number}" for number in range(30)]
    for name in [*names, "erased"]:
        put(source, 5, rows_of(0), measurement=name)
    put(target, 9, [("h0", 0, {"i": 99}), ("h9", 70, {"i": 1})], measurement="m3")
    replica = replica_of(target)
    target.delete(KEY, [Tombstone("m4", None, 0, 1, 7), Tombstone("erased", None, MIN_NS, MAX_NS, 6)])
    ((measurement, path),) = copies_of(source, replica.shard.directory)
    replica.adopt(measurement, path)
    if reopened:
        target.close()
        target = open_store(tmp_path / "b")
        replica = replica_of(target)
    for turn in range(2):
        assert scan(replica.shard, "m0") == scan(source.shard(1), "m0") != []
        assert [row[1] for row in scan(replica.shard, "m4")] == [3, 4, 2]
        assert {row[1]: row[2]["i"] for row in scan(replica.shard, "m3")} == {0: 99, 1: 0, 2: 0, 3: 0, 4: 0, 70: 1}
        reader = whole(replica.shard)
        assert reader.measurements() == sorted(names) and reader.summary("erased").fields == {}
        totals = [
            {name: grid.total for name, grid in one.digests(["m0", "m7"]).items()}
            for one in (replica, replica_of(source))
        ]
        assert totals[0] == totals[1] and len(totals[0]) == 2
        if not turn:
            assert replica.shard.expire_tombstones(100) == 2, "the file has rows that they hide"
            assert replica.shard.purge(100) == 1 and replica.shard.expire_tombstones(100) == 0
    source.close()
    target.close()


@pytest.mark.slow
def test_corrupt_shared_segment_is_rejected_or_quarantined(tmp_path: Path) -> None:
    source, target = open_store(tmp_path / "a"), open_store(tmp_path / "b")
    for number in range(10):
        put(source, 5, rows_of(number), measurement=f"m{number}")
    ((measurement, path),) = copies_of(source, tmp_path / "received")
    whole_file = path.read_bytes()
    expected = [scan(source.shard(1), f"m{number}") for number in range(10)]
    for at in range(0, len(whole_file), 97):
        path.write_bytes(whole_file[:at] + bytes([whole_file[at] ^ 0x55]) + whole_file[at + 1 :])
        try:
            replica_of(target).adopt(measurement, path)
        except CorruptData:
            continue
        # The corrupt byte is not used by the reader, so all rows must be intact.
        assert [scan(target.shard(1), f"m{number}") for number in range(10)] == expected
        target.retain(lambda key: False)  # This file must not make up for rows that the next one lacks.
    stored = scan(source.shard(1), "m1")
    source.close()
    (path,) = (tmp_path / "a").rglob("*.parquet")
    half = len(whole_file) // 2
    path.write_bytes(whole_file[:4] + bytes(half) + whole_file[4 + half :])
    source = open_store(tmp_path / "a")
    assert scan(source.shard(1), "m1") in ([], stored), "the log may still have them"
    assert len(source.problems()) == 1 and (path.parent / "corrupt" / path.name).exists()
    source.close()
    target.close()
