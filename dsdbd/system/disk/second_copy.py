"""Keeps a second copy of a small file, because cheap storage can lose synced data in a power failure."""

from __future__ import annotations

import contextlib
import errno
from pathlib import Path

from dsdbd.system.disk import durable_files


def path_of(path: Path) -> Path:
    """Return the path of a file's second copy."""
    return path.with_name(path.name + ".copy")


def store(path: Path, data: bytes) -> None:
    """Store the copy after the file itself has been written. Raises OSError if an outdated copy cannot be removed."""
    try:
        durable_files.write_atomic(path_of(path), data)
    except OSError:
        discard(path)


def refresh(path: Path) -> None:
    """Copy an intact file, unless it is missing or its copy is current. Raises OSError."""
    if (data := read(path)) and data != read(path_of(path)):
        store(path, data)


def discard(path: Path) -> None:
    """Durably remove a file's copy, if it has one. Raises OSError."""
    with contextlib.suppress(FileNotFoundError):
        path_of(path).unlink()
        durable_files.fsync_dir(path.parent)


def read(path: Path) -> bytes:
    """Return the contents of a file, or nothing if it is missing or its sectors are unreadable. Raises OSError."""
    try:
        return path.read_bytes()
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EIO):
            raise
        return b""


def replace_damaged(path: Path, data: bytes) -> None:
    """Replace a damaged file, and keep its remains beside it if there is space. Raises OSError."""
    if remains := read(path):
        with contextlib.suppress(OSError):
            durable_files.write_atomic(path.with_name(path.name + ".damaged"), remains)
    durable_files.write_atomic(path, data)
