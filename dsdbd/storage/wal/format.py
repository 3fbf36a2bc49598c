"""The WAL file format: encoding and decoding of headers and records, and recovery from corruption.

A file has a 16-byte header (magic, format, sequence number) followed by records. A record consists of a u32 body
length, a u32 CRC-32 of the length and body, and the body. All integers are little-endian. Each body starts with a
four-byte marker, so that a reader can resynchronize after a corrupt record. docs/format/wal.md documents the format for
external readers.
"""

from __future__ import annotations

import enum
import struct
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from isal.isal_zlib import crc32

from dsdbd import limits
from dsdbd.errors import CorruptData
from dsdbd.storage.settings import ShardKey

_HEADER = struct.Struct("<7sBQ")
_MAGIC = b"DSDBWAL"
_FORMAT = 1
HEADER_BYTES = _HEADER.size

_FRAME = struct.Struct("<II")
_MARKER = b"\xd5rec"
_BODY = struct.Struct("<4sBQHH")
_RECORD_PREFIX = struct.Struct("<II4sBQ")
"""The fixed-size prefix of a WAL record, up to and including its shard ID."""


class RecordKind(enum.IntEnum):
    """The type of a WAL record."""

    WRITE = 1
    """The payload is an encoded batch of points for the shard."""
    DROP = 2
    """The shard was removed, so its earlier records must be ignored."""
    DELETE = 3
    """The payload is a list of tombstones, encoded as in a shard's tombstone file."""


class Record(NamedTuple):
    """A WAL record. ``payload`` is empty for a DROP record.

    The payload of a record that was read from a file is a view of the file's bytes.
    """

    kind: RecordKind
    key: ShardKey
    payload: bytes | memoryview


SYNC_POINT = Record(RecordKind.DROP, ShardKey("", "", 0), b"")
"""States that everything before it was on stable storage when it was written, and that later records may not be.

No shard has the ID 0, so every version reads this record as a drop without any effect.
"""


@dataclass(slots=True)
class CorruptionReport:
    """The corruption found in a WAL file.

    Attributes:
        torn_at: The offset of an incomplete final record, as left by a crash.
        corrupt_at: The offsets of corrupt regions other than a torn final record, including a corrupt header.
        good: The start and end offsets of the ranges of valid records.
    """

    torn_at: int | None = None
    corrupt_at: tuple[int, ...] = ()
    good: list[tuple[int, int]] = field(default_factory=list, compare=False)

    def add_good(self, start: int, end: int) -> None:
        """Record the byte range of a valid WAL record, extending the last range if the two are adjacent."""
        if self.good and self.good[-1][1] == start:
            self.good[-1] = (self.good[-1][0], end)
        else:
            self.good.append((start, end))

    def add_unreadable(self, offsets: tuple[int, ...]) -> None:
        """Record the unreadable offsets of a WAL file as corruption, never as a torn write, even at its end."""
        if offsets:
            self.corrupt_at = tuple(sorted({*self.corrupt_at, *offsets}))


def encode_header(sequence: int) -> bytes:
    """Return the header of the WAL file with the given sequence number."""
    return _HEADER.pack(_MAGIC, _FORMAT, sequence)


def encode_record(record: Record) -> list[bytes | memoryview]:
    """Encode a record as a list of buffers to write in order. The payload is not copied."""
    database = record.key.database.encode()
    policy = record.key.policy.encode()
    head = _BODY.pack(_MARKER, record.kind, record.key.shard_id, len(database), len(policy)) + database + policy
    length = len(head) + len(record.payload)
    check = crc32(record.payload, crc32(head, crc32(length.to_bytes(4, "little"))))
    return [_FRAME.pack(length, check) + head, record.payload]


SYNC_POINT_BYTES = b"".join(encode_record(SYNC_POINT))


def read_records(data: memoryview, corruption: CorruptionReport, *, last_file: bool) -> Iterator[tuple[int, Record]]:
    """Yield the offset and content of each valid record. ``corruption`` is complete once iteration finishes.

    In the newest file, any invalid record that is not followed by a valid one is treated as a torn write. Older files
    were closed cleanly, so there only a truncated or zero-filled tail is treated as a torn write. Unsynced pages reach
    the disk in any order, so after the newest file's last sync point, any invalid record starts a torn write.
    """
    at, has_sync_point = 0, False
    corrupt: list[int] = []
    if len(data) >= HEADER_BYTES and data[:8] == _MAGIC + bytes([_FORMAT]):
        at = HEADER_BYTES
    elif len(data) <= HEADER_BYTES or not any(data):
        # A crash occurred between the file's creation and its first fsync.
        corruption.torn_at = 0
        return
    while at < len(data):
        record, end = _read_one(data, at) if at else (None, None)
        if record is not None and end is not None:
            corruption.add_good(at, end)
            if record.key.shard_id == 0 and record == SYNC_POINT:
                has_sync_point = True
            else:
                yield at, record
            at = end
            continue
        if last_file and has_sync_point and SYNC_POINT_BYTES not in data[at:].tobytes():
            corruption.torn_at = at
            break
        following = _next_good(data, at + 1)
        if following is not None:
            corrupt.append(at)
            at = following
            continue
        marker = bytes(data[at + _FRAME.size : at + _FRAME.size + len(_MARKER)])
        cut_off = (end is None or end > len(data)) and _MARKER.startswith(marker)
        all_zero = not data[at:].tobytes().strip(b"\0")
        if at and (cut_off or all_zero or last_file):
            corruption.torn_at = at
        else:
            corrupt.append(at)
        break
    corruption.corrupt_at = tuple(corrupt)


