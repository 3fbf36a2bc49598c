"""Reads the WAL of an InfluxDB shard, which contains the points and deletes that are not yet in a TSM file.

If a server was unable to write TSM files, its WAL can be arbitrarily large. Points are therefore sorted in groups of
bounded size, and all groups but the last are spilled to temporary files. Deletes are read first, because each delete
applies to the points that precede it.
"""

from __future__ import annotations

import io
import os
import struct
from bisect import bisect_left
from collections.abc import Callable, Container, Iterator, Sequence
from typing import IO, Any, NamedTuple, TypeAlias

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from dsdb_cli.importing.influxdb_files.tombstones import FIRST_NS, LAST_NS, Deleted
from dsdb_cli.importing.influxdb_files.tsm_file import Block, BlockLocation, BlockType
from dsdb_cli.importing.scratch_file import ScratchFile
from dsdb_cli.importing.wire import CorruptBlock, decompress_snappy

GROUP_BYTES = 256 << 20
"""The memory limit for the points of an InfluxDB WAL that are sorted at a time.

With InfluxDB's default settings, a healthy WAL fits within this limit.
"""

Report: TypeAlias = "Callable[[str, int, str], None]"
"""A callback that reports corrupt data. Its arguments are the file name, the byte offset and the cause."""

_WRITE, _DELETE, _DELETE_RANGE = 1, 2, 3
_ENTRY_HEADER = struct.Struct(">BI")
_TYPE_AND_LENGTH = struct.Struct(">BH")
_NUMBER = struct.Struct(">I")
_TIME = struct.Struct(">q")
_TIME_AND_LENGTH = struct.Struct(">qI")
_RANGE = struct.Struct(">qq")
_TYPES = {
    1: BlockType.FLOAT,
    2: BlockType.INTEGER,
    3: BlockType.BOOLEAN,
    4: BlockType.STRING,
    5: BlockType.UNSIGNED,
}
_VALUES = {
    BlockType.FLOAT: np.dtype([("time_ns", ">i8"), ("value", ">f8")]),
    BlockType.INTEGER: np.dtype([("time_ns", ">i8"), ("value", ">i8")]),
    BlockType.BOOLEAN: np.dtype([("time_ns", ">i8"), ("value", "u1")]),
    BlockType.UNSIGNED: np.dtype([("time_ns", ">i8"), ("value", ">i8")]),
}
_RECORD_COST_BYTES = 80  # the overhead of a short bytes object and its list slot


class _Entry(NamedTuple):
    """An entry in an InfluxDB WAL. ``number`` is its sequence number across all WAL files of the shard."""

    number: int
    kind: int
    file_name: str
    offset: int
    content: bytes


class _Deletion(NamedTuple):
    number: int
    first_ns: int
    last_ns: int


class WalGroup:
    """The points of consecutive WAL entries, exposed through the same interface as a TSM file.

    The values are stored in ``file``, which must be empty. The constructor raises SourceError if the write fails.
    """

    name = "the write-ahead log"

    def __init__(self, records: dict[tuple[bytes, BlockType], list[bytes]], file: ScratchFile) -> None:
        self.deleted: Deleted = {}  # empty, because the WAL's deletes were already applied to ``records``
        self._index: list[tuple[bytes, BlockType, int, BlockLocation]] = []
        self._file = file
        for key, kind in sorted(records):
            if found := records.pop((key, kind)):
                times, values = [_TIME.unpack_from(record)[0] for record in found], b"".join(found)
                place = BlockLocation(min(times), max(times), file.append(values), len(values))
                self._index.append((key, kind, len(found), place))
        self.size_bytes = file.size_bytes

    def fields(self) -> Iterator[tuple[bytes, int, list[BlockLocation]]]:
        """Yield each TSM key (series and field) with its value type and the location of its single block."""
        return ((key, kind, [place]) for key, kind, _, place in self._index)

    def block(self, place: BlockLocation) -> Block:
        """Return the block that contains the timestamps and values of one field of one series."""
        _, kind, length, _ = self._index[bisect_left(self._index, place.offset, key=lambda one: one[3].offset)]
        return Block(kind, length, None, self._file.read(place.offset, place.size_bytes))


