"""Recognizes shards whose files may be intact but cannot be reached, such as those on a disk that is not mounted.

Unlike a loss (``quarantine``), this is never recorded on disk: whatever is written in place of a missing disk is hidden
when the disk returns. Every access to such a shard fails instead, and its WAL records are kept.
"""

from __future__ import annotations

import os
from pathlib import Path

LOST_MARK = "disk-lost"
"""The name of a file with which the operator declares that the contents of an empty directory will not return."""
RECOVERED_FILES_DIR = "lost+found"
_SHARD_INFO_FILE = "shard.json"


class Unreachable(OSError):
    """The files below ``path`` cannot be reached."""

    def __init__(self, path: Path, problem: str) -> None:
        super().__init__(f"{path} {problem}")
        self.strerror = str(self)
        self.path = path
        self.problem = problem
        self.report = f"shards cannot be read or written: {self}"


class UnreachableShards:
    """The shards of a store that stay unavailable until the next startup.

    Attributes:
        causes: The reason why each shard is unreachable, by shard ID.
        directories: The reason why no shard below a directory can be used, even one that is not known to exist.
        wal_files: The numbers of the WAL files with records that could not be replayed.
    """

    def __init__(self) -> None:
        self.causes: dict[int, Unreachable] = {}
        self.directories: dict[Path, Unreachable] = {}
        self.wal_files: set[int] = set()

    @property
    def exist(self) -> bool:
        """Whether any shard may be unreachable."""
        return bool(self.causes or self.directories)

    def cause(self, shard_id: int, directory: Path) -> Unreachable | None:
        """Return the reason why a shard is unreachable, or None. Does not access the disk."""
        if (found := self.causes.get(shard_id)) or not self.directories:
            return found
        return next(filter(None, map(self.directories.get, _levels(directory))), None)


def cannot_open(path: Path, error: OSError) -> Unreachable:
    """Return the error for a directory or link that failed to open."""
    if isinstance(error, FileNotFoundError) and os.path.islink(path):  # noqa: PTH114 - never raises
        return Unreachable(
            path,
            f"is a link to {path.readlink()}, which does not exist; mount its disk and restart the node. If the disk "
            "is lost, remove the link and restart the node",
        )
    return Unreachable(path, f"cannot be read: {error.strerror}; check its permissions and disk, and restart the node")


def subdirectories(directory: Path) -> list[str]:
    """Return the sorted subdirectories of a shard, which need not exist. Raises Unreachable for a broken link."""
    try:
        with os.scandir(directory) as listing:
            entries = list(listing)
    except (FileNotFoundError, NotADirectoryError):
        return []
    for entry in entries:
        if entry.is_symlink():
            try:
                entry.stat()
            except OSError as error:
                raise cannot_open(Path(entry.path), error) from error
    return sorted(entry.name for entry in entries if entry.is_dir() and entry.name != RECOVERED_FILES_DIR)


def check_missing_shard(directory: Path) -> None:
    """Raise Unreachable unless a shard that is not in its ``directory`` has certainly been removed.

    A store removes empty directories, so a remaining one may be a mount point.
    """
    for depth, path in enumerate(_levels(directory)):
        try:
            names = os.listdir(path)  # noqa: PTH208
        except OSError as error:
            if isinstance(error, FileNotFoundError) and not path.is_symlink():
                continue
            raise cannot_open(path, error) from error
        if depth:
            has_contents = any(one.name.isdecimal() for one in path.glob("/".join("*" * depth)))
        else:
            has_contents = _SHARD_INFO_FILE in names or bool(subdirectories(path))
        if not has_contents and LOST_MARK not in names:
            raise _empty(path)
        return


def check_missing_segment(path: Path, written_ns: int = 0) -> None:
    """Raise Unreachable if a segment that was written at ``written_ns`` may be missing because its disk is.

    That is so if its directory is empty, and is either a link or older than the file, which it thus never contained.
    """
    directory = path.parent
    try:
        is_empty = not set(os.listdir(directory)) - {RECOVERED_FILES_DIR}  # noqa: PTH208
    except OSError as error:
        if isinstance(error, FileNotFoundError) and not directory.is_symlink():
            return
        raise cannot_open(directory, error) from error
    if is_empty and (directory.is_symlink() or directory.stat().st_mtime_ns < written_ns):
        raise _empty(directory)


def _levels(shard: Path) -> tuple[Path, ...]:
    """Return the directories of a shard, its retention policy and its database."""
    return shard, shard.parent, shard.parent.parent


def _empty(path: Path) -> Unreachable:
    return Unreachable(
        path,
        "is unexpectedly empty; mount its disk and restart the node. If its files are lost, create the file "
        f"{path / LOST_MARK} and restart the node",
    )
