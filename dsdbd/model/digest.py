"""Digests of stored values, which two replicas compare to find their differences.

A value is the tuple (series, timestamp, field, version, value) and has a 64-bit hash. The hash of a set is the sum of
its values' hashes modulo 2**64, so it is independent of row order and file layout, and the hashes of disjoint sets can
be added.

All hashes are based on the splitmix64 finaliser (Steele, Lea, Flood: Fast splittable pseudorandom number generators,
2014). They detect accidental differences but do not resist deliberate collisions. The functions are pure and
vectorised.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, TypeAlias

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType, digest_key

UInt64s: TypeAlias = npt.NDArray[np.uint64]
UInt8s: TypeAlias = npt.NDArray[np.uint8]

DIGEST_FORMAT = 1
"""The version of the digest format. Nodes only compare digests that have the same version."""
TIME_RANGES = 32
"""The number of equal time intervals in a shard digest, the checksum that replicas compare.

The intervals divide the shard group's time range. Timestamps outside the range map to the first or last interval.
"""
SERIES_BUCKETS = 32
"""The number of buckets into which a replica digest splits a measurement's series.

The top five bits of a series' hash select its bucket.
"""
CELLS = TIME_RANGES * SERIES_BUCKETS
"""The number of cells in a replica digest. Each cell is a checksum of one time interval and series bucket.

A cell's index is time interval * SERIES_BUCKETS + series bucket.
"""

_BUCKET_SHIFT = np.uint64(59)
_GOLDEN_GAMMA = np.uint64(0x9E3779B97F4A7C15)
_VERSION_MULTIPLIER = np.uint64(0xD1B54A32D192ED03)
_STEP_ROWS = 65_536
"""The number of rows hashed per step, chosen so that a step fits in the CPU cache and takes under 1 ms.

Smaller steps are not faster, and the thread must reacquire the GIL after each step on each column.
"""
_STEP_BYTES = 256 << 10
"""The number of bytes of string data hashed per step."""
_TYPES = {
    FieldType.FLOAT: np.uint64(0x1000),
    FieldType.INTEGER: np.uint64(0x2000),
    FieldType.STRING: np.uint64(0x3000),
    FieldType.BOOLEAN: np.uint64(0x4000),
}
_LAST_BYTES = np.array([(1 << (8 * count)) - 1 for count in range(9)], dtype=np.uint64)


class Grid(msgspec.Struct, frozen=True):
    """The digest of one measurement in one shard, split into cells by time interval and series bucket.

    Attributes:
        places: The indices of the non-empty cells, in ascending order (uint16).
        sums: The hash sum of each non-empty cell (uint64).
        total: A single hash of all cells and the measurement name.
    """

    places: npt.NDArray[np.uint16]
    sums: UInt64s
    total: int

    @staticmethod
    def of(measurement: str, cells: UInt64s) -> Grid:
        """Build a measurement's digest from a dense uint64 array of checksums by time interval and series bucket."""
        places = np.flatnonzero(cells).astype(np.uint16)
        return Grid(places, cells[places], total_of(measurement, cells))

    @property
    def cells(self) -> UInt64s:
        """The checksum of every cell (time interval and series bucket) of the digest, as a new dense uint64 array."""
        found: UInt64s = np.zeros(CELLS, dtype=np.uint64)
        found[self.places] = self.sums
        return found


def total_of(measurement: str, cells: UInt64s) -> int:
    """Combine a measurement's name and its partial checksums (``cells``) into one hash for comparing replicas.

    The hashes of several measurements can be added.
    """
    whole = np.add.reduce(cells, keepdims=True) + string_hashes(pa.array([measurement.encode()], pa.binary()))
    return int(_mix(whole)[0])


def totals_of(measurements: Sequence[str], sums: UInt64s) -> list[int]:
    """Return one hash per measurement for comparing replicas, as a vectorised form of ``total_of``.

    Each hash combines the measurement's name with the sum of its partial checksums (digest cells).
    """
    totals: list[int] = _mix(sums + string_hashes(pa.array(measurements, pa.string()))).tolist()
    return totals


def _mix(values: UInt64s) -> UInt64s:
    """Mix the bits of hashes, in place."""
    values ^= values >> np.uint64(30)
    values *= np.uint64(0xBF58476D1CE4E5B9)
    values ^= values >> np.uint64(27)
    values *= np.uint64(0x94D049BB133111EB)
    values ^= values >> np.uint64(31)
    return values


