"""The table of grouped points that forms the partial result of raw queries and point-based functions."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
from msgspec.structs import replace

from dsdbd.model.columns import Bools, Column, Int32s, Int64s
from dsdbd.model.scan import KeyColumn
from dsdbd.query.tables.column_ops import concat, is_dictionary
from dsdbd.query.tables.groups import GroupSet, merge_groups
from dsdbd.query.tables.sorting import (
    BINARY_ID,
    merge_sorted_dictionaries,
    number_distinct_rows,
    reserve_strings,
    run_starts,
    small_array,
    sorted_dictionary,
)
from dsdbd.system.process.query_job import checkpoint

_MAX_ROWS_WITHOUT_NUMPY = 100
_KEY_BYTES = 24
"""The bytes per row for the group, bucket, timestamp and series columns."""
_MAX_KEYS_BUILT_INDIVIDUALLY = 8
"""The maximum number of series keys to build one at a time instead of in bulk.

One bulk call costs as much as building about ten keys.
"""
NO_SERIES_KEYS = small_array((b"",), BINARY_ID)
"""The placeholder series keys for tables in which the series of a row is irrelevant."""


class Table(msgspec.Struct, frozen=True):
    """The rows of one function call or of a raw query, in columnar form.

    Attributes:
        groups: The GROUP BY groups.
        series_keys: The distinct series keys as a sorted Arrow array.
        group: For each row, its index in ``groups`` (int32).
        bucket: For each row, the start of its time bucket, or 0 without GROUP BY time (int64).
        time: For each row, the timestamp of the point (int64).
        series: For each row, its index in ``series_keys`` (int32). It breaks timestamp ties, so that the result does
            not depend on which node responded first.
        columns: The value columns by name.
    """

    groups: GroupSet
    series_keys: Any
    group: Int32s
    bucket: Int64s
    time: Int64s
    series: Int32s
    columns: Mapping[str, Column]

    def __len__(self) -> int:
        return len(self.time)

    def take(self, rows: Int64s) -> Table:
        """Return the rows at the given indices, in that order."""
        columns, keys = {}, list[Any]()
        for name, column in self.columns.items():
            checkpoint()
            columns[name] = column.take(rows)
        for key in (self.group, self.bucket, self.time, self.series):
            checkpoint()
            keys.append(key[rows])
        return Table(self.groups, self.series_keys, keys[0], keys[1], keys[2], keys[3], columns)

    def where(self, mask: Bools) -> Table:
        """Return the rows for which ``mask`` is True."""
        return self if mask.all() else self.take(mask.nonzero()[0])

    def size_bytes(self) -> int:
        """Return the memory used by the rows in bytes, excluding the dictionaries that tables share."""
        size_bytes = _KEY_BYTES * len(self.time)
        for column in self.columns.values():
            size_bytes += (column.values.indices if is_dictionary(column) else column.values).nbytes
        return size_bytes

    def with_columns(self, columns: Mapping[str, Column]) -> Table:
        """Return a copy of the table with its value columns replaced."""
        return Table(self.groups, self.series_keys, self.group, self.bucket, self.time, self.series, columns)

    def starts(self) -> Int64s:
        """Return the index of the first row of each GROUP BY group and time bucket in a sorted table."""
        return run_starts(self.group, self.bucket)


def concat_tables(tables: Sequence[Table]) -> Table:
    """Concatenate one or more tables that have the same columns."""
    if len(tables) == 1:
        return tables[0]
    groups, group_maps = merge_groups([table.groups for table in tables])
    series_keys, key_maps = merge_sorted_dictionaries([table.series_keys for table in tables])
    checkpoint()
    columns = {name: concat([table.columns[name] for table in tables]) for name in tables[0].columns}
    return Table(
        groups,
        series_keys,
        _joined([places[table.group] for places, table in zip(group_maps, tables, strict=True)]),
        _joined([table.bucket for table in tables]),
        _joined([table.time for table in tables]),
        _joined([places[table.series] for places, table in zip(key_maps, tables, strict=True)]),
        columns,
    )


def _joined(arrays: list[Any]) -> Any:
    checkpoint()
    return np.concatenate(arrays)


def align_groups(tables: Sequence[Table]) -> list[Table]:
    """Renumber the groups of the tables so that they all refer to one merged group set."""
    groups, maps = merge_groups([table.groups for table in tables])
    return [
        replace(table, groups=groups, group=places[table.group]) for places, table in zip(maps, tables, strict=True)
    ]


def sort_table(table: Table) -> Table:
    """Sort rows by group, bucket, time and series."""
    if _is_sorted(table.group, table.bucket, table.time, table.series):
        return table
    return table.take(np.lexsort((table.series, table.time, table.bucket, table.group)))


def _is_sorted(*keys: Any) -> bool:
    """Return True if the rows are sorted lexicographically by the given keys."""
    if len(keys[0]) < 2:
        return True
    if len(keys[0]) <= _MAX_ROWS_WITHOUT_NUMPY:
        rows = list(zip(*[key.tolist() for key in keys], strict=True))
        return rows == sorted(rows)
    equal: Any = True
    for key in keys:
        if bool((equal & (key[1:] < key[:-1])).any()):
            return False
        equal = equal & (key[1:] == key[:-1])
    return True


def encode_series_keys(keys: Sequence[bytes], numbers: Int64s) -> tuple[Any, Int32s]:
    """Return the sorted distinct series keys of the rows, and each row's index into them.

    ``numbers`` holds the index in ``keys`` of each row's series.
    """
    if len(numbers) == 1:
        return small_array((keys[int(numbers[0])],), BINARY_ID), np.zeros(1, np.int32)
    representatives, number = number_distinct_rows([numbers], [int(numbers.max(initial=0)) + 1], len(numbers))
    distinct = numbers[representatives]
    reserve_strings(keys, distinct)
    if isinstance(keys, KeyColumn) and len(distinct) > _MAX_KEYS_BUILT_INDIVIDUALLY:
        keys_array = keys.array(distinct).cast(pa.binary())
    else:
        keys_array = pa.array([keys[place] for place in distinct.tolist()], pa.binary())
    series_keys, places = sorted_dictionary(keys_array, distinct=True)
    return series_keys, places[number]
