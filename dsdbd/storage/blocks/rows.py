"""Rows of one measurement in a shard, and the merge of rows of one series and time. Pure, vectorised.

Of every (series, time, field) the value of the highest version counts; among equal versions that of the later row.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec
import numpy as np
import numpy.typing as npt
from msgspec import structs

from dsdbd.model.columns import Bools, Column, Int64s, concat_columns
from dsdbd.model.field_type import FieldType
from dsdbd.model.versions import NODES
from dsdbd.storage.blocks.row_ranges import slice_column
from dsdbd.system import query_memory

_FEW = 8


class Rows(msgspec.Struct, frozen=True):
    """Columns of n rows in arrival order unless said otherwise.

    ``series``: int64[n], series numbers of the shard's index of the measurement, or ranks derived from them.
    ``time_ns``, ``version``: int64[n]. ``fields``: field key to a Column of n rows.
    """

    series: Int64s
    time_ns: Int64s
    version: Int64s
    fields: Mapping[str, Column]

    def __len__(self) -> int:
        return len(self.time_ns)

    def take(self, rows: Int64s) -> Rows:
        """The given rows in the given order."""
        fields = {key: column.take(rows) for key, column in self.fields.items()}
        return Rows(self.series[rows], self.time_ns[rows], self.version[rows], fields)

    def slice(self, start: int, stop: int) -> Rows:
        """Neighbouring rows, as views."""
        if start == 0 and stop == len(self):
            return self
        fields = {key: slice_column(column, start, stop) for key, column in self.fields.items()}
        return Rows(self.series[start:stop], self.time_ns[start:stop], self.version[start:stop], fields)

    def since(self, version: int, coordinator: int = 0) -> Rows:
        """Rows of that version and newer ones; of one ``coordinator`` only, unless it is 0."""
        chosen: Bools = self.version >= version
        if coordinator:
            chosen &= self.version & (NODES - 1) == coordinator & (NODES - 1)
        return self if chosen.all() else self.take(np.flatnonzero(chosen))


def series_starts(series: Int64s) -> Int64s:
    """First row of each series in a sorted, not empty column of series."""
    return np.concatenate([np.zeros(1, dtype=np.int64), np.flatnonzero(series[1:] != series[:-1]) + 1])


def column_bytes(column: Column) -> int:
    """Memory of a column's values."""
    size: int = column.values.nbytes
    return size + (0 if column.valid is None else column.valid.nbytes)


def concat_rows(parts: Sequence[Rows], types: Mapping[str, FieldType]) -> Rows:
    """Rows one after another with the fields of ``types``; values of another type count as missing."""
    columns = [(len(part), part.fields) for part in parts]
    fields = dict(concat_fields(columns, types))
    if len(parts) == 1:
        return Rows(parts[0].series, parts[0].time_ns, parts[0].version, fields)
    return Rows(
        np.concatenate([part.series for part in parts]),
        np.concatenate([part.time_ns for part in parts]),
        np.concatenate([part.version for part in parts]),
        fields,
    )


def concat_fields(
    parts: Sequence[tuple[int, Mapping[str, Column]]], types: Mapping[str, FieldType]
) -> Iterator[tuple[str, Column]]:
    """Each field of ``types`` in several parts (row count and columns), one part after another.

    Values are missing where a part has no such field, or one of another type. The cost follows the columns that are
    there: thousands of rows may have a field each.
    """
    found: dict[str, list[tuple[int, Column]]] = {key: [] for key in types}
    rows = 0
    for count, fields in parts:
        for key in fields.keys() & found.keys():
            if (column := fields[key]).type is types[key]:
                found[key].append((rows, column))
        rows += count
    # Sparse rows become dense here, which can take far more memory than the parts have.
    query_memory.reserve(8 * (rows * len(types) - sum(len(column) for cells in found.values() for _, column in cells)))
    for key, field_type in types.items():
        yield key, _concat_field(found.pop(key), field_type, rows)


def _concat_field(cells: list[tuple[int, Column]], field_type: FieldType, rows: int) -> Column:
    """One column of so many rows; ``cells``: columns of the type and the row at which each begins, in order."""
    columns = [column for _, column in cells]
    if columns and sum(map(len, columns)) == rows:
        plain = field_type is not FieldType.STRING and all(column.valid is None for column in columns)
        if plain and len(columns) == rows > _FEW and all(len(column.values) == 1 for column in columns):
            # Concatenating many arrays of one value takes three times as long.
            return Column(field_type, np.array([column.values.item() for column in columns], columns[0].values.dtype))
        return concat_columns(columns)
    if field_type is FieldType.STRING:
        return concat_columns(list(_with_gaps(cells, rows)))
    values = Column.missing(field_type, rows).values
    valid = np.zeros(rows, np.bool_)
    for start, column in cells:
        values[start : start + len(column)] = column.values
        valid[start : start + len(column)] = True if column.valid is None else column.valid
    return Column(field_type, values, valid)