# --- strings


def series_hashes(keys: Sequence[bytes] | Any) -> UInt64s:
    """Return the uint64 hash of each canonical series key, given as bytes or as an Arrow string or binary array."""
    return string_hashes(keys if isinstance(keys, pa.Array) else pa.array(keys, pa.large_binary()))


def string_hashes(texts: Any) -> UInt64s:
    """Return the uint64 hash of each entry of an Arrow string or binary array. Hashes of nulls are unspecified."""
    large = pa.types.is_large_string(texts.type) or pa.types.is_large_binary(texts.type)
    _, offsets, data = texts.buffers()
    count = len(texts)
    found: UInt64s = np.zeros(count, dtype=np.uint64)
    if not count:
        return found
    every = np.frombuffer(offsets, np.int64 if large else np.int32)
    bounds = every[texts.offset : texts.offset + count + 1].astype(np.int64)
    letters = np.frombuffer(data, np.uint8) if data is not None else np.empty(0, np.uint8)
    for start, stop in _string_steps(bounds):
        found[start:stop] = _hash_strings(bounds[start : stop + 1], letters)
    return found


def _string_steps(bounds: Int64s) -> Iterator[tuple[int, int]]:
    start, count = 0, len(bounds) - 1
    while start < count:
        fitting = int(np.searchsorted(bounds, bounds[start] + _STEP_BYTES, side="right")) - 1
        stop = min(max(fitting, start + 1), start + _STEP_ROWS, count)
        yield start, stop
        start = stop


def _hash_strings(bounds: Int64s, letters: npt.NDArray[np.uint8]) -> UInt64s:
    """Hash each of the strings concatenated in ``letters``, eight bytes at a time, mixing in the byte position."""
    low, high = int(bounds[0]), int(bounds[-1])
    padded = np.zeros(high - low + 8, dtype=np.uint8)
    padded[: high - low] = letters[low:high]
    # Strings are not aligned, so an eight-byte word can start at any byte offset.
    words_at: UInt64s = np.ndarray((high - low + 1,), "<u8", padded, strides=(1,))
    lengths = np.diff(bounds)
    counts = (lengths + 7) >> 3
    ends = np.cumsum(counts)
    place = np.arange(int(ends[-1]), dtype=np.int64) - np.repeat(ends - counts, counts)
    text = np.repeat(np.arange(len(lengths)), counts)
    words = words_at[(bounds[:-1] - low)[text] + 8 * place]
    words &= _LAST_BYTES[np.minimum(lengths[text] - 8 * place, 8)]
    words += (place + 1).astype(np.uint64) * _GOLDEN_GAMMA
    _mix(words)
    found = lengths.astype(np.uint64) * _GOLDEN_GAMMA
    filled = np.flatnonzero(counts)
    if len(filled):
        found[filled] += np.add.reduceat(words, (ends - counts)[filled])
    return _mix(found)


# --- rows


def value_hashes(field: str, column: Column) -> UInt64s:
    """Return a uint64 hash of the field name, type and value for each row.

    Floats are hashed by their bit pattern. The hash is unspecified for rows without a value.
    """
    return _mix(_words(column) + np.uint64(field_seed(field, column.type)))


def _words(column: Column) -> UInt64s:
    """Return one uint64 per row: the bit pattern of a number or boolean, or the hash of a string."""
    if column.type is FieldType.STRING:
        values = column.values
        return string_hashes(values.cast(pa.string()) if pa.types.is_dictionary(values.type) else values)
    if column.type is FieldType.BOOLEAN:
        words: UInt64s = column.values.astype(np.uint64)
    else:
        words = np.ascontiguousarray(column.values).view(np.uint64)
    return words


@lru_cache(4_096)
def field_seed(field: str, kind: FieldType) -> int:
    """Return a seed derived from the field key and type, so that equal values in two fields hash differently."""
    return int((string_hashes(pa.array([digest_key(field).encode()], pa.binary())) + _TYPES[kind])[0])


def add_hashes(sums: UInt64s, keys: UInt64s, words: UInt64s, seed: int, valid: UInt8s | None) -> None:
    """Add the hash of each row's value to ``sums`` in place.

    ``keys`` holds the hash of each row's series, timestamp and version, and ``valid`` marks the rows that have a value.
    ``compiled_digest.pyx`` contains the compiled version of this function.
    """
    hashes = _mix(words + np.uint64(seed))
    hashes += keys
    _mix(hashes)
    if valid is not None:
        hashes *= valid
    sums += hashes


