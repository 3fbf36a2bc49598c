"""Detects InfluxDB 1.x directories, and finds the shards in a data directory.

A data directory contains paths such as ``meta/meta.db``, ``data/home/autogen/7/`` and ``wal/home/autogen/7/``.
"""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from dsdb_cli.importing.influxdb_files.backups import find_backups
from dsdb_cli.importing.influxdb_files.metadata import load_metadata
from dsdb_cli.importing.influxdb_files.missing_shards import MOUNT_ADVICE, missing_directories, shard_list
from dsdb_cli.importing.influxdb_files.shard_files import InfluxdbFiles, Remark, ShardFiles
from dsdb_cli.importing.source import InputProblem, Note

_PARTS = ("data", "wal")
_METADATA = "meta/meta.db"
_SERIES_DIRECTORY = "_series"
_LOST_AND_FOUND = "lost+found"
_BUCKET_ID = re.compile(r"[0-9a-f]{16}")
_WITHOUT_BOLT = (
    "without InfluxDB 2's influxd.bolt, databases are named after bucket IDs and have infinite retention. To keep "
    "names and retention periods, import a directory that contains both influxd.bolt and engine"
)


def find_files(path: Path) -> InfluxdbFiles | None:
    """Return the InfluxDB 1.x files in a directory, or None if there are none.

    Raises SourceError or OSError if the directory cannot be read.
    """
    return find_backups(path) or _data_directory(path)


def enclosing_directory(path: Path) -> Path | None:
    """Return the InfluxDB data or backup directory that contains ``path``, or None. Raises SourceError, OSError."""
    path = path.absolute()
    for part in (path, *path.parents):
        if part.name in _PARTS and _data_directory(part.parent):
            return part.parent
    return path.parent if path.is_file() and find_backups(path.parent) else None


def _data_directory(path: Path) -> InfluxdbFiles | None:
    """Return the files of a data directory, given either its root (``/var/lib/influxdb``) or its ``data`` directory."""
    is_root = (path / "data").is_dir() or (path / _METADATA).exists()
    root = path if is_root else path.parent if path.name == "data" else None
    if root is None:
        return None
    shards, remarks = shards_below(root, "the wal-dir that is set in influxdb.conf")
    metadata = load_metadata(root / _METADATA if (root / _METADATA).exists() else None, path)
    if not shards and (isinstance(metadata, InputProblem) or not metadata.shard_places):
        return None
    if isinstance(metadata, InputProblem):
        if all(_BUCKET_ID.fullmatch(shard.database) for shard in shards):
            metadata = InputProblem(str(path), _WITHOUT_BOLT)
        return InfluxdbFiles(None, shards, (Remark(metadata), *remarks))
    remarks += missing_directories(root, metadata, shards, lambda *names: root.joinpath("data", *names))
    return InfluxdbFiles(metadata, shards, tuple(remarks))


def shards_below(root: Path, wal_location: str) -> tuple[tuple[ShardFiles, ...], list[Remark]]:
    """Return the shards in ``data`` and ``wal``. ``wal_location`` tells the user where to find a missing ``wal``."""
    found: dict[tuple[str, str, int], list[Path]] = {}
    remarks: list[Remark] = []
    for entry in (entry for part in _PARTS for entry in _entries(root / part, (), remarks)):
        place = entry.parent.parent.name, entry.parent.name
        if not entry.name.isdecimal():
            remarks.append(Remark(Note(f"Skipped because it is not a shard: {entry}"), *place))
        elif entry.is_dir():
            files = [file for file in _children(entry, place, remarks) if not file.is_dir()]
            found.setdefault((*place, int(entry.name)), []).extend(files)
        elif entry.exists():
            remarks.append(Remark(InputProblem(str(entry), "the shard is not a directory of TSM files"), *place))
        else:
            remarks.append(Remark(_dangling(entry), *place))
    shards = tuple(ShardFiles(*target, tuple(paths)) for target, paths in sorted(found.items()))
    if not os.path.lexists(root / "wal") or (root / "wal").is_file():
        cause = f"the directory is missing, so the newest points are missing too. Create a link to {wal_location}"
        remarks.append(Remark(InputProblem(str(root / "wal"), cause)))
    remarks += _incomplete_shards(root, shards)
    return shards, remarks


def _entries(directory: Path, place: tuple[str, ...], remarks: list[Remark]) -> Iterator[Path]:
    """Yield the entries of the retention policies' directories. ``place`` has the names below ``data`` or ``wal``."""
    if not os.path.isdir(directory):  # noqa: PTH112 - Path.is_dir raises PermissionError
        if os.path.islink(directory) and not os.access(directory, os.F_OK):  # noqa: PTH114
            remarks.append(Remark(_dangling(directory), *place))
    elif len(place) == 2:
        yield from _children(directory, place, remarks)
    else:
        for child in _children(directory, place, remarks):
            if not place or child.name != _SERIES_DIRECTORY:
                yield from _entries(child, (*place, child.name), remarks)


def _children(directory: Path, place: tuple[str, ...], remarks: list[Remark]) -> list[Path]:
    try:
        children = sorted(child for child in directory.iterdir() if child.name != _LOST_AND_FOUND)
        for child in children[:1]:
            child.lstat()  # A directory can be listed without the permission to enter it.
    except OSError as error:
        if not place:
            raise
        remarks.append(Remark(InputProblem(str(directory), f"it cannot be read: {error.strerror or error}"), *place))
        return []
    return children


def _dangling(link: Path) -> InputProblem:
    return InputProblem(str(link), f"it is a link to {link.readlink()}, which cannot be reached. {MOUNT_ADVICE}")


def _incomplete_shards(root: Path, shards: Sequence[ShardFiles]) -> Iterator[Remark]:
    """Report the shards that lack one of the two directories, both of which InfluxDB creates when it opens a shard.

    Some tools do not copy empty directories, so a shard with TSM files may have lost an empty WAL directory. That does
    not explain an empty parent directory, which is what a disk that is not mounted leaves.
    """
    found: dict[tuple[str, str, str, bool], list[int]] = {}
    for shard, part in itertools.product(shards, _PARTS):
        own = root.joinpath(part, shard.database, shard.policy, str(shard.number))
        nearest = next(one for one in (own, *own.parents) if os.path.lexists(one))
        is_unreachable = not os.access(nearest, os.R_OK | os.X_OK)
        if nearest == own or (nearest == root and part == "wal") or (is_unreachable and nearest != root / part):
            continue  # The directory is there, or has been reported.
        is_empty = nearest.is_dir() and all(child.name == _LOST_AND_FOUND for child in nearest.iterdir())
        has_tsm = any(path.suffix == ".tsm" for path in shard.paths)
        is_lost = part == "data" or is_empty or is_unreachable or not has_tsm
        found.setdefault((shard.database, shard.policy, part, is_lost), []).append(shard.number)
    for (database, policy, part, is_lost), numbers in found.items():
        where = str(root / part / database / policy)
        text = f"there is no directory for {shard_list(numbers)}, so any points in it are missing. {MOUNT_ADVICE}"
        warning = Note(f"warning: {where} has no directory for {shard_list(numbers)}. It was probably empty.")
        yield Remark(InputProblem(where, text) if is_lost else warning, database, policy)