def _with_gaps(cells: list[tuple[int, Column]], rows: int) -> Iterator[Column]:
    """The columns and, between them, ones of missing texts."""
    end = 0
    for start, column in cells:
        if start > end:
            yield Column.missing(FieldType.STRING, start - end)
        yield column
        end = start + len(column)
    if rows > end or not cells:
        yield Column.missing(FieldType.STRING, rows - end)


def join_fields(parts: Iterable[Rows]) -> list[Rows]:
    """Rows of fields that were written together as one; ``parts``: of one field each."""
    joined: dict[tuple[bytes, ...], tuple[Rows, dict[str, Column]]] = {}
    for part in parts:
        place = part.time_ns.tobytes(), part.series.tobytes(), part.version.tobytes()
        joined.setdefault(place, (part, {}))[1].update(part.fields)
    return [structs.replace(rows, fields=fields) for rows, fields in joined.values()]


def sort_rows(rows: Rows) -> Rows:
    """Rows by (series, time, version); equal ones keep their order."""
    if _is_sorted(rows):
        return rows
    return rows.take(np.lexsort((rows.version, rows.time_ns, rows.series)))


def _is_sorted(rows: Rows) -> bool:
    if len(rows) < 2:
        return True
    series_step = np.diff(rows.series)
    time_after = rows.time_ns[1:] > rows.time_ns[:-1]
    time_same = rows.time_ns[1:] == rows.time_ns[:-1]
    version_ordered = rows.version[1:] >= rows.version[:-1]
    in_order = (series_step > 0) | ((series_step == 0) & (time_after | (time_same & version_ordered)))
    return bool(in_order.all())


def _starts(same_as_previous: Bools) -> Int64s:
    """First row of every group, from "row i+1 belongs to the group of row i"."""
    return np.concatenate([np.zeros(1, dtype=np.int64), np.flatnonzero(~same_as_previous) + 1])


def _last_valid(valid: Bools | None, starts: Int64s, size: int) -> Int64s:
    """For every group the last row that is valid; -1 where none is."""
    if valid is None:
        return np.append(starts[1:], size).astype(np.int64) - 1
    numbered = np.where(valid, np.arange(size, dtype=np.int64), np.int64(-1))
    return np.maximum.reduceat(numbered, starts)


def _merge_groups(rows: Rows, starts: Int64s) -> Rows:
    """One row for each group: of every field the last value; series, time and version of the group's last row."""
    size = len(rows)
    fields = {}
    for key, column in rows.fields.items():
        source = _last_valid(column.valid, starts, size)
        found = source >= 0
        merged = column.take(np.where(found, source, starts))
        fields[key] = Column(merged.type, merged.values, None if found.all() else found)
    last = np.append(starts[1:], size).astype(np.int64) - 1
    return Rows(rows.series[last], rows.time_ns[last], rows.version[last], fields)


def merge_versions(rows: Rows) -> Rows:
    """Merge sorted rows to one row for every series and time, as a query sees them."""
    if len(rows) < 2:
        return rows
    same = (rows.series[1:] == rows.series[:-1]) & (rows.time_ns[1:] == rows.time_ns[:-1])
    return _merge_groups(rows, _starts(same)) if same.any() else rows


def fold_for_storage(rows: Rows) -> Rows:
    """Merge sorted rows to the fewest rows that stay right, whatever version may still arrive.

    Rows of one series, time and version are merged. Of rows with different versions each keeps only the values that no
    newer row replaces, and is dropped when it has none. They are not merged: a value of a version in between may arrive
    later, and it must replace the older value but not the newer one.

    The newest row of each series and time is always kept, even if it has no value: ``rows`` may hold only the fields
    that a query reads, and the point still exists.
    """
    if len(rows) < 2:
        return rows
    same = (rows.series[1:] == rows.series[:-1]) & (rows.time_ns[1:] == rows.time_ns[:-1])
    if not same.any():
        return rows
    same_version = same & (rows.version[1:] == rows.version[:-1])
    if same_version.any():
        rows = _merge_groups(rows, _starts(same_version))
        same = (rows.series[1:] == rows.series[:-1]) & (rows.time_ns[1:] == rows.time_ns[:-1])
        if not same.any():
            return rows
    starts = _starts(same)
    size = len(rows)
    keep: npt.NDArray[np.bool_] = np.append(~same, True)
    fields = {}
    for key, column in rows.fields.items():
        source = _last_valid(column.valid, starts, size)
        newest: npt.NDArray[np.bool_] = np.zeros(size, dtype=np.bool_)
        newest[source[source >= 0]] = True
        keep |= newest
        fields[key] = Column(column.type, column.values, newest)
    folded = Rows(rows.series, rows.time_ns, rows.version, fields).take(np.flatnonzero(keep))
    fields = {key: _without_full_mask(column) for key, column in folded.fields.items()}
    return Rows(folded.series, folded.time_ns, folded.version, fields)


def _without_full_mask(column: Column) -> Column:
    if column.valid is not None and column.valid.all():
        return Column(column.type, column.values)
    return column
