"""The disk model detects each mistake in the replacement of a file."""

from __future__ import annotations

import os

import pytest

from tests.helpers.disk import Disk


@pytest.mark.parametrize(
    ("steps", "message"),
    [
        ("write rename sync_directory", "power failure after the acknowledgement left b''"),
        ("sync_file write rename sync_directory", "power failure after the acknowledgement left b''"),
        ("write sync_file rename", "power failure after the acknowledgement left b'old'"),
        ("write sync_file sync_directory rename", "power failure after the acknowledgement left b'old'"),
        ("write rename sync_file sync_directory", "keeps directory changes after rename.* left b''"),
        ("rename write sync_file sync_directory", "kill after rename.* left b''"),
    ],
)
def test_a_missing_or_late_step_is_detected(tmp_path, steps, message):
    (tmp_path / "file").write_bytes(b"old")
    directory = os.open(tmp_path, os.O_RDONLY)
    with Disk(tmp_path) as disk, (tmp_path / "new").open("wb") as file:
        calls = {
            "write": lambda: os.write(file.fileno(), b"new"),
            "sync_file": lambda: os.fdatasync(file.fileno()),
            "rename": lambda: (tmp_path / "new").rename(tmp_path / "file"),
            "sync_directory": lambda: os.fsync(directory),
        }
        with pytest.raises(AssertionError, match=message):
            disk.check(
                lambda: [calls[step]() for step in steps.split()], lambda at: (at / "file").read_bytes(), b"old", b"new"
            )
    os.close(directory)
