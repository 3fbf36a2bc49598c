"""A columnar representation of GROUP BY groups, which stores a million groups in a few arrays."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Any, NamedTuple

import msgspec
import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.scan import SeriesSet
from dsdbd.query.tables.sorting import (
    merge_sorted_dictionaries,
    number_distinct_rows,
    small_array,
    sorted_dictionary,
    stable_order,
    take_strings,
)
from dsdbd.system.process.query_job import checkpoint

_MAX_SERIES_WITHOUT_ARROW = 64
_MAX_GROUPINGS, _MAX_CACHED_KEY_BYTES = 3, 128
"""The number of groupings that a cached series set keeps, and their maximum size per series."""
_CACHED_NAMES = 256


class GroupKey(NamedTuple):
    """The key of a group: its measurement and its GROUP BY tag values, in the order of the plan's dimensions."""

    measurement: str
    tags: tuple[str, ...]


class GroupSet(msgspec.Struct, frozen=True):
    """A set of distinct groups, sorted by measurement and then by each tag.

    ``names`` holds the distinct measurements as sorted Arrow strings, and ``name_codes`` (int32) holds each group's
    index into ``names``. ``texts`` and ``codes`` hold the corresponding arrays for each tag. An absent tag is stored as
    the empty string.
    """

    names: Any
    name_codes: Int32s
    texts: tuple[Any, ...]
    codes: tuple[Int32s, ...]

    def __len__(self) -> int:
        return len(self.name_codes)

    def size_bytes(self) -> int:
        """Return the memory used by the keys, in bytes."""
        text_bytes: int = sum([texts.get_total_buffer_size() for texts in self.texts])
        return text_bytes + self.name_codes.nbytes * (1 + len(self.codes))

    def key(self, position: int) -> GroupKey:
        """Return the measurement and tag values of the group at the given index."""
        tags = tuple(texts[int(codes[position])].as_py() for texts, codes in zip(self.texts, self.codes, strict=True))
        return GroupKey(self.names[int(self.name_codes[position])].as_py(), tags)

    def take(self, positions: Int64s) -> GroupSet:
        """Return the groups at the given indices, which must be ascending."""
        return GroupSet(
            self.names, self.name_codes[positions], self.texts, tuple(codes[positions] for codes in self.codes)
        )


def group_series(series: SeriesSet, dimensions: Sequence[str]) -> tuple[GroupSet, Int32s]:
    """Group series by the given tag keys, and return the groups and the group index of each series.

    Callers must not modify the result.
    """
    if (known := series.groupings) is None:
        return _group(series, dimensions)
    found: tuple[GroupSet, Int32s] | None = known.get(key := tuple(dimensions))
    if found is None:
        found = _group(series, dimensions)
        if len(known) < _MAX_GROUPINGS and found[0].size_bytes() <= _MAX_CACHED_KEY_BYTES * len(series):
            known[key] = found
    return found


def _group(series: SeriesSet, dimensions: Sequence[str]) -> tuple[GroupSet, Int32s]:
    size = len(series)
    if series.of_many is None:
        names, of_series = small_array((series.measurement,)), np.zeros(size, dtype=np.int32)
        if not dimensions:
            return single_group(series.measurement, min(size, 1)), of_series
        if 0 < size <= _MAX_SERIES_WITHOUT_ARROW:
            return _group_few(names, series, dimensions)
    else:
        names, of_series = pa.array(series.of_many[0], pa.string()), series.of_many[1]
        if not dimensions:
            return GroupSet(names, np.arange(len(names), dtype=np.int32), (), ()), of_series
    columns: list[Int32s] = [of_series]
    texts: list[Any] = []
    for tag_key in dimensions:
        values, codes = _sorted_tag_values(series, tag_key)
        texts.append(values)
        columns.append(codes)
    representatives, number = number_distinct_rows(columns, [len(names), *map(len, texts)], size)
    name_codes, *codes_of = (codes[representatives] for codes in columns)
    return GroupSet(names, name_codes, tuple(texts), tuple(codes_of)), number


def _group_few(names: Any, series: SeriesSet, dimensions: Sequence[str]) -> tuple[GroupSet, Int32s]:
    """Group a few series of one measurement in plain Python, which is faster than calling NumPy and Arrow."""
    keys = list(zip(*[series.texts(tag_key) for tag_key in dimensions], strict=True))
    numbers = {key: number for number, key in enumerate(sorted(set(keys)))}
    texts, codes = [], []
    for values in zip(*numbers, strict=True):
        places = {text: place for place, text in enumerate(sorted(set(values)))}
        texts.append(small_array(tuple(places)))
        codes.append(np.array([places[text] for text in values], np.int32))
    groups = GroupSet(names, np.zeros(len(numbers), np.int32), tuple(texts), tuple(codes))
    return groups, np.array([numbers[key] for key in keys], np.int32)


