"""Selects rows for export to another replica and splits them into batches of points."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Points, non_empty_columns
from dsdbd.model.digest import CELLS, SERIES_BUCKETS, TimeRanges, UInt64s, series_buckets
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import KeyColumn
from dsdbd.storage.blocks.rows import Rows, column_bytes, concat_rows
from dsdbd.storage.measurement.head_table import types_of

EXPORT_BATCH_BYTES = 1 << 20
_ROW_BYTES = 20
"""Bytes per exported row for the series, timestamp and version."""


class ExportFilter:
    """Selects the rows to export to another replica. A criterion that is None does not restrict the rows.

    Args:
        cells: The digest grid cells to export.
        below: Export only rows with a lower version.
        since: Export only rows with at least this version.
        coordinator: If nonzero and ``since`` is set, export only rows written through this coordinator.
    """

    def __init__(
        self,
        ranges: TimeRanges,
        cells: Sequence[int] | None,
        below: int | None,
        since: int | None = None,
        coordinator: int = 0,
    ) -> None:
        self._ranges = ranges
        self._below = below
        self._since = since
        self._coordinator = coordinator
        self._cells: Bools | None = None
        self._spans = [(-(1 << 63), (1 << 63) - 1)]
        if cells is not None:
            self._cells = np.zeros(CELLS, dtype=np.bool_)
            self._cells[list(cells)] = True
            self._spans = [ranges.span_ns(cell) for cell in cells]

    @property
    def min_ns(self) -> int:
        """A lower bound on the timestamps of the selected rows."""
        return min((low for low, _ in self._spans), default=0)

    @property
    def max_ns(self) -> int:
        """An upper bound on the timestamps of the selected rows; less than ``min_ns`` if the selection is empty."""
        return max((high for _, high in self._spans), default=-1)

    def series(self, hashes: UInt64s) -> Bools | None:
        """Return a mask of the series that may have rows to export, given the series hashes, or None for all series."""
        if self._cells is None:
            return None
        some: Bools = np.logical_or.reduce(self._cells.reshape(-1, SERIES_BUCKETS), axis=0)
        return some[series_buckets(hashes)]

    def rows(self, rows: Rows, hashes: UInt64s) -> Rows:
        """Return the rows that pass the filter. ``hashes`` holds the hash of each series, indexed by ID."""
        if self._since is not None:
            rows = rows.since(self._since, self._coordinator)
        if self._below is not None:
            chosen: Bools = np.less(rows.version, self._below)
            rows = rows if chosen.all() else rows.take(np.flatnonzero(chosen))
        if self._cells is not None and len(rows):
            chosen = self._cells[self._ranges.cells(hashes[rows.series], rows.time_ns)]
            rows = rows if chosen.all() else rows.take(np.flatnonzero(chosen))
        return rows


def export_batches(measurement: str, keys: KeyColumn, found: Iterable[Rows]) -> Iterator[Points]:
    """Yield the rows in order as batches of about ``EXPORT_BATCH_BYTES``. ``keys`` maps series IDs to keys."""
    waiting: list[Rows] = []
    size_bytes = 0
    for rows in found:
        if len(rows):
            waiting.append(rows)
            size_bytes += len(rows) * _ROW_BYTES + sum(column_bytes(column) for column in rows.fields.values())
        if size_bytes >= EXPORT_BATCH_BYTES:
            yield from _split_batches(measurement, keys, concat_rows(waiting, types_of(waiting)))
            waiting, size_bytes = [], 0
    if waiting:
        yield from _split_batches(measurement, keys, concat_rows(waiting, types_of(waiting)))


def _split_batches(measurement: str, keys: KeyColumn, rows: Rows) -> Iterator[Points]:
    """Split rows into size-limited batches, each listing only the series and fields that it uses."""
    fixed = _ROW_BYTES + 8 * len(rows.fields)
    sizes = np.full(len(rows), fixed, dtype=np.int64)
    for column in rows.fields.values():
        if column.type is FieldType.STRING:
            sizes += pc.fill_null(pc.binary_length(column.values), 0).to_numpy(zero_copy_only=False)
    ends = np.cumsum(sizes)
    start = 0
    while start < len(rows):
        done = int(ends[start - 1]) if start else 0
        stop = max(start + 1, int(ends.searchsorted(done + EXPORT_BATCH_BYTES, side="right")))
        yield _points(measurement, keys, rows.take(np.arange(start, min(stop, len(rows)), dtype=np.int64)))
        start = stop


def _points(measurement: str, keys: KeyColumn, rows: Rows) -> Points:
    numbers, index = np.unique(rows.series, return_inverse=True)
    fields = non_empty_columns(rows.fields)
    known = keys.array(numbers).cast(pa.large_binary()).to_pylist()
    return Points(measurement, known, index.astype(np.int32), rows.time_ns, fields, rows.version)
