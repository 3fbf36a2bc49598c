"""Backup retention: which backups are removed, and that files still in use survive a crash during removal."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
import pytest

from dsdb_tools.backup.directory import BackupDirectory
from dsdb_tools.backup.files.local import LocalFiles
from dsdb_tools.backup.flags import parse_restore
from dsdb_tools.backup.retention import BackupAge, outdated
from dsdb_tools.backup.verify import choose_backup
from dsdbd.coordinator.backup.manifest import FORMAT, FileRecord, Manifest, Scope, ShardRecord

if TYPE_CHECKING:
    from collections.abc import Sequence

EVERYTHING = Scope()


def manifest(*paths: str, scope: Scope = EVERYTHING) -> Manifest:
    files = [FileRecord("cpu", Path(path).name, path, 1, 1, "") for path in paths]
    tombstones = msgspec.Raw(b'{"format":1,"tombstones":[]}')
    shards = [ShardRecord(1, "db", "rp", 0, 10, 2, "u", True, files, tombstones, None)]
    return Manifest(FORMAT, "c" * 32, "1.0", 5, scope, None, [], [], shards)


WHOLE = BackupAge(EVERYTHING, 5, True)
PART = WHOLE._replace(scope=Scope("db"))
WITH_SINCE = WHOLE._replace(is_whole=False)


def test_newest_backups_of_each_scope_are_kept() -> None:
    held = dict.fromkeys(range(4), WHOLE)
    assert outdated(held, 1) == [0, 1, 2]
    assert outdated(held, 3) == [0]
    assert outdated(held, 4) == outdated(held, 9) == outdated({}, 1) == []
    other = {**held, 2: PART}
    assert outdated(other, 1) == [0, 1]
    assert outdated({**other, 5: PART}, 1) == [2]


def test_backup_with_since_does_not_replace_older_backups() -> None:
    held = {0: WHOLE, 1: WITH_SINCE, 2: WITH_SINCE}
    assert outdated(held, 1) == []
    assert outdated({**held, 3: WHOLE}, 1) == [0, 1, 2]
    assert outdated({**held, 3: WHOLE}, 2) == []


def test_intermediate_backups_are_removed_after_two_intervals() -> None:
    """With four backups a day for ten days, three days are kept, and the last two keep all four backups."""
    held: dict[int, BackupAge] = {}
    for number in range(40):
        held[number] = WHOLE._replace(taken_ns=number * 6)
        for gone in outdated(held, 3, 24):
            del held[gone]
    assert sorted(held) == [28, 31, 32, 33, 34, 35, 36, 37, 38, 39]


def test_partial_newest_backup_is_reported(tmp_path: Path) -> None:
    directory = BackupDirectory(LocalFiles(tmp_path))
    for number, scope in enumerate((EVERYTHING, EVERYTHING, Scope("db", "rp", 1))):
        assert directory.begin() == number
        directory.finish(number, manifest("f", scope=scope))
    (tmp_path / "meta.01").write_bytes(b"damaged")
    said: list[str] = []
    options = parse_restore([str(tmp_path)], {})
    assert options is not None
    assert choose_backup(directory, options, said.append).number == 2
    assert (
        said[1]
        == "meta.02 is a backup of shard 1 of db.rp only; the newest backup of the whole cluster is meta.00 (-number 0)"
    )
    said.clear()
    options = parse_restore(["-number", "0", str(tmp_path)], {})
    assert options is not None
    assert choose_backup(directory, options, said.append).number == 0
    assert said == [f"Using metastore snapshot: {tmp_path / 'meta.00'}"]


FILES = {
    0: ("db.rp.00001.00/cpu/a.parquet", "db.rp.00001.00/cpu/b.parquet"),
    1: ("db.rp.00001.00/cpu/b.parquet", "db.rp.00001.01/cpu/c.parquet"),
    2: ("db.rp.00001.01/cpu/c.parquet", "db.rp.00001.02/cpu/d.parquet"),
}


def fill(directory: BackupDirectory, root: Path) -> None:
    for number, paths in FILES.items():
        assert directory.begin() == number
        for path in paths:
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_bytes(b"x")
        directory.finish(number, manifest(*paths))


def files_of(root: Path) -> Sequence[str]:
    return sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())


def test_files_referenced_by_newer_backup_are_kept(tmp_path: Path) -> None:
    directory = BackupDirectory(LocalFiles(tmp_path))
    fill(directory, tmp_path)
    assert directory.remove_outdated(2).removed == [0]
    assert files_of(tmp_path) == sorted([FILES[1][0], *FILES[2], "meta.01", "meta.02"])
    assert directory.remove_outdated(1).removed == [1]
    assert files_of(tmp_path) == sorted([*FILES[2], "meta.02"])
    assert not (tmp_path / "db.rp.00001.00").exists(), "no empty directory is left"
    assert directory.begin() == 3


def test_an_interrupted_removal_is_completed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a crash at any point, every remaining backup is complete, and the next backup finishes the removal."""
    whole, step, unlink = True, 0, Path.unlink
    while whole:
        root = tmp_path / str(step)
        directory = BackupDirectory(LocalFiles(root))
        root.mkdir()
        fill(directory, root)
        left = [step]

        def broken(path: Path, missing_ok: bool = False, left: list[int] = left) -> None:
            if not left[0]:
                raise KeyboardInterrupt
            left[0] -= 1
            unlink(path, missing_ok=missing_ok)

        with monkeypatch.context() as patch:
            patch.setattr(Path, "unlink", broken)
            try:
                directory.remove_outdated(1)
                whole = False
            except KeyboardInterrupt:
                step += 1
        for number in directory.numbers():
            assert set(FILES[number]) <= set(files_of(root)), step
        assert directory.begin() == 3
        assert files_of(root) == sorted([*FILES[2], "meta.02"])
    assert step >= 4


def test_nothing_outside_of_the_directory_is_removed(tmp_path: Path) -> None:
    directory = BackupDirectory(LocalFiles(tmp_path / "backups"))
    strange = ("../mine", "notes/a", "db.rp.00001.00/../../mine")
    (tmp_path / "backups" / "notes").mkdir(parents=True)
    for path in (tmp_path / "mine", tmp_path / "backups" / "notes" / "a"):
        path.write_bytes(b"x")
    directory.finish(0, manifest(*strange))
    directory.finish(1, manifest())
    assert directory.remove_outdated(1).removed == [0]
    assert (tmp_path / "mine").exists() and (tmp_path / "backups" / "notes" / "a").exists()
