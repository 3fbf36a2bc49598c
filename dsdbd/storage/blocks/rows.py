"""Columnar rows of one measurement, and vectorised merging of rows with the same series and timestamp.

For each (series, time, field), the value with the highest version wins. If versions are equal, the later row wins.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt
from msgspec import structs

from dsdbd.model.columns import Bools, Column, Int64s, concat_columns
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.row_ranges import slice_column
from dsdbd.system.memory import query_memory

_SCALAR_CONCAT_THRESHOLD_ROWS = 8


class Rows(msgspec.Struct, frozen=True):
    """A columnar batch of n rows, in arrival order unless documented otherwise.

    Attributes:
        series: int64[n], series IDs from the measurement's index, or ranks derived from the IDs.
        time_ns: int64[n], the timestamps.
        version: int64[n], the write versions.
        fields: A column of n values for each field key.
    """

    series: Int64s
    time_ns: Int64s
    version: Int64s
    fields: Mapping[str, Column]

    def __len__(self) -> int:
        return len(self.time_ns)

    def take(self, rows: Int64s) -> Rows:
        """Return the rows at the given indexes, in that order."""
        fields = {key: column.take(rows) for key, column in self.fields.items()}
        return Rows(self.series[rows], self.time_ns[rows], self.version[rows], fields)

    def slice(self, start: int, stop: int) -> Rows:
        """Return a zero-copy slice of the rows."""
        if start == 0 and stop == len(self):
            return self
        fields = {key: slice_column(column, start, stop) for key, column in self.fields.items()}
        return Rows(self.series[start:stop], self.time_ns[start:stop], self.version[start:stop], fields)


class Overwritten(NamedTuple):
    """Rows, without their fields, that have each lost a number of ``values`` to the newer version ``by``."""

    rows: Rows
    by: Int64s
    values: Int64s

    def with_series(self, numbers: Int64s) -> Overwritten:
        """Return the rows with the series ID that ``numbers`` has for each rank."""
        return self._replace(rows=structs.replace(self.rows, series=numbers[self.rows.series]))


OnOverwrite = Callable[[Overwritten], None]


def series_starts(series: Int64s) -> Int64s:
    """Return the first row of each series in a sorted, non-empty array of series IDs."""
    return np.concatenate([np.zeros(1, dtype=np.int64), np.flatnonzero(series[1:] != series[:-1]) + 1])


def column_bytes(column: Column) -> int:
    """Return the size in bytes of a column's values and validity mask."""
    size: int = column.values.nbytes
    return size + (0 if column.valid is None else column.valid.nbytes)


def held_types(types: Mapping[str, FieldType], fields: Iterable[Iterable[str]]) -> dict[str, FieldType]:
    """Return the types of the fields that occur in any of the given collections of field keys."""
    held = set[str]().union(*fields)
    return {key: kind for key, kind in types.items() if key in held}


def concat_rows(parts: Sequence[Rows], types: Mapping[str, FieldType]) -> Rows:
    """Concatenate row batches, keeping the fields in ``types``. Values of a different type become null."""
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
    """Yield each field in ``types`` with its column concatenated across ``parts``.

    Each part is a row count and its columns. Values are null for parts that lack the field or store it with a different
    type. The cost is proportional to the columns present, because thousands of rows may each have a different field.
    """
    found: dict[str, list[tuple[int, Column]]] = {key: [] for key in types}
    rows = 0
    for count, fields in parts:
        for key in fields.keys() & found.keys():
            if (column := fields[key]).type is types[key]:
                found[key].append((rows, column))
        rows += count
    # Sparse rows become dense here, so the result can use far more memory than the inputs.
    query_memory.reserve(8 * (rows * len(types) - sum(len(column) for cells in found.values() for _, column in cells)))
    for key, field_type in types.items():
        yield key, _concat_field(found.pop(key), field_type, rows)


def _concat_field(cells: list[tuple[int, Column]], field_type: FieldType, rows: int) -> Column:
    """Build a column of ``rows`` values from ordered (start row, column) pairs, with nulls in the gaps."""
    columns = [column for _, column in cells]
    if columns and sum(map(len, columns)) == rows:
        plain = field_type is not FieldType.STRING and all(column.valid is None for column in columns)
        if (
            plain
            and len(columns) == rows > _SCALAR_CONCAT_THRESHOLD_ROWS
            and all(len(column.values) == 1 for column in columns)
        ):
            # np.concatenate is three times slower for many single-value arrays.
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
    """Yield the string columns, with all-null columns filling the gaps between them."""
    end = 0
    for start, column in cells:
        if start > end:
            yield Column.missing(FieldType.STRING, start - end)
        yield column
        end = start + len(column)
    if rows > end or not cells:
        yield Column.missing(FieldType.STRING, rows - end)


