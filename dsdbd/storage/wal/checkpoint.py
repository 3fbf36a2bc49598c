"""WAL checkpoints, which record how far each shard has been flushed so that replay can skip those records.

A checkpoint is a small file in the shard's directory. It holds a WAL position before which all of the shard's records
are flushed or deleted. It also holds the WAL's ID, which is stored next to the WAL files, so the checkpoint is invalid
for a different WAL or after records have moved. Checkpoints are only an optimization: without one, every record is
replayed and deduplicated against the segments.
"""

from __future__ import annotations

import contextlib
import uuid
from collections.abc import Collection
from pathlib import Path

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.storage.wal.log import Position
from dsdbd.system.disk import durable_files

CHECKPOINT_FILE = "log-mark.json"
LOG_ID_FILE = "log.id"
_FORMAT = 1
_ID_CHARS = 32


class _Checkpoint(msgspec.Struct):
    """The JSON structure of a checkpoint file."""

    format: int
    log: str
    file: int
    offset: int


def store_checkpoint(directory: Path, log_id: str, position: Position) -> None:
    """Record that all of a shard's WAL records before ``position`` are in durable files. Raises OSError.

    The checkpoint is not synced. After a power failure it may be stale or missing, which only makes replay slower.
    """
    path = directory / CHECKPOINT_FILE
    temporary = path.with_name(path.name + durable_files.TEMPORARY_SUFFIX)
    temporary.write_bytes(msgspec.json.encode(_Checkpoint(_FORMAT, log_id, *position)))
    temporary.replace(path)


def load_checkpoint(directory: Path, log_id: str) -> Position | None:
    """Return the WAL position from which the shard must be replayed, or None if it has no valid checkpoint."""
    try:
        found = decode_json((directory / CHECKPOINT_FILE).read_bytes(), _Checkpoint)
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError):
        return None
    return (found.file, found.offset) if (found.format, found.log) == (_FORMAT, log_id) else None


def remove_checkpoint(directory: Path) -> None:
    """Durably remove a shard's checkpoint, which is necessary when flushed rows are lost. Raises OSError."""
    path = directory / CHECKPOINT_FILE
    if path.exists():
        path.unlink()
        durable_files.fsync_dir(directory)


def renew_log_id(wal_dir: Path) -> str:
    """Assign and return a new WAL ID, which invalidates all checkpoints. Raises OSError."""
    log_id = uuid.uuid4().hex
    durable_files.write_atomic(wal_dir / LOG_ID_FILE, log_id.encode())
    return log_id


def open_checkpoints(wal_dir: Path, newest: int, shards: Collection[Path]) -> str:
    """Return the ID of the WAL, assigning a new ID if it has no valid one. Raises OSError.

    ``newest`` is the number of the newest WAL file, and ``shards`` lists the shard directories. A checkpoint beyond the
    newest file refers to files that no longer exist. Their numbers will be reused, so the ID is renewed to invalidate
    all checkpoints.
    """
    log_id = ""
    with contextlib.suppress(FileNotFoundError):
        log_id = (wal_dir / LOG_ID_FILE).read_bytes().decode("ascii", "replace")
    if len(log_id) != _ID_CHARS:
        return renew_log_id(wal_dir)
    positions = [position for directory in shards if (position := load_checkpoint(directory, log_id)) is not None]
    return renew_log_id(wal_dir) if any(number > newest for number, _ in positions) else log_id
