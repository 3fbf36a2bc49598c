"""Backup directories and buckets provide the same guarantees."""

from __future__ import annotations

import itertools
import os
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest
from msgspec.structs import replace

from dsdb_cli.errors import ShellError
from dsdb_tools.backup import program
from dsdb_tools.backup.directory import BackupDirectory
from dsdb_tools.backup.files import leases
from dsdb_tools.backup.files.destination import open_destination
from dsdb_tools.backup.flags import parse_restore
from dsdb_tools.backup.shard import open_stored
from dsdb_tools.backup.verify import open_backup
from dsdbd.coordinator.backup.manifest import FileRecord, grid_digests
from dsdbd.errors import NotFound
from tests.backup.manifests import manifest, shard
from tests.backup.stand_in_node import Node, back_up
from tests.helpers.buckets import bucket_service

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from dsdb_tools.backup.files.backup_files import BackupFiles

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def options() -> Iterator[str]:
    with bucket_service() as found:
        yield found


numbers = itertools.count()


@pytest.fixture(params=["directory", "bucket"])
def place(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[[], BackupFiles]:
    """Return a function that opens the same new backup destination on every call."""
    if request.param == "directory":
        return lambda: open_destination(str(tmp_path / "new"))
    address = f"s3://backups/here/{next(numbers)}{request.getfixturevalue('options')}"
    return lambda: open_destination(address)


def test_files_are_written_read_renamed_and_removed(place: Callable[[], BackupFiles]) -> None:
    files = place()
    assert files.names() == [] and files.sizes() == {}
    with files.locked():
        for path in ("a.00001.00/m/1", "a.00001.00/m/2", "a.00002.00/m/1"):
            with files.create(path) as target:
                target.write(b"four")
        files.write("meta.00", b"content")
        files.rename("meta.00", "meta.01")
        assert files.read("meta.01") == b"content"
        with pytest.raises(FileNotFoundError):
            files.read("meta.00")
        with files.near(["a.00001.00/m/1", "missing/m/1"]) as near:
            assert near["a.00001.00/m/1"].read_bytes() == b"four"
            assert not near["missing/m/1"].exists()
        files.remove(["a.00001.00/m/1", "missing"])
        assert files.sizes() == {"a.00001.00/m/2": 4, "a.00002.00/m/1": 4}
        files.remove(["a.00001.00/m/2"])
        assert "a.00001.00" not in files.names(), "no empty directory is left"
        files.remove_tree("a.00002.00")
        files.remove_tree("a.00002.00")
    assert files.names() == ["meta.01"]


def test_partially_written_file_is_discarded(place: Callable[[], BackupFiles]) -> None:
    directory = BackupDirectory(place())
    with directory.files.locked():
        number = directory.begin()
        name = directory.shard_directory(shard(1), number)
        with pytest.raises(KeyboardInterrupt), directory.files.create(f"{name}/m/1") as target:
            target.write(b"half")
            raise KeyboardInterrupt
        assert directory.begin() == number == 0
        assert not any(one.startswith("db.") for one in directory.files.names())
        directory.finish(0, manifest())
    assert directory.read(0).cluster_id == manifest().cluster_id


def test_concurrent_backup_is_rejected(place: Callable[[], BackupFiles]) -> None:
    first, second = place(), place()
    with first.locked():
        # Try twice: a rejected attempt must not release the holder's lock.
        for _ in range(2):
            with pytest.raises(ShellError, match="another backup is being written"), second.locked():
                pytest.fail("two hold the lock")
        assert first.is_locked()
    with second.locked():
        assert second.is_locked()


def test_expired_lock_is_taken_over(options: str, monkeypatch: pytest.MonkeyPatch) -> None:
    address = f"s3://backups/stale{options}"
    first, second = open_destination(address), open_destination(address)
    monkeypatch.setattr(leases, "EXPIRY_S", -60.0)
    with first.locked():
        with second.locked():
            assert not first.is_locked()
            with pytest.raises(ShellError, match="this backup stalled"):
                first.write("meta.00", b"")
            second.write("meta.00", b"")
        assert first.names() == ["meta.00"]


def test_bucket_backups_are_created_listed_verified_and_removed(
    options: str, address: str, capsys: pytest.CaptureFixture[str]
) -> None:
    place = f"s3://backups/all{options}"
    assert "backing up metastore to s3://backups/all/meta.00" in back_up(address, place)
    again = back_up(address, "-keep", "1", place)
    assert any("newly copied: 0 files" in line for line in again)
    assert "older backups removed by -keep 1: meta.00" in again
    assert program.run(["restore", "-list", place], {}) == program.run(["restore", "-verify", place], {}) == 0
    shown = capsys.readouterr()
    assert shown.out.startswith("meta.01 ") and "1 file, 2 rows, all intact" in shown.err
    assert "endpoint_override" not in "".join([*again, *shown])


def test_bucket_errors_include_bucket_name_and_remedy(options: str) -> None:
    with pytest.raises(ShellError, match=r"s3://nosuch/x: NoSuchBucket: .*; create the bucket"):
        open_destination(f"s3://nosuch/x{options}").write("meta.00", b"")
    with pytest.raises(ShellError, match="NoSuchBucket"):
        open_destination(f"s3://nosuch/x{options}").names()


def fill(files: BackupFiles, count: int) -> BackupDirectory:
    """Write backups that have one file each."""
    directory = BackupDirectory(files)
    with files.locked():
        for number in range(count):
            path = f"db.rp.00001.{number:02d}/m/1"
            with files.create(path) as target:
                target.write(b"x")
            directory.finish(number, manifest(shard(1, files=[FileRecord("m", "1", path, 1, 1, "")])))
    return directory


def keep_one(directory: BackupDirectory) -> tuple[list[int], list[int]]:
    with directory.files.locked():
        return directory.remove_outdated(1)


def test_retention_keeps_a_backup_while_it_is_read(place: Callable[[], BackupFiles]) -> None:
    directory = fill(place(), 3)
    with BackupDirectory(place()).protect([0]) as problem:
        assert problem == ""
        with BackupDirectory(place()).protect([0]):
            assert keep_one(directory) == ([1], [0])
        assert keep_one(directory) == ([], [0])
        assert "db.rp.00001.00/m/1" in directory.files.sizes()
    assert keep_one(directory) == ([0], [])
    assert sorted(directory.files.names()) == ["db.rp.00001.02", "meta.02"]


def test_a_reader_that_starts_just_before_the_rename_keeps_its_files(place: Callable[[], BackupFiles]) -> None:
    directory = fill(place(), 2)
    with BackupDirectory(place()).protect([0]), directory.files.locked():
        directory.files.rename("meta.00", "meta.00.pending")
        directory.begin()
        assert len(directory.files.sizes()) == 2
    with directory.files.locked():
        directory.begin()
    assert list(directory.files.sizes()) == ["db.rp.00001.01/m/1"]


def test_the_lease_of_another_host_protects_until_it_expires(
    place: Callable[[], BackupFiles], monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = fill(place(), 2)
    directory.files.write(leases.reader_lease("meta.00", "elsewhere"), b"")
    assert keep_one(directory) == ([], [0])
    monkeypatch.setattr(leases, "EXPIRY_S", -60.0)
    assert keep_one(directory) == ([0], [])
    assert sorted(directory.files.names()) == ["db.rp.00001.01", "meta.01"]


READER = """
import sys
from pathlib import Path
from dsdb_tools.backup.files.local import LocalFiles
with LocalFiles(Path(sys.argv[1])).protect("meta.00"):
    print("reading", flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize("has_lease", [True, False])
def test_a_local_reader_protects_until_it_is_killed(tmp_path: Path, has_lease: bool) -> None:
    """A reader without write access has no lease."""
    directory = fill(open_destination(str(tmp_path)), 2)
    words = [sys.executable, "-c", READER, str(tmp_path)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as reader:
        assert reader.stdout is not None and reader.stdout.readline() == b"reading\n"
        (lease,) = tmp_path.glob("reading.*")
        os.utime(lease, (0, 0)) if has_lease else lease.unlink()
        assert keep_one(directory) == ([], [0])
        reader.kill()
    assert keep_one(directory) == ([0], [])
    assert not list(tmp_path.glob("reading.*"))


def test_point_in_time_restore_protects_both_adjacent_backups(tmp_path: Path) -> None:
    directory = fill(open_destination(str(tmp_path)), 3)
    for number in (1, 2):
        directory.finish(number, replace(directory.read(number), taken_ns=number * 10**10))
    options = parse_restore(["-at", "1970-01-01T00:00:05Z", str(tmp_path)], {})
    assert options is not None
    with open_backup(directory, options, print):
        assert keep_one(directory) == ([], [0, 1])


def test_backup_removed_while_being_read_is_reported(tmp_path: Path) -> None:
    directory = fill(open_destination(str(tmp_path)), 1)
    options = parse_restore([str(tmp_path)], {})
    assert options is not None
    with pytest.raises(NotFound, match="removed while it was being read"), open_backup(directory, options, print):
        (tmp_path / "meta.00").unlink()
        raise FileNotFoundError


def test_verified_shard_is_not_downloaded_again(options: str, address: str, node: Node) -> None:
    place = f"s3://backups/verified{options}"
    back_up(address, place)
    files = open_destination(place)
    (record,) = BackupDirectory(files).read(0).shards
    with open_stored(files, record) as replica:
        node.digests = grid_digests(replica.digests())
    back_up(address, place)
    with files.locked():
        files.write(record.files[0].path, bytes(len(node.content)))  # a download would find this damage
    assert not any("again" in line for line in back_up(address, place))
    files.remove([".verified"])
    assert any("again" in line for line in back_up(address, place))
