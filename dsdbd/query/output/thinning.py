"""Min-max downsampling of query results, which keeps a subset of the rows and preserves every peak of a chart.

The rows of a series are split into buckets of equal duration. Each bucket keeps the first row with the minimum and the
first row with the maximum of each column, or the first value of a string column. The first and last rows of the series
are also kept, as is one row of each bucket without values, so that gaps remain visible.

A bucket consists of whole cells. A cell is 2ⁿ nanoseconds long and aligned to a multiple of its length, so smaller
cells nest inside larger cells. While a series is still incomplete, it is downsampled per cell. This bounds memory and
keeps every row that the final buckets need, so the result does not depend on how the rows arrive.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.output.documents import ResultPart
from dsdbd.query.tables.column_ops import concat, decode_dictionary
from dsdbd.query.tables.series_rows import SeriesBlock, SeriesRows
from dsdbd.query.tables.sorting import run_lengths, run_starts, stable_order

_MAX_CELLS_PER_BUCKET = 8
"""The maximum number of time cells (aligned power-of-two intervals) per downsampling bucket.

More cells bring the number of buckets closer to the target, but require more buffered rows.
"""
_BUFFERED_ROWS_FACTOR = 16
"""The number of rows to buffer per series before downsampling it early, as a multiple of ``max_rows``.

