"""Reads the metadata of a stopped node from disk, and manages the metadata cache of a non-voter."""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.errors import CorruptData
from dsdbd.meta.apply.command import apply
from dsdbd.meta.raft.log.offline import read_stored
from dsdbd.meta.state import MetaState, decode_state, encode_state
from dsdbd.system.disk.durable_files import write_atomic

if TYPE_CHECKING:
    from pathlib import Path

CACHE_NAME = "metadata.cache"
"""The file in which a non-voter caches the metadata: a CRC-32 followed by the encoded state."""


class StoredMetadata(NamedTuple):
    """The metadata read from disk, with the voters' addresses (empty on a non-voter) and the last log index."""

    state: MetaState
    voters: frozenset[str]
    last_index: int = 0


def read_metadata(meta_dir: Path) -> StoredMetadata:
    """Return the latest metadata in a directory, or an empty state if there is none.

    A non-voter that accepts a vote starts an empty Raft log, so its cache is newer until the log has caught up.
    Raises CorruptData or OSError.
    """
    stored, cached = read_stored(meta_dir / "raft"), read_cache(meta_dir / CACHE_NAME)
    if stored is None:
        return StoredMetadata(cached or MetaState(), frozenset())
    state = MetaState() if stored.snapshot is None else decode_state(stored.snapshot)
    for index, command in stored.commands:
        state, _ = apply(state, index, command)
    if cached is not None and cached.index > state.index:
        state = cached
    return StoredMetadata(state, stored.voters, stored.last_index)


def read_cache(path: Path) -> MetaState | None:
    """Return a non-voter's cached metadata, or None if the cache is missing or corrupt."""
    try:
        raw = path.read_bytes()
        return decode_state(raw[4:]) if zlib.crc32(raw[4:]) == int.from_bytes(raw[:4], "little") else None
    except (OSError, CorruptData):
        return None


def write_cache(path: Path, state: MetaState) -> None:
    """Atomically replace a non-voter's cached metadata. Raises OSError."""
    blob = encode_state(state)
    write_atomic(path, zlib.crc32(blob).to_bytes(4, "little") + blob, mode=0o600)
