"""Tests of ``dsdbd.system.disk.directories``: startup errors for unmounted or full disks and missing permissions."""

from __future__ import annotations

import errno
import re
from pathlib import Path

import pytest

from dsdbd.errors import ConfigError, StartError, StorageCorrupt, StorageFull
from dsdbd.system.disk.directories import refusal, reject_unmounted
from dsdbd.system.disk.durable_files import TEMPORARY_SUFFIX, write_atomic


def test_a_node_does_not_start_on_an_unmounted_disk(tmp_path: Path) -> None:
    disk = tmp_path / "a disk"
    (disk / "meta").mkdir(parents=True)
    fstab = tmp_path / "fstab"
    fstab.write_text(
        f"# {tmp_path}\nproc /proc proc\n/x {tmp_path} none bind\nUUID=1 {tmp_path}/a\\040disk ext4 noauto\n"
    )
    reject_unmounted([tmp_path / "meta", Path("/proc/meta")], fstab)
    (tmp_path / "link").symlink_to(disk)
    for directory in (disk / "meta", tmp_path / "link" / "new"):
        with pytest.raises(StartError, match=f"{directory} is under the mount point {disk}, .*not mounted"):
            reject_unmounted([directory], fstab)
    disk.rename(tmp_path / "gone")
    with pytest.raises(StartError, match=f"link points to {disk}, which does not exist"):
        reject_unmounted([tmp_path / "link" / "new"], fstab)


@pytest.mark.parametrize(
    ("number", "said"),
    [
        (errno.EACCES, "the account [^ ]+ cannot access {file}; .* chown -R [^ ]+ {own}/wal {own}$"),
        (errno.EROFS, "{file} is read-only: mount"),
        (errno.ENOSPC, "no space left for {file}: free disk space"),
    ],
)
def test_an_inaccessible_file_is_not_reported_as_corrupt(tmp_path: Path, number: int, said: str) -> None:
    file = tmp_path / "node.json"
    (tmp_path / "wal").mkdir()
    for cause in (OSError(number, "text", str(file)), OSError(number, f"Failed to open local file '{file}'")):
        error = StorageCorrupt("restore it, or remove it")
        error.__cause__ = cause
        told = refusal(error, [tmp_path / "wal", tmp_path])
        assert told is not None
        assert told.exit_code in (1, 10), "the service manager tries again"
        assert re.match(said.format(file=file, own=tmp_path), told.message), told.message
    error = ConfigError("cannot read the certificate")
    error.__cause__ = OSError(number, "text", "/etc/other")
    assert refusal(error, [tmp_path]) is None


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="there is no /dev/full")
def test_a_full_disk_during_a_write_is_reported_with_the_file(tmp_path: Path) -> None:
    (tmp_path / f"node.json{TEMPORARY_SUFFIX}").symlink_to("/dev/full")
    with pytest.raises(OSError, match="No space") as raised:
        write_atomic(tmp_path / "node.json", b"{}")
    error = refusal(raised.value, [tmp_path])
    assert isinstance(error, StorageFull) and "node.json" in error.message
