"""Crash recovery, which replays the WAL into memory when a store opens."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from dsdbd.errors import CorruptData, DSDBError
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import decode_keys, decode_lazily
from dsdbd.model.point_sets import count_rows
from dsdbd.storage.blocks.tombstone import Tombstone, decode_tombstones
from dsdbd.storage.index.known_keys import EncodedKeys, KnownKeys
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.unreachable import Unreachable, UnreachableShards
from dsdbd.storage.wal.checkpoint import renew_log_id
from dsdbd.storage.wal.format import Record, RecordKind
from dsdbd.storage.wal.log import Position, last_drops, log_files, replay

_MEMORY_CHECK_S = 0.05
"""Interval between memory checks during replay. Replay reads tens of megabytes in this time."""
_PROGRESS_S = 1.0
"""Interval between progress reports during replay."""
_BEFORE_ALL_RECORDS = (-1, -1)
"""A WAL position that sorts before every record."""
_PREFETCHED_RECORDS = 16
"""Maximum number of decoded records queued for insertion."""
_LARGE_RECORD_BYTES = 8 << 20
_MAX_KEYS_DECODED_EAGERLY = 64
"""The maximum number of series keys in a WAL record that replay looks up one by one.

For so few keys, this is faster than hashing the whole key list to find its cached series IDs.
"""


class _DecodedRecord(msgspec.Struct, frozen=True):
    """A WAL record decoded by the read-ahead thread. If decoding failed, ``content`` is the error."""

    position: Position
    key: ShardKey
    content: Batch | tuple[Tombstone, ...] | CorruptData
    size_bytes: int


class Replayed(NamedTuple):
    """The result of a WAL replay.

    Attributes:
        newest: The number of the newest WAL file, or 0 if there is none.
        rows: The number of rows inserted.
        skipped: The number of records skipped because they were already flushed to segments.
    """

    newest: int
    rows: int
    skipped: int


def replay_log(
    wal_dir: Path,
    shard_for: Callable[[ShardKey], Shard],
    *,
    unreachable: UnreachableShards,
    wait_for_memory: Callable[[], None],
    memory_bytes: int,
    report: Callable[[str], None],
    progress: Callable[[str], None],
) -> Replayed:
    """Replay the WAL, inserting the rows of its records into the shards' heads.

    Records before a shard's checkpoint are skipped, because they are already in segments. DROP records are located
    first: rows that precede a shard's last DROP must never be flushed, since the shard may already have newer segments.
    A second thread reads, verifies and decodes records ahead. Raises OSError if a file cannot be read at all.

    Args:
        unreachable: Receives the shards whose records must be left for the next startup.
        wait_for_memory: Called periodically; blocks until there is memory for more rows.
        memory_bytes: Determines the size of the read-ahead queue and of the series key cache.
        report: Called with a message for each problem found.
    """
    starts = _ReplayStarts(last_drops(wal_dir), shard_for, unreachable)
    start_offsets: dict[int, int] = {}
    total_bytes = 0
    for sequence, path in log_files(wal_dir):
        start_offsets[sequence] = total_bytes
        total_bytes += path.stat().st_size
    rows = 0
    known_keys = KnownKeys(memory_bytes // 2)
    reported_s = checked_s = time.monotonic()
    prefetched = min(max(memory_bytes // _LARGE_RECORD_BYTES, 1), _PREFETCHED_RECORDS)
    with _Prefetch(_decoded_records(wal_dir, starts, known_keys, report), prefetched) as records:
        for record in records:
            try:
                rows += _apply(record, shard_for, report)
            except Unreachable as error:
                unreachable.causes[record.key.shard_id] = error
                unreachable.wal_files.add(record.position[0])
            now_s = time.monotonic()
            if now_s - checked_s > _MEMORY_CHECK_S:
                checked_s = now_s
                wait_for_memory()
            if now_s - reported_s > _PROGRESS_S:
                reported_s = now_s
                done = (start_offsets[record.position[0]] + record.position[1]) / max(total_bytes, 1)
                progress(f"replaying the WAL, {done:.0%} done, {rows} rows")
    skipped = f"; skipped {starts.skipped} records that were already flushed" if starts.skipped else ""
    progress(f"WAL replayed, {rows} rows from {total_bytes >> 20} MB{skipped}")
    return Replayed(max(start_offsets, default=0), rows, starts.skipped)


class _ReplayStarts:
    """Tracks the WAL position at which replay starts for each shard. ``skipped`` counts already flushed records."""

    def __init__(
        self, last_drops: dict[int, Position], shard_for: Callable[[ShardKey], Shard], unreachable: UnreachableShards
    ) -> None:
        self._unreachable = unreachable
        self.skipped = 0
        self._last_drops = last_drops
        self._shard_for = shard_for
        self._checkpoints: dict[int, Position] = {}

    def needs_replay(self, position: Position, record: Record) -> bool:
        """Return True if the record at ``position`` must be replayed. Raises OSError if the shard is unreadable."""
        key = record.key
        if position <= self._last_drops.get(key.shard_id, _BEFORE_ALL_RECORDS):
            return False
        checkpoint = self._checkpoints.get(key.shard_id)
        if checkpoint is None:
            if record.kind is RecordKind.DELETE:
                return True  # A delete can be repeated, and must not load every shard of a long history.
            checkpoint = self._checkpoints[key.shard_id] = self._checkpoint_of(key)
        self.skipped += position < checkpoint
        return position >= checkpoint

    def _checkpoint_of(self, key: ShardKey) -> Position:
        try:
            shard = self._shard_for(key)
        except DSDBError:
            return _BEFORE_ALL_RECORDS
        try:
            return shard.checkpoint() or _BEFORE_ALL_RECORDS
        except Unreachable as error:
            self._unreachable.causes[key.shard_id] = error
            return _BEFORE_ALL_RECORDS


def _decoded_records(
    wal_dir: Path, starts: _ReplayStarts, known_keys: KnownKeys, report: Callable[[str], None]
) -> Iterator[_DecodedRecord]:
    for position, record in replay(wal_dir, report, lambda: renew_log_id(wal_dir)):
        if starts.needs_replay(position, record):
            yield _DecodedRecord(position, record.key, _decode(record, known_keys), len(record.payload))


def _decode(record: Record, known_keys: KnownKeys) -> Batch | tuple[Tombstone, ...] | CorruptData:
    def keys(measurement: str, encoded: bytes | memoryview, count: int) -> Sequence[bytes]:
        if count <= _MAX_KEYS_DECODED_EAGERLY:
            return decode_keys(encoded)
        # Copy the bytes, so that queued keys do not keep the whole WAL file in memory.
        encoded_keys = EncodedKeys(bytes(encoded), count, record.key.shard_id, measurement, known_keys)
        encoded_keys.parse_new()
        return encoded_keys

    try:
        if record.kind is not RecordKind.WRITE:
            return decode_tombstones(bytes(record.payload)) if record.kind is RecordKind.DELETE else ()
        return decode_lazily(record.payload, keys)
    except CorruptData as error:
        return error


def _apply(
    record: _DecodedRecord,
    shard_for: Callable[[ShardKey], Shard],
    report: Callable[[str], None],
) -> int:
    """Apply one WAL record, either rows or tombstones, to its shard and return the number of rows inserted."""
    content = record.content
    try:
        if isinstance(content, CorruptData):
            raise content
        shard = shard_for(record.key)
        shard.state.directory.check_available()
        if isinstance(content, tuple):
            shard.state.load_tombstones()
            # Most tombstones are already in the shard's file. Avoid rewriting it at startup, because the disk may be
            # full.
            new = [one for one in content if not shard.state.tombstones.of(one.measurement).hides(one)]
            if new:
                shard.delete(*new)
            shard.forget_deleted_series({tombstone.measurement for tombstone in content})
            return 0
        shard.open_for_writes(content)
        shard.check_types(content)
        sequence, at = record.position
        shard.insert(content, sequence, time.monotonic(), at + 1, wal_bytes=record.size_bytes)
    except DSDBError as error:
        report(f"skipped a record of shard {record.key.shard_id} in WAL file {record.position[0]}: {error.message}")
        return 0
    return count_rows(content.points)


class _Prefetch:
    """Runs an iterator a few records ahead in a background thread. Use as a context manager and iterate once."""

    def __init__(self, records: Iterator[_DecodedRecord], count: int) -> None:
        self._records = records
        self._ready: queue.Queue[_DecodedRecord | BaseException | None] = queue.Queue(count)
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="dsdb-replay", daemon=True)

    def _run(self) -> None:
        end: BaseException | None = None
        try:
            for record in self._records:
                self._ready.put(record)
                if self._stopped.is_set():
                    return
        except BaseException as error:  # re-raised in the consuming thread
            end = error
        self._ready.put(end)

    def __enter__(self) -> _Prefetch:
        self._thread.start()
        return self

    def __iter__(self) -> Iterator[_DecodedRecord]:
        while (record := self._ready.get()) is not None:
            if isinstance(record, BaseException):
                raise record
            yield record

    def __exit__(self, *exception: object) -> None:
        self._stopped.set()
        while self._thread.is_alive():
            # Drain the queue, because the thread may be blocked on ``put``.
            while not self._ready.empty():
                self._ready.get()
            self._thread.join(0.01)
