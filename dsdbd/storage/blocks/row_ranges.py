"""Vectorised operations on row ranges, which are represented as ``starts`` and ``stops`` arrays."""

from __future__ import annotations

import threading
from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType

try:
    from dsdbd.storage.blocks import compiled_ranges

    IS_COMPILED = True
except ImportError:
    IS_COMPILED = False

_MIN_MEAN_ROWS_TO_SLICE = 256
"""The minimum mean length of row ranges that are copied as slices. Shorter ranges use fancy indexing.

A slice costs about a microsecond, and an indexed row one to two nanoseconds.
"""
_MAX_SCALAR_SEARCHES = 12
"""The maximum number of row ranges to search for a timestamp one by one.

More ranges use one vectorised binary search.
"""


class _LastExpanded(threading.local):
    """Per-thread cache of the row indexes last computed from row ranges, which every column of a read reuses."""

    starts: Int64s | None = None
    stops: Int64s | None = None
    rows: Int64s = np.empty(0, dtype=np.int64)


_last = _LastExpanded()
_MAX_CACHED_ROWS = 65_536
"""The maximum length of the cached array of row indexes, which limits the cache to 512 KiB per thread."""


def _expand_cached(starts: Int64s, stops: Int64s) -> Int64s:
    if _last.starts is starts and _last.stops is stops:
        return _last.rows
    rows = expand(starts, stops)
    if len(rows) <= _MAX_CACHED_ROWS:
        _last.starts, _last.stops, _last.rows = starts, stops, rows
    return rows


def expand(starts: Int64s, stops: Int64s) -> Int64s:
    """Return the indexes of all rows in the ranges as one int64 array."""
    if len(starts) == 1:
        return np.arange(starts[0], stops[0], dtype=np.int64)
    lengths = stops - starts
    ends = np.cumsum(lengths)
    rows: Int64s = np.arange(ends[-1] if len(ends) else 0, dtype=np.int64)
    rows += np.repeat(starts - (ends - lengths), lengths)
    return rows


def coalesce(starts: Int64s, stops: Int64s) -> tuple[Int64s, Int64s]:
    """Merge adjacent row ranges. The ranges must be ascending and disjoint."""
    if len(starts) < 2:
        return starts, stops
    apart = starts[1:] != stops[:-1]
    if apart.all():
        return starts, stops
    first = np.concatenate([np.ones(1, dtype=np.bool_), apart])
    last = np.concatenate([apart, np.ones(1, dtype=np.bool_)])
    return starts[first], stops[last]


def gather(values: Any, starts: Int64s, stops: Int64s) -> Any:
    """Return the concatenated values of the row ranges. A single range is returned as a view."""
    if len(starts) == 1:
        return values[int(starts[0]) : int(stops[0])]
    if IS_COMPILED and values.itemsize == 8 and values.dtype.kind in "fi" and values.flags.c_contiguous:
        return compiled_ranges.gather(values, starts, stops)
    if len(starts) and int((stops - starts).sum()) >= _MIN_MEAN_ROWS_TO_SLICE * len(starts):
        return np.concatenate([values[a:b] for a, b in zip(starts.tolist(), stops.tolist(), strict=True)])
    return values[_expand_cached(starts, stops)]


def slice_column(column: Column, start: int, stop: int) -> Column:
    """Return a zero-copy slice of a column."""
    valid = None if column.valid is None else column.valid[start:stop]
    if column.type is not FieldType.STRING:
        return Column(column.type, column.values[start:stop], valid)
    return Column(column.type, column.values.slice(start, stop - start), valid)


def gather_column(column: Column, starts: Int64s, stops: Int64s) -> Column:
    """Return the rows of a column that fall in the given ranges. A single range is returned as a view."""
    if len(starts) == 1:
        return slice_column(column, int(starts[0]), int(stops[0]))
    valid = None if column.valid is None else gather(column.valid, starts, stops)
    if column.type is not FieldType.STRING:
        return Column(column.type, gather(column.values, starts, stops), valid)
    return Column(column.type, column.values.take(pa.array(_expand_cached(starts, stops))), valid)


def first_at_least(times: Int64s, starts: Int64s, stops: Int64s, bounds: Int64s) -> Int64s:
    """Return the first row of each range whose timestamp is at least the range's bound.

    If a range has no such row, its stop is returned. Timestamps must be ascending within each range.
    """
    if IS_COMPILED and times.flags.c_contiguous:
        return compiled_ranges.first_at_least(times, starts, stops, bounds)
    if len(starts) <= _MAX_SCALAR_SEARCHES:
        found = [
            start + int(times[start:stop].searchsorted(bound))
            for start, stop, bound in zip(starts.tolist(), stops.tolist(), bounds.tolist(), strict=True)
        ]
        return np.array(found, dtype=np.int64)
    low, high = starts.copy(), stops.copy()
    for _ in range(int((stops - starts).max()).bit_length()):
        open_ = low < high
        middle = (low + high) >> 1
        # A range whose binary search has finished may point past the last row; its comparison is ignored.
        before = open_ & (times[np.minimum(middle, len(times) - 1)] < bounds)
        low = np.where(before, middle + 1, low)
        high = np.where(open_ & ~before, middle, high)
    return low