@lru_cache(maxsize=_CACHED_NAMES)
def single_group(measurement: str, groups: int = 1) -> GroupSet:
    """Return the cached group set for a query without GROUP BY tags: one group, or none if ``groups`` is 0."""
    return GroupSet(small_array((measurement,)), np.zeros(groups, dtype=np.int32), (), ())


def tag_values(series: SeriesSet, tag_key: str, positions: Int32s | None = None) -> tuple[Any, Int32s]:
    """Return a tag's distinct values as unordered Arrow strings, and each series' int32 index into them.

    The index is -1 for a series without the tag. If ``positions`` is given, only the series at those indices are
    included.
    """
    column = series.tags.get(tag_key)
    if column is None:
        return pa.array([], pa.string()), np.full(
            len(series) if positions is None else len(positions), -1, dtype=np.int32
        )
    codes = column.codes if positions is None else column.codes[positions]
    if len(codes) == 1:
        used = codes[codes >= 0].astype(np.int64)
    elif len(codes) * 4 > len(column.values):
        is_used = np.zeros(len(column.values) + 1, dtype=np.bool_)
        is_used[codes] = True
        used = np.flatnonzero(is_used[:-1])
    else:
        used = np.unique(codes)
        used = used[used >= 0].astype(np.int64)
    if len(used) == len(column.values):
        return take_strings(column.values, used), codes
    places = np.searchsorted(used, codes).astype(np.int32)
    places[codes < 0] = -1
    return take_strings(column.values, used), places


def _sorted_tag_values(series: SeriesSet, tag_key: str) -> tuple[Any, Int32s]:
    """Return a tag's sorted values, using "" for series without the tag, and each series' index into them."""
    values, codes = tag_values(series, tag_key)
    absent = codes < 0
    if bool(absent.any()):
        values, places = sorted_dictionary(pa.concat_arrays([pa.array([""], pa.string()), values]), distinct=True)
        return values, places[codes + 1]
    values, places = sorted_dictionary(values, distinct=True)
    return values, places[codes]


def merge_groups(parts: Sequence[GroupSet]) -> tuple[GroupSet, list[Int32s]]:
    """Return the union of group sets with the same tag keys, and for each set the new index of each group."""
    first = parts[0]
    if all(part is first for part in parts[1:]):
        return first, [np.arange(len(first), dtype=np.int32)] * len(parts)
    names, name_maps = merge_sorted_dictionaries([part.names for part in parts])
    if len(names) == 1 and len(first.texts) == 1 and all(len(one.texts[0]) == len(one) for one in parts):
        # Each tag value is one group.
        values, maps = merge_sorted_dictionaries([part.texts[0] for part in parts])
        numbers = np.arange(len(values), dtype=np.int32)
        return GroupSet(names, np.zeros(len(values), np.int32), (values,), (numbers,)), maps
    columns = [np.concatenate([places[part.name_codes] for places, part in zip(name_maps, parts, strict=True)])]
    texts = []
    for dimension in range(len(first.texts)):
        values, maps = merge_sorted_dictionaries([part.texts[dimension] for part in parts])
        texts.append(values)
        columns.append(
            np.concatenate([places[part.codes[dimension]] for places, part in zip(maps, parts, strict=True)])
        )
    representatives, number = number_distinct_rows(columns, [len(names), *map(len, texts)], len(columns[0]))
    merged = GroupSet(
        names, columns[0][representatives], tuple(texts), tuple(codes[representatives] for codes in columns[1:])
    )
    return merged, np.split(number, np.cumsum([len(part) for part in parts])[:-1])


def group_order(groups: GroupSet, group: Int32s, bucket: Int64s, interval_ns: int) -> Int64s | None:
    """Return the indices that stably sort the rows by group and bucket, or None if they are already sorted."""
    if len(group) == 0:
        return None
    key, bound = group.astype(np.int64), max(len(groups), 1)
    if interval_ns:
        first = int(bucket.min())
        buckets = (int(bucket.max()) - first) // interval_ns + 1
        if bound * buckets >= 1 << 62 or buckets * interval_ns >= 1 << 63:
            order: Int64s = np.lexsort((bucket, group))
            return order
        key, bound = key * buckets + (bucket - first) // interval_ns, bound * buckets
    checkpoint()
    return stable_order(key, bound)
