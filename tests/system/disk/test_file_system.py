"""The features and the inodes of file systems."""

import errno
import fcntl
import os

import pytest

from dsdbd.cluster.rpc.secret import read_secret
from dsdbd.errors import SecretError
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.file_system import check_file_systems
from dsdbd.system.disk.free_space import Disks, inode_note


def failing(code):
    def call(*_, **__):
        raise OSError(code, os.strerror(code))

    return call


def test_a_local_disk_lacks_nothing_and_keeps_no_trace(tmp_path):
    assert check_file_systems([tmp_path, tmp_path / "not/created"]) == {}
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("module", "call", "code", "feature", "is_required"),
    [
        (fcntl, "flock", errno.ENOLCK, "file locks", True),
        (os, "utime", errno.EPERM, "settable file times", True),
        (os, "symlink", errno.EOPNOTSUPP, "symbolic links", False),
    ],
)
def test_a_missing_feature_is_named_once(tmp_path, monkeypatch, module, call, code, feature, is_required):
    monkeypatch.setattr(module, call, failing(code))
    ((message, required),) = check_file_systems([tmp_path / "data", tmp_path / "wal"]).items()
    assert f"{tmp_path}/data, {tmp_path}/wal lacks {feature}: " in message
    assert required is is_required


def test_a_full_disk_is_not_a_missing_feature(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", failing(errno.ENOSPC))
    assert check_file_systems([tmp_path]) == {}


def test_directories_that_cannot_be_synced_are_usable(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda fd: os.path.isdir(fd) and failing(errno.EINVAL)())  # noqa: PTH112
    durable_files.write_atomic(tmp_path / "file", b"x")
    assert list(check_file_systems([tmp_path]).values()) == [False]


def test_only_the_own_secret_may_be_readable_and_only_without_modes(tmp_path, monkeypatch):
    (path := tmp_path / "cluster.secret").write_text("s" * 32)
    path.chmod(0o777)
    with pytest.raises(SecretError, match="chmod"):
        read_secret(path, is_own=True)
    monkeypatch.setattr(os, "open", lambda name, flags, mode=0, real=os.open, **more: real(name, flags, 0o777, **more))
    assert read_secret(path, is_own=True) == b"s" * 32
    with pytest.raises(SecretError, match="file_mode"):
        read_secret(path)


@pytest.mark.parametrize(("total", "free", "is_short"), [(1000, 0, True), (10**6, 10**5, False), (0, 0, False)])
def test_missing_inodes_are_told_from_missing_bytes(tmp_path, monkeypatch, total, free, is_short):
    reported = os.statvfs_result((1, 1, 10**10, 9 * 10**9, 9 * 10**9, total, free, free, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: reported)
    disks = Disks({"data": tmp_path}, 1 << 30)
    disks.refresh()
    assert ("9.0 GB left, but no inodes" in inode_note(tmp_path)) is is_short
    assert ["only 0 inodes" in warning for warning in disks.warnings()] == [True] * is_short
