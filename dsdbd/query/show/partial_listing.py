"""Partial results of SHOW statements as Arrow columns, merged near the data and again on the coordinating node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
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
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.system import query_memory

_MAX_PLAIN_LIST = 256
"""Up to this many strings travel as a list, more as a compressed Arrow stream."""
_BATCH = 1 << 16
_Packed: TypeAlias = list[str] | bytes
Texts: TypeAlias = Any
"""Strings: a list where they are few, because Arrow's calls would take longer, else an Arrow ``large_string`` array."""


class NameListing:
    """Distinct strings by measurement and group; a measurement may have no group.

    Groups are tag keys (with values), field keys (with types), or one group without a name for series keys or tag keys.
    """

    def __init__(self) -> None:
        self._found: dict[str, dict[str, list[Texts]]] = {}
        self._size_bytes = 0

    def add(self, name: str, groups: Mapping[str, Texts]) -> None:
        """Add distinct strings to the groups of a measurement."""
        found = self._found.setdefault(name, {})
        for group, texts in groups.items():
            if len(texts):
                found.setdefault(group, []).append(texts)
                self._size_bytes += 0 if isinstance(texts, list) else texts.nbytes
        query_memory.reserve(self._size_bytes)

    def add_names(self, names: Iterable[str]) -> None:
        """Add measurements without groups."""
        for name in names:
            self._found.setdefault(name, {})

    def names(self) -> list[str]:
        """Measurements, sorted."""
        return sorted(self._found)

    def groups(self, name: str) -> list[str]:
        """Groups of a measurement, sorted."""
        return sorted(self._found[name])

    def listed(self, name: str) -> dict[str, list[str]]:
        """All groups of a measurement as lists, for small groups."""
        return {group: as_list(self.texts(name, group)) for group in self.groups(name)}

    def texts(self, name: str, group: str) -> Texts:
        """Distinct strings of a group, unordered."""
        parts = self._found[name][group]
        if len(parts) > 1:
            self._found[name][group] = parts = [distinct_texts(parts)]
        return as_list(parts[0]) if len(parts[0]) <= _MAX_PLAIN_LIST else parts[0]

    def encode(self, keep: int = 0) -> bytes:
        """Encode as MessagePack; only the first ``keep`` strings of each measurement, 0 for all."""
        content: dict[str, dict[str, _Packed]] = {}
        for name in self.names():
            content[name] = {}
            left = keep
            for group in self.groups(name):
                texts = self.texts(name, group)
                if keep:
                    texts = sorted_texts(texts)[:left] if len(texts) > left else texts
                    left -= len(texts)
                if len(texts):
                    content[name][group] = _pack(texts)
        return msgspec.msgpack.encode(content)

    @staticmethod
    def decode(parts: Iterable[bytes]) -> NameListing:
        """Decode and merge several parts; raises CorruptData."""
        found = NameListing()
        for part in parts:
            content = _decoded(part, dict[str, dict[str, _Packed]])
            for name, groups in content.items():
                found.add(
                    name,
                    {
                        group: packed if isinstance(packed, list) else _unpack(packed, pa.large_string())
                        for group, packed in groups.items()
                    },
                )
        return found


class SeriesListing:
    """Series by measurement, identified by their tags: series keys are neither built nor sent."""

    def __init__(self) -> None:
        self._sets: dict[str, SeriesSet] = {}
        self._united: dict[str, SeriesIndex] = {}

    def add(self, name: str, series: SeriesSet) -> None:
        """Add distinct series of a measurement; raises RequestError where they have too many tag keys."""
        used = [key for key in series.tags if len(series.present(key).codes)]
        if len(used) > MAX_WILDCARD_TAGS:
            raise RequestError(
                f'the series of "{name}" have {len(used)} tag keys, the limit to compare them is {MAX_WILDCARD_TAGS}; '
                "choose some with WHERE"
            )
        tags = {key: series.tags[key] for key in used}
        series = msgspec.structs.replace(series, tags=tags)
        first = self._sets.get(name)
        if first is None:
            self._sets[name] = series
            return
        index = self._united.get(name)
        if index is None:
            index = self._united[name] = SeriesIndex()
            _add_series(index, first)
        _add_series(index, series)
        self._sets[name] = index.subset(name, np.arange(len(index), dtype=np.int64))

    def counts(self) -> dict[str, int]:
        """Number of series of each measurement."""
        return {name: len(series) for name, series in sorted(self._sets.items())}

    def sets(self) -> dict[str, SeriesSet]:
        """The series of each measurement."""
        return dict(sorted(self._sets.items()))

    def encode(self, _: int = 0) -> bytes:
        """Encode as MessagePack around Arrow streams."""
        content: dict[str, tuple[int, dict[str, tuple[_Packed, bytes]]]] = {}
        for name, series in self._sets.items():
            tags = {
                key: (_pack(StringDictionary.of(column.values).array), _stream(pa.array(column.codes)))
                for key, column in series.tags.items()
            }
            content[name] = (len(series), tags)
        return msgspec.msgpack.encode(content)

    @staticmethod
    def decode(parts: Iterable[bytes]) -> SeriesListing:
        """Decode and merge several parts; raises CorruptData."""
        found = SeriesListing()
        for part in parts:
            content = _decoded(part, dict[str, tuple[int, dict[str, tuple[_Packed, bytes]]]])
            for name, (count, packed) in content.items():
                tags = {}
                for key, (values, codes) in packed.items():
                    texts = StringDictionary(_unpack(values, pa.large_string()))
                    tags[key] = TagColumn(_unpack(codes, pa.int32()).to_numpy(), texts)
                    _check_codes(tags[key], count)
                if not tags and count > 1:
                    raise CorruptData(f"partial answer has {count} series without any tag; there can be one")
                found.add(name, SeriesSet(name, (), np.arange(count, dtype=np.int64), tags))
        return found


