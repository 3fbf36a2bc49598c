"""Hashes the values of many measurements in one pass, which is about 100 times faster than a pass for each."""

from __future__ import annotations

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.digest import (
    CELLS,
    Grid,
    TimeRanges,
    UInt64s,
    field_seed,
    series_hashes,
    string_hashes,
    totals_of,
    word_sums,
)
from dsdbd.model.field_type import TYPES, FieldType
from dsdbd.storage.blocks.value_table import ValueTable, column_numbers, fields_of, series_of, type_codes
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.measurement.column_names import series_keys

_STRING_TYPE_CODE = TYPES.index(FieldType.STRING)
_STEP_VALUES = 32_768
"""The number of values hashed per step, chosen so that a step fits in the CPU cache."""


class ValueHasher:
    """Hashes tables in which the values of each column are adjacent. Thread-safe.

    The hashes of series keys and fields are kept, because successive tables mostly have the same columns.
    """

    def __init__(self, catalog: SeriesCatalog) -> None:
        self._catalog = catalog
        self._known: tuple[Int64s, UInt64s] = np.array([np.iinfo(np.int64).max]), np.zeros((1, 2), np.uint64)
        """The sorted column IDs, ending with a sentinel, and the series hash and field seed of each."""

    def series_ids(self, columns: Int64s) -> Int64s:
        """Return the packed (measurement ID, series ID) pair of each column."""
        return column_numbers(self._catalog.fields.measurements_of(fields_of(columns)), series_of(columns))

    def sums(self, values: ValueTable, count: int) -> UInt64s:
        """Return the sum of the value hashes for each of the first ``count`` measurement IDs."""
        sums: UInt64s = np.zeros(count, np.uint64)
        if len(values):
            starts = values.starts()
            measurements = self._catalog.fields.measurements_of(fields_of(values.column[starts]))
            np.add.at(sums, measurements, np.add.reduceat(self._hashes(values, starts)[1], starts))
        return sums

    def grids(self, values: ValueTable, ranges: TimeRanges) -> dict[str, Grid]:
        """Return the digest grid of each measurement in a table."""
        if not len(values):
            return {}
        numbers = self._catalog.fields
        series, hashes = self._hashes(values, values.starts())
        places = numbers.measurements_of(values.fields) * CELLS + ranges.cells(series, values.time_ns)
        order = np.argsort(places, kind="stable")
        places = places[order]
        firsts = np.flatnonzero(np.diff(places, prepend=-1))
        places, cells = places[firsts], np.add.reduceat(hashes[order], firsts)
        places, cells = places[cells != 0], cells[cells != 0]
        if not len(places):
            return {}
        firsts = np.flatnonzero(np.diff(places // CELLS, prepend=-1))
        names = [numbers.measurement_name(number) for number in (places[firsts] // CELLS).tolist()]
        totals = totals_of(names, np.add.reduceat(cells, firsts))
        bounds = [*firsts.tolist(), len(places)]
        in_grid = (places % CELLS).astype(np.uint16)
        return {
            name: Grid(in_grid[start:stop], cells[start:stop], total)
            for name, total, start, stop in zip(names, totals, bounds, bounds[1:], strict=False)
        }

    def _hashes(self, values: ValueTable, starts: Int64s) -> tuple[UInt64s, UInt64s]:
        """Return the hash of each value's series, and the hash of the value."""
        lengths = np.diff(starts, append=len(values))
        series, seeds = (np.repeat(one, lengths) for one in self._of_columns(values.column[starts]).T)
        words: UInt64s = values.words.view(np.uint64).copy()
        if len(values.texts):
            texts = np.flatnonzero(type_codes(values.fields) == _STRING_TYPE_CODE)
            words[texts] = string_hashes(values.texts)[values.words[texts]]
        for start in range(0, len(values), _STEP_VALUES):
            step = slice(start, start + _STEP_VALUES)
            words[step] = word_sums(words[step], seeds[step], series[step], values.time_ns[step], values.version[step])
        return series, words

    def _of_columns(self, columns: Int64s) -> UInt64s:
        known, hashes = self._known
        new = columns[known[known.searchsorted(columns)] != columns]
        if len(new):
            new, numbers = np.unique(new), self._catalog.fields
            series, series_at = np.unique(self.series_ids(new), return_inverse=True)
            of_series = series_hashes(series_keys(series, numbers.measurement_name, self._catalog))
            fields, field_at = np.unique(fields_of(new), return_inverse=True)
            seeds = np.array([field_seed(*numbers.field(number)[1:]) for number in fields.tolist()], np.uint64)
            at, added = known.searchsorted(new), np.stack([of_series[series_at], seeds[field_at]], axis=1)
            self._known = known, hashes = np.insert(known, at, new), np.insert(hashes, at, added, axis=0)
        return hashes[known.searchsorted(columns)]
