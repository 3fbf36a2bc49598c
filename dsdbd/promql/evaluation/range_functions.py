"""The functions of range vectors."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql import kernel
from dsdbd.promql.evaluation import reducers
from dsdbd.promql.evaluation.reducers import Ranges
from dsdbd.promql.evaluation.windows import WindowFunction, Windows
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.reading.stretches import differ


class Extremes(NamedTuple):
    """The times of the first and the last sample in each window, and the number of samples."""

    first_ms: Int64s
    last_ms: Int64s
    samples: Int64s | Floats


def _last(windows: Windows) -> Floats:
    return windows.ranges.values[windows.ranges.end - 1]


def _first(windows: Windows) -> Floats:
    return windows.ranges.values[windows.ranges.first]


def _last_timestamp(windows: Windows) -> Floats:
    return windows.time_ms[windows.ranges.end - 1] / 1000


def _extrapolated(windows: Windows, *, is_counter: bool, per_second: bool) -> Floats:
    """Return the change between the first and the last sample, extrapolated towards the edges of the window."""
    values, first, end = windows.ranges
    change = values[end - 1] - values[first]
    if is_counter:
        _add_resets(change, windows.ranges)
    return change * extrapolation(windows, values[first], change, is_counter=is_counter, per_second=per_second)


def extrapolation(
    windows: Windows, start_value: Floats, change: Floats, *, is_counter: bool, per_second: bool
) -> Floats:
    """Return the factor that extends the change between the first and the last sample to each window."""
    _, first, end = windows.ranges
    extremes = Extremes(windows.time_ms[first], windows.time_ms[end - 1], end - first)
    return extrapolation_between(extremes, windows, start_value, change, is_counter=is_counter, per_second=per_second)


def extrapolation_between(
    extremes: Extremes, windows: Windows, start_value: Floats, change: Floats, *, is_counter: bool, per_second: bool
) -> Floats:
    """Return the factor of ``extrapolation``, without using the samples of the windows."""
    first_ms, last_ms, samples = extremes
    end_ms = windows.ends.first_ms + windows.step * windows.ends.step_ms
    sampled_s = (last_ms - first_ms) / 1000
    interval_s = sampled_s / (samples - 1)
    # A series that stays 1.1 intervals away from an edge is assumed to start or end half an interval from its samples.
    before_s, after_s = (
        np.where(gap_s >= interval_s * 1.1, interval_s / 2, gap_s)
        for gap_s in ((first_ms - end_ms + windows.range_ms) / 1000, (end_ms - last_ms) / 1000)
    )
    if is_counter:  # A counter is not extrapolated below zero.
        until_zero_s = sampled_s * (start_value / change)
        before_s = np.where((change > 0) & (start_value >= 0) & (until_zero_s < before_s), until_zero_s, before_s)
    factor: Floats = (sampled_s + before_s + after_s) / sampled_s
    return factor / (windows.range_ms / 1000) if per_second else factor


def _add_resets(change: Floats, ranges: Ranges) -> None:
    """Add the value before each counter reset to the change in every window that contains the reset."""
    values, first, end = ranges
    before = np.flatnonzero(values[1:] < values[:-1])
    low, high = before.searchsorted(first), before.searchsorted(end - 1)
    affected = np.flatnonzero(high > low)
    if len(affected):
        change[affected] += Ranges(values[before], low[affected], high[affected]).reduce(np.add)


def _idelta(windows: Windows) -> Floats:
    values, _, end = windows.ranges
    return values[end - 1] - values[end - 2]


def _irate(windows: Windows) -> Floats:
    values, _, end = windows.ranges
    last, previous = values[end - 1], values[end - 2]
    rates: Floats = np.where(last < previous, last, last - previous) / windows.last_interval_s()
    return rates


def _count_pairs(windows: Windows, holds: Callable[[Floats, Floats], Bools]) -> Floats:
    """Count the pairs of consecutive values for which ``holds(previous, current)`` is true."""
    values, first, end = windows.ranges
    counts = np.append(0.0, np.cumsum(holds(values[:-1], values[1:])))
    within: Floats = counts[end - 1] - counts[first]
    return within


def _regression(windows: Windows) -> tuple[Floats, Floats]:
    """Return the slope per second of each window's least-squares line, and its value at the first sample's time."""
    slopes, intercepts = np.empty((2, len(windows.step)))
    for chosen, indices in windows.ranges.by_length():
        time_ms = windows.time_ms[indices]
        seconds, mean_s = reducers.centered((time_ms - time_ms[:, :1]) / 1000)
        values, mean = reducers.centered(windows.ranges.values[indices])
        slopes[chosen] = slope = (seconds * values).sum(axis=1) / np.square(seconds).sum(axis=1)
        intercepts[chosen] = mean - slope * mean_s
    return slopes, intercepts


def predict_linear(steps_ms: Floats, seconds: Floats) -> WindowFunction:
    """Return the function that predicts a value ``seconds`` after each step."""

    def compute(windows: Windows) -> Floats:
        slopes, intercepts = _regression(windows)
        elapsed_s = (steps_ms[windows.step] - windows.time_ms[windows.ranges.first]) / 1000
        return slopes * seconds[windows.step] + (intercepts + slopes * elapsed_s)

    return WindowFunction(compute, min_samples=2, reads_all=True)


def quantile_over_time(fractions: Floats) -> WindowFunction:
    """Return the function that computes the quantile that ``fractions`` has for each step."""
    return WindowFunction(lambda windows: reducers.quantile(windows.ranges, fractions[windows.step]), reads_all=True)


def _reducing(reducer: Callable[[Ranges], Floats], *, reads_all: bool = True) -> WindowFunction:
    return WindowFunction(lambda windows: reducer(windows.ranges), reads_all=reads_all)


def _extrapolating(*, is_counter: bool, per_second: bool) -> WindowFunction:
    return WindowFunction(
        partial(_extrapolated, is_counter=is_counter, per_second=per_second),
        min_samples=2,
        reads_all=is_counter,
        natively=lambda *windows: kernel.compiled.extrapolated(*windows, is_counter=is_counter, per_second=per_second),
    )


LAST = WindowFunction(_last, natively=lambda *windows: kernel.compiled.last_values(*windows))
LAST_TIMESTAMP = WindowFunction(_last_timestamp)
RANGE_FUNCTIONS = {
    "avg_over_time": _reducing(reducers.mean),
    "changes": WindowFunction(partial(_count_pairs, holds=differ)),
    "count_over_time": _reducing(reducers.count, reads_all=False),
    "delta": _extrapolating(is_counter=False, per_second=False),
    "deriv": WindowFunction(lambda windows: _regression(windows)[0], min_samples=2, reads_all=True),
    "first_over_time": WindowFunction(_first),
    "idelta": WindowFunction(_idelta, min_samples=2),
    "increase": _extrapolating(is_counter=True, per_second=False),
    "irate": WindowFunction(_irate, min_samples=2),
    "last_over_time": LAST,
    "max_over_time": _reducing(reducers.maximum),
    "min_over_time": _reducing(reducers.minimum),
    "present_over_time": _reducing(reducers.one, reads_all=False),
    "rate": _extrapolating(is_counter=True, per_second=True),
    "resets": WindowFunction(partial(_count_pairs, holds=np.greater)),
    "stddev_over_time": _reducing(reducers.deviation),
    "stdvar_over_time": _reducing(reducers.variance),
    "sum_over_time": _reducing(reducers.total),
}
"""The functions whose only argument is a range vector."""
OF_DELTAS = {
    "increase": _reducing(reducers.total),
    "irate": WindowFunction(lambda windows: _last(windows) / windows.last_interval_s(), min_samples=2),
    "rate": WindowFunction(lambda windows: reducers.total(windows.ranges) / (windows.range_ms / 1000), reads_all=True),
    "resets": WindowFunction(lambda windows: np.zeros(len(windows.step))),
}
"""The functions of counters for series with the label ``DELTA``, whose samples are increments."""
KEEP_NAME = frozenset(("first_over_time", "last_over_time"))
