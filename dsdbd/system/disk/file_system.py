"""Finds out which features a file system lacks, by trying them. Shares and USB disks often lack several."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

from dsdbd.system.disk.free_space import FULL_ERRNOS, existing_parent

_OTHER_CAUSES = {errno.EIO, errno.EROFS, errno.ENOENT, *FULL_ERRNOS}
"""The errors that say nothing about the features of a file system."""
_TIME_S = 1_000_000_000


class Feature(NamedTuple):
    """A feature of file systems. ``effect`` says what its absence means, and ``test`` tries it on a new file."""

    name: str
    is_required: bool
    effect: str
    test: Callable[[Path], bool]


def _syncs(path: Path) -> bool:
    descriptor = os.open(path, os.O_RDONLY if path.is_dir() else os.O_WRONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    return True


def _replaces(path: Path) -> bool:
    path.with_name("new").write_bytes(b"new")
    path.with_name("new").rename(path)
    return path.read_bytes() == b"new"


def _locks(path: Path) -> bool:
    with path.open("r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    return True


def _sets_times(path: Path) -> bool:
    os.utime(path, (_TIME_S, _TIME_S))
    return abs(path.stat().st_mtime - _TIME_S) <= 2


def _links(path: Path) -> bool:
    path.with_name("link").symlink_to(path.name)
    return True


MODES = Feature(
    "file modes",
    False,
    "every user of this host can read the data and the cluster secret, unless you mount it with "
    "file_mode=0600,dir_mode=0700 (SMB) or umask=077 (exFAT, NTFS)",
    lambda path: not path.stat().st_mode & 0o007,
)
_FEATURES = (
    MODES,
    Feature("fsync", True, "writes cannot be made durable", _syncs),
    Feature("file locks", True, "two nodes could use the same files (on NFS, start rpc.statd or use NFSv4)", _locks),
    Feature(
        "settable file times",
        True,
        "deletes and compactions fail (on SMB, exFAT and NTFS, set uid= to the node's account)",
        _sets_times,
    ),
    Feature("renaming over a file", True, "files cannot be replaced safely", _replaces),
    Feature("fsync of directories", False, "a power failure can lose new files", lambda path: _syncs(path.parent)),
    Feature("symbolic links", False, "`processes` must be 1 (on SMB, mount it with mfsymlinks)", _links),
)


def lacking(directory: Path, features: Iterable[Feature] = _FEATURES) -> list[Feature]:
    """Return the features that a directory's file system lacks, or none if the directory is not writable."""
    found: list[Feature] = []
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        scratch = Path(tempfile.mkdtemp(prefix=".check-", dir=existing_parent(directory)))
        stack.callback(shutil.rmtree, scratch, ignore_errors=True)
        (path := scratch / "file").touch(0o600)
        found = [feature for feature in features if not _has(feature, path)]
    return found


def _has(feature: Feature, path: Path) -> bool:
    try:
        return feature.test(path)
    except OSError as error:
        return error.errno in _OTHER_CAUSES


def check_file_systems(directories: Iterable[Path]) -> dict[str, bool]:
    """Check each file system once. Return a message for each missing feature, with whether a node requires it."""
    by_device: dict[int, list[Path]] = {}
    for directory in directories:
        with contextlib.suppress(OSError):
            by_device.setdefault(existing_parent(directory).stat().st_dev, []).append(directory)
    return {
        f"the file system of {', '.join(map(str, paths))} lacks {feature.name}: {feature.effect}": feature.is_required
        for paths in by_device.values()
        for feature in lacking(paths[0])
    }
