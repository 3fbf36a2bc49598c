"""Rows of a partial result with their groups, for functions that need points and for raw points."""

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
from dsdbd.query.tables.sorting import merge_sorted_texts, number_distinct_rows, run_starts, sorted_texts

_KEY_BYTES = 24
"""The group, bucket, time and series of a row."""
_FEW_KEYS = 8
"""Up to this many series keys are built one by one; a batch costs as much as about ten."""
NO_SERIES_KEYS = pa.array([b""], pa.binary())
"""Series keys of tables in which the series of a row does not matter."""


class Table(msgspec.Struct, frozen=True):
    """n rows of one call, or of raw points.

    ``group``: int32[n], position in ``groups``. ``bucket``: int64[n], start of the time bucket, 0 without one.
    ``time``: int64[n], time of the point. ``series``: int32[n], position in ``series_keys``, a sorted Arrow array of
    distinct keys. It orders points of equal time, so that an answer does not depend on which node replied first.
    ``columns``: name to Column of n rows.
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
        """The given rows in the given order."""
        columns = {name: column.take(rows) for name, column in self.columns.items()}
        return Table(
            self.groups,
            self.series_keys,
            self.group[rows],
            self.bucket[rows],
            self.time[rows],
            self.series[rows],
            columns,
        )

    def where(self, mask: Bools) -> Table:
        """Rows for which ``mask`` is true."""
        return self if bool(mask.all()) else self.take(np.flatnonzero(mask))

    def size_bytes(self) -> int:
        """Return the memory of the rows, without the dictionaries, which tables share."""
        arrays = (column.values.indices if is_dictionary(column) else column.values for column in self.columns.values())
        return _KEY_BYTES * len(self) + int(sum(array.nbytes for array in arrays))

    def with_columns(self, columns: Mapping[str, Column]) -> Table:
        """The same rows with other columns."""
        return Table(self.groups, self.series_keys, self.group, self.bucket, self.time, self.series, columns)

    def starts(self) -> Int64s:
        """First row of every run of equal group and bucket; int64."""
        return run_starts(self.group, self.bucket)


def concat_tables(tables: Sequence[Table]) -> Table:
    """Concatenate tables with the same columns; needs at least one."""
    if len(tables) == 1:
        return tables[0]
    groups, group_maps = merge_groups([table.groups for table in tables])
    series_keys, key_maps = merge_sorted_texts([table.series_keys for table in tables])
    columns = {name: concat([table.columns[name] for table in tables]) for name in tables[0].columns}
    return Table(
        groups,
        series_keys,
        np.concatenate([places[table.group] for places, table in zip(group_maps, tables, strict=True)]),
        np.concatenate([table.bucket for table in tables]),
        np.concatenate([table.time for table in tables]),
        np.concatenate([places[table.series] for places, table in zip(key_maps, tables, strict=True)]),
        columns,
    )


def align_groups(tables: Sequence[Table]) -> list[Table]:
    """Give all tables the same set of groups."""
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
    """Whether rows are sorted by the first key, equal ones by the second, and so on."""
    if len(keys[0]) < 2:
        return True
    equal: Any = True
    for key in keys:
        if bool((equal & (key[1:] < key[:-1])).any()):
            return False
        equal = equal & (key[1:] == key[:-1])
    return True


def encode_series_keys(keys: Sequence[bytes], numbers: Int64s) -> tuple[Any, Int32s]:
    """Sorted distinct keys of the rows' series, and each row's position among them.

    ``numbers``: int64[n], position in ``keys`` of each row's series.
    """
    one_each, number = number_distinct_rows([numbers], [int(numbers.max(initial=0)) + 1], len(numbers))
    distinct = numbers[one_each]
    if isinstance(keys, KeyColumn) and len(distinct) > _FEW_KEYS:
        keys_array = keys.array(distinct).cast(pa.binary())
    else:
        keys_array = pa.array([keys[place] for place in distinct.tolist()], pa.binary())
    series_keys, places = sorted_texts(keys_array, distinct=True)
    return series_keys, places[number]
