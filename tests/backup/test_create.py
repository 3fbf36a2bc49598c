"""`dsdb backup` against a fake node: dropped shards, reused files, full disks and interruptions."""

from __future__ import annotations

import errno
import os
import time
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from dsdb_cli.errors import EXIT_INTERRUPTED, RequestRejected, ShellError
from dsdb_tools.backup import program
from dsdb_tools.backup.directory import BackupDirectory
from dsdb_tools.backup.files.local import LocalFiles
from dsdb_tools.backup.shard import open_stored
from dsdb_tools.backup.verified_shards import VERIFIED_FILE, VerifiedShards
from dsdbd.coordinator.backup.manifest import grid_digests
from dsdbd.errors import CorruptData
from tests.backup.stand_in_node import back_up

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.backup.stand_in_node import Node


def test_shard_dropped_during_backup_is_skipped(address: str, tmp_path: Path) -> None:
    said = back_up(address, tmp_path / "kept")
    assert "shard 7 was dropped during the backup; skipped" in said
    assert any(line.startswith("verified 1 shard: 1 file, 2 rows") for line in said)
    with pytest.raises(RequestRejected, match="shard not found: 7"):
        back_up(address, "-shard", "7", tmp_path / "other")


def test_an_unchanged_file_is_reused_and_checked_after_the_lease(address: str, node: Node, tmp_path: Path) -> None:
    file = "GET /cluster/backup/shards/1/files/0"
    kept = tmp_path / "kept"
    back_up(address, kept)
    assert node.requests.count(file) == 1
    back_up(address, kept)
    assert node.requests.count(file) == 1
    # Another file with the same name, size and rows, written later.
    node.modified_ns += 1
    assert any("newly copied: 1 file," in line for line in back_up(address, kept))
    assert node.requests.count(file) == 2
    # A corrupt copy is detected and copied again.
    (copy,) = kept.glob("*.02/m/*.parquet")
    copy.write_bytes(bytes(len(node.content)))
    node.requests.clear()
    assert any("copying shard 1 again" in line for line in back_up(address, kept))
    shard = "/cluster/backup/shards/1"
    assert [one for one in node.requests if shard in one] == [
        f"POST {shard}",
        f"DELETE {shard}",
        f"POST {shard}",
        file,
        f"DELETE {shard}",
    ]


def test_quick_backup_skips_verification_of_reused_files(address: str, node: Node, tmp_path: Path) -> None:
    kept = tmp_path / "kept"
    back_up(address, kept)
    (copy,) = kept.glob("*.00/m/*.parquet")
    copy.write_bytes(bytes(len(node.content)))
    assert not any("again" in line for line in back_up(address, "-quick", kept))
    assert any("copying shard 1 again" in line for line in back_up(address, kept))


@pytest.mark.slow
def test_only_compared_shards_are_remembered_as_verified(address: str, node: Node, tmp_path: Path) -> None:
    kept = tmp_path / "kept"
    directory = BackupDirectory(LocalFiles(kept))

    def is_verified_after(*flags: str) -> bool:
        back_up(address, *flags, kept)
        verified = VerifiedShards(directory.files)
        verified.load()
        return directory.read(directory.newest()).shards[0] in verified

    assert not is_verified_after()
    with open_stored(directory.files, directory.read(0).shards[0]) as replica:
        node.digests = grid_digests(replica.digests())
    assert not is_verified_after("-quick")
    (kept / VERIFIED_FILE).write_bytes(b"\xff damaged")
    assert is_verified_after() and is_verified_after("-quick")
    next(kept.glob("*.00/m/*.parquet")).write_bytes(bytes(len(node.content)))
    assert any("copying shard 1 again" in line for line in back_up(address, kept))
    node.digests = {"m": "1" * 16}
    assert not is_verified_after("-quick")
    with pytest.raises(CorruptData, match="do not match the digests"):
        back_up(address, kept)


def at_a_segment(error: BaseException) -> Callable[[int], None]:
    """Return an fsync replacement that raises ``error`` for segment files and ignores all other files."""

    def sync(fd: int) -> None:
        if Path(f"/proc/self/fd/{fd}").readlink().suffix == ".parquet":
            raise error

    return sync


def test_full_disk_is_reported_and_partial_backup_is_removed(
    address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    kept = tmp_path / "kept"
    back_up(address, kept)
    before = sorted(kept.rglob("*"))
    monkeypatch.setattr(os, "fsync", at_a_segment(OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))))
    assert program.run(["backup", "-host", address, "-full", str(kept)], {}) == 1
    report = capsys.readouterr().err.splitlines()
    assert report[-2].endswith("no backup was made: the copied files were removed, and earlier backups are unchanged")
    assert report[-1].startswith(f"backup: no space left for {kept}/db.autogen.00001.01/m/00000001.parquet: free")
    assert sorted(kept.rglob("*")) == before


