"""The on-disk format of the Raft journal (checksummed records), and its recovery after a crash.

::

    file   = "DSDBRAFT" | u32 salt | record …
    record = u32 payload size | u32 CRC-32 | u64 synced | u8 type | payload        (little endian)

The CRC is seeded with the salt and covers the record's own offset, ``synced``, type and payload. A record is therefore
invalid at any other offset, including inside another record's payload.

``synced`` is the file size that was known to be on stable storage when the record was written. It distinguishes a torn
tail from corruption. Unsynced pages may reach the disk in any order, so a power failure can leave an unreadable record
followed by readable records. The file is corrupt only if the ``synced`` value of a later record shows that the
unreadable record had been synced.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Sequence
from enum import IntEnum
from typing import Final, NamedTuple

import msgspec

from dsdbd import limits
from dsdbd.errors import CorruptData
from dsdbd.meta.raft import codec

MAGIC: Final = b"DSDBRAFT"
_FILE_HEADER: Final = struct.Struct("<8sI")
_HEADER: Final = struct.Struct("<IIQB")
_CHECKED: Final = struct.Struct("<QQB")
_ENTRY: Final = struct.Struct("<QQ")
_U64: Final = struct.Struct("<Q")

FILE_HEADER_BYTES: Final = _FILE_HEADER.size
MAX_PAYLOAD_BYTES: Final = limits.MAX_COMMAND_BYTES + (64 << 10)
"""The maximum payload size of a valid record. Commands are bounded, and other records are far smaller."""


class RecordType(IntEnum):
    """The type of a journal record, which determines the format of its payload."""

    ENTRY = 1
    """Appends an entry to the log. The payload is a u64 index, a u64 term and the command."""
    TRUNCATE = 2
    """Truncates the log. The payload is the u64 number of entries to keep."""
    VOTE = 3
    """Stores the term and vote. The payload is MessagePack (term, candidate or None)."""
    COMMIT = 4
    """Stores the u64 commit index. The record is optional and does not trigger a sync."""
    CLEAR = 5
    """Clears the log, because a snapshot replaces it."""
    MEMBERS = 6
    """Stores the initial voters. The payload is a MessagePack list of the voters before the first log entry."""


_TYPES: Final = frozenset(RecordType)


class LogEntry(NamedTuple):
    """A Raft log entry, with its fields in the order that pysyncobj expects."""

    command: bytes
    log_index: int
    term: int


class Record(NamedTuple):
    """A parsed journal record; ``end`` is the file offset just after it."""

    kind: RecordType
    payload: bytes
    synced: int
    end: int


def file_header(salt: int) -> bytes:
    """Return the journal's file header. ``salt`` is a random u32 that is generated when the file is created."""
    return _FILE_HEADER.pack(MAGIC, salt)


def encode_record(kind: RecordType, payload: bytes, *, offset: int, synced: int, salt: int) -> bytes:
    """Encode a record for position ``offset`` in a file whose first ``synced`` bytes are durable."""
    crc = zlib.crc32(payload, zlib.crc32(_CHECKED.pack(offset, synced, kind), salt))
    return _HEADER.pack(len(payload), crc, synced, kind) + payload


def parse_record(data: bytes, offset: int, salt: int) -> Record | None:
    """Return the record at ``offset``, or None if it is incomplete or its checksum is wrong."""
    if offset + _HEADER.size > len(data):
        return None
    size, crc, synced, kind = _HEADER.unpack_from(data, offset)
    end = offset + _HEADER.size + size
    if kind not in _TYPES or size > MAX_PAYLOAD_BYTES or end > len(data):
        return None
    payload = data[offset + _HEADER.size : end]
    if zlib.crc32(payload, zlib.crc32(_CHECKED.pack(offset, synced, kind), salt)) != crc:
        return None
    return Record(RecordType(kind), payload, synced, end)


