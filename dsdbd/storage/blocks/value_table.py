"""A vectorised table that holds the values of many fields from any number of measurements.

A typical workload has thousands of series with few values each. Processing all values in one table is many times faster
than processing a separate table per series.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import TYPES, FieldType
from dsdbd.model.words import NO_TEXTS, column_of, words_of
from dsdbd.storage.blocks.row_ranges import expand
from dsdbd.storage.blocks.rows import Rows

_SERIES_BITS = 32
_STRING_TYPE_CODE = TYPES.index(FieldType.STRING)


def column_numbers(fields: Int64s | np.int64, series: Int64s) -> Int64s:
    """Pack field IDs and series IDs into column IDs, which sort by field and then by series."""
    return (fields << _SERIES_BITS) | series


def fields_of(columns: Int64s) -> Int64s:
    """Extract the field ID from each column ID."""
    return columns >> _SERIES_BITS


def series_of(columns: Int64s) -> Int64s:
    """Extract the series ID from each column ID."""
    return columns & ((1 << _SERIES_BITS) - 1)


def field_bounds(columns: Int64s, fields: Sequence[int] | Int64s) -> list[tuple[int, int]]:
    """Return the half-open index range of each field in a sorted array of packed (field ID, series ID) pairs."""
    firsts = np.array(fields, np.int64) << _SERIES_BITS
    starts, stops = columns.searchsorted(np.stack([firsts, firsts + (1 << _SERIES_BITS)])).tolist()
    return list(zip(starts, stops, strict=True))


def column_order(columns: Int64s, fields: Int64s | None = None) -> Int64s:
    """Return the permutation that stably sorts column IDs. Fields are ordered by ID, or as in ``fields``."""
    keys, series = fields_of(columns), series_of(columns)
    if fields is not None:
        ranks = np.empty(int(fields.max()) + 1, np.int64)
        ranks[fields] = np.arange(len(fields))
        keys = ranks[keys]
    keys <<= int(series.max(initial=0)).bit_length()
    keys |= series
    position_bits = len(keys).bit_length()
    if int(keys.max(initial=0)) << position_bits > np.iinfo(np.int64).max:
        return np.argsort(keys, kind="stable")
    # Sorting keys that include their position is several times faster than a stable argsort.
    keys <<= position_bits
    keys |= np.arange(len(keys))
    keys.sort()
    keys &= (1 << position_bits) - 1
    return keys


def type_codes(fields: Int64s) -> Int64s:
    """Return the data type of each field ID, as an index into ``TYPES``."""
    return fields & (len(TYPES) - 1)


class ValueTable(msgspec.Struct, frozen=True, weakref=True):
    """A table of n field values, identified by the field and series IDs of a retention policy's catalog.

    Attributes:
        column: int64[n], the column IDs (see ``column_numbers``).
        time_ns: int64[n], the timestamps.
        version: int64[n], the write versions.
        words: int64[n], the values: the bits of a float, an integer, 0 or 1 for a boolean, or an index into ``texts``.
        texts: An Arrow array of the string values.
    """

    column: Int64s
    time_ns: Int64s
    version: Int64s
    words: Int64s
    texts: Any = NO_TEXTS

    @staticmethod
    def empty() -> ValueTable:
        """Return an empty table."""
        none: Int64s = np.empty(0, np.int64)
        return ValueTable(none, none, none, none)

    @staticmethod
    def of_column(field: int, series: Int64s, time_ns: Int64s, version: Int64s, values: Column) -> ValueTable:
        """Build a table from the non-null values of one field."""
        if values.valid is not None:
            at = np.flatnonzero(values.valid)
            series, time_ns, version, values = series[at], time_ns[at], version[at], values.take(at)
        words, texts = words_of(values)
        return ValueTable(column_numbers(np.int64(field), series), time_ns, version, words, texts)

    def __len__(self) -> int:
        return len(self.column)

    @property
    def size_bytes(self) -> int:
        """The total size of the table's arrays in bytes."""
        return 4 * self.column.nbytes + (int(self.texts.nbytes) if self.texts is not NO_TEXTS else 0)

    @property
    def fields(self) -> Int64s:
        """The field ID of each value."""
        return fields_of(self.column)

    @property
    def series(self) -> Int64s:
        """The series ID of each value. Series IDs are unique only within a measurement."""
        return series_of(self.column)

    def string_lengths(self) -> Int64s:
        """Return the length in bytes of each value that is a string, and 0 for other values."""
        lengths = np.zeros(len(self), np.int64)
        is_text = type_codes(self.fields) == _STRING_TYPE_CODE
        lengths[is_text] = pc.binary_length(self.texts).fill_null(0).to_numpy()[self.words[is_text]]
        return lengths

    def take(self, chosen: Int64s | Bools) -> ValueTable:
        """Return the values selected by an index array or a boolean mask."""
        return ValueTable(
            self.column[chosen], self.time_ns[chosen], self.version[chosen], self.words[chosen], self.texts
        )

    def slice(self, start: int, stop: int) -> ValueTable:
        """Return a zero-copy slice of the table."""
        part = slice(start, stop)
        return ValueTable(self.column[part], self.time_ns[part], self.version[part], self.words[part], self.texts)

    def in_order(self, fields: Int64s | None = None, on_overwrite: OnOverwrittenValues | None = None) -> ValueTable:
        """Return the values sorted by field, series and time, keeping only the highest version of each value.

        If versions are equal, the last value wins. Fields are ordered by ID, or as in ``fields``, which must list all.
        """
        if len(self) < 2:
            return self
        table = self._by_column(fields)
        is_next_column = table.column[1:] != table.column[:-1]
        is_ordered = is_next_column | (table.time_ns[1:] > table.time_ns[:-1])
        if is_ordered.all():
            return table
        # Sort only the columns that need it, because a few late values are common.
        run_of = np.append(0, np.cumsum(is_next_column))
        order, at = np.arange(len(table)), np.flatnonzero(np.isin(run_of, run_of[1:][~is_ordered]))
        order[at] = at[np.lexsort((table.version[at], table.time_ns[at], run_of[at]))]
        table = table.take(order)
        replaced = (table.column[1:] == table.column[:-1]) & (table.time_ns[1:] == table.time_ns[:-1])
        if on_overwrite is not None and len(at := np.flatnonzero(replaced & (table.version[1:] > table.version[:-1]))):
            on_overwrite(table.take(at), table.version[at + 1])
        return table.take(np.append(~replaced, True)) if replaced.any() else table

    def _by_column(self, fields: Int64s | None) -> ValueTable:
        """Return the values stably sorted by field and series; see ``in_order``."""
        if 2 * np.count_nonzero(self.column[1:] != self.column[:-1]) > len(self):
            return self.take(column_order(self.column, fields))
        starts = self.starts()
        order = column_order(self.column[starts], fields)
        if (order[1:] > order[:-1]).all():
            return self
        return self.take(expand(starts[order], np.append(starts[1:], len(self))[order]))

    def starts(self) -> Int64s:
        """Return the index at which each (field, series) pair starts in this table, which must be sorted."""
        if not len(self):
            return np.empty(0, np.int64)
        return np.append(0, np.flatnonzero(self.column[1:] != self.column[:-1]) + 1)

    def of_fields(self, fields: Sequence[int]) -> list[tuple[int, ValueTable]]:
        """Split the values by field into (field ID, table) pairs. The table must be sorted by field and series."""
        found = zip(fields, field_bounds(self.column, fields), strict=True)
        return [(field, self.slice(start, stop)) for field, (start, stop) in found if start < stop]

    def values(self) -> Column:
        """Return the values as a ``Column``. The table must be non-empty and contain a single type."""
        kind = TYPES[int(type_codes(fields_of(self.column[0])))]
        return column_of(kind, self.words, self.texts)

    def rows(self, key: str) -> Rows:
        """Convert a single-field table to ``Rows`` with the field key ``key``."""
        return Rows(self.series, self.time_ns, self.version, {key: self.values()})

    def without_unused_strings(self) -> ValueTable:
        """Return the table with unreferenced and duplicate strings removed from ``texts``."""
        at = np.flatnonzero(type_codes(self.fields) == _STRING_TYPE_CODE)
        if not len(at):
            return msgspec.structs.replace(self, texts=NO_TEXTS)
        encoded = self.texts.take(pa.array(self.words[at])).dictionary_encode()
        words = self.words.copy()
        words[at] = encoded.indices.to_numpy()
        return msgspec.structs.replace(self, words=words, texts=encoded.dictionary)


OnOverwrittenValues = Callable[[ValueTable, Int64s], None]
"""Receives the values that a sort drops, and the version that replaces each."""


def concat_values(tables: Sequence[ValueTable]) -> ValueTable:
    """Concatenate value tables in the given order."""
    tables = [table for table in tables if len(table)]
    if len(tables) < 2:
        return tables[0] if tables else ValueTable.empty()
    column = np.concatenate([table.column for table in tables])
    times = np.concatenate([table.time_ns for table in tables])
    versions = np.concatenate([table.version for table in tables])
    words = np.concatenate([table.words for table in tables])
    with_texts = [table.texts for table in tables if len(table.texts)]
    if not with_texts:
        return ValueTable(column, times, versions, words)
    firsts = np.cumsum([0, *(len(table.texts) for table in tables[:-1])])
    offsets = np.repeat(firsts, [len(table) for table in tables])
    words += np.where(type_codes(fields_of(column)) == _STRING_TYPE_CODE, offsets, 0)
    return ValueTable(column, times, versions, words, pa.concat_arrays(with_texts))
