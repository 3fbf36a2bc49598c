"""Removes duplicates from the series or tag values of many shards, for all measurements at once."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.scan import SeriesSet, TagColumn
from dsdbd.model.series import Series
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage import Inventory
from dsdbd.storage.index.tag_values import escaped, large_string_scalar
from dsdbd.storage.inventory.tags import Tag, TagTable
from dsdbd.system.memory import query_memory

_MEASUREMENT = ""
"""The key under which a table holds the measurement name of each row. No tag has this key."""
_MIN_ROWS_TO_REDUCE = 1 << 20
_KEYS_PER_STEP = 1 << 16
_ROW_BYTES = 8


def projected(inventory: Inventory, rows: Bools, keys: Sequence[str]) -> TagTable:
    """Return the distinct combinations of a measurement and the given tags in some rows of an inventory."""
    if len(inventory.names) == len(keys) == 1 and not (rows & ~inventory.tags.with_key(keys[0])).any():
        tag = inventory.tags.tag(keys[0])
        values = StringDictionary(tag.values.filter(tag.used(rows)))
        codes = np.arange(len(values), dtype=np.int32)
        columns = {_MEASUREMENT: TagColumn(codes * 0, inventory.names), keys[0]: TagColumn(codes, values)}
        return TagTable().plus_columns(len(values), columns)
    names = Tag(slice(0, len(rows)), inventory.measurements, pa.array(inventory.names, pa.large_string()))
    tags = {_MEASUREMENT: [names], **{key: [inventory.tags.tag(key)] for key in keys}}
    return _distinct(TagTable(len(rows), tags).where(rows))


def _distinct(table: TagTable) -> TagTable:
    numbers, limit = np.zeros(table.count, np.int64), 1
    for key in table.names():
        tag = table.tag(key)
        if limit * (len(tag.values) + 1) >= 1 << 63:
            numbers, limit = np.unique(numbers, return_inverse=True)[1], table.count
        numbers[tag.rows] += (tag.codes.astype(np.int64) + 1) * limit
        limit *= len(tag.values) + 1
    is_kept = np.zeros(table.count + 1, np.bool_)
    if limit <= 4 * table.count:
        row_of = np.full(limit, table.count, np.int32)
        row_of[numbers] = np.arange(table.count, dtype=np.int32)
        is_kept[row_of] = True
    else:
        order = np.argsort(numbers)
        is_kept[order[np.diff(numbers[order], prepend=-1) > 0]] = True
    return table.where(is_kept[:-1])


class DistinctRows:
    """The union of results of ``projected``, whose memory is charged to the query."""

    def __init__(self) -> None:
        self._table = self._last = TagTable()
        self._distinct_count = 0

    def __bool__(self) -> bool:
        return bool(self._table.count)

    def add(self, table: TagTable) -> None:
        """Add the rows of a table."""
        if table.equals(self._last):  # Without churn, all shards have the same series.
            return
        self._table, self._last = self._table.plus_table(table), table
        self._distinct_count = self._distinct_count or table.count
        query_memory.reserve(self._table.size_bytes() // 2 + _ROW_BYTES * self._table.count)
        if self._table.count > max(2 * self._distinct_count, _MIN_ROWS_TO_REDUCE):
            self._reduce()

    def _reduce(self) -> TagTable:
        if self._table.count > self._distinct_count:
            self._table = _distinct(self._table)
            self._distinct_count = self._table.count
        return self._table

    def values(self, key: str, most_in_list: int) -> Iterator[tuple[str, Any]]:
        """Yield each measurement with its values of the only tag, as a list or as an Arrow array if there are many."""
        names, tag = self._reduce().tag(_MEASUREMENT), self._table.tag(key)
        order, spans = _by_measurement(names.codes, names.values)
        codes, values = tag.codes[order], StringDictionary(tag.values)
        texts = tag.values.to_numpy(zero_copy_only=False) if len(values) <= most_in_list * len(spans) else None
        for name, span in spans:
            is_short = span.stop - span.start <= most_in_list
            yield name, texts[codes[span]].tolist() if is_short and texts is not None else values.take(codes[span])

    def series(self) -> Iterator[SeriesSet]:
        """Yield the series of each measurement, with their tags but without keys."""
        table = self._reduce()
        names = table.tag(_MEASUREMENT)
        order, spans = _by_measurement(names.codes, names.values)
        positions, of_name = np.empty(table.count, np.int64), dict(spans)
        positions[order] = np.arange(table.count)
        tags: dict[str, dict[str, TagColumn]] = {name: {} for name in of_name}
        size_bytes = 0
        for key in filter(None, table.names()):
            tag = table.tag(key)
            order, spans = _by_measurement(owners := names.codes[tag.rows], names.values)
            pairs = owners[order].astype(np.int64) * len(tag.values) + tag.codes[order]
            used, codes = np.unique(pairs, return_inverse=True)
            values, rows = tag.values.take(used % len(tag.values)), positions[tag.rows][order]
            firsts = np.flatnonzero(np.diff(used // len(tag.values), prepend=-1, append=-1)).tolist()
            for (name, span), (first, end) in zip(spans, itertools.pairwise(firsts), strict=True):
                column, whole = np.full(of_name[name].stop - of_name[name].start, -1, np.int32), of_name[name]
                column[rows[span] - whole.start] = codes[span] - first
                tags[name][key] = TagColumn(column, StringDictionary(values.slice(first, end - first)))
                size_bytes += column.nbytes
            query_memory.reserve(size_bytes // 2)
        for name, span in of_name.items():
            yield SeriesSet(name, (), np.arange(span.stop - span.start), tags[name])

    def series_keys(self) -> Any:
        """Return the series keys as an Arrow array."""
        return pa.concat_arrays(list(_keys(self._reduce())))

    def any_measurement(self) -> str:
        """Return the name of one of the measurements."""
        names = self._table.tag(_MEASUREMENT)
        return str(names.values[int(names.codes[0])].as_py())


def _by_measurement(codes: Any, names: Any) -> tuple[Int64s, list[tuple[str, slice]]]:
    """Return the order that sorts rows by measurement, and the range of each measurement in that order."""
    counts = np.bincount(codes)
    used = np.flatnonzero(counts)
    ends = np.cumsum(counts[used]).tolist()
    spans = zip(names.take(used).to_numpy(zero_copy_only=False).tolist(), map(slice, [0, *ends], ends), strict=True)
    return np.argsort(codes, kind="stable"), list(spans)


def _prefixes(names: Any) -> Any:
    return pc.replace_substring(pc.replace_substring(names, ",", "\\,"), " ", "\\ ")


def _keys(table: TagTable) -> Iterator[Any]:
    """Yield the series key of each row, in Arrow arrays of limited size."""
    empty, columns = large_string_scalar(""), []
    for key in sorted(table.names()):
        tag, literal = table.tag(key), large_string_scalar(Series("", ((key, ""),)).key().decode())
        texts = pc.binary_join_element_wise(literal, escaped(tag.values), empty) if key else _prefixes(tag.values)
        columns.append((tag.row_numbers(), tag.codes, pa.concat_arrays([texts, pa.repeat(empty, 1)])))
    step = max(1, _KEYS_PER_STEP // (1 + len(columns) // 16))
    for start in range(0, table.count, step):
        parts, stop = [], min(start + step, table.count)
        for rows, codes, texts in columns:
            first, end = rows.searchsorted(np.array([start, stop], np.int32))
            if first < end:
                indexes = np.full(stop - start, len(texts) - 1)
                indexes[rows[first:end] - start] = codes[first:end]
                parts.append(texts.take(indexes))
        yield pc.binary_join_element_wise(*parts, empty)


def first_series(table: TagTable, count: int) -> TagTable:
    """Return a subset of a result of ``projected`` that includes the first ``count`` series in key order."""
    if table.count <= count:
        return table
    # Every key of a measurement sorts at or after its name, and before the name followed by the successor of a comma.
    names = table.tag(_MEASUREMENT)
    starts = _prefixes(names.values)
    ends = pc.binary_join_element_wise(starts, large_string_scalar("-"), large_string_scalar(""))
    order = pc.sort_indices(ends).to_numpy()
    end = ends[int(order[np.cumsum(np.bincount(names.codes, minlength=len(ends))[order]).searchsorted(count)])]
    table = table.where(names.having(pc.less(starts, end).to_numpy(zero_copy_only=False), table.count))
    is_kept, start = np.zeros(table.count, np.bool_), 0
    for keys in _keys(table):
        is_kept[start:][pc.bottom_k_unstable(keys, count).to_numpy()] = True
        start += len(keys)
    return table.where(is_kept)


def first_values(table: TagTable, key: str, count: int) -> TagTable:
    """Return the rows with each measurement's first ``count`` values, from a result of ``projected`` with one tag."""
    names, tag = table.tag(_MEASUREMENT), table.tag(key)
    if len(tag.values) <= count:
        return table
    ranks = pc.rank(tag.values).to_numpy().astype(np.int64)
    order = np.argsort(names.codes.astype(np.int64) * (len(ranks) + 1) + ranks.take(tag.codes))
    in_order, is_kept = names.codes[order], np.ones(table.count, np.bool_)
    is_kept[order[count:]] = in_order[count:] != in_order[:-count]
    return table.where(is_kept)


def table_of(sets: Mapping[str, SeriesSet]) -> TagTable:
    """Convert the series of each measurement to a table like those of ``projected``."""
    table = TagTable()
    for name, series in sets.items():
        names = TagColumn(np.zeros(len(series), np.int32), (name,))
        table = table.plus_columns(len(series), {_MEASUREMENT: names, **series.tags})
    return table
