"""Examines the files of a storage directory without opening the store. All functions block and can raise OSError."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.disks.identity import Kind
from dsdbd.meta.state import INTERNAL_DATABASE
from dsdbd.storage.shard.roster import ROSTER_DIR
from dsdbd.storage.store import SET_ASIDE_DIR
from dsdbd.storage.wal.checkpoint import LOG_ID_FILE
from dsdbd.storage.wal.format import HEADER_BYTES, CorruptionReport, read_records
from dsdbd.storage.wal.log import log_files
from dsdbd.system.disk import durable_files

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


def has_points(kind: Kind, path: Path) -> bool:
    """Return True if a directory holds shards, WAL records or hints."""
    if kind is Kind.DATA:
        return any(_shards(path))
    logs = [path] if kind is Kind.WAL else [owner for owner in path.glob("*") if owner.name.isdecimal()]
    return any(file.stat().st_size > HEADER_BYTES for log in logs for _, file in log_files(log))


def is_whole_history(wal_dir: Path) -> bool:
    """Return True if a WAL holds records and still has its first file, so that no record exists only in a segment."""
    return has_points(Kind.WAL, wal_dir) and log_files(wal_dir)[0][0] == 1


def has_user_points(kind: Kind, path: Path) -> bool:
    """Return True if a directory may hold points other than the statistics that every node stores about itself."""
    if kind is Kind.DATA:
        return any(shard.parents[1].name != INTERNAL_DATABASE for shard in _shards(path))
    if kind is Kind.WAL:
        return any(_has_user_records(file) for _, file in log_files(path))
    return has_points(kind, path)


def set_statistics_aside(kind: Kind, path: Path, cluster_id: str) -> None:
    """Move another cluster's statistics out of a directory without user points, because its shard IDs would collide.

    The call can be repeated after a crash.
    """
    if not has_points(kind, path):
        return
    if kind is Kind.DATA:
        sources = [path / ROSTER_DIR, path / INTERNAL_DATABASE]
    else:
        sources = [path / LOG_ID_FILE, *(file for _, file in log_files(path))]
    destination = path / SET_ASIDE_DIR / f"cluster-{cluster_id}" / kind.value
    durable_files.make_dirs(destination)
    for source in sources:
        if source.exists():
            source.rename(destination / source.name)
            durable_files.fsync_dir(path)


def _shards(path: Path) -> Iterator[Path]:
    return (shard for shard in path.glob("*/*/*") if shard.name.isdecimal() and _may_have_files(shard))


def _may_have_files(shard: Path) -> bool:
    try:
        return any(shard.iterdir())
    except OSError:
        return True  # The store reports the shard as unreachable.


def _has_user_records(file: Path) -> bool:
    corruption = CorruptionReport()
    records = read_records(memoryview(file.read_bytes()), corruption, last_file=False)
    return any(record.key.database != INTERNAL_DATABASE for _, record in records) or bool(corruption.corrupt_at)
