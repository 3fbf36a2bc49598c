"""Crash-safe file operations: atomic replacement, durable directory creation and removal of directory trees.

A crash at any point leaves either the old file or the new file, never a mixture of the two.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

TEMPORARY_SUFFIX = ".tmp"


def fsync_dir(path: Path) -> None:
    """Make renames, creations and deletions inside ``path`` durable, if its file system can do that."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):
            raise
    finally:
        os.close(fd)


@contextlib.contextmanager
def replacing(path: Path, *, mode: int = 0o640) -> Iterator[Path]:
    """Yield an empty temporary file that atomically and durably replaces ``path`` at the end of the block.

    A crash before the rename leaves the old file and a ``.tmp`` file, which the next call overwrites. Raises OSError;
    after any exception, the temporary file is removed if possible.
    """
    temporary = path.with_name(path.name + TEMPORARY_SUFFIX)
    try:
        os.close(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode))
        yield temporary
        # fsync on a new descriptor also flushes the data that was written through other descriptors of the file.
        fd = os.open(temporary, os.O_WRONLY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)
        # The rename is atomic, and the directory fsync that follows makes it durable across a power failure.
        temporary.rename(path)
    except BaseException as error:
        with contextlib.suppress(OSError):
            temporary.unlink()
        if isinstance(error, OSError) and error.errno and error.filename is None:
            error.filename = str(path)  # errors from write and fsync do not include the file name
        raise
    fsync_dir(path.parent)


def write_atomic(path: Path, chunks: bytes | Iterable[bytes], *, mode: int = 0o640) -> None:
    """Atomically and durably replace the contents of ``path`` with ``chunks``.

    A crash before the rename leaves the old file and a ``.tmp`` file, which the next call overwrites. Raises OSError;
    the temporary file is then removed if possible.
    """
    with replacing(path, mode=mode) as temporary, temporary.open("wb") as file:
        for chunk in (chunks,) if isinstance(chunks, bytes) else chunks:
            file.write(chunk)


def make_dirs(path: Path, *, mode: int = 0o750) -> None:
    """Create ``path`` and any missing parents. Each new directory entry is durable on return."""
    missing: list[Path] = []
    current = path
    while not current.exists():
        missing.append(current)
        current = current.parent
    for directory in reversed(missing):
        directory.mkdir(mode=mode, exist_ok=True)
        fsync_dir(directory.parent)


def remove_tree(path: Path) -> None:
    """Delete a directory tree; the removal of ``path`` itself is durable on return.

    The tree is first renamed to a ``.tmp`` name, so that a crash never leaves an incomplete directory under ``path``.
    """
    import shutil

    if not path.exists():
        return
    doomed = path.with_name(path.name + TEMPORARY_SUFFIX)
    if doomed.exists():
        shutil.rmtree(doomed)
    path.rename(doomed)
    fsync_dir(path.parent)
    shutil.rmtree(doomed)