This is twice the number of rows that can remain after that early pass, which uses power-of-two time intervals.
"""


class SeriesDownsampler:
    """Downsamples every series of one statement to about ``max_rows`` rows. Not thread-safe.

    A series only exceeds ``max_rows`` if that is too few rows to hold the minimum and maximum of all its columns.
    """

    def __init__(self, max_rows: int) -> None:
        self.has_thinned = False
        """True if rows were removed from any returned series."""
        self._max_rows = max_rows
        self._held: list[SeriesBlock] = []
        """The most recent chunk of the query result, which is buffered because its last series may continue."""
        self._is_thinned = False
        """True if the buffer holds a single incomplete series that has already been downsampled to save memory."""

    def part(self, part: ResultPart) -> list[SeriesRows | SeriesBlock]:
        """Add the next part of the result, and return the downsampled series that are now complete."""
        blocks = [rows for rows in part.series if isinstance(rows, SeriesBlock) and rows.time_column is not None]
        if len(blocks) < len(part.series):
            return [*self.end(), *part.series]  # tables of a SHOW statement
        blocks = [rows for rows in blocks if len(rows)]
        if not blocks:
            return []
        if part.continues and self._held:
            *complete, last = _isolate_last_series(self._held)
            first, *others = _isolate_first_series(blocks)
            self._held = [replace(last, data=_joined(last, first))]
            found = self._thinned(complete)
            if others:
                found += self.end()
                self._held = others
        else:
            found = self.end()
            self._held = blocks
        self._limit_held()
        return found

    def end(self) -> list[SeriesRows | SeriesBlock]:
        """Return the series that are still buffered at the end of the statement."""
        found = self._thinned(self._held, always=self._is_thinned)
        self._held, self._is_thinned = [], False
        return found

    def _thinned(self, blocks: Sequence[SeriesBlock], *, always: bool = False) -> list[SeriesRows | SeriesBlock]:
        found: list[SeriesRows | SeriesBlock] = []
        for rows in blocks:
            is_long = run_lengths(rows.starts, len(rows)) > self._max_rows
            if always or bool(is_long.any()):
                self.has_thinned = True
                found.append(_take(rows, _rows_to_keep(rows, self._max_rows) | _spread(~is_long & (not always), rows)))
            else:
                found.append(rows)
        return found

    def _limit_held(self) -> None:
        """Downsample a long, incomplete series to power-of-two time cells, to bound the size of the buffer."""
        rows = self._held[0]
        if len(self._held) > 1 or len(rows.starts) > 1 or len(rows) <= _BUFFERED_ROWS_FACTOR * self._max_rows:
            return
        few = _take(rows, _rows_to_keep(rows, self._max_rows, by_cells=True))
        # Decode dictionaries, which would otherwise keep the strings of the dropped rows in memory.
        self._held = [replace(few, data=tuple(map(decode_dictionary, few.data)))]
        self._is_thinned = True


def _isolate_last_series(blocks: Sequence[SeriesBlock]) -> list[SeriesBlock]:
    """Split the blocks so that the last series is in a separate block."""
    *others, rows = blocks
    size = len(rows.starts)
    return [*blocks] if size == 1 else [*others, rows.series(0, size - 1), rows.series(size - 1, size)]


def _isolate_first_series(blocks: Sequence[SeriesBlock]) -> list[SeriesBlock]:
    """Split the blocks so that the first series is in a separate block."""
    rows, *others = blocks
    size = len(rows.starts)
    return [*blocks] if size == 1 else [rows.series(0, 1), rows.series(1, size), *others]


def _joined(first: SeriesBlock, second: SeriesBlock) -> tuple[Column, ...]:
    return tuple(concat(columns) for columns in zip(first.data, second.data, strict=True))


def _spread(values: Any, rows: SeriesBlock) -> Any:
    """Expand an array with one value per series into an array with one value per row."""
    return values[0] if len(values) == 1 else np.repeat(values, run_lengths(rows.starts, len(rows)))


def _take(rows: SeriesBlock, kept: Bools) -> SeriesBlock:
    """Return the rows marked in ``kept``, which must include at least one row of every series."""
    places = np.flatnonzero(kept)
    data = tuple(column.take(places) for column in rows.data)
    return replace(rows, starts=np.searchsorted(places, rows.starts), data=data)


def _rows_to_keep(rows: SeriesBlock, max_rows: int, *, by_cells: bool = False) -> Bools:
    """Return a mask of the rows to keep when downsampling each series to about ``max_rows`` rows.

    If ``by_cells`` is true, the rows are chosen per power-of-two time interval instead of per final bucket, as is
    needed for an incomplete series.
    """
    columns = [column for place, column in enumerate(rows.data) if place != rows.time_column]
    bucket = _bucket_of_rows(rows, _bucket_counts(rows, columns, max_rows), by_cells=by_cells)
    starts = run_starts(bucket)
    order = None
    if len(np.unique(bucket[starts])) < len(starts):  # The rows are not sorted by time.
        order = stable_order(bucket, int(bucket.max()) + 1)
        bucket = bucket if order is None else bucket[order]
        starts = run_starts(bucket)
    kept = np.zeros(len(rows), dtype=np.bool_)
    has_value = np.zeros(len(rows), dtype=np.bool_)
    for column in columns:
        ordered = column if order is None or column.type is FieldType.STRING else column.take(order)
        valid = column.valid if order is None or column.valid is None else column.valid[order]
        has_value |= True if valid is None else valid
        if column.type is not FieldType.STRING:
            _mark_extremes(kept, ordered.values, valid, bucket, starts)
        elif valid is None:
            kept[starts] = True
        else:
            _mark_first(kept, valid, bucket)
    kept[starts[~np.logical_or.reduceat(has_value, starts)]] = True
    if order is not None:
        in_order, kept = kept, np.empty_like(kept)
        kept[order] = in_order
    kept[rows.starts] = True
    kept[rows.starts[1:] - 1] = True
    kept[-1] = True
    return kept


def _mark_extremes(kept: Bools, values: Any, valid: Bools | None, bucket: Int64s, starts: Int64s) -> None:
    """Mark in ``kept`` the first rows with the minimum and with the maximum value in each downsampling bucket."""
    if values.dtype == np.bool_:
        values = values.view(np.uint8)
    lengths = run_lengths(starts, len(values))
    limits: Any = np.finfo(values.dtype) if values.dtype.kind == "f" else np.iinfo(values.dtype)
    for reduce, unlikely in ((np.minimum, limits.max), (np.maximum, limits.min)):
        present = values if valid is None else np.where(valid, values, unlikely)
        found = present == np.repeat(reduce.reduceat(present, starts), lengths)
        _mark_first(kept, found if valid is None else found & valid, bucket)


def _mark_first(kept: Bools, found: Bools, bucket: Int64s) -> None:
    """Mark the first row in each bucket for which ``found`` is True."""
    places = np.flatnonzero(found)
    kept[places[run_starts(bucket[places])]] = True


def _bucket_counts(rows: SeriesBlock, columns: Sequence[Column], max_rows: int) -> Int64s:
    """Return the number of downsampling buckets for each series: as many as ``max_rows`` allows, but at least one."""
    rows_per_bucket = np.zeros(len(rows.starts), dtype=np.int64)
    for column in columns:
        rows_each = 1 if column.type is FieldType.STRING else 2
        rows_per_bucket += (
            rows_each if column.valid is None else rows_each * np.logical_or.reduceat(column.valid, rows.starts)
        )
    counts: Int64s = np.maximum((max_rows - 2) // np.maximum(rows_per_bucket, 1), 1)
    return counts


def _bucket_of_rows(rows: SeriesBlock, counts: Int64s, *, by_cells: bool) -> Int64s:
    """Return the index of each row's downsampling bucket, numbered across all series.

    If ``by_cells`` is true, return the index of the row's cell instead, which is a power-of-two time interval within a
    bucket.
    """
    assert rows.time_column is not None
    times = rows.data[rows.time_column].values
    low, high = np.minimum.reduceat(times, rows.starts), np.maximum.reduceat(times, rows.starts)
    most = _MAX_CELLS_PER_BUCKET * counts
    # Timestamp differences may need uint64. The initial estimate of the cell size in bits is never too high.
    span = high.view(np.uint64) - low.view(np.uint64)
    bits = np.maximum(np.frexp(span.astype(np.float64))[1] - np.frexp(most.astype(np.float64))[1] - 1, 0)
    bits = bits.astype(np.int64)
    while True:
        cells = (high >> bits).view(np.uint64) - (low >> bits).view(np.uint64) + np.uint64(1)
        too_many = cells > most.astype(np.uint64)
        if not bool(too_many.any()):
            break
        bits += too_many
    number: Int64s = (times >> _spread(bits, rows)) - _spread(low >> bits, rows)
    if not by_cells:
        number //= _spread(-(-cells.astype(np.int64) // counts), rows)
    number += _spread(np.cumsum(most) - most, rows)
    return number
