"""A shard's files across crashes, without a WAL that could hide a loss."""

from __future__ import annotations

import errno
from functools import partial
from pathlib import Path

import pytest

from dsdbd.replication.transfer.file_client import _PartialFile
from dsdbd.storage import Shard
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.shard.directory import remove_empty_parents
from dsdbd.storage.shard.tombstones import _MIN_TOMBSTONES_TO_APPEND
from dsdbd.system.disk.durable_files import make_dirs, write_atomic
from tests.storage.storage_model import MAX_NS, MIN_NS, Model, make_batch, make_shard, scan


def open_shard(root: Path, **settings: int) -> Shard:
    return make_shard(root / "shard", pytest.fail, merge_files=2, **settings)


def rows(root: Path) -> list[tuple]:
    found = scan(open_shard(root))
    assert not list(root.rglob("*.parquet.tmp")), "temporary files are removed"
    return found


def insert(shard: Shard, model: Model, turn: int, measurement: str = "m") -> None:
    """Insert new rows, plus rows that overwrite a field of earlier rows."""
    written = [(f"h{n % 3}", turn * 100 + n, {"i": n, "s": f"t{turn}"}) for n in range(6)]
    written += [(f"h{n}", (turn - 1) * 100 + n, {"i": -turn}) for n in range(3) if turn]
    batch = make_batch(turn + 1, written, measurement)
    shard.check_types(batch)
    shard.insert(batch, 1, 0.0)
    model.write(turn + 1, written)


def flushed(root: Path, files: int = 1, names: str = "m") -> Shard:
    shard = open_shard(root, shared_values=0)
    for turn in range(files):
        for name in names:
            insert(shard, Model(), turn, name)
        shard.flush()
    return shard


@pytest.mark.slow
def test_flushes_and_compactions_are_atomic_and_durable(disk):
    shard, model = open_shard(disk.root), Model()
    for turn in range(6):
        before = model.rows()
        insert(shard, model, turn)
        disk.check(shard.flush, rows, before, model.rows())
        disk.check(shard.merge, rows, model.rows())
    assert scan(shard) == model.rows() and len(list(disk.root.rglob("*.parquet"))) <= 3


@pytest.mark.parametrize("call", ["fsync", "rename", "open"])
def test_a_compaction_that_fails_changes_nothing_and_can_be_retried(disk, call):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    shard = flushed(disk.root, 2)
    before = scan(shard)
    with pytest.MonkeyPatch.context() as patch, pytest.raises(OSError, match="No space"):
        patch.setattr(f"os.{call}", refuse)
        shard.merge()
    assert scan(shard) == before and len(list(disk.root.rglob("*.parquet*"))) == 2
    assert shard.merge() == 1 and scan(shard) == before and len(list(disk.root.rglob("*.parquet"))) == 1


def test_an_appended_tombstone_is_durable(disk):
    shard = flushed(disk.root)
    shard.delete(*(Tombstone("m", None, -2 * n, -2 * n, 7) for n in range(_MIN_TOMBSTONES_TO_APPEND)))
    before = scan(shard)
    after = [row for row in before if row[1] != 4]
    disk.check(lambda: shard.delete(Tombstone("m", None, 4, 4, 8)), rows, before, after)
    assert after != before and "rename" not in disk.calls


def test_a_deleted_file_does_not_return_after_its_tombstone_has_expired(disk):
    shard = flushed(disk.root, 2)
    before = scan(shard)
    shard.delete(Tombstone("m", None, 0, 99, 2))
    shard.purge(100)
    after = scan(shard)
    disk.check(partial(shard.expire_tombstones, 100), rows, after)
    assert shard.tombstone_count == 0 and after != before
    disk.check(lambda: shard.delete(Tombstone("m", None, MIN_NS, MAX_NS, 7)), rows, after, [])
    disk.check(partial(shard.expire_tombstones, 100), rows, [])
    assert shard.tombstone_count == 0


def test_files_that_were_moved_into_a_shared_segment_do_not_return(disk):
    before = scan(flushed(disk.root, names="mn"))
    disk.check(partial(open_shard(disk.root).merge, full=True), rows, before)
    assert [Path(name).parent.name for name, _ in disk.image() if name.endswith(".parquet")] == ["%"]


def test_a_corrupt_file_is_quarantined_durably(disk):
    """The quarantined file is the only record that the shard has lost rows."""
    (path,) = flushed(disk.root).directory.rglob("*.parquet")
    write_atomic(path, b"corrupt")
    disk.check(
        lambda: scan(make_shard(disk.root / "shard", lambda problem: None)),
        lambda root: max((path.parent.name for path in root.rglob("*.parquet")), default=None),
        "m",
        "corrupt",
    )


def test_a_shard_is_removed_completely_or_not_at_all(disk):
    shard = flushed(disk.root, 2)
    disk.check(shard.remove_files, rows, scan(shard), [])


def test_the_empty_parents_of_a_removed_shard_do_not_return(disk):
    make_dirs(disk.root / "database/policy")
    remove_empty_parents(disk.root / "database/policy/1", disk.root)
    assert disk.image() == ()


def test_a_shard_that_is_set_aside_is_never_lost(disk):
    shard = flushed(disk.root)
    stored = scan(shard)
    move = partial(shard.remove_files, disk.root / "aside/shard")
    disk.check(move, lambda root: (rows(root), rows(root / "aside")), (stored, []), (stored, stored), ([], stored))


def test_a_download_is_synced_every_16_mib(disk):
    sizes = []
    disk.before_sync = lambda path: sizes.append(path.stat().st_size >> 20)
    download = _PartialFile(disk.root / "part", 1 << 30)
    for _ in range(17):
        download.take(bytes(1 << 20))
    download.close()
    assert sizes == [16]
