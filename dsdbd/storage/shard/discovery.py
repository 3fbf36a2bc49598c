"""Finds the shards of a data directory at startup, including those that have disappeared or cannot be reached."""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import unquote

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.storage.path_names import escape_name
from dsdbd.storage.problems import CORRUPT_DIR
from dsdbd.storage.quarantine import MISSING_SHARD, WHOLE_SHARD
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.shard.directory import SHARD_INFO_FILE, ShardInfo
from dsdbd.storage.shard.roster import Roster
from dsdbd.storage.unreachable import (
    RECOVERED_FILES_DIR,
    Unreachable,
    UnreachableShards,
    cannot_open,
    check_missing_shard,
)
from dsdbd.system.disk import durable_files

_UNREADABLE = (OSError, msgspec.MsgspecError, UnicodeDecodeError)


def find_shards(
    data_dir: Path,
    directory_of: Callable[[ShardKey], Path],
    unreachable: UnreachableShards,
    delete: Callable[[Path], object] = durable_files.remove_tree,
) -> list[ShardKey]:
    """Return the key of every shard under ``data_dir``, and add what cannot be served to ``unreachable``.

    A shard that has disappeared becomes an empty shard with a gap. ``delete`` receives the directories of interrupted
    removals. Raises OSError.
    """
    roster, found = Roster(data_dir), dict[int, ShardKey]()
    listed = roster.entries()
    for directory in _shard_directories(data_dir, 2, unreachable, delete):
        try:
            if (key := _identify(directory, listed.get(int(directory.name)), directory_of)) is None:
                continue
            if key.shard_id in found or not _is_same(directory_of(key), directory):
                raise _ignored(directory, f"its metadata identifies it as shard {key.shard_id} of {key.database!r}")
        except Unreachable as error:
            unreachable.directories[directory] = error
            continue
        found[key.shard_id] = key
        if key.shard_id not in listed and _has_segments(directory):
            roster.add(key.shard_id, directory / SHARD_INFO_FILE)
    missing = {shard_id: entry for shard_id, entry in listed.items() if shard_id not in found}
    return [*found.values(), *_missing_shards(missing, directory_of, unreachable)]


def _shard_directories(
    parent: Path, depth: int, unreachable: UnreachableShards, delete: Callable[[Path], object]
) -> Iterator[Path]:
    """Yield the shard directories that have ``depth`` levels between them and ``parent``. Raises OSError."""
    for path in sorted(parent.iterdir()):
        is_leftover = not depth and path.name.endswith(durable_files.TEMPORARY_SUFFIX)
        if path.name.startswith(".") or path.name == RECOVERED_FILES_DIR:
            continue
        if is_leftover and path.is_dir():
            delete(path)
        elif depth or path.name.isdecimal():
            try:
                if stat.S_ISDIR(path.stat().st_mode):
                    yield from _shard_directories(path, depth - 1, unreachable, delete) if depth else [path]
            except OSError as error:
                if os.path.lexists(path) or not isinstance(error, FileNotFoundError):
                    unreachable.directories[path] = cannot_open(path, error)


def _missing_shards(
    entries: dict[int, Path], directory_of: Callable[[ShardKey], Path], unreachable: UnreachableShards
) -> list[ShardKey]:
    """Return the keys of the roster's ``entries``, and record the loss of the shards that cannot return."""
    keys = []
    for shard_id, entry in entries.items():
        if (key := _listed_key(entry)) is None:
            problem = f"is damaged, and shard {shard_id} was not found; if it is lost, remove this file and restart"
            known = (cause for path, cause in unreachable.directories.items() if path.name == entry.name)
            unreachable.causes[shard_id] = next(known, Unreachable(entry, problem))
            continue
        keys.append(key)
        try:
            if unreachable.cause(shard_id, directory_of(key)) is None:
                check_missing_shard(directory_of(key))
        except Unreachable as error:
            unreachable.directories[error.path] = error
    # Recording a loss creates directories, so it must wait until all shards have been examined.
    for key in keys:
        if unreachable.cause(key.shard_id, directory := directory_of(key)) is None:
            try:
                _record_loss(directory, entries[key.shard_id])
            except OSError as error:
                problem = f"has disappeared, and cannot be created: {error}; check the disk and restart the node"
                unreachable.causes[key.shard_id] = Unreachable(directory, problem)
    return keys


