"""Creates the output file or directory of an export.

The output is written under a temporary name and renamed on completion. An existing file is overwritten only if the user
requests it.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from dsdb_cli.errors import ShellError

STANDARD_OUTPUT = "-"


def is_stream(target: str) -> bool:
    """Return whether the target is standard output, a pipe or a device, whose output cannot be taken back."""
    path = Path(target).expanduser()
    return target == STANDARD_OUTPUT or (path.exists() and not path.is_file() and not path.is_dir())


@contextlib.contextmanager
def new_file(target: str, *, overwrite: bool) -> Iterator[BinaryIO]:
    """Yield a temporary file that is renamed to ``target`` on success and removed on error.

    Standard output (``-``), pipes and devices are written directly.
    """
    path = Path(target).expanduser()
    if target == STANDARD_OUTPUT:
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return
    if is_stream(target):
        with path.open("wb") as stream:
            yield stream
        return
    if path.is_dir():
        raise ShellError(f"{target} is a directory: specify a file name.")
    if path.exists() and not overwrite:
        raise ShellError(f"{target} exists: choose another name, or use -overwrite to replace it.")
    unfinished = _unfinished(path)
    try:
        with unfinished.open("wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        unfinished.replace(path)
    except BaseException:
        unfinished.unlink(missing_ok=True)
        raise


@contextlib.contextmanager
def new_directory(target: str) -> Iterator[Path]:
    """Yield a temporary directory that is renamed to ``target`` on success and removed on error.

    If ``target`` already exists, it must be an empty directory.
    """
    if target == STANDARD_OUTPUT:
        raise ShellError("Cannot write multiple files to standard output: specify a directory, or use -format lines.")
    path = Path(target).expanduser()
    if path.exists() and not path.is_dir():
        raise ShellError(f"{target} is a file, but this format writes a directory: choose another name.")
    if path.exists() and any(path.iterdir()):
        raise ShellError(f"{target} is not empty: choose a new name, because an export never replaces a directory.")
    unfinished = _unfinished(path)
    try:
        unfinished.mkdir()
        yield unfinished
        unfinished.replace(path)
    except BaseException:
        shutil.rmtree(unfinished, ignore_errors=True)
        raise


def _unfinished(path: Path) -> Path:
    """Return a temporary path next to ``path``, on the same file system, and create its parent directory."""
    path.parent.mkdir(parents=True, exist_ok=True)
    return path.with_name(f".{path.name}.{os.getpid()}.unfinished")