def join_fields(parts: Iterable[Rows]) -> list[Rows]:
    """Combine single-field batches that have identical series, timestamps and versions into multi-field rows."""
    parts = list(parts)
    if len(parts) < 2:
        return parts
    joined: dict[tuple[bytes, ...], tuple[Rows, dict[str, Column]]] = {}
    for part in parts:
        place = part.time_ns.tobytes(), part.series.tobytes(), part.version.tobytes()
        joined.setdefault(place, (part, {}))[1].update(part.fields)
    return [structs.replace(rows, fields=fields) for rows, fields in joined.values()]


def sort_rows(rows: Rows) -> Rows:
    """Return the rows stably sorted by (series, time, version)."""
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
    """Return the first row of each group of duplicate rows, given a mask of whether row i+1 duplicates row i."""
    return np.concatenate([np.zeros(1, dtype=np.int64), np.flatnonzero(~same_as_previous) + 1])


def _last_valid(valid: Bools | None, starts: Int64s, size: int) -> Int64s:
    """Return the last non-null row in each group of duplicate rows, or -1 if the group has none."""
    if valid is None:
        return np.append(starts[1:], size).astype(np.int64) - 1
    numbered = np.where(valid, np.arange(size, dtype=np.int64), np.int64(-1))
    return np.maximum.reduceat(numbered, starts)


def _merge_groups(rows: Rows, starts: Int64s) -> Rows:
    """Collapse each group of duplicate rows into its last row, taking the last non-null value of each field."""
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
    """Merge sorted rows into one row per series and timestamp, which is what a query returns."""
    if len(rows) < 2:
        return rows
    same = (rows.series[1:] == rows.series[:-1]) & (rows.time_ns[1:] == rows.time_ns[:-1])
    return _merge_groups(rows, _starts(same)) if same.any() else rows


def merge_equal_versions(rows: Rows) -> Rows:
    """Merge the sorted rows that have the same series, timestamp and version."""
    same = (rows.series[1:] == rows.series[:-1]) & (rows.time_ns[1:] == rows.time_ns[:-1])
    same &= rows.version[1:] == rows.version[:-1]
    return _merge_groups(rows, _starts(same)) if same.any() else rows


def _report_overwritten(rows: Rows, same_as_next: Bools, on_overwrite: OnOverwrite) -> None:
    """Report the values that have a successor, in sorted rows without equal versions."""
    group = np.append(0, np.cumsum(~same_as_next))
    by, values = np.zeros(len(rows), np.int64), np.zeros(len(rows), np.int64)
    repeated = np.flatnonzero(np.append(same_as_next, False) | np.append(False, same_as_next))
    for column in rows.fields.values():
        at = repeated if column.valid is None else repeated[column.valid[repeated]]
        has_successor = group[at[1:]] == group[at[:-1]]
        lost = at[:-1][has_successor]
        by[lost] = np.maximum(by[lost], rows.version[at[1:][has_successor]])
        values[lost] += 1
    if len(lost := np.flatnonzero(values)):
        on_overwrite(Overwritten(Rows(rows.series, rows.time_ns, rows.version, {}).take(lost), by[lost], values[lost]))


def fold_for_storage(rows: Rows, on_overwrite: OnOverwrite | None = None) -> Rows:
    """Reduce sorted rows to the fewest rows that remain correct if writes arrive out of order.

    Rows with the same series, timestamp and version are merged. A row with an older version keeps only the values that
    no newer row overwrites, and is dropped if none remain. Rows with different versions are not merged, because a write
    with an intermediate version may still arrive and must replace the older value but not the newer one.

    The newest row of each series and timestamp is always kept, even if it has no value: ``rows`` may hold only the
    fields that a query reads, and the point still exists. ``on_overwrite`` receives the values that are dropped.
    """
    if len(rows) < 2:
        return rows
    same = (rows.series[1:] == rows.series[:-1]) & (rows.time_ns[1:] == rows.time_ns[:-1])
    if not same.any():
        return rows
    if len(distinct := merge_equal_versions(rows)) < len(rows):
        rows = distinct
        same = (rows.series[1:] == rows.series[:-1]) & (rows.time_ns[1:] == rows.time_ns[:-1])
        if not same.any():
            return rows
    if on_overwrite is not None:
        _report_overwritten(rows, same, on_overwrite)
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