class JournalContent(msgspec.Struct):
    """The state obtained by replaying all records of a journal."""

    salt: int = 0
    entries: list[LogEntry] = msgspec.field(default_factory=list)
    term: int = 0
    vote: str | None = None
    commit_index: int = 1
    members: tuple[str, ...] = ()
    valid_bytes: int = 0
    """The size of the valid part of the file; anything after it is a torn tail that must be truncated."""

    def apply(self, record: Record) -> None:
        """Apply one journal record. Raises CorruptData if a log entry does not directly follow the previous entry."""
        payload = record.payload
        match record.kind:
            case RecordType.ENTRY:
                index, term = _ENTRY.unpack_from(payload)
                if self.entries and index != self.entries[-1].log_index + 1:
                    raise CorruptData(f"entry {index} follows entry {self.entries[-1].log_index}")
                self.entries.append(LogEntry(payload[_ENTRY.size :], index, term))
            case RecordType.TRUNCATE:
                del self.entries[_U64.unpack(payload)[0] :]
            case RecordType.VOTE:
                self.term, self.vote = codec.decode(payload)
            case RecordType.COMMIT:
                self.commit_index = _U64.unpack(payload)[0]
            case RecordType.CLEAR:
                self.entries.clear()
            case RecordType.MEMBERS:
                self.members = tuple(codec.decode(payload))


def replay(data: bytes) -> JournalContent:
    """Replay all records in a journal file.

    Raises CorruptData if the file is not a journal, or if a record that had been synced is unreadable.
    """
    if len(data) < FILE_HEADER_BYTES or data[: len(MAGIC)] != MAGIC:
        raise CorruptData("the file does not start with a Raft journal header")
    _, salt = _FILE_HEADER.unpack_from(data)
    state = JournalContent(salt=salt, valid_bytes=FILE_HEADER_BYTES)
    while (record := parse_record(data, state.valid_bytes, salt)) is not None:
        state.apply(record)
        state.valid_bytes = record.end
    witness = _witness_of_corruption(data, state.valid_bytes, salt)
    if witness is not None:
        raise CorruptData(
            f"the record at byte {state.valid_bytes} is corrupt (a valid record follows at byte {witness})"
        )
    if not state.members:
        raise CorruptData("the initial list of voters is missing")
    return state


def _witness_of_corruption(data: bytes, corrupt_offset: int, salt: int) -> int | None:
    """Return the offset of a later record which proves that an unreadable record had been synced to disk.

    Such a record means that the journal is corrupt. Returns None if there is none, as after a torn write.
    """
    offset = corrupt_offset + 1
    while offset + _HEADER.size <= len(data):
        record = parse_record(data, offset, salt) if data[offset + 16] in _TYPES else None
        if record is None:
            offset += 1
        elif record.synced > corrupt_offset:
            return offset
        else:
            offset = record.end
    return None


def entry_payload(entry: LogEntry) -> bytes:
    """Encode a Raft log entry as the payload of an ENTRY journal record."""
    return _ENTRY.pack(entry.log_index, entry.term) + entry.command


def count_payload(value: int) -> bytes:
    """Encode an entry count or a commit index as the payload of a TRUNCATE or COMMIT journal record."""
    return _U64.pack(value)


def vote_payload(term: int, vote: str | None) -> bytes:
    """Encode the Raft term and vote as the payload of a VOTE journal record."""
    return codec.encode((term, vote))


def members_payload(members: Sequence[str]) -> bytes:
    """Encode the initial Raft voters as the payload of a MEMBERS journal record."""
    return codec.encode(list(members))


def encode_journal(state: JournalContent) -> list[bytes]:
    """Encode a whole journal file as a list of chunks, which must be written atomically.

    Such a file cannot be torn, so each record marks all earlier records as synced.
    """
    chunks = [file_header(state.salt)]
    offset = FILE_HEADER_BYTES
    records = [
        (RecordType.MEMBERS, members_payload(state.members)),
        (RecordType.VOTE, vote_payload(state.term, state.vote)),
        (RecordType.COMMIT, count_payload(state.commit_index)),
    ]
    records += [(RecordType.ENTRY, entry_payload(entry)) for entry in state.entries]
    for kind, payload in records:
        chunks.append(encode_record(kind, payload, offset=offset, synced=offset, salt=state.salt))
        offset += len(chunks[-1])
    return chunks