def _record_loss(directory: Path, entry: Path) -> None:
    marker = directory / WHOLE_SHARD / CORRUPT_DIR / MISSING_SHARD
    durable_files.make_dirs(marker.parent)
    durable_files.write_atomic(marker, b"")
    shutil.move(entry, directory / SHARD_INFO_FILE)
    durable_files.fsync_dir(directory)


def _identify(directory: Path, entry: Path | None, directory_of: Callable[[ShardKey], Path]) -> ShardKey | None:
    """Return the key of the shard in ``directory``, or None if it holds no shard. Raises Unreachable."""
    try:
        return _read_key(directory / SHARD_INFO_FILE)
    except PermissionError as error:
        raise cannot_open(directory / SHARD_INFO_FILE, error) from error
    except _UNREADABLE as error:
        # Empty directories are normal after a crash before the first segment was written.
        if isinstance(error, FileNotFoundError) and not _has_segments(directory):
            return None
        if entry is not None and (key := _rebuild_info(directory, entry, directory_of)):
            return key
        raise _ignored(directory, f"{directory / SHARD_INFO_FILE} is missing or damaged") from error


def _ignored(directory: Path, reason: str) -> Unreachable:
    advice = "move it out of the data directory, restart the node, and load its points with `dsdb import`"
    error = Unreachable(directory, f"is not used: {reason}; {advice}")
    error.report = f"ignoring shard directory {directory}: {reason}; {advice}"
    return error


def _rebuild_info(directory: Path, entry: Path, directory_of: Callable[[ShardKey], Path]) -> ShardKey | None:
    """Rebuild the shard.json of a shard in the roster from its entry or the directory names, if possible."""
    path, roster = directory / SHARD_INFO_FILE, Roster(directory.parents[2])
    database, policy, number = directory.parts[-3:]
    listed = _listed_key(entry)
    key = listed or ShardKey(unquote(database), unquote(policy), int(number))
    if listed is None and (escape_name(key.database), escape_name(key.policy)) != (database, policy):
        return None
    if not _is_same(directory_of(key), directory):
        return None  # The directory merely has the number of a shard.
    with contextlib.suppress(OSError):
        modified_ns = 0 if listed is None else entry.stat().st_mtime_ns
        durable_files.write_atomic(path, msgspec.json.encode(ShardInfo(1, key.database, key.policy, key.shard_id)))
        # A shard.json that is newer than the manifest would excuse missing files (see ``outdate_manifest``).
        os.utime(path, ns=(modified_ns, modified_ns))
        roster.remove(key.shard_id)
        roster.add(key.shard_id, path)
    return key


def _is_same(expected: Path, directory: Path) -> bool:
    """Compare two shard directories. Where case is ignored, the databases ``home`` and ``Home`` share a directory."""
    if str(expected).lower() != str(directory).lower():
        return False
    with contextlib.suppress(OSError):
        return expected == directory or expected.samefile(directory)
    return False


def _has_segments(directory: Path) -> bool:
    return any(directory.glob("*/*.parquet"))


def _listed_key(entry: Path) -> ShardKey | None:
    with contextlib.suppress(*_UNREADABLE):
        if (key := _read_key(entry)).shard_id == int(entry.name):
            return key
    return None


def _read_key(path: Path) -> ShardKey:
    info = decode_json(path.read_bytes(), ShardInfo)
    return ShardKey(info.database, info.policy, info.shard_id)
