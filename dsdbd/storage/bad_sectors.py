"""Reading files from a failing disk, with filler bytes in place of unreadable pages.

Files are read rather than memory-mapped, because the kernel kills a process that touches an unreadable mapped page.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import NamedTuple

_PAGE_BYTES = 4096
_CHUNK_BYTES = 1 << 20
_MAX_FAILED_PAGE_READS = 64
"""Maximum number of failed single-page reads when a file is salvaged from a failing disk.

Each failure can take seconds, so beyond this limit whole chunks of the file are skipped.
"""
_ERRNOS = frozenset({errno.EIO, errno.EUCLEAN, errno.EBADMSG})
_FILLER = b"\xff"
"""Substitute for unreadable bytes. It cannot be mistaken for a valid record or for the zeros left by a crash."""


def is_unreadable(error: OSError) -> bool:
    """Return True if ``error`` is a disk or file system checksum failure that a retry will not fix."""
    return error.errno in _ERRNOS


class Content(NamedTuple):
    """The contents of a file and the start offsets of its unreadable regions."""

    data: bytes
    unreadable_at: tuple[int, ...]


def read_around_bad_sectors(path: Path) -> Content:
    """Read a file, replacing unreadable pages with filler bytes. Raises OSError if it cannot be opened."""
    parts: list[bytes] = []
    bad: list[int] = []
    tries = 0
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        size = os.fstat(fd).st_size
        at, step = 0, _CHUNK_BYTES
        while True:
            wanted = step - at % step
            try:
                part = os.pread(fd, wanted, at)
            except OSError as error:
                if not is_unreadable(error):
                    raise
                if step == _CHUNK_BYTES and tries < _MAX_FAILED_PAGE_READS:
                    step = _PAGE_BYTES
                    continue
                tries += 1
                bad.append(at)
                part = _FILLER * min(wanted, max(size - at, 0))
            if not part:
                break
            parts.append(part)
            at += len(part)
            if step == _PAGE_BYTES and (at % _CHUNK_BYTES == 0 or tries >= _MAX_FAILED_PAGE_READS):
                step = _CHUNK_BYTES
    finally:
        os.close(fd)
    return Content(b"".join(parts), tuple(bad))
