"""Finds the shards and files that a data directory should have but lacks, from the records that the daemon keeps."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.errors import CorruptData
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage import ShardKey
from dsdbd.storage.manifest.contents import FileParts, Manifest, shard_fingerprint
from dsdbd.storage.manifest.description import describe_segment, describe_shared
from dsdbd.storage.manifest.listing import ListedFile, list_files
from dsdbd.storage.manifest.losses import unexplained_removals
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE, read_manifest
from dsdbd.storage.problems import CORRUPT_DIR
from dsdbd.storage.shard.directory import SHARD_INFO_FILE, TOMBSTONES_FILE, ShardInfo
from dsdbd.storage.shard.roster import Roster

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


def listed_shards(data: Path) -> Iterator[ShardKey]:
    """Yield the shards for which the daemon has created a directory. Releases before 0.4.0 do not list them."""
    for entry in Roster(data).entries().values():
        try:
            info = decode_json(entry.read_bytes(), ShardInfo)
        except (OSError, msgspec.MsgspecError, UnicodeDecodeError):
            continue
        yield ShardKey(info.database, info.policy, info.shard_id)


def is_empty_directory(path: Path) -> bool:
    """Return True for a directory that looks like a mount point without its disk, or like a new file system."""
    try:
        return all(child.name == "lost+found" for child in path.iterdir())
    except OSError:
        return False


def lost_segments(shard: Path) -> list[Path]:
    """Return the files in a shard's manifest whose absence no delete, compaction or quarantine explains."""
    old = read_manifest(shard / MANIFEST_FILE)
    if old is None or all(os.path.lexists(shard / file.path) for file in old.files):
        return []
    written_ns = _modified_ns(shard / MANIFEST_FILE)
    if _modified_ns(shard / SHARD_INFO_FILE) >= written_ns:
        return []
    known, cache = old.by_file(), SizedCache()
    files: dict[ListedFile, FileParts] = {}
    try:
        for file in list_files(shard, ()).files:
            path = shard / file.path
            files[file] = known.get(file) or (
                describe_shared(path, cache) if file.is_shared else describe_segment(path)
            )
    except (CorruptData, OSError):
        return []  # The shard is reported when its rows are read.
    paths = (shard / path for path in unexplained_removals(old, Manifest.of(files, b"")))
    return [path for path in paths if _modified_ns(path.with_name(CORRUPT_DIR)) < written_ns]


def has_lost_tombstones(shard: Path) -> bool:
    """Return True if a shard whose tombstone file cannot be found had such a file, which was not quarantined."""
    if (shard / TOMBSTONES_FILE).is_symlink():
        return True
    old = read_manifest(shard / MANIFEST_FILE)
    had_file = old is not None and shard_fingerprint(old.files, b"") != old.fingerprint
    return had_file and _modified_ns(shard / CORRUPT_DIR) < _modified_ns(shard / MANIFEST_FILE)


def _modified_ns(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0