def test_copying_respects_rate_limit(address: str, node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    slept: list[float] = []
    monkeypatch.setattr(time, "sleep", slept.append)
    back_up(address, "-rate", "64k", tmp_path / "slow")
    # A burst of 0.1 s is sent without delay.
    assert sum(slept) == pytest.approx(max(0, len(node.content) / 65536 - 0.1), abs=0.05)
    slept.clear()
    back_up(address, "-rate", "0", tmp_path / "fast")
    assert sum(slept) == 0


def test_older_backups_are_removed_when_the_new_one_is_complete(address: str, node: Node, tmp_path: Path) -> None:
    kept = tmp_path / "kept"
    for _ in range(2):
        back_up(address, kept)
        node.modified_ns += 1
    said = back_up(address, "-keep", "2", kept)
    assert "older backups removed by -keep 2: meta.00" in said
    assert sorted(path.name for path in kept.iterdir()) == [
        "db.autogen.00001.01",
        "db.autogen.00001.02",
        "meta.01",
        "meta.02",
    ]
    # Files of an older backup are kept if the new backup references them.
    said = back_up(address, "-keep", "1", kept)
    assert "older backups removed by -keep 1: meta.01, meta.02" in said
    assert sorted(path.name for path in kept.iterdir()) == ["db.autogen.00001.02", "meta.03"]


def test_an_interrupted_backup_is_reported(
    address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "fsync", at_a_segment(KeyboardInterrupt()))
    assert program.run(["backup", "-host", address, str(tmp_path / "x")], {}) == EXIT_INTERRUPTED
    report = capsys.readouterr().err.splitlines()
    assert report[-2].endswith("no backup was made: the copied files were removed, and earlier backups are unchanged")
    assert report[-1] == "backup: interrupted"
    assert list((tmp_path / "x").iterdir()) == []


def test_destination_without_previous_backup_is_rejected(address: str, tmp_path: Path) -> None:
    place = tmp_path / "mounted"
    # The fake node reports its time as 5 ns after the epoch.
    for _ in range(2):
        with pytest.raises(
            ShellError, match="does not contain a backup from 1970-01-01T00:00:00Z or later: mount the same backup disk"
        ):
            back_up(address, "-after", "1970-01-01T00:00:00.000000005Z", place)
        assert not place.exists()
    back_up(address, place)
    back_up(address, "-after", "1970-01-01T00:00:00.000000005Z", place)
    with pytest.raises(ShellError, match="does not contain"):
        back_up(address, "-after", "1970-01-01T00:00:00.000000006Z", place)


def limit_disk(monkeypatch: pytest.MonkeyPatch, directory: Path, files: int) -> None:
    """Simulate a disk that has space for only ``files`` segment files."""

    def sync(fd: int) -> None:
        if len(list(directory.rglob("*.parquet"))) > files:
            at_a_segment(OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)))(fd)

    monkeypatch.setattr(os, "fsync", sync)


def manifests(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.glob("meta.*"))


def test_retention_frees_space_on_full_disk(address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kept = tmp_path / "kept"
    limit_disk(monkeypatch, kept, 3)
    for _ in range(4):
        report = back_up(address, "-full", "-keep", "3", kept)
    assert f"{kept} is full: removed meta.00 early to free space; retrying" in report
    with pytest.raises(ShellError, match="is full; retention keeps all remaining backups"):
        back_up(address, "-full", "-keep", "4", kept)
    assert manifests(kept) == ["meta.01", "meta.02", "meta.03"]
    limit_disk(monkeypatch, kept, 1)
    with pytest.raises(ShellError, match="never removes the last backup"):
        back_up(address, "-full", "-keep", "1", kept)
    assert manifests(kept) == ["meta.03"]
    assert program.run(["restore", "-verify", str(kept)], {}) == 0


def test_full_disk_never_removes_backup_in_use_or_last_intact_backup(
    address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept = tmp_path / "kept"
    limit_disk(monkeypatch, kept, 2)
    for _ in range(2):
        back_up(address, "-full", kept)
    with LocalFiles(kept).protect("meta.00"), pytest.raises(ShellError, match="cannot be removed during a restore"):
        back_up(address, "-full", "-keep", "2", kept)
    (newest,) = kept.glob("*.01/m/*.parquet")
    newest.write_bytes(newest.read_bytes()[::-1])
    with pytest.raises(ShellError, match="the newest one is not intact"):
        back_up(address, "-full", "-keep", "2", kept)
    assert manifests(kept) == ["meta.00", "meta.01"]
