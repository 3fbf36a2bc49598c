"""Encoders for InfluxDB 1.x file formats, used to test the readers."""

from __future__ import annotations

import gzip
import struct
import zlib
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path

import pyarrow as pa

FLOAT, INTEGER, BOOLEAN, STRING, UNSIGNED = range(5)
RAW, PACKED, REPEATED = 0, 1, 2
_WORDS = [(240, 0), (120, 0), (60, 1), (30, 2), (20, 3), (15, 4), (12, 5), (10, 6), (8, 7), (7, 8), (6, 10), (5, 12)]
_WORDS += [(4, 15), (3, 20), (2, 30), (1, 60)]
_MODULUS = 1 << 64

Value = float | int | bool | bytes


def varint(number: int) -> bytes:
    encoded = b""
    while number >= 0x80:
        encoded += bytes([number & 0x7F | 0x80])
        number >>= 7
    return encoded + bytes([number])


def simple8b(numbers: Sequence[int]) -> bytes:
    """Encode ``numbers`` with Simple-8b, fitting as many as possible into each word."""
    encoded, place = b"", 0
    while place < len(numbers):
        for selector, (count, width) in enumerate(_WORDS):
            chosen = numbers[place : place + count]
            if len(chosen) == count and all(number == 1 if width == 0 else number < 1 << width for number in chosen):
                word = selector << 60 | sum(number << width * n for n, number in enumerate(chosen) if width)
                encoded += word.to_bytes(8)
                place += count
                break
    return encoded


def times_block(times: Sequence[int]) -> bytes:
    differences = [times[0] % _MODULUS, *((b - a) % _MODULUS for a, b in pairwise(times))]
    first, rest = differences[0].to_bytes(8), differences[1:]
    exponent = next(e for e in range(12, -1, -1) if all(number % 10**e == 0 for number in rest))
    if rest and len(set(rest)) == 1:
        return bytes([REPEATED << 4 | exponent]) + first + varint(rest[0] // 10**exponent) + varint(len(times))
    if any(number >= 1 << 60 for number in rest):
        return bytes([RAW << 4]) + b"".join(number.to_bytes(8) for number in differences)
    return bytes([PACKED << 4 | exponent]) + first + simple8b([number // 10**exponent for number in rest])


def integers_block(values: Sequence[int]) -> bytes:
    signed = [(b - a + (1 << 63)) % _MODULUS - (1 << 63) for a, b in zip([0, *values], values, strict=False)]
    coded = [(number << 1 ^ number >> 63) % _MODULUS for number in signed]
    first, rest = coded[0].to_bytes(8), coded[1:]
    if len(rest) > 1 and len(set(rest)) == 1:
        return bytes([REPEATED << 4]) + first + varint(rest[0]) + varint(len(rest))
    if any(number >= 1 << 60 for number in rest):
        return bytes([RAW << 4]) + b"".join(number.to_bytes(8) for number in coded)
    return bytes([PACKED << 4]) + first + simple8b(rest)


def floats_block(values: Sequence[float]) -> bytes:
    """Encode ``values`` with Gorilla compression, terminated by a NaN."""
    numbers = [struct.unpack(">Q", struct.pack(">d", value))[0] for value in values] + [0x7FF8000000000001]
    bits = f"{numbers[0]:064b}"
    leading = trailing = None
    for before, number in pairwise(numbers):
        change = before ^ number
        if not change:
            bits += "0"
            continue
        zeros_before, zeros_behind = min(64 - change.bit_length(), 31), (change & -change).bit_length() - 1
        if leading is None or zeros_before < leading or zeros_behind < trailing:
            leading, trailing = zeros_before, zeros_behind
            bits += f"11{leading:05b}{(64 - leading - trailing) & 63:06b}"
        else:
            bits += "10"
        bits += f"{change >> trailing:0{64 - leading - trailing}b}"
    bits += "0" * (-len(bits) % 8)
    return b"\x10" + int(bits, 2).to_bytes(len(bits) // 8)


def booleans_block(values: Sequence[bool]) -> bytes:
    bits = "".join("01"[value] for value in values) + "0" * (-len(values) % 8)
    return b"\x10" + varint(len(values)) + int(bits, 2).to_bytes(len(bits) // 8)


def snappy(data: bytes) -> bytes:
    return bytes(pa.Codec("snappy").compress(data, asbytes=True))


def strings_block(values: Sequence[bytes]) -> bytes:
    return b"\x10" + snappy(b"".join(varint(len(value)) + value for value in values))


_VALUES = {
    FLOAT: floats_block,
    INTEGER: integers_block,
    BOOLEAN: booleans_block,
    STRING: strings_block,
    UNSIGNED: lambda values: integers_block([(value + (1 << 63)) % _MODULUS - (1 << 63) for value in values]),
}
Blocks = Mapping[bytes, tuple[int, Sequence[Mapping[int, Value]]]]
"""Maps each key to its type and its blocks; a block maps timestamps to values."""


def tsm_file(keys: Blocks) -> bytes:
    body, index = b"\x16\xd1\x16\xd1\x01", b""
    for key, (kind, blocks) in sorted(keys.items()):
        index += struct.pack(">H", len(key)) + key + struct.pack(">BH", kind, len(blocks))
        for block in blocks:
            times = times_block(sorted(block))
            data = bytes([kind]) + varint(len(times)) + times + _VALUES[kind]([block[time] for time in sorted(block)])  # type: ignore[operator]
            index += struct.pack(">qqqI", min(block), max(block), len(body), len(data) + 4)
            body += struct.pack(">I", zlib.crc32(data)) + data
    return body + index + struct.pack(">q", len(body))


Ranges = Iterable[tuple[bytes, int, int]]


def tombstone_records(ranges: Ranges) -> bytes:
    return b"".join(struct.pack(">I", len(key)) + key + struct.pack(">qq", first, last) for key, first, last in ranges)


def tombstones(version: int, ranges: Sequence[tuple[bytes, int, int]]) -> bytes:
    if version == 1:
        return b"".join(key + b"\n" for key, _, _ in ranges)
    head = (0x1500 + version).to_bytes(4)
    if version == 2:
        return head + tombstone_records(ranges)
    if version == 3:
        return head + gzip.compress(tombstone_records(ranges))
    return head + b"".join(gzip.compress(tombstone_records([each])) for each in ranges)


def log_entry(kind: int, data: bytes) -> bytes:
    packed = snappy(data)
    return struct.pack(">BI", kind, len(packed)) + packed


def log_write(values: Mapping[bytes, tuple[int, Sequence[tuple[int, Value]]]]) -> bytes:
    data = b""
    for key, (kind, records) in values.items():
        data += struct.pack(">BH", kind + 1 if kind < UNSIGNED else 5, len(key)) + key + struct.pack(">I", len(records))
        for time, value in records:
            data += struct.pack(">q", time)
            if isinstance(value, bytes):
                data += struct.pack(">I", len(value)) + value
            else:
                data += struct.pack({FLOAT: ">d", INTEGER: ">q", BOOLEAN: ">?", UNSIGNED: ">Q"}[kind], value)
    return log_entry(1, data)


def log_delete(keys: Sequence[bytes]) -> bytes:
    return log_entry(2, b"\n".join(keys))


def log_delete_range(keys: Sequence[bytes], first: int, last: int) -> bytes:
    return log_entry(3, struct.pack(">qq", first, last) + b"".join(struct.pack(">I", len(k)) + k for k in keys))


def write_file(path: Path, data: bytes) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return path
