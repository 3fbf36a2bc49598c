"""Recognizes the directories of a DSDB node by their file names. ``dsdb_tools.offline`` reads them."""

from __future__ import annotations

import contextlib
import os
import shlex
from pathlib import Path

from dsdb_cli.errors import ShellError

SET_ASIDE = ".set-aside"
_MARK_FILE = "node-disk.json"
_SHARD_FILE = "shard.json"
_WAL_MAGIC = b"DSDBWAL"
SHARD_DEPTH = 3
"""Shards are in ``<data directory>/<database>/<retention policy>/<shard ID>``."""


def absolute_path(location: str) -> Path:
    """Resolve symlinks in a path, unless the path is a symlinked data directory next to its WAL directory."""
    path = Path(location).expanduser()
    is_linked = path.name == "data" and is_directory(path.with_name("wal"))
    return path.parent.resolve() / path.name if is_linked else Path(os.path.realpath(path))


def is_node_directory(path: Path) -> bool:
    """Return True if a path is a node's data or WAL directory, is inside a data directory, or is a parent of one."""
    return any(is_wal_directory(one) or shard_depth(one) is not None for one in (path, *_candidates(path)))


def reject_unreadable(location: str) -> None:
    """Raise ShellError if the current user cannot read the directory, for example because the service owns it."""
    path = Path(location).expanduser()
    try:
        for directory in (path, path / "data"):
            os.scandir(directory).close()
    except PermissionError as error:
        raise ShellError(
            f"Cannot read {error.filename}: {error.strerror}. Run: sudo dsdb import {shlex.quote(location)}"
        ) from error
    except (OSError, ValueError):
        return


def _candidates(path: Path) -> list[Path]:
    children = subdirectories(path)
    return [*(child for child in children if _is_file(child / _MARK_FILE)), *data_directories_below(path)]


def data_directories_below(path: Path) -> list[Path]:
    """Return the data directories under a directory that contains one or more nodes or shards that were set aside."""
    children = subdirectories(path)
    own = [child for child in children if _is_data_directory(child)]
    if own:
        # If a node's data directory was replaced, the old directory may still be next to it under another name.
        return [child for child in own if child.name == "data"] or own
    return [child / "data" for child in children if _is_data_directory(child / "data")]


def data_directory_next_to(path: Path) -> Path | None:
    """Return the data directory of a node if ``path`` is its ``meta`` or ``hh`` directory, otherwise None."""
    path = path.absolute()
    data = path.parent / "data"
    return data if path.name in ("meta", "hh") and _is_data_directory(data) else None


def _is_data_directory(path: Path) -> bool:
    return shard_depth(path) == SHARD_DEPTH


def shard_depth(path: Path) -> int | None:
    """Return the depth of the shards below a directory (0 for a shard, 3 for a data directory), or None."""
    with contextlib.suppress(OSError):
        if b'"directory":"data"' in (path / _MARK_FILE).read_bytes():
            return SHARD_DEPTH
    level = [path]
    for depth in range(SHARD_DEPTH + 1):
        if any(_is_file(one / _SHARD_FILE) for one in level):
            return depth
        level = [child for one in level for child in subdirectories(one)] if depth < SHARD_DEPTH else []
    # The first release wrote no shard.json files, and all of a node's points may still be in the WAL.
    is_unflushed = path.name == "data" and is_directory(path) and is_wal_directory(path.with_name("wal"))
    return SHARD_DEPTH if is_unflushed else None


def is_wal_directory(path: Path) -> bool:
    """Return True if a directory contains DSDB WAL files."""
    with contextlib.suppress(OSError):
        for file in path.glob("*.wal"):
            with file.open("rb") as content:
                if content.read(len(_WAL_MAGIC)) == _WAL_MAGIC:
                    return True
    return False


def subdirectories(path: Path) -> list[Path]:
    """Return the sorted, non-hidden subdirectories, or an empty list if the directory cannot be read."""
    try:
        return sorted(child for child in path.iterdir() if not child.name.startswith(".") and is_directory(child))
    except OSError:
        return []


def is_directory(path: Path) -> bool:
    """Return whether a path is a directory. Unlike ``Path.is_dir``, return False if permission is denied."""
    return os.path.isdir(path)  # noqa: PTH112


def _is_file(path: Path) -> bool:
    return os.path.isfile(path)  # noqa: PTH113 - never raises
