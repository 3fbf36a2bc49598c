"""Recovery: replays the write-ahead log into memory when a store opens."""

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
from dsdbd.model.samples import count_rows
from dsdbd.storage.blocks.tombstone import Tombstone, decode_tombstones
from dsdbd.storage.index.known_keys import EncodedKeys, KnownKeys
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.wal.checkpoint import renew_log_id
from dsdbd.storage.wal.format import Record, RecordKind
from dsdbd.storage.wal.log import Position, last_drops, log_files, replay

_MEMORY_CHECK_S = 0.05
"""How often the replay checks its memory; it reads some tens of megabytes meanwhile."""
_PROGRESS_S = 1.0
"""How often the replay reports its progress."""
_START = (-1, -1)
"""A position before all records."""
_PREFETCHED_RECORDS = 16
"""Decoded records that may wait for their insertion."""
_LARGE_RECORD_BYTES = 8 << 20
_FEW_KEYS = 64
"""Up to so many keys are looked up one by one: that is quicker than a digest of their bytes."""


class _DecodedRecord(msgspec.Struct, frozen=True):
    """A record from the thread that reads ahead; ``content`` is the error where it cannot be decoded."""

    position: Position
    key: ShardKey
    content: Batch | tuple[Tombstone, ...] | CorruptData


class Replayed(NamedTuple):
    """Number of the newest log file, 0 without any; rows inserted; and records skipped, because segments have them."""

    newest: int
    rows: int
    skipped: int


def replay_log(
    wal_dir: Path,
    shard_for: Callable[[ShardKey], Shard],
    *,
    wait_for_memory: Callable[[], None],
    memory_bytes: int,
    report: Callable[[str], None],
    progress: Callable[[str], None],
) -> Replayed:
    """Insert the rows of the log's records into heads.

    Records before a shard's checkpoint are in its segments already. Rows before the last DROP record of a shard must
    not even reach a segment, because the shard may have newer segments; so the DROP records are found first. A second
    thread reads, checks and decodes ahead. ``wait_for_memory`` is called often and returns when memory may take more.
    ``memory_bytes`` sizes the read-ahead and the cache of series keys. ``report`` gets a sentence about each problem.
    Raises OSError where a file cannot be read at all.
    """
    starts = _ReplayStarts(last_drops(wal_dir), shard_for)
    begins: dict[int, int] = {}
    total_bytes = 0
    for sequence, path in log_files(wal_dir):
        begins[sequence] = total_bytes
        total_bytes += path.stat().st_size
    rows = 0
    known_keys = KnownKeys(memory_bytes // 2)
    reported_s = checked_s = time.monotonic()
    prefetched = min(max(memory_bytes // _LARGE_RECORD_BYTES, 1), _PREFETCHED_RECORDS)
    with _Prefetch(_decoded_records(wal_dir, starts, known_keys, report), prefetched) as records:
        for record in records:
            rows += _apply(record, shard_for, report)
            now_s = time.monotonic()
            if now_s - checked_s > _MEMORY_CHECK_S:
                checked_s = now_s
                wait_for_memory()
            if now_s - reported_s > _PROGRESS_S:
                reported_s = now_s
                done = (begins[record.position[0]] + record.position[1]) / max(total_bytes, 1)
                progress(f"replaying the log, {done:.0%} done, {rows} rows")
    skipped = f"; {starts.skipped} records were in files" if starts.skipped else ""
    progress(f"log replayed, {rows} rows from {total_bytes >> 20} MB{skipped}")
    return Replayed(max(begins, default=0), rows, starts.skipped)


class _ReplayStarts:
    """Positions from which on records must be replayed, by shard. ``skipped``: number of records before them."""

    def __init__(self, last_drops: dict[int, Position], shard_for: Callable[[ShardKey], Shard]) -> None:
        self.skipped = 0
        self._last_drops = last_drops
        self._shard_for = shard_for
        self._checkpoints: dict[int, Position] = {}

    def needs_replay(self, position: Position, key: ShardKey) -> bool:
        """Whether a record at this position must be replayed. Raises OSError where the shard cannot be read."""
        if position <= self._last_drops.get(key.shard_id, _START):
            return False
        checkpoint = self._checkpoints.get(key.shard_id)
        if checkpoint is None:
            checkpoint = self._checkpoints[key.shard_id] = self._checkpoint_of(key)
        self.skipped += position < checkpoint
        return position >= checkpoint

    def _checkpoint_of(self, key: ShardKey) -> Position:
        try:
            shard = self._shard_for(key)
        except DSDBError:
            return _START
        # Loading finds damaged segments, which make the checkpoint void.
        shard.load()
        return shard.checkpoint() or _START


def _decoded_records(
    wal_dir: Path, starts: _ReplayStarts, known_keys: KnownKeys, report: Callable[[str], None]
) -> Iterator[_DecodedRecord]:
    for position, record in replay(wal_dir, report, lambda: renew_log_id(wal_dir)):
        if starts.needs_replay(position, record.key):
            yield _DecodedRecord(position, record.key, _decode(record, known_keys))


def _decode(record: Record, known_keys: KnownKeys) -> Batch | tuple[Tombstone, ...] | CorruptData:
    def keys(measurement: str, encoded: bytes | memoryview, count: int) -> Sequence[bytes]:
        if count <= _FEW_KEYS:
            return decode_keys(encoded)
        # A copy: the whole log file must not stay in memory as long as the keys wait.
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
    """Insert the rows of one record into a head, or apply its tombstones; returns the number of rows."""
    content = record.content
    try:
        if isinstance(content, CorruptData):
            raise content
        shard = shard_for(record.key)
        shard.load()
        if isinstance(content, tuple):
            # Most are in the shard's own file, which a start must not rewrite: the disk may be full.
            new = [one for one in content if not shard.state.tombstones.of(one.measurement).hides(one)]
            if new:
                shard.delete(*new)
            shard.forget_deleted_series({tombstone.measurement for tombstone in content})
            return 0
        shard.check_types(content)
        sequence, at = record.position
        shard.insert(content, sequence, time.monotonic(), at + 1)
    except DSDBError as error:
        report(f"a record of shard {record.key.shard_id} in log file {record.position[0]} is left out: {error.message}")
        return 0
    return count_rows(content.points)


class _Prefetch:
    """Runs an iterator in a thread of its own, a few records ahead; to be used in ``with`` and iterated once."""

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
        except BaseException as error:  # raised again in the thread that takes the records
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
            # Make room: the thread may be waiting to put a record.
            while not self._ready.empty():
                self._ready.get()
            self._thread.join(0.01)