class WriteAheadLog:
    """The WAL of an InfluxDB shard. ``files`` contains (name, open file) pairs, oldest first."""

    def __init__(self, files: Sequence[tuple[str, IO[bytes]]], report: Report) -> None:
        self._files = files
        self._report = report

    def layers(self) -> Iterator[WalGroup]:
        """Yield the WAL's points in groups of bounded size, except for points that a later WAL entry deletes.

        Corrupt entries are reported and skipped.
        """
        deletions = self._deletions()
        found: dict[tuple[bytes, BlockType], list[bytes]] = {}
        size_bytes = 0
        for entry in self._entries((_WRITE,), self._report):
            try:
                content = decompress_snappy(entry.content)
                for key, kind, records in _written(content):
                    alive = _without(records, deletions[key], entry.number) if key in deletions else records
                    found.setdefault((key, kind), []).extend(alive)
                    size_bytes += len(records) * _RECORD_COST_BYTES
            except CorruptBlock as error:
                self._report(entry.file_name, entry.offset, str(error))
                continue
            size_bytes += len(content)
            if size_bytes > GROUP_BYTES:
                yield WalGroup(found, ScratchFile())
                found, size_bytes = {}, 0
        if found:
            yield WalGroup(found, ScratchFile(io.BytesIO()))

    def _deletions(self) -> dict[bytes, list[_Deletion]]:
        found: dict[bytes, list[_Deletion]] = {}
        for entry in self._entries((_DELETE, _DELETE_RANGE), lambda *_: None):
            try:
                keys, first_ns, last_ns = _deleted(entry.kind, decompress_snappy(entry.content))
            except CorruptBlock as error:
                self._report(entry.file_name, entry.offset, str(error))
                continue
            for key in keys:
                found.setdefault(key, []).append(_Deletion(entry.number, first_ns, last_ns))
        return found

    def _entries(self, kinds: Container[int], report: Report) -> Iterator[_Entry]:
        """Yield the WAL entries of the given kinds. After an incomplete entry, the rest of that file is skipped."""
        number = 0
        for name, file in self._files:
            descriptor, size = file.fileno(), os.fstat(file.fileno()).st_size
            offset = 0
            while offset < size:
                header = os.pread(descriptor, _ENTRY_HEADER.size, offset)
                start = offset + _ENTRY_HEADER.size
                kind, length = _ENTRY_HEADER.unpack(header) if len(header) == _ENTRY_HEADER.size else (0, 0)
                if kind not in (_WRITE, _DELETE, _DELETE_RANGE) or start + length > size:
                    report(name, offset, "the write-ahead log ends in the middle of an entry")
                    break
                if kind in kinds:
                    yield _Entry(number, kind, name, offset, os.pread(descriptor, length, start))
                number += 1
                offset = start + length


def _written(data: bytes) -> Iterator[tuple[bytes, BlockType, list[bytes]]]:
    """Yield each series and field in a WAL write entry, with its type and encoded (timestamp, value) pairs."""
    place = 0
    try:
        while place < len(data):
            code, length = _TYPE_AND_LENGTH.unpack_from(data, place)
            place += _TYPE_AND_LENGTH.size
            key = data[place : place + length]
            (count,) = _NUMBER.unpack_from(data, place + length)
            place += length + _NUMBER.size
            kind = _TYPES[code]
            if kind is BlockType.STRING:
                start, stops = place, []
                for _ in range(count):
                    place += _TIME_AND_LENGTH.size + _TIME_AND_LENGTH.unpack_from(data, place)[1]
                    stops.append(place)
            else:
                start, width = place, _VALUES[kind].itemsize
                place += count * width
                if place > len(data):
                    break
                stops = [*range(start + width, place + 1, width)]
            yield key, kind, [data[a:b] for a, b in zip([start, *stops], stops, strict=False)]
    except (struct.error, KeyError) as error:
        raise CorruptBlock("the entry has malformed values") from error
    if place != len(data):
        raise CorruptBlock("the entry has fewer values than it declares")


def _deleted(kind: int, data: bytes) -> tuple[list[bytes], int, int]:
    """Return the TSM keys (series and field) in a WAL delete entry, with the first and last deleted timestamp."""
    if kind == _DELETE:
        return data.split(b"\n"), FIRST_NS, LAST_NS
    try:
        first_ns, last_ns = _RANGE.unpack_from(data)
        keys, place = [], _RANGE.size
        while place < len(data):
            start = place + _NUMBER.size
            place = start + _NUMBER.unpack_from(data, place)[0]
            keys.append(data[start:place])
    except struct.error as error:
        raise CorruptBlock("the entry has a malformed key") from error
    return keys, first_ns, last_ns


def _without(records: list[bytes], deletions: list[_Deletion], number: int) -> list[bytes]:
    """Return the (timestamp, value) records of WAL entry ``number`` that no later entry deletes."""
    later = [(first_ns, last_ns) for deleted_by, first_ns, last_ns in deletions if deleted_by > number]
    return [one for one in records if not any(first <= _TIME.unpack_from(one)[0] <= last for first, last in later)]


def decode_wal_blocks(
    kind: BlockType, blocks: Sequence[bytes], counts: NDArray[np.int64]
) -> tuple[NDArray[np.int64], Any]:
    """Decode WAL blocks of one type, and return their concatenated timestamps and values."""
    data = b"".join(blocks)
    if kind is not BlockType.STRING:
        records = np.frombuffer(data, _VALUES[kind])
        values = records["value"]
        return records["time_ns"].astype(np.int64), values == 1 if kind is BlockType.BOOLEAN else values.astype(
            values.dtype.newbyteorder("=")
        )
    times, texts, place = [], [], 0
    for _ in range(int(counts.sum())):
        time_ns, length = _TIME_AND_LENGTH.unpack_from(data, place)
        place += _TIME_AND_LENGTH.size
        times.append(time_ns)
        texts.append(data[place : place + length])
        place += length
    return np.array(times, np.int64), pa.array(texts, pa.binary())
