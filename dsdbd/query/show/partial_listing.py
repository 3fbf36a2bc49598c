"""Partial results of SHOW statements as Arrow columns, merged on each data node and again on the coordinator."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain
from typing import Any, TypeAlias

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.decoding import decode_msgpack
from dsdbd.errors import CorruptData, RequestError
from dsdbd.limits import MAX_WILDCARD_TAGS
from dsdbd.model.scan import SeriesSet, TagColumn
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.query.show.distinct_rows import DistinctRows, table_of
from dsdbd.system.memory import query_memory

_MAX_PLAIN_LIST = 4_096
"""The maximum number of strings in a SHOW result that are sent to another node as a plain list.

More strings are sent as a compressed Arrow stream.
"""
_STRING_BYTES = 64
"""The estimated memory usage of one string in a list."""
_SET_BYTES = 2_000
"""The memory used by the objects that hold one measurement's series."""
_ROWS_PER_BATCH = 1 << 16
_EncodedStrings: TypeAlias = list[str] | bytes
Strings: TypeAlias = Any
"""A collection of strings: a list if it is small (to avoid Arrow overhead), otherwise a ``large_string`` array."""
Groups: TypeAlias = Mapping[str, Strings]


class NameListing:
    """The partial result of a SHOW statement: distinct strings, organised by measurement and group.

    A group is a tag key (holding its values), a field key (holding its types), or a single unnamed group of series keys
    or tag keys. A measurement may have no groups. The listing never modifies the mappings and lists that are added to
    it.
    """

    def __init__(self, limit: int = 0) -> None:
        """Create an empty partial SHOW result that encodes at most ``limit`` strings per measurement (0 for all)."""
        self._limit = limit
        self._first: dict[str, Groups] = {}
        self._later: dict[str, list[Groups]] = {}
        self._size_bytes = 0

    def add(self, name: str, groups: Groups) -> None:
        """Add one measurement's distinct strings to the SHOW result, in groups such as the values of each tag key."""
        self.add_all({name: groups})

    def add_all(self, measurements: Mapping[str, Groups]) -> None:
        """Add several measurements' distinct strings to the SHOW result, in groups such as one per tag key."""
        first, size_bytes = self._first, self._size_bytes
        for name, groups in measurements.items():
            if first.setdefault(name, groups) is not groups and groups:
                self._later.setdefault(name, []).append(groups)
            for texts in groups.values():
                size_bytes += _STRING_BYTES * len(texts) if type(texts) is list else texts.nbytes
        self._size_bytes = size_bytes
        query_memory.reserve(size_bytes)

    def merge(self, other: NameListing | bytes) -> None:
        """Merge another partial SHOW result, which may be encoded. Raises CorruptData if the encoding is invalid."""
        if isinstance(other, NameListing):
            self.add_all(other.measurements())
            return
        found = _decoded(other, dict[str, dict[str, _EncodedStrings]])
        for groups in found.values():
            for group, packed in groups.items():
                if isinstance(packed, bytes):
                    groups[group] = _decode_array(packed, pa.large_string())
        self.add_all(found)

    def size_bytes(self) -> int:
        """Return the approximate memory use of this partial SHOW result in bytes."""
        return self._size_bytes + _STRING_BYTES * len(self._first)

    def measurements(self) -> Mapping[str, Groups]:
        """Return the SHOW result's distinct strings by measurement and group, such as the values of each tag key.

        Nothing is sorted, and a group can be empty.
        """
        for name, later in self._later.items():
            parts: dict[str, list[Strings]] = {}
            for groups in (self._first[name], *later):
                for group, texts in groups.items():
                    parts.setdefault(group, []).append(texts)
            self._first[name] = {group: distinct_strings(texts) for group, texts in parts.items()}
        self._later = {}
        return self._first

    def finish(self) -> None:
        """Merge the groups and convert short arrays to lists, so that later requests can share the result cheaply."""
        for name, groups in self.measurements().items():
            for key, texts in groups.items():
                if type(texts) is not list and len(texts) <= _MAX_PLAIN_LIST:
                    self._first[name] = {**self._first[name], key: texts.to_pylist()}
                    self._size_bytes += _STRING_BYTES * len(texts)

    def encode(self) -> bytes:
        """Encode this partial SHOW result as MessagePack."""
        content: dict[str, dict[str, _EncodedStrings]] = {}
        for name, groups in self.measurements().items():
            left = self._limit
            content[name] = packed = {}
            for group in sorted(groups):
                texts = groups[group]
                if self._limit:
                    texts = sort_strings(texts)[:left] if len(texts) > left else texts
                    left -= len(texts)
                if len(texts):
                    packed[group] = _encode_strings(texts)
        return msgspec.msgpack.encode(content)


