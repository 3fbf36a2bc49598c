"""Computes the digests of all small measurements in a shard in one pass, which is about 100 times faster."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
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
_GRID_BYTES = 900
"""Approximate memory used by the digest grid of a single-series measurement."""


class SmallDigests(msgspec.Struct, frozen=True):
    """Cached digest grids of the small measurements in a shard.

    Attributes:
        changes: The shard's change counter when the grids were computed.
        newest: An upper bound on the versions of the values.
        min_ns: A lower bound on their timestamps.
        max_ns: An upper bound on their timestamps.
        apart: The measurements that are excluded from ``grids`` and must be digested separately.
    """

    changes: int
    ranges: TimeRanges
    newest: int
    min_ns: int
    max_ns: int
    grids: Mapping[str, Grid]
    apart: frozenset[str]

    def size_bytes(self) -> int:
        """Return the estimated memory usage of the digest grids, in bytes."""
        return _GRID_BYTES * len(self.grids)

    def answers(self, changes: int, ranges: TimeRanges, min_ns: int, max_ns: int, below: int | None) -> bool:
        """Return True if the cached digests are valid for the given shard state, time range and version limit."""
        all_times = min_ns <= self.min_ns and self.max_ns <= max_ns
        all_versions = below is None or self.newest < below
        return self.changes == changes and self.ranges == ranges and all_times and all_versions


def grids_of(values: ValueTable, ranges: TimeRanges, catalog: SeriesCatalog) -> dict[str, Grid]:
    """Return the replica comparison digest of each measurement in a sorted table of field values."""
    if not len(values):
        return {}
    starts = values.starts()
    lengths, columns = np.diff(starts, append=len(values)), values.column[starts]
    measurements = catalog.fields.measurements_of(fields_of(columns))
    series, series_of_column = np.unique(column_numbers(measurements, series_of(columns)), return_inverse=True)
    keys = series_keys(series, catalog.fields.measurement_name, catalog)
    hashes = np.repeat(series_hashes(keys)[series_of_column], lengths)
    sums = word_sums(
        _value_bits(values), np.repeat(_seeds(columns, catalog), lengths), hashes, values.time_ns, values.version
    )
    places = np.repeat(measurements, lengths) * CELLS + ranges.cells(hashes, values.time_ns)
    order = np.argsort(places, kind="stable")
    places = places[order]
    firsts = np.flatnonzero(np.diff(places, prepend=-1))
    places, cells = places[firsts], np.add.reduceat(sums[order], firsts)
    places, cells = places[cells != 0], cells[cells != 0]
    if not len(places):
        return {}
    firsts = np.flatnonzero(np.diff(places // CELLS, prepend=-1))
    names = [catalog.fields.measurement_name(number) for number in (places[firsts] // CELLS).tolist()]
    totals = totals_of(names, np.add.reduceat(cells, firsts))
    bounds = [*firsts.tolist(), len(places)]
    in_grid = (places % CELLS).astype(np.uint16)
    return {
        name: Grid(in_grid[start:stop], cells[start:stop], total)
        for name, total, start, stop in zip(names, totals, bounds, bounds[1:], strict=False)
    }


def _value_bits(values: ValueTable) -> UInt64s:
    """Return the 64-bit representation of each value, using a hash for strings."""
    words: UInt64s = values.words.view(np.uint64).copy()
    if len(values.texts):
        texts = np.flatnonzero(type_codes(values.fields) == _STRING_TYPE_CODE)
        words[texts] = string_hashes(values.texts)[values.words[texts]]
    return words


def _seeds(columns: Int64s, catalog: SeriesCatalog) -> UInt64s:
    numbers, field_of = np.unique(fields_of(columns), return_inverse=True)
    fields = [catalog.fields.field(number) for number in numbers.tolist()]
    return np.array([field_seed(field.key, field.type) for field in fields], np.uint64)[field_of]
