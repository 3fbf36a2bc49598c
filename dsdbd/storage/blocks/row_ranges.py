"""Ranges of rows, given as arrays of ``starts`` and ``stops``: reads and cuts them. Pure, vectorised."""

from __future__ import annotations

import threading
from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType

_SLICE_ROWS = 256
"""Ranges of at least this mean length are copied slice by slice; shorter ones by an index of every row: a slice costs
about a microsecond, an indexed row one to two nanoseconds."""
_FEW_SEARCHES = 12
"""Up to so many ranges are searched one by one, more all together."""


class _LastExpanded(threading.local):
    """The last ranges that this thread expanded: the columns of a block are read for the same ranges in turn."""

    starts: Int64s | None = None
    stops: Int64s | None = None
    rows: Int64s = np.empty(0, dtype=np.int64)


_last = _LastExpanded()
_KEEP_ROWS = 65_536
"""Longer results are not kept, so that a thread keeps half a megabyte at most."""


def _expand_cached(starts: Int64s, stops: Int64s) -> Int64s:
    if _last.starts is starts and _last.stops is stops:
        return _last.rows
    rows = expand(starts, stops)
    if len(rows) <= _KEEP_ROWS:
        _last.starts, _last.stops, _last.rows = starts, stops, rows
    return rows


def expand(starts: Int64s, stops: Int64s) -> Int64s:
    """int64: the number of every row of every range."""
    if len(starts) == 1:
        return np.arange(starts[0], stops[0], dtype=np.int64)
    lengths = stops - starts
    ends = np.cumsum(lengths)
    rows: Int64s = np.arange(ends[-1] if len(ends) else 0, dtype=np.int64)
    rows += np.repeat(starts - (ends - lengths), lengths)
    return rows


def coalesce(starts: Int64s, stops: Int64s) -> tuple[Int64s, Int64s]:
    """Join ranges that touch; they must be ascending and disjoint."""
    if len(starts) < 2:
        return starts, stops
    apart = starts[1:] != stops[:-1]
    if apart.all():
        return starts, stops
    first = np.concatenate([np.ones(1, dtype=np.bool_), apart])
    last = np.concatenate([apart, np.ones(1, dtype=np.bool_)])
    return starts[first], stops[last]


def gather(values: Any, starts: Int64s, stops: Int64s) -> Any:
    """The values of all ranges one after another; a view where there is one range."""
    if len(starts) == 1:
        return values[int(starts[0]) : int(stops[0])]
    if len(starts) and int((stops - starts).sum()) >= _SLICE_ROWS * len(starts):
        return np.concatenate([values[a:b] for a, b in zip(starts.tolist(), stops.tolist(), strict=True)])
    return values[_expand_cached(starts, stops)]


def slice_column(column: Column, start: int, stop: int) -> Column:
    """Rows of a column, a view."""
    valid = None if column.valid is None else column.valid[start:stop]
    if column.type is not FieldType.STRING:
        return Column(column.type, column.values[start:stop], valid)
    return Column(column.type, column.values.slice(start, stop - start), valid)


def gather_column(column: Column, starts: Int64s, stops: Int64s) -> Column:
    """The rows of all ranges of a column; a view where there is one range."""
    if len(starts) == 1:
        return slice_column(column, int(starts[0]), int(stops[0]))
    valid = None if column.valid is None else gather(column.valid, starts, stops)
    if column.type is not FieldType.STRING:
        return Column(column.type, gather(column.values, starts, stops), valid)
    return Column(column.type, column.values.take(pa.array(_expand_cached(starts, stops))), valid)


def first_at_least(times: Int64s, starts: Int64s, stops: Int64s, bounds: Int64s) -> Int64s:
    """First row of every range with a time of at least its bound, its stop without any; times ascend in a range."""
    if len(starts) <= _FEW_SEARCHES:
        found = [
            start + int(times[start:stop].searchsorted(bound))
            for start, stop, bound in zip(starts.tolist(), stops.tolist(), bounds.tolist(), strict=True)
        ]
        return np.array(found, dtype=np.int64)
    low, high = starts.copy(), stops.copy()
    for _ in range(int((stops - starts).max()).bit_length()):
        open_ = low < high
        middle = (low + high) >> 1
        # A finished range may point behind the last row; its comparison does not count.
        before = open_ & (times[np.minimum(middle, len(times) - 1)] < bounds)
        low = np.where(before, middle + 1, low)
        high = np.where(open_ & ~before, middle, high)
    return low