class SeriesListing:
    """The distinct series of each measurement, as the partial result of a SHOW … CARDINALITY statement.

    Series are identified by their tags, so that no series keys are built or sent.
    """

    def __init__(self) -> None:
        self._sets: dict[str, SeriesSet] = {}
        self.rows = DistinctRows()
        """Further series, which are not yet divided by measurement."""

    def add(self, name: str, series: SeriesSet) -> None:
        """Add distinct series of a measurement. Raises RequestError if they have too many tag keys."""
        used = [key for key in series.tags if len(series.present(key).codes)]
        _check_tag_count(name, len(used))
        tags = {key: series.tags[key] for key in used}
        if name in self._sets:  # The series of another shard or node begin.
            self._move_to_rows()
        self._sets[name] = msgspec.structs.replace(series, all_keys=(), tags=tags, groupings=None)

    def _move_to_rows(self) -> None:
        self.rows.add(table_of(self._sets))
        self._sets = {}

    def finish(self) -> None:
        """Merge the series, so that later requests can share the result. Raises the same error as ``add``."""
        for name, series in self.sets().items() if self.rows else ():
            _check_tag_count(name, len(series.tags))

    def sets(self) -> dict[str, SeriesSet]:
        """Return the series set of each measurement, sorted by measurement name."""
        if self.rows:
            self._move_to_rows()
            self._sets, self.rows = {one.measurement: one for one in self.rows.series()}, DistinctRows()
        return dict(sorted(self._sets.items()))

    def size_bytes(self) -> int:
        """Return the approximate memory use of this partial SHOW result in bytes."""
        columns = [column for one in self.sets().values() for column in one.tags.values()]
        tag_bytes = sum(column.codes.nbytes + _STRING_BYTES * len(column.values) for column in columns)
        return tag_bytes + sum(_SET_BYTES + one.numbers.nbytes for one in self._sets.values())

    def encode(self) -> bytes:
        """Encode this partial SHOW result as MessagePack with embedded Arrow streams."""
        content: dict[str, tuple[int, dict[str, tuple[_EncodedStrings, bytes]]]] = {}
        for name, series in self.sets().items():
            tags = {
                key: (_encode_strings(StringDictionary.of(column.values).array), _stream(pa.array(column.codes)))
                for key, column in series.tags.items()
            }
            content[name] = (len(series), tags)
        return msgspec.msgpack.encode(content)

    def merge(self, other: SeriesListing | bytes) -> None:
        """Merge another partial SHOW result, which may be encoded. Raises CorruptData if the encoding is invalid."""
        if isinstance(other, SeriesListing):
            if not self._sets.keys().isdisjoint(more := other.sets()):
                self._move_to_rows()
            self._sets |= more
            return
        content = _decoded(other, dict[str, tuple[int, dict[str, tuple[_EncodedStrings, bytes]]]])
        for name, (count, packed) in content.items():
            tags = {}
            for key, (values, codes) in packed.items():
                texts = StringDictionary(_decode_array(values, pa.large_string()))
                tags[key] = TagColumn(_decode_array(codes, pa.int32()).to_numpy(), texts)
                _check_codes(tags[key], count)
            if not tags and count > 1:
                raise CorruptData(f"partial result has {count} series without any tag, but at most one is possible")
            self.add(name, SeriesSet(name, (), np.arange(count, dtype=np.int64), tags))


def sort_strings(texts: Strings) -> Strings:
    """Sort strings by their bytes."""
    return sorted(texts) if isinstance(texts, list) else texts.take(pc.sort_indices(texts))


def distinct_strings(parts: Sequence[Strings]) -> Strings:
    """Return the union of several string collections, each of which has no duplicates."""
    if len(parts) == 1:
        return parts[0]
    if all(isinstance(part, list) for part in parts):
        return list(dict.fromkeys(chain.from_iterable(parts)))
    return pc.unique(pa.concat_arrays([as_array(part) for part in parts]))


def as_array(texts: Strings) -> Any:
    """Return the strings as an Arrow ``large_string`` array."""
    return pa.array(texts, pa.large_string()) if isinstance(texts, list) else texts


def as_list(texts: Strings) -> list[str]:
    """Return the strings as a Python list."""
    found: list[str] = texts if isinstance(texts, list) else texts.to_pylist()
    return found


def _check_tag_count(name: str, count: int) -> None:
    if count > MAX_WILDCARD_TAGS:
        raise RequestError(
            f'the series of "{name}" have {count} tag keys, but the limit for comparing series is '
            f"{MAX_WILDCARD_TAGS}; select fewer series with WHERE"
        )


def _check_codes(column: TagColumn, count: int) -> None:
    codes = column.codes
    if len(codes) != count or (count and not -1 <= int(codes.min()) <= int(codes.max()) < len(column.values)):
        raise CorruptData("partial result is inconsistent: tag codes do not match the tag values")


def _encode_strings(texts: Strings) -> _EncodedStrings:
    return as_list(texts) if len(texts) <= _MAX_PLAIN_LIST else _stream(as_array(texts))


def _stream(array: Any) -> bytes:
    sink = pa.BufferOutputStream()
    schema = pa.schema([("v", array.type)])
    with pa.ipc.new_stream(sink, schema, options=pa.ipc.IpcWriteOptions(compression="lz4", use_threads=False)) as out:
        for start in range(0, len(array), _ROWS_PER_BATCH):
            out.write_batch(pa.RecordBatch.from_arrays([array[start : start + _ROWS_PER_BATCH]], schema=schema))
    encoded: bytes = sink.getvalue().to_pybytes()
    return encoded


def _decode_array(packed: _EncodedStrings, expected: Any) -> Any:
    if isinstance(packed, list):
        return pa.array(packed, expected)
    try:
        with pa.ipc.open_stream(packed) as reader:
            column = reader.read_all().column("v")
        array = pa.concat_arrays(column.chunks) if column.num_chunks else pa.array([], expected)
        array.validate(full=True)
    except (pa.ArrowException, KeyError, OSError) as error:
        raise CorruptData(f"partial result of {len(packed)} bytes cannot be decoded: {error}") from error
    if array.type != expected or array.null_count:
        raise CorruptData(f"partial result contains {array.type}, expected {expected}")
    return array


def _decoded(part: bytes, kind: Any) -> Any:
    try:
        return decode_msgpack(part, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise CorruptData(f"partial result of {len(part)} bytes cannot be decoded: {error}") from error
