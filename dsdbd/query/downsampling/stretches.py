"""Divides raw points into stretches, and decides which of them a summary can describe.

A stretch consists of consecutive points of one series and interval that have the same fields. Queries assume that its
points are evenly spaced and of one kind, so it ends at a gap, a change of state, a counter reset and a jump.
"""

from __future__ import annotations

from typing import Any

import numpy as np
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.summaries import MAX_EXACT_SUM

MIN_POINTS = 12
_MAX_POINTS = 1 << 16
_POINTS_PER_CUT = 60
"""Optional cuts are made if there are at most two, or if they leave this many points per stretch on average."""
_POINTS_PER_TRANSITION = 8
"""A number is a state if it keeps its value for this many points on average."""
_MAX_CODES = 9
"""A whole number with at most this many distinct values is also a state."""
_SHORT_GAP, _LONG_GAP = 1.5, 8
"""The multiples of the mean spacing from which a gap is an optional cut and a required cut."""
_JUMP = 12
"""The multiple of the mean change from which a change is a spike or a new level."""
_MAX_DISPLACEMENT, _MAX_AREA_ERROR = 0.15, 0.03
"""How far even spacing may move a point, relative to the stretch, and how much it may change the area."""
NUMBERS = (FieldType.FLOAT, FieldType.INTEGER)