def shards_of_corrupt_records(data: memoryview, known: Collection[ShardKey]) -> Collection[ShardKey]:
    """Return those of the ``known`` shards to which the corrupt records of a file may belong.

    The result is all of them, unless every corrupt region consists of whole records that name known shards.
    """
    corruption = CorruptionReport()
    for _ in read_records(data, corruption, last_file=False):
        pass
    found: set[ShardKey] = set()
    at = HEADER_BYTES
    for good_start, good_end in [*corruption.good, (len(data), len(data))]:
        while at < good_start:
            try:
                end = at + _FRAME.size + _FRAME.unpack_from(data, at)[0]
                record = decode_body(data[at + _FRAME.size : end])
            except (CorruptData, UnicodeDecodeError, struct.error):
                return known
            if end > good_start or record.key not in known:
                return known
            found.add(_original_key(record, data[at : at + _FRAME.size], known))
            at = end
        at = good_end
    # A file that seems intact now had unreadable sectors.
    return found if corruption.corrupt_at else known


def _original_key(record: Record, frame: memoryview, known: Collection[ShardKey]) -> ShardKey:
    """Return a corrupt record's key. If the shard ID has turned into another valid ID, the checksum reveals it."""
    siblings = (key for key in known if (key.database, key.policy) == (record.key.database, record.key.policy))
    matches = (key for key in siblings if encode_record(record._replace(key=key))[0][: _FRAME.size] == frame)
    return next(matches, record.key)


def _read_one(data: memoryview, at: int) -> tuple[Record | None, int | None]:
    """Return the record at offset ``at`` (None if corrupt) and its end offset (None if the frame is truncated)."""
    body_at = at + _FRAME.size
    if body_at > len(data):
        return None, None
    length, check = _FRAME.unpack_from(data, at)
    end = body_at + length
    if end > len(data) or not _BODY.size <= length <= limits.MAX_INTERNAL_BODY_BYTES:
        return None, end
    body = data[body_at:end]
    if crc32(body, crc32(data[at : at + 4])) != check:
        return None, end
    try:
        return decode_body(body), end
    except (CorruptData, UnicodeDecodeError, struct.error):
        return None, end


def read_record(data: bytes) -> Record:
    """Return the record at the start of ``data``. Raises CorruptData."""
    record, _ = _read_one(memoryview(data), 0)
    if record is None:
        raise CorruptData("checksum mismatch in a WAL record")
    return record


def decode_body(body: memoryview) -> Record:
    """Decode a record body whose checksum has been verified. Raises CorruptData for an unknown record type."""
    marker, kind, shard_id, database_bytes, policy_bytes = _BODY.unpack_from(body, 0)
    payload_at = _BODY.size + database_bytes + policy_bytes
    if marker != _MARKER or kind not in tuple(RecordKind) or payload_at > len(body):
        raise CorruptData(f"WAL record type {kind} is not supported by this version")
    database = bytes(body[_BODY.size : _BODY.size + database_bytes]).decode()
    policy = bytes(body[_BODY.size + database_bytes : payload_at]).decode()
    return Record(RecordKind(kind), ShardKey(database, policy, shard_id), body[payload_at:])


def find_drops(data: memoryview) -> list[tuple[int, int]] | None:
    """Return the offset and shard ID of each DROP (shard removed) record in a WAL file, without reading payloads.

    Returns None if the record lengths do not lead exactly to the end of the file. The caller must then use
    ``read_records``.
    """
    if len(data) < HEADER_BYTES or data[:8] != _MAGIC + bytes([_FORMAT]):
        return None
    found: list[tuple[int, int]] = []
    at = HEADER_BYTES
    while at < len(data):
        if at + _RECORD_PREFIX.size > len(data):
            return None
        length, _, marker, kind, shard_id = _RECORD_PREFIX.unpack_from(data, at)
        if marker != _MARKER:
            return None
        if kind == RecordKind.DROP and _read_one(data, at)[0] is not None:
            found.append((at, shard_id))
        at += _FRAME.size + length
    return found if at == len(data) else None


def _next_good(data: memoryview, start: int) -> int | None:
    """Return the offset of the next record with a valid checksum, or None if there is none."""
    haystack = data.obj if isinstance(data.obj, bytes) and len(data.obj) == len(data) else bytes(data)
    marker_at = haystack.find(_MARKER, start + _FRAME.size)
    while marker_at >= 0:
        candidate = marker_at - _FRAME.size
        record, _ = _read_one(data, candidate)
        if record is not None:
            return candidate
        marker_at = haystack.find(_MARKER, marker_at + 1)
    return None
