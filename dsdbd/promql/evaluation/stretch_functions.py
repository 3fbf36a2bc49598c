"""The functions of range vectors whose samples the shard owners have reduced to stretches."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.promql.evaluation import reducers
from dsdbd.promql.evaluation.range_functions import Extremes, extrapolation_between
from dsdbd.promql.evaluation.reducers import Ranges
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.evaluation.windows import Apply, WindowFunction, Windows
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.reading.samples import Samples
from dsdbd.promql.reading.stretches import Stretches, differ

_Function = Callable[[Stretches, Windows], Floats]
"""Computes a value for each window, whose ranges refer to stretches instead of samples."""


def _ranges(values: Floats, windows: Windows) -> Ranges:
    return windows.ranges._replace(values=values)


def _count(stretches: Stretches, windows: Windows) -> Floats:
    return _ranges(stretches.samples.astype(np.float64), windows).reduce(np.add)


def _alternating(even: Floats, odd: Floats, first: Int64s, end: Int64s) -> Ranges:
    return Ranges(np.stack([even, odd], axis=1).ravel(), first, end)


def _total(stretches: Stretches, windows: Windows, divisor: float = 1.0) -> Floats:
    _, first, end = windows.ranges
    return reducers.total(_alternating(stretches.inner / divisor, stretches.rest / divisor, 2 * first, 2 * end))


def _mean(stretches: Stretches, windows: Windows) -> Floats:
    counts = _count(stretches, windows)
    means = _total(stretches, windows) / counts
    if np.isfinite(means).all():
        return means
    return np.where(np.isfinite(means), means, _total(stretches, windows, reducers.SCALE) / counts * reducers.SCALE)


def _over_pairs(stretches: Stretches, windows: Windows, between: Callable[[Floats, Floats], Floats]) -> Floats:
    """Add the inner values of the stretches and a function of the two samples at each boundary between them."""
    _, first, end = windows.ranges
    boundaries = np.append(between(stretches.last[:-1], stretches.first[1:]), 0.0)
    return _alternating(stretches.inner, boundaries, 2 * first, 2 * end - 1).reduce(np.add)


def _extrapolated(stretches: Stretches, windows: Windows, *, is_counter: bool, per_second: bool) -> Floats:
    _, first, end = windows.ranges
    change = stretches.last[end - 1] - stretches.first[first]
    if is_counter:
        change += _over_pairs(stretches, windows, lambda previous, current: np.where(current < previous, previous, 0))
    extremes = Extremes(stretches.first_ms[first], stretches.last_ms[end - 1], _count(stretches, windows))
    return change * extrapolation_between(
        extremes, windows, stretches.first[first], change, is_counter=is_counter, per_second=per_second
    )


_EXTRAPOLATING: dict[str, _Function] = {
    "delta": partial(_extrapolated, is_counter=False, per_second=False),
    "increase": partial(_extrapolated, is_counter=True, per_second=False),
    "rate": partial(_extrapolated, is_counter=True, per_second=True),
}
_FUNCTIONS: dict[str, _Function] = {
    **_EXTRAPOLATING,
    "avg_over_time": _mean,
    "changes": partial(_over_pairs, between=lambda previous, current: differ(previous, current).astype(float)),
    "count_over_time": _count,
    "first_over_time": lambda stretches, windows: stretches.first[windows.ranges.first],
    "last_over_time": lambda stretches, windows: stretches.last[windows.ranges.end - 1],
    "max_over_time": lambda stretches, windows: reducers.maximum(_ranges(stretches.inner, windows)),
    "min_over_time": lambda stretches, windows: reducers.minimum(_ranges(stretches.inner, windows)),
    "present_over_time": lambda _, windows: reducers.one(windows.ranges),
    "resets": partial(_over_pairs, between=lambda previous, current: (current < previous).astype(float)),
    "sum_over_time": _total,
}


def over_stretches(name: str, stretches: Stretches, apply: Apply) -> Vector:
    """Apply the function of the given name to sorted stretches."""
    # Each stretch takes the place of a sample at its last time, and has its own index as the value.
    offsets = stretches.series.searchsorted(np.arange(len(stretches.labels) + 1))
    places = [Samples(stretches.labels, offsets, stretches.last_ms, np.arange(len(stretches.series), dtype=np.float64))]

    def run(function: _Function) -> Vector:
        def compute(windows: Windows) -> Floats:
            indices = windows.ranges.values
            return function(stretches.take(slice(int(indices[0]), int(indices[-1]) + 1)), windows)

        return apply(places if stretches.labels else [], WindowFunction(compute, reads_all=True))

    vector = run(_FUNCTIONS[name])
    if name not in _EXTRAPOLATING:
        return vector
    present = run(_count).values >= 2
    return Vector(vector.labels, np.where(present, vector.values, 0.0), present)
