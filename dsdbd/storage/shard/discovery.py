"""Finds the shards of a data directory at startup, including those whose directories have disappeared."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Container, Iterator
from pathlib import Path
from urllib.parse import unquote

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.storage.bad_sectors import is_unreadable
from dsdbd.storage.path_names import escape_name
from dsdbd.storage.problems import CORRUPT_DIR, FileProblem
from dsdbd.storage.quarantine import MISSING_SHARD, WHOLE_SHARD
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.shard.directory import SHARD_INFO_FILE, ShardInfo
from dsdbd.storage.shard.roster import Roster
from dsdbd.system.disk import durable_files

_UNREADABLE = (OSError, msgspec.MsgspecError, UnicodeDecodeError)


def find_shards(
    data_dir: Path, directory_of: Callable[[ShardKey], Path], report: Callable[[str], None]
) -> Iterator[tuple[ShardKey, Path]]:
    """Yield the key and directory of every shard under ``data_dir``. Raises OSError.

    A shard that has disappeared becomes an empty shard with a gap. ``report`` is called with a message for each shard
    that cannot be served.
    """
    roster = Roster(data_dir)
    missing = roster.entries()
    for key, directory in _existing_shards(data_dir, directory_of, report, set(missing)):
        if missing.pop(key.shard_id, None) is None and any(directory.glob("*/*.parquet")):
            roster.add(key.shard_id, directory / SHARD_INFO_FILE)
        yield key, directory
    for shard_id, entry in missing.items():
        try:
            key = _read_key(entry)
            directory = directory_of(key)
            if key.shard_id == shard_id and not any(directory.glob("*/*.parquet")):
                _record_loss(directory, entry)
                yield key, directory
        except (msgspec.MsgspecError, UnicodeDecodeError):
            continue  # The entry shares its contents with a damaged shard.json, which has been reported.
        except OSError as error:
            message = f"the directory of shard {shard_id} has disappeared, and cannot be created: {error}"
            report(FileProblem(f"{message}; check the disk and restart the node", entry))


def _record_loss(directory: Path, entry: Path) -> None:
    marker = directory / WHOLE_SHARD / CORRUPT_DIR / MISSING_SHARD
    durable_files.make_dirs(marker.parent)
    durable_files.write_atomic(marker, b"")
    entry.rename(directory / SHARD_INFO_FILE)
    durable_files.fsync_dir(directory)


def _existing_shards(
    data_dir: Path, directory_of: Callable[[ShardKey], Path], report: Callable[[str], None], listed: Container[int]
) -> Iterator[tuple[ShardKey, Path]]:
    seen: set[int] = set()
    for directory in sorted(path for path in data_dir.glob("*/*/*") if path.is_dir()):
        if directory.name.endswith(durable_files.TEMPORARY_SUFFIX):
            # A crash interrupted the removal of this directory.
            durable_files.remove_tree(directory)
        elif directory.name.isdecimal():
            key = _read_or_rebuild(directory) if int(directory.name) in listed else None
            key = key or _read_info(directory, report)
            if key is None:
                continue
            if key.shard_id in seen or directory_of(key) != directory:
                message = (
                    f"ignoring shard directory {directory}: its metadata identifies it as shard {key.shard_id} of "
                    f"{key.database!r}"
                )
                report(FileProblem(message, directory))
                continue
            seen.add(key.shard_id)
            yield key, directory


def _read_or_rebuild(directory: Path) -> ShardKey | None:
    """Return the key of a shard in the roster, rebuilding a lost shard.json from the directory names if possible."""
    path = directory / SHARD_INFO_FILE
    with contextlib.suppress(*_UNREADABLE):
        return _read_key(path)
    database, policy, number = directory.parts[-3:]
    key, roster = ShardKey(unquote(database), unquote(policy), int(number)), Roster(directory.parents[2])
    is_reversible = (escape_name(key.database), escape_name(key.policy)) == (database, policy)
    if not is_reversible or not any(directory.glob("*/*.parquet")):
        return None
    modified_ns = 0
    with contextlib.suppress(*_UNREADABLE):
        if _read_key(entry := roster.entries()[key.shard_id]) != key:
            return None  # The directory merely has the number of a shard.
        modified_ns = entry.stat().st_mtime_ns
    with contextlib.suppress(OSError):
        durable_files.write_atomic(path, msgspec.json.encode(ShardInfo(1, key.database, key.policy, key.shard_id)))
        # A shard.json that is newer than the manifest would excuse missing files (see ``outdate_manifest``).
        os.utime(path, ns=(modified_ns, modified_ns))
        roster.remove(key.shard_id)
        roster.add(key.shard_id, path)
    return key


def _read_info(directory: Path, report: Callable[[str], None]) -> ShardKey | None:
    path = directory / SHARD_INFO_FILE
    try:
        return _read_key(path)
    except FileNotFoundError:
        # Empty directories are normal after a crash before the first segment was written.
        if any(directory.rglob("*.parquet")):
            message = f"shard directory {directory} is missing {SHARD_INFO_FILE}; its points are not served"
            report(FileProblem(message, directory))
        return None
    except (msgspec.MsgspecError, UnicodeDecodeError, OSError) as error:
        if isinstance(error, OSError) and not is_unreadable(error):
            raise
        report(FileProblem(f"{path} cannot be read: {error}; the points in {directory} are not served", directory))
        return None


def _read_key(path: Path) -> ShardKey:
    info = decode_json(path.read_bytes(), ShardInfo)
    return ShardKey(info.database, info.policy, info.shard_id)