def values_of_each(series: SeriesSet, key: str) -> Iterator[tuple[str, list[str]]]:
    """The distinct values of a tag in each measurement of a set of several, sorted by measurement."""
    assert series.of_many is not None, "the series are of several measurements"
    names, name_codes = series.of_many
    column = series.tags[key]
    has_tag = column.codes >= 0
    count = len(column.values)
    pairs = np.unique(name_codes[has_tag].astype(np.int64) * count + column.codes[has_tag])
    if not len(pairs):
        return
    values = as_list(StringDictionary.of(column.values).take(pairs % count))
    codes = pairs // count
    starts = np.flatnonzero(np.diff(codes, prepend=-1)).tolist()
    for code, start, stop in zip(codes[starts].tolist(), starts, [*starts[1:], len(values)], strict=True):
        yield names[code], values[start:stop]


def sorted_texts(texts: Texts) -> Texts:
    """Sort strings by their bytes."""
    return sorted(texts) if isinstance(texts, list) else texts.take(pc.sort_indices(texts))


def distinct_texts(parts: Sequence[Texts]) -> Texts:
    """The strings of all parts, each once."""
    if all(isinstance(part, list) for part in parts):
        return list(dict.fromkeys(chain.from_iterable(parts)))
    return pc.unique(pa.concat_arrays([as_array(part) for part in parts]))


def as_array(texts: Texts) -> Any:
    """The strings as an Arrow ``large_string`` array."""
    return pa.array(texts, pa.large_string()) if isinstance(texts, list) else texts


def as_list(texts: Texts) -> list[str]:
    """The strings as a list."""
    found: list[str] = texts if isinstance(texts, list) else texts.to_pylist()
    return found


def _add_series(index: SeriesIndex, series: SeriesSet) -> None:
    if len(series):
        index.numbers_of_columns(series.measurement, series.tags)


def _check_codes(column: TagColumn, count: int) -> None:
    codes = column.codes
    if len(codes) != count or (count and not -1 <= int(codes.min()) <= int(codes.max()) < len(column.values)):
        raise CorruptData("partial answer contradicts itself: codes of tags and their values do not belong together")


def _pack(texts: Texts) -> _Packed:
    return as_list(texts) if len(texts) <= _MAX_PLAIN_LIST else _stream(as_array(texts))


def _stream(array: Any) -> bytes:
    sink = pa.BufferOutputStream()
    schema = pa.schema([("v", array.type)])
    with pa.ipc.new_stream(sink, schema, options=pa.ipc.IpcWriteOptions(compression="lz4", use_threads=False)) as out:
        for start in range(0, len(array), _BATCH):
            out.write_batch(pa.RecordBatch.from_arrays([array[start : start + _BATCH]], schema=schema))
    encoded: bytes = sink.getvalue().to_pybytes()
    return encoded


def _unpack(packed: _Packed, expected: Any) -> Any:
    if isinstance(packed, list):
        return pa.array(packed, expected)
    try:
        with pa.ipc.open_stream(packed) as reader:
            column = reader.read_all().column("v")
        array = pa.concat_arrays(column.chunks) if column.num_chunks else pa.array([], expected)
        array.validate(full=True)
    except (pa.ArrowException, KeyError, OSError) as error:
        raise CorruptData(f"partial answer of {len(packed)} bytes cannot be decoded: {error}") from error
    if array.type != expected or array.null_count:
        raise CorruptData(f"partial answer holds {array.type} where {expected} belongs")
    return array


def _decoded(part: bytes, kind: Any) -> Any:
    try:
        return decode_msgpack(part, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise CorruptData(f"partial answer of {len(part)} bytes cannot be decoded: {error}") from error