try:
    from dsdbd.model.compiled_digest import add_value_hashes
except ImportError:
    add_value_hashes = add_hashes


def row_sums(series: UInt64s, time_ns: Int64s, versions: Int64s, fields: Mapping[str, Column]) -> UInt64s:
    """Return a checksum for each row: the sum of the hashes of its field values.

    ``series`` holds the hash of each row's series.
    """
    sums: UInt64s = np.zeros(len(time_ns), dtype=np.uint64)
    for start in range(0, len(time_ns), _STEP_ROWS):
        rows = slice(start, start + _STEP_ROWS)
        key = _mix(series[rows] + time_ns[rows].view(np.uint64) * _GOLDEN_GAMMA)
        key += versions[rows].view(np.uint64) * _VERSION_MULTIPLIER
        _mix(key)
        for name, column in fields.items():
            valid = None if column.valid is None else column.valid[rows].view(np.uint8)
            words = _words(_slice_values(column, rows))
            add_value_hashes(sums[rows], key, words, field_seed(name, column.type), valid)
    return sums


def word_sums(words: UInt64s, seeds: UInt64s, series: UInt64s, time_ns: Int64s, versions: Int64s) -> UInt64s:
    """Return a checksum for each value in an array that mixes many fields, consistent with ``row_sums``.

    For each value, ``words`` holds its bit pattern (or its hash, for a string), ``seeds`` the hash seed of its field,
    and ``series`` the hash of its series.
    """
    key = _mix(series + time_ns.view(np.uint64) * _GOLDEN_GAMMA)
    key += versions.view(np.uint64) * _VERSION_MULTIPLIER
    found = _mix(words + seeds)
    found += _mix(key)
    return _mix(found)


def _slice_values(column: Column, rows: slice) -> Column:
    """Return a view of a range of the column's values, without the validity mask."""
    if column.type is FieldType.STRING:
        return Column(column.type, column.values.slice(rows.start, rows.stop - rows.start))
    return Column(column.type, column.values[rows])


# --- cells


class TimeRanges(msgspec.Struct, frozen=True):
    """The half-open time range of a shard group, split into TIME_RANGES equal intervals."""

    start_ns: int
    end_ns: int

    @property
    def _width_ns(self) -> int:
        return max(1, -(-(self.end_ns - self.start_ns) // TIME_RANGES))

    def cells(self, series: UInt64s, time_ns: Int64s) -> npt.NDArray[np.intp]:
        """Return the index of the digest cell (time interval and series bucket) whose checksum covers each row.

        ``series`` holds the hash of each row's series.
        """
        inside = np.clip(time_ns, self.start_ns, self.end_ns - 1)
        # Subtract as unsigned integers, because the difference can overflow int64.
        parts = (inside.view(np.uint64) - np.int64(self.start_ns).view(np.uint64)) // np.uint64(self._width_ns)
        return (parts * np.uint64(SERIES_BUCKETS) + (series >> _BUCKET_SHIFT)).astype(np.intp)

    def span_ns(self, cell: int) -> tuple[int, int]:
        """Return the inclusive time range of the rows that one partial checksum (cell) of a shard digest covers.

        The first and last time intervals extend to the int64 limits.
        """
        part = cell // SERIES_BUCKETS
        low = self.start_ns + part * self._width_ns
        high = low + self._width_ns - 1
        return (-(1 << 63) if part == 0 else low), ((1 << 63) - 1 if high >= self.end_ns - 1 else high)


def series_buckets(series: UInt64s) -> npt.NDArray[np.intp]:
    """Map each series hash to the bucket in which a replica digest sums the rows of that series."""
    return (series >> _BUCKET_SHIFT).astype(np.intp)


def add_to_cells(cells: UInt64s, places: npt.NDArray[np.intp], sums: UInt64s) -> None:
    """Add each row's hash to one of a digest's partial checksums (``cells``), in place.

    ``places`` holds the index into ``cells`` for each row.
    """
    if not len(places):
        return
    starts = np.concatenate([np.zeros(1, dtype=np.intp), np.flatnonzero(places[1:] != places[:-1]) + 1])
    np.add.at(cells, places[starts], np.add.reduceat(sums, starts))
