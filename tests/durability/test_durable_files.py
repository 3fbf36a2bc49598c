"""Files are replaced, and directories are created and removed, atomically and durably."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from dsdbd.system.disk.durable_files import make_dirs, remove_tree, replacing, write_atomic


def content(root: Path) -> bytes | None:
    return (root / "file").read_bytes() if (root / "file").exists() else None


def tree(root: Path) -> list[str]:
    return sorted(path.name for path in (*root.glob("a"), *root.glob("a/**/*")))


def test_a_file_is_replaced_completely_or_not_at_all(disk):
    disk.check(lambda: write_atomic(disk.root / "file", b"old"), content, None, b"old")
    disk.check(lambda: write_atomic(disk.root / "file", [b"n", b"ew"]), content, b"old", b"new")
    assert disk.image() == (("file", b"new"),)


def test_the_temporary_file_of_an_earlier_crash_is_emptied(disk):
    (disk.root / "file.tmp").write_bytes(b"half")
    with replacing(disk.root / "file") as temporary:
        assert temporary.read_bytes() == b""


def test_a_failed_sync_keeps_the_old_file_and_names_it(disk):
    write_atomic(disk.root / "file", b"old")
    with disk.failing(errno.EIO), pytest.raises(OSError, match=r"Input/output error: .*/file'"):
        write_atomic(disk.root / "file", b"new")
    assert content(disk.root) == b"old" and not (disk.root / "file.tmp").exists()


def test_a_failed_sync_of_the_directory_is_reported(disk):
    with disk.failing(errno.EIO, disk.root.name), pytest.raises(OSError, match="Input/output"):
        write_atomic(disk.root / "file", b"new")


@pytest.mark.parametrize("error", [KeyboardInterrupt(), OSError("no number"), OSError(errno.EIO, "failed", "source")])
def test_an_error_of_the_writer_is_unchanged_and_leaves_no_file(disk, error):
    message = str(error)
    with pytest.raises(type(error)) as raised, replacing(disk.root / "file"):
        raise error
    assert str(raised.value) == message and not list(disk.root.iterdir())


def test_every_new_directory_is_durable(disk):
    disk.check(lambda: make_dirs(disk.root / "a/b/c"), tree, [], ["a"], ["a", "b"], ["a", "b", "c"])


def test_a_directory_may_be_created_concurrently(disk):
    disk.before_sync = lambda path: (disk.root / "a/b").mkdir(exist_ok=True)
    make_dirs(disk.root / "a/b")
    assert disk.image() == (("a", None), ("a/b", None))


def test_a_tree_is_removed_completely_or_not_at_all(disk):
    make_dirs(disk.root / "a.tmp/left by a crash")
    make_dirs(disk.root / "a/b")
    write_atomic(disk.root / "a/c", b"")
    disk.check(lambda: remove_tree(disk.root / "a"), tree, ["a", "b", "c"], [])
    remove_tree(disk.root / "a")
    assert not list(disk.root.iterdir())


def test_other_users_have_no_access_and_nothing_stays_open(tmp_path):
    umask = os.umask(0)
    try:
        make_dirs(tmp_path / "a")
        write_atomic(tmp_path / "b", b"")
        write_atomic(tmp_path / "c", b"", mode=0o600)
        with replacing(tmp_path / "d"):
            pass
    finally:
        os.umask(umask)
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in "abcd"] == [0o750, 0o640, 0o600, 0o640]
    assert not [link for link in Path("/proc/self/fd").iterdir() if link.resolve().is_relative_to(tmp_path)]
