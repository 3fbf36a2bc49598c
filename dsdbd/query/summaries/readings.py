"""Finds the points that really occurred among those that replace a summary.

These are the first and the last point, the extremes of a state, and every point whose value and time are known.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import numpy as np

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries.checks import needs_raw_points
from dsdbd.query.summaries.field import FieldSummaries

Output = tuple[FieldSummaries, Any, Shape]
"""The summaries of a column's field, a mask of those that are being replaced, and the column's shape."""


class Readings:
    """Applies ``Shape.real``, ``states_ns``, ``times`` and ``ends_ns`` to the points of consecutive summaries.

    ``counts`` holds the number of points of each summary, and ``is_even`` whether their timestamps are the true ones.
    Raises NeedsRawPoints if the query needs both the totals and the readings of a state.
    """

    def __init__(self, measurement: str, outputs: Mapping[str, Output], counts: Int64s, is_even: Any) -> None:
        self._outputs, self._counts, self._is_even = outputs, counts, is_even
        self._starts = np.cumsum(counts) - counts
        self._states: dict[str, Any] = {}
        for key, (summaries, is_member, shape) in outputs.items():
            if (
                shape.states_ns
                and (found := summaries.hides_state & is_member & (summaries.ages >= shape.states_ns)).any()
            ):
                if shape.totals:
                    raise needs_raw_points("a total together with single readings of a state", measurement)
                self._states[key] = found

    def _each(self, values: Any) -> Any:
        return np.repeat(values, self._counts)

    def _extremes(self, key: str, time_ns: Int64s) -> list[tuple[Any, Any]]:
        """Return the true times and the values of a state's minimum and maximum."""
        summaries, last_ns = self._outputs[key][0], time_ns[self._starts + self._counts - 1]
        names = () if summaries.last.type is FieldType.STRING else ("min", "max")
        return [(last_ns - summaries[f"{name}age"], summaries[name]) for name in names]

    def _ends(self) -> Any:
        is_end = np.zeros(self._counts.sum(), np.bool_)
        is_end[self._starts] = is_end[self._starts + self._counts - 1] = True
        return is_end

    def with_true_times(self, time_ns: Int64s) -> Any:
        """Move the nearest free point to the time of each extreme of a state."""
        if not self._states:
            return time_ns
        is_fixed = self._ends()
        for key, is_state in self._states.items():
            for wanted_ns, _ in self._extremes(key, time_ns):
                distance = np.abs(time_ns - self._each(wanted_ns))
                cost = np.where(is_fixed & (distance > 0), np.inf, distance)
                best = np.flatnonzero(cost == self._each(np.minimum.reduceat(cost, self._starts)))
                best = best[best.searchsorted(self._starts)]
                is_moved = is_state & np.isfinite(cost[best])
                time_ns[best[is_moved]], is_fixed[best[is_moved]] = wanted_ns[is_moved], True
        return time_ns[np.lexsort((time_ns, self._each(self._starts)))]

    def with_true_values(self, key: str, column: Column, time_ns: Int64s, bounds_ns: tuple[int, int] | None) -> Column:
        """Put the extremes of a state at their times, and real values next to the time bounds of the statement."""
        summaries, is_member, shape = self._outputs[key]
        for wanted_ns, values in self._extremes(key, time_ns) if key in self._states else ():
            is_extreme = self._each(self._states[key]) & (time_ns == self._each(wanted_ns))
            column.values[is_extreme] = self._each(values)[is_extreme]
        if shape.ends_ns and bounds_ns is not None and summaries.is_number:
            is_inside, lasts = (time_ns >= bounds_ns[0]) & (time_ns <= bounds_ns[1]), self._starts + self._counts - 1
            inside = np.add.reduceat(is_inside, self._starts, dtype=np.int64)
            is_chosen = is_member & summaries.is_lossy & (summaries.ages < shape.ends_ns) & (inside < self._counts)
            for ends, step in ((self._starts, 1), (lasts, -1)):
                chosen = is_chosen & is_inside[ends]
                column.values[(ends + step * (inside - 1))[chosen]] = column.values[ends[chosen]]
        return column

    def omitted(self, time_ns: Int64s) -> dict[str, Any]:
        """Return a mask of the points to omit, for each column that has any."""
        has_estimates = np.zeros(len(self._counts), np.bool_)
        for key, (summaries, is_member, shape) in self._outputs.items():
            if not (shape.real or shape.totals):
                has_estimates |= is_member & summaries.is_lossy & ~self._states.get(key, np.False_)
        found = {}
        for key, (summaries, is_member, shape) in self._outputs.items():
            is_unknown = (summaries.is_lossy & shape.real) | self._states.get(key, False)
            if shape.times:
                # A bucket that is longer than any gap has a real point with this value.
                is_moved = ~self._is_even & ~summaries.is_lossy
                is_moved &= 2 * summaries.ages >= shape.real * shape.bucket_ns * (self._counts - 1.0)
                is_always = shape.real or (shape.times == "value" and not summaries.is_number)
                is_unknown = is_unknown | (is_moved & (is_always | ~has_estimates))
            if (is_unknown := is_unknown & is_member & (self._counts > 2)).any():
                found[key] = self._each(is_unknown) & ~self._ends()
                for wanted_ns, _ in self._extremes(key, time_ns) if key in self._states else ():
                    found[key] &= ~self._each(self._states[key]) | (time_ns != self._each(wanted_ns))
        return found
