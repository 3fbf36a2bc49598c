"""Translation between the column names stored in files and the column IDs used in memory.

A column holds the values of one field of one series. Its ID combines the catalog's field ID and series ID.
"""

from __future__ import annotations

from collections.abc import Callable
from weakref import WeakKeyDictionary

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import TYPES
from dsdbd.storage.blocks.file_columns import FileColumns
from dsdbd.storage.blocks.value_table import column_numbers, fields_of, series_of, type_codes
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.segment.shared_format import ColumnNames, ColumnTable

_last_named: WeakKeyDictionary[SeriesCatalog, tuple[Int64s, ColumnNames]] = WeakKeyDictionary()
"""The column names most recently built for a shared segment, the file that holds many small measurements.

They are cached because consecutive shards usually have the same columns and are flushed in sequence.
"""
_MAX_CACHED_COLUMNS = 16_384
_MAX_CACHED_KEY_BYTES = 2 << 20
"""The maximum total size of the series keys in a list of column names that is cached for the next flush.

Only one list is cached, and only if it also has at most ``_MAX_CACHED_COLUMNS`` columns.
"""


def number_columns(table: ColumnTable, catalog: SeriesCatalog, written: Int64s | None = None) -> FileColumns:
    """Resolve a file's columns to IDs, registering their fields and series in the catalog. Raises CorruptData.

    ``written`` holds the IDs if the file was just written from this catalog.
    """
    columns = catalog.known_columns.get(table.digest)
    if columns is None:
        columns = FileColumns(_numbers_of(table, catalog) if written is None else written)
        catalog.cache_columns(table.digest, columns)
    return columns


def _numbers_of(table: ColumnTable, catalog: SeriesCatalog) -> Int64s:
    names = table.names()
    fields = [
        catalog.fields.number(names.measurements[place], key, TYPES[kind])
        for key, place, kind in zip(
            names.fields, names.field_measurement.tolist(), names.field_type.tolist(), strict=True
        )
    ]
    series: Int64s = np.empty(len(names.series), np.int64)
    order = np.argsort(names.series_measurement, kind="stable")
    starts = names.series_measurement[order].searchsorted(np.arange(len(names.measurements) + 1)).tolist()
    in_order = order.tolist()
    for place, name in enumerate(names.measurements):
        mine = in_order[starts[place] : starts[place + 1]]
        if len(mine) == 1:
            series[mine[0]] = catalog.entry(name).number(names.series[mine[0]])
        elif mine:
            series[mine] = catalog.entry(name).numbers([names.series[at] for at in mine])
    return column_numbers(np.array(fields, np.int64)[names.column_field], series[names.column_series])


def fields_in_file_order(fields: Int64s, catalog: SeriesCatalog) -> Int64s:
    """Return the field IDs in the order that a shared segment file stores them: by measurement, key and type."""
    found = sorted((*catalog.fields.field(number)[:2], number % len(TYPES), number) for number in fields.tolist())
    return np.array([number for *_, number in found], np.int64)


def name_columns(columns: Int64s, catalog: SeriesCatalog) -> ColumnNames:
    """Return the measurement, field and series names to write to a shared segment for the given column IDs.

    A column holds one field of one series. The IDs must be distinct and in file order.
    """
    known = _last_named.get(catalog)
    if known is not None and np.array_equal(known[0], columns):
        return known[1]
    names = _names_of(columns, catalog)
    if len(columns) <= _MAX_CACHED_COLUMNS and sum(map(len, names.series)) <= _MAX_CACHED_KEY_BYTES:
        _last_named.clear()
        _last_named[catalog] = columns, names
    return names


def _names_of(columns: Int64s, catalog: SeriesCatalog) -> ColumnNames:
    is_new = np.diff(fields_of(columns), prepend=-1) != 0
    numbers, column_field = fields_of(columns)[is_new], np.cumsum(is_new) - 1
    fields = [catalog.fields.field(number) for number in numbers.tolist()]
    measurements: dict[str, int] = {}
    field_measurement = np.array([measurements.setdefault(one.measurement, len(measurements)) for one in fields], int)
    # Series are ordered by ID, which matches the order of the rows.
    series, column_series = np.unique(
        column_numbers(field_measurement[column_field], series_of(columns)), return_inverse=True
    )
    names = list(measurements)
    return ColumnNames(
        names,
        [one.key for one in fields],
        series_keys(series, names.__getitem__, catalog),
        field_measurement,
        type_codes(numbers),
        fields_of(series),
        column_field,
        column_series,
    )


def series_keys(series: Int64s, name_of: Callable[[int], str], catalog: SeriesCatalog) -> list[bytes]:
    """Return the series keys for ascending (measurement ID, series ID) pairs packed by ``column_numbers``.

    ``name_of`` maps a measurement ID to its name.
    """
    measurements, numbers = fields_of(series), series_of(series)
    starts = np.flatnonzero(np.diff(measurements, prepend=-1))
    bounds = [*starts.tolist(), len(series)]
    entries = [catalog.entry(name_of(number)) for number in measurements[starts].tolist()]
    in_catalog = np.array([entry.number_of_measurement for entry in entries], np.int64).repeat(np.diff(bounds))
    keys = catalog.sample_keys.keys_of(column_numbers(in_catalog, numbers))
    for entry, start, stop in zip(entries, bounds, bounds[1:], strict=False):
        if not all(keys[start:stop]):
            keys[start:stop] = entry.keys(numbers[start:stop])
    return keys
