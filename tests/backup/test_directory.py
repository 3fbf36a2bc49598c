"""The backup directory: numbering, locking, files of interrupted backups, and corrupt files."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

import pytest

from dsdb_cli.errors import ShellError
from dsdb_tools.backup.directory import PENDING, BackupDirectory
from dsdb_tools.backup.files.local import LocalFiles
from dsdbd.coordinator.backup.manifest import (
    FileRecord,
)
from dsdbd.errors import NotFound
from dsdbd.system.disk import durable_files
from tests.backup.manifests import manifest, shard

if TYPE_CHECKING:
    from pathlib import Path


def test_backups_are_numbered_and_the_manifest_is_private(tmp_path: Path) -> None:
    directory = BackupDirectory(LocalFiles(tmp_path / "new"))
    assert directory.numbers() == []
    (tmp_path / "new").mkdir()
    with pytest.raises(NotFound, match="contains no backup"):
        directory.newest()
    assert directory.begin() == 0
    directory.finish(0, manifest())
    assert directory.begin() == 1
    assert directory.newest() == 0
    assert (tmp_path / "new" / "meta.00").stat().st_mode & 0o077 == 0
    with pytest.raises(NotFound, match=r"meta\.07"):
        directory.read(7)


def test_only_files_of_interrupted_backup_are_removed(tmp_path: Path) -> None:
    directory = BackupDirectory(LocalFiles(tmp_path))
    directory.begin()
    kept = tmp_path / directory.shard_directory(shard(3), 0)
    left = [tmp_path / directory.shard_directory(shard(3), 1), tmp_path / (kept.name + PENDING)]
    strange = tmp_path / "notes"
    for path in (kept, *left, strange):
        (path / "cpu").mkdir(parents=True)
    directory.finish(0, manifest())
    assert directory.begin() == 1
    assert sorted(path.name for path in tmp_path.iterdir()) == sorted([kept.name, strange.name, "meta.00"])


def test_discard_removes_manifest_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    directory = BackupDirectory(LocalFiles(tmp_path))
    number = directory.begin()
    copied = tmp_path / directory.shard_directory(shard(3), number)
    (copied / "cpu").mkdir(parents=True)
    directory.finish(number, manifest(shard(3)))

    def interrupted(path: Path) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(durable_files, "remove_tree", interrupted)
        with pytest.raises(KeyboardInterrupt):
            directory.discard(number)
    assert directory.numbers() == [] and copied.exists()
    assert directory.begin() == number and not copied.exists()


def test_concurrent_backup_is_rejected(tmp_path: Path) -> None:
    first, second = BackupDirectory(LocalFiles(tmp_path / "new")), BackupDirectory(LocalFiles(tmp_path / "new"))
    with first.files.locked():
        # Try twice: a rejected attempt must not release the holder's lock.
        for _ in range(2):
            with pytest.raises(ShellError, match="another backup is being written"), second.files.locked():
                pytest.fail("two hold the lock")
    with second.files.locked():
        assert (tmp_path / "new").is_dir()


def test_shard_directory_names_are_shortened_and_sanitized(tmp_path: Path) -> None:
    name = BackupDirectory(LocalFiles(tmp_path)).shard_directory(shard(12, "a/b" + "ö" * 100, "../rp" + "x" * 200), 4)
    assert name.endswith(".00012.04")
    assert len(name) < 240
    assert "/" not in name


def test_verification_detects_corrupt_truncated_and_missing_files(tmp_path: Path) -> None:
    directory = BackupDirectory(LocalFiles(tmp_path))
    path = tmp_path / "a.parquet"
    path.write_bytes(b"content")
    good = FileRecord("cpu", "a.parquet", "a.parquet", 7, 1, hashlib.sha256(b"content").hexdigest())

    def damages() -> str:
        return "".join(directory.damages(shard(1, files=[good]), {"a.parquet": path}))

    assert damages() == ""
    path.write_bytes(b"contenT")
    assert f"{path} is corrupt" in damages()
    path.write_bytes(b"conten")
    assert "it is 6 bytes" in damages()
    path.unlink()
    assert "is missing" in damages()