class Stretches:
    """A division of rows into consecutive ranges. Methods convert between values per row and values per range.

    ``is_even`` is True if the rows of every range are known to be evenly spaced. Arguments must not be modified later.
    """

    def __init__(self, is_start: Bools, *, is_even: bool = False) -> None:
        self.is_even = is_even
        self._gaps: tuple[Any, Any] = None, None
        self.is_start = is_start
        self.starts = np.flatnonzero(is_start)
        self.counts = np.diff(self.starts, append=len(is_start))
        self.lasts = self.starts + self.counts - 1

    def parts(self, counts: Any, size: int) -> Any:
        """Return the first rows of the first ``counts`` parts of ``size`` rows of each stretch."""
        firsts = np.cumsum(counts) - counts
        return np.repeat(self.starts - firsts * size, counts) + np.arange(counts.sum()) * size

    def each(self, values: Any) -> Any:
        """Repeat the value of each stretch for its rows."""
        return np.repeat(values, self.counts)

    def total(self, values: Any) -> Any:
        """Return the sum of each stretch."""
        return np.add.reduceat(values, self.starts)

    def mean(self, values: Any) -> Any:
        """Return the mean of each stretch."""
        return np.add.reduceat(values, self.starts, dtype=np.float64) / self.counts

    def low(self, values: Any) -> Any:
        """Return the minimum of each stretch."""
        return np.minimum.reduceat(values, self.starts)

    def high(self, values: Any) -> Any:
        """Return the maximum of each stretch."""
        return np.maximum.reduceat(values, self.starts)

    def changes(self, values: Any) -> Any:
        """Return a mask of the rows that differ from the previous row of their stretch."""
        if isinstance(values, np.ndarray):
            differs = values[1:] != values[:-1]
        else:
            differs = np.asarray(pc.not_equal(values[1:], values[:-1]))
        return np.append(False, differs) & ~self.is_start

    def gaps(self, time_ns: Int64s) -> Any:
        """Return the time since the previous row as a multiple of the mean spacing, or 1 for a first row."""
        if self._gaps[0] is not time_ns:
            spacing = (time_ns[self.lasts] - time_ns[self.starts]) / np.maximum(self.counts - 1, 1)
            gaps = self.steps(time_ns) / self.each(np.maximum(spacing, 1))
            gaps[self.starts] = 1
            self._gaps = time_ns, gaps
        return self._gaps[1]

    def steps(self, values: Any) -> Any:
        """Return the difference from the previous row, or 0 for a first row."""
        steps = np.empty_like(values)
        np.subtract(values[1:], values[:-1], out=steps[1:])
        steps[self.starts] = 0
        return steps

    def with_spacing(self, time_ns: Int64s) -> Stretches:
        """Return the same stretches with ``is_even`` determined, which saves all further work on gaps."""
        steps = self.steps(time_ns)
        is_even = (self.is_start[1:] | self.is_start[:-1] | (steps[1:] == steps[:-1])).all()
        return Stretches(self.is_start, is_even=True) if is_even else self

    def extra_area(self, time_ns: Int64s, values: Any) -> Any:
        """Return the state ``area`` of each stretch."""
        if self.is_even:
            return np.zeros(len(self.starts))
        heights = values.astype(np.float64) - self.each(values[self.starts])
        return self.total((self.gaps(time_ns) - 1) * (heights + np.roll(heights, 1))) / 2

    def cut(self, rows: Bools) -> Stretches:
        """Start further stretches at the given rows."""
        return Stretches(self.is_start | rows, is_even=self.is_even) if (rows & ~self.is_start).any() else self

    def only(self, is_kept: Bools) -> Stretches:
        """Return the division of the rows that remain if whole stretches are removed. ``is_kept`` marks the rows."""
        return self if is_kept.all() else Stretches(self.is_start[is_kept], is_even=self.is_even)

    def if_few(self, rows: Bools) -> Any:
        """Return the given cuts, except in the stretches that have too many."""
        if not rows.any():
            return rows
        return rows & self.each(self.total(rows & ~self.is_start) <= np.maximum(self.counts // _POINTS_PER_CUT, 2))


def divide(cells: Stretches, time_ns: Int64s, fields: dict[str, Column]) -> tuple[Stretches, dict[str, Bools]]:
    """Divide ranges of rows that have all ``fields``. Also return the rows in which each number is a state."""
    required, transitions, signs, jumps, is_part = np.zeros((5, len(time_ns)), np.bool_)
    is_part[cells.parts(-(-cells.counts // _MAX_POINTS), _MAX_POINTS)] = True
    cells = cells.cut(is_part).with_spacing(time_ns)
    if not cells.is_even:
        cells = cells.cut(cells.gaps(time_ns) > _LONG_GAP)
        gaps = cells.gaps(time_ns)
        required = (gaps > _LONG_GAP) | cells.if_few(gaps > _SHORT_GAP)
    states = {}
    for name, column in fields.items():
        changes = cells.changes(column.values)
        if column.type not in NUMBERS:
            required |= changes
            continue
        low, high = cells.low(column.values), cells.high(column.values)
        is_state = states[name] = cells.each(_are_states(cells, column.values, changes, low, high))
        transitions |= changes & is_state
        if not is_state.all():
            values, low, high = (one.astype(np.float64, copy=False) for one in (column.values, low, high))
            steps = cells.steps(values)
            required |= _resets(cells, values, steps, high - low) & ~is_state
            if (np.sign(low) != np.sign(high)).any():
                signs |= cells.if_few(cells.changes(np.sign(values)) & ~is_state)
            if (own := _jumps(cells, steps, high - low) & ~is_state).any():
                required |= own & cells.each(_have_two_levels(cells, values, (low + high) / 2))
                jumps |= cells.if_few(own)
    found = cells.cut(required | cells.if_few(transitions) | cells.if_few(signs) | cells.if_few(jumps))
    if found.is_even or not transitions.any():
        return found, states
    # The state ``steps`` preserves the time of a transition only if the points are evenly spaced.
    return found.cut(transitions & found.each(found.high(found.gaps(time_ns) != 1))), states


def _are_states(cells: Stretches, values: Any, changes: Bools, low: Any, high: Any) -> Any:
    is_steady = cells.total(changes) * _POINTS_PER_TRANSITION <= cells.counts
    if not _may_have_few_values(cells, values, low, high):
        return is_steady
    has_two_values = cells.low((values == cells.each(low)) | (values == cells.each(high)))
    is_code = cells.low(values == np.rint(values))
    for _ in range(_MAX_CODES - 1) if is_code.any() else ():
        low = cells.low(np.where(values > cells.each(low), values, cells.each(high)))
    is_code &= low == high
    return has_two_values | is_code | is_steady


def _may_have_few_values(cells: Stretches, values: Any, low: Any, high: Any) -> bool:
    """Return False if the first rows of each stretch show that it has neither two values nor only a few codes."""
    firsts = values[np.minimum(cells.starts + np.arange(2 * _MAX_CODES)[:, None], cells.lasts)]
    has_two_values = ((firsts == low) | (firsts == high)).all(axis=0)
    is_whole = (firsts == np.rint(firsts)).all(axis=0)
    return bool((has_two_values | is_whole).any())


def _resets(cells: Stretches, values: Any, steps: Any, spans: Any) -> Any:
    """Return the rows at which a value that seldom decreases loses most of its value or of its range."""
    falls = cells.total(steps < 0)
    is_counter = cells.each((falls > 0) & (falls * 4 <= cells.total(steps > 0)))
    return is_counter & (-steps > np.minimum(cells.each(spans / 2), np.abs(values))) if is_counter.any() else is_counter


def _jumps(cells: Stretches, steps: Any, spans: Any) -> Any:
    changes = np.abs(steps)
    return changes > cells.each(np.maximum(_JUMP * cells.mean(changes), spans / 4))


def _have_two_levels(cells: Stretches, values: Any, middles: Any) -> Any:
    """Return a mask of the stretches in which both halves of the range hold at least a tenth of the values."""
    share = cells.mean(values > cells.each(middles))
    return np.abs(share - 0.5) <= 0.4


def are_describable(stretches: Stretches, time_ns: Int64s, numbers: dict[str, Column]) -> Any:
    """Return a mask of the stretches that evenly spaced points can stand for."""
    gaps, counts = np.ones(1) if stretches.is_even else stretches.gaps(time_ns), stretches.counts
    found, varies = counts >= MIN_POINTS, np.zeros(len(counts), np.bool_)
    if is_uneven := (gaps != 1).any():
        found &= stretches.high(np.abs(np.cumsum(gaps - 1))) <= _MAX_DISPLACEMENT * counts
    for column in numbers.values():
        low, high = stretches.low(column.values), stretches.high(column.values)
        varies |= low < high
        if column.type is FieldType.INTEGER:
            found &= (high - low.astype(np.float64)) * counts < MAX_EXACT_SUM
        else:
            found &= np.isfinite((np.maximum(high, -low) * counts) ** 2)
        if is_uneven:
            allowed = _MAX_AREA_ERROR * stretches.total(np.abs(column.values.astype(np.float64)))
            found &= np.abs(stretches.extra_area(time_ns, column.values)) <= allowed
    # Equal points at irregular times are events, whose timestamps are all that they have.
    return found & (varies | (stretches.high(np.abs(gaps - 1)) < _SHORT_GAP - 1)) if is_uneven else found
