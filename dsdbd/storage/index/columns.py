"""Columnar storage of a series index, which can be read without a lock while one thread adds series."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.scan import KeyColumn, TagColumn, TagColumns
from dsdbd.storage.index.accounting import Meter
from dsdbd.storage.index.hash_table import INDEX_BATCH_SIZE, GrowingArray
from dsdbd.storage.index.key_order import TableRows, can_order, key_order
from dsdbd.storage.index.series_table import SeriesTable
from dsdbd.storage.index.tag_values import ValueDictionary

_MAX_KEYS_FOR_PYTHON_JOIN = 1_024
"""The maximum number of keys that are built without Arrow, which releases the GIL several times for each tag."""
_MAX_KEYS_FOR_PYTHON_SORT = 16
"""The maximum number of series keys to sort directly as Python bytes."""
_MIN_VECTORIZED_GROUP_SERIES = 32
"""The minimum average number of series per set of tag keys at which series keys are built with Arrow.

For smaller groups, keys are built one at a time to avoid Arrow's per-call overhead.
"""
_SERIES_BYTES, _CODE_BYTES = 40, 4
"""The memory that the series index uses per series (location, hashes and hash slots) and per tag of a series."""
_TABLE_BYTES, _COLUMN_BYTES, _DICTIONARY_BYTES, _VERBATIM_BYTES = 1_000, 350, 1_000, 150
"""The Python object overhead of parts of the series index, in bytes.

The values are for an empty series table, a tag column, a tag value dictionary and a series key that is stored as is.
"""


class SeriesColumns:
    """The storage of a series index: one table of dictionary-encoded tag values for each set of tag keys.

    It also maps each series ID to its table and row. A series is fully stored before its ID is returned. ``verbatim``
    holds, by series ID, the series keys that cannot be rebuilt exactly from the encoded tag values.
    """

    def __init__(self, hash_of: Callable[[Any], int], meter: Meter) -> None:
        self._hash_of = hash_of
        self._meter = meter
        self.tables: list[SeriesTable] = []
        self._by_name: dict[str, list[int]] = {}
        self._ids: dict[tuple[str, tuple[str, ...]], int] = {}
        self.dictionaries: dict[str, ValueDictionary] = {}
        self.table_of = GrowingArray(np.int32)
        self.row_of = GrowingArray(np.int32)
        self.verbatim: dict[int, bytes] = {}
        self.version = 0
        """Increases after new series have become visible to readers."""

    def __len__(self) -> int:
        return self.row_of.count

    @property
    def size_bytes(self) -> int:
        """The total memory used by the columns, in bytes."""
        tables = sum(table.size_bytes for table in self.tables)
        values = sum(dictionary.size_bytes for dictionary in self.dictionaries.values())
        verbatim = sum(len(key) + _VERBATIM_BYTES for key in self.verbatim.values())
        return tables + values + self.table_of.size_bytes + self.row_of.size_bytes + verbatim

    def table_id(self, prefix: str, names: tuple[str, ...]) -> int:
        """Return the ID of the table for series with the given measurement name and tag keys, creating it if needed."""
        found = self._ids.get((prefix, names))
        if found is None:
            for name in names:
                if name not in self.dictionaries:
                    self.dictionaries[name] = ValueDictionary(self._hash_of, meter=self._meter)
                    self._meter.add(_DICTIONARY_BYTES)
            self._meter.add(_TABLE_BYTES + _COLUMN_BYTES * len(names))
            table = SeriesTable(prefix, names, [self.dictionaries[name] for name in names])
            found = self._ids[prefix, names] = len(self.tables)
            self.tables.append(table)
            for name in names:
                self._by_name.setdefault(name, []).append(found)
        return found

    def append(self, table_id: int, codes: Sequence[Int32s], count: int) -> Int64s:
        """Append ``count`` series with the same tag keys, given their encoded tag values, and return their IDs."""
        table = self.tables[table_id]
        for column, values in zip(table.codes, codes, strict=True):
            column.extend(values)
        self._meter.add(count * (_SERIES_BYTES + _CODE_BYTES * len(codes)))
        first = len(self)
        rows = np.arange(table.numbers.count, table.numbers.count + count, dtype=np.int32)
        self.table_of.extend(np.full(count, table_id, dtype=np.int32))
        self.row_of.extend(rows)
        table.numbers.extend(np.arange(first, first + count, dtype=np.int32))
        self.version += 1
        return np.arange(first, first + count, dtype=np.int64)

    def append_one(self, table_id: int, codes: Sequence[int], key: bytes) -> int:
        """Append one series to the index, given its dictionary-encoded tag values and its key, and return its ID."""
        table = self.tables[table_id]
        for column, value in zip(table.codes, codes, strict=True):
            column.append(value)
        number, row = len(self), table.numbers.count
        if table.key(row) != key:
            self.verbatim[number] = key
            self._meter.add(len(key) + _VERBATIM_BYTES)
        self._meter.add(_SERIES_BYTES + _CODE_BYTES * len(codes))
        self.table_of.append(table_id)
        self.row_of.append(row)
        table.numbers.append(number)
        self.version += 1
        return number

    def names(self) -> list[str]:
        """Return the tag keys that occur in any series."""
        return list(self._by_name)

    def with_name(self, name: str) -> list[int]:
        """Return the IDs of the index tables (one per set of tag keys) whose series have the tag key ``name``."""
        return self._by_name.get(name, [])

    def groups(self, numbers: Int64s) -> list[TableRows]:
        """Group series IDs by the index table that stores them. There is one table per set of tag keys."""
        everything = np.arange(len(numbers), dtype=np.int64)
        rows = self.row_of.view()[numbers]
        if len(self.tables) == 1:
            return [TableRows(self.tables[0], everything, rows)]
        table_ids = self.table_of.view()[numbers]
        order = np.argsort(table_ids, kind="stable")
        bounds = np.flatnonzero(np.diff(table_ids[order], prepend=-1, append=-1))
        return [
            TableRows(self.tables[int(table_ids[order[low]])], order[low:high], rows[order[low:high]])
            for low, high in zip(bounds[:-1].tolist(), bounds[1:].tolist(), strict=True)
        ]


def _are_small(groups: Sequence[TableRows], count: int) -> bool:
    """Return True if the series have so many different sets of tag keys that vectorising would not pay off."""
    return len(groups) > 1 and count < _MIN_VECTORIZED_GROUP_SERIES * len(groups)


class Keys(KeyColumn):
    """The series keys of an index, indexed by series ID and built on demand."""

    def __init__(self, columns: SeriesColumns) -> None:
        self._columns = columns

    def __len__(self) -> int:
        return len(self._columns)

    def key(self, number: int) -> bytes:
        """Return the key of the series with the given ID."""
        verbatim = self._columns.verbatim.get(number)
        if verbatim is not None:
            return verbatim
        table = self._columns.tables[int(self._columns.table_of.view().item(number))]
        return table.key(self._columns.row_of.view().item(number))

    def __iter__(self) -> Iterator[bytes]:
        for start in range(0, len(self), INDEX_BATCH_SIZE):
            numbers = np.arange(start, min(start + INDEX_BATCH_SIZE, len(self)), dtype=np.int64)
            yield from self.array(numbers).cast(pa.large_binary()).to_pylist()

    def take(self, numbers: Int64s) -> list[bytes]:
        """Return the keys of the given series."""
        columns = self._columns
        if len(columns.tables) == 1 and not columns.verbatim and 1 < len(numbers) <= _MAX_KEYS_FOR_PYTHON_JOIN:
            keys = columns.tables[0].plain_keys(columns.row_of.view()[numbers])
            if keys is not None:
                return keys
        return super().take(numbers)

    def array(self, numbers: Int64s) -> Any:
        """Return the keys of the given series as an Arrow ``large_string`` array."""
        chunks = [
            self._build_keys(numbers[at : at + 4 * INDEX_BATCH_SIZE])
            for at in range(0, len(numbers), 4 * INDEX_BATCH_SIZE)
        ]
        return pa.concat_arrays(chunks or [pa.array([], pa.large_string())])

    def in_order(self, numbers: Int64s) -> Int64s:
        """Return the series IDs sorted by series key."""
        if len(numbers) <= _MAX_KEYS_FOR_PYTHON_SORT:
            return np.array(sorted(numbers.tolist(), key=self.key), dtype=np.int64)
        groups = self._columns.groups(numbers)
        if can_order(groups) and not self._columns.verbatim and not _are_small(groups, len(numbers)):
            return numbers[key_order(groups, len(numbers))]
        ordered: Int64s = numbers[np.asarray(pc.sort_indices(self.array(numbers)))]
        return ordered

    def _build_keys(self, numbers: Int64s) -> Any:
        groups = self._columns.groups(numbers)
        if _are_small(groups, len(numbers)):
            return pa.array(map(self.key, numbers.tolist()), pa.large_binary()).cast(pa.large_string())
        keys = pa.concat_arrays([group.table.keys(group.rows) for group in groups])
        if len(groups) > 1:
            back = np.empty(len(numbers), dtype=np.int64)
            back[np.concatenate([group.positions for group in groups])] = np.arange(len(numbers))
            keys = keys.take(pa.array(back))
        verbatim = self._columns.verbatim
        if verbatim:
            replaced: list[bytes] = keys.cast(pa.large_binary()).to_pylist()
            texts = [verbatim.get(number, key) for number, key in zip(numbers.tolist(), replaced, strict=True)]
            keys = pa.array(texts, pa.large_binary()).cast(pa.large_string())
        return keys


class Tags(TagColumns):
    """The tag columns of a set of series. Each column is materialized on first access."""

    def __init__(self, columns: SeriesColumns, numbers: Int64s) -> None:
        self._columns = columns
        self._numbers = numbers
        self._names = dict.fromkeys(sorted(columns.names()))
        self._found: dict[str, TagColumn] = {}
        self._groups: dict[SeriesTable, TableRows] | None = None

    def __len__(self) -> int:
        return len(self._names)

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __contains__(self, name: object) -> bool:
        return name in self._names

    def __getitem__(self, name: str) -> TagColumn:
        if name not in self._names:
            raise KeyError(name)
        found = self._found.get(name)
        if found is None:
            # Read the codes before the dictionary: a writer adds a tag value to the dictionary before it stores the
            # value's code.
            codes = self._codes(name)
            found = self._found[name] = TagColumn(codes, self._columns.dictionaries[name].texts())
        return found

    def _codes(self, name: str) -> Int32s:
        columns, numbers = self._columns, self._numbers
        count = len(numbers)
        if len(columns.tables) == 1:
            table = columns.tables[0]
            column: Int32s = table.codes[table.places[name]].view()
            if count >= len(column) and count and numbers[0] == 0 and bool((np.diff(numbers) == 1).all()):
                return column[:count]
            return column[numbers]
        codes: Int32s = np.full(count, -1, dtype=np.int32)
        for group, found in self._codes_by_group(name):
            codes[group.positions] = found
        return codes

    def present(self, name: str) -> TagColumn:
        """Return the column of a tag, restricted to the series that have the tag."""
        if len(self._columns.tables) == 1:
            return self[name]
        codes = [found for _, found in self._codes_by_group(name)]
        joined = np.concatenate(codes) if codes else np.empty(0, np.int32)
        return TagColumn(joined, self._columns.dictionaries[name].texts())

    def _codes_by_group(self, name: str) -> Iterator[tuple[TableRows, Int32s]]:
        if self._groups is None:
            self._groups = {group.table: group for group in self._columns.groups(self._numbers)}
        for table_id in self._columns.with_name(name):
            table = self._columns.tables[table_id]
            group = self._groups.get(table)
            if group is not None:
                yield group, table.codes[table.places[name]].view()[group.rows]
