"""Finds the samples in the window of each series and step, and applies a function to the windows in blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql import kernel
from dsdbd.promql.evaluation.budget import Budget
from dsdbd.promql.evaluation.reducers import Ranges
from dsdbd.promql.evaluation.steps import Steps
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.reading.samples import Samples

_BLOCK_WINDOWS = 1 << 15
"""The number of windows per block, chosen so that the temporary arrays fit in the CPU cache."""
_BLOCK_SAMPLES = 1 << 18


class Windows(NamedTuple):
    """A block of non-empty windows, ordered by series and step.

    Attributes:
        time_ms: The timestamps of ``ranges.values``.
        step: The index of each window's step.
        ends: The end of the window at each step.
    """

    ranges: Ranges
    time_ms: Int64s
    step: Int64s
    ends: Steps
    range_ms: int

    def last_interval_s(self) -> Floats:
        """Return the time between the last two samples of each window."""
        return (self.time_ms[self.ranges.end - 1] - self.time_ms[self.ranges.end - 2]) / 1000

    def part(self, start: int, stop: int) -> Windows:
        """Return some consecutive windows, with only the samples that they span."""
        values, first, end = self.ranges
        low, high = first[start], end[stop - 1]
        ranges = Ranges(values[low:high], first[start:stop] - low, end[start:stop] - low)
        return Windows(ranges, self.time_ms[low:high], self.step[start:stop], self.ends, self.range_ms)


class WindowFunction(NamedTuple):
    """A function of the samples in a window.

    ``reads_all`` is true if its cost grows with the window's length. ``natively`` computes all windows at once with the
    compiled extension, given the arrays of ``Samples``, the window ends and the range.
    """

    compute: Callable[[Windows], Floats]
    min_samples: int = 1
    reads_all: bool = False
    natively: Callable[..., tuple[Floats, Bools]] | None = None


Apply = Callable[[Iterable[Samples], WindowFunction], Vector]
"""Applies a function to the windows of one range selector or subquery in blocks of samples."""


def over_windows(
    blocks: Iterable[Samples], ends: Steps, range_ms: int, function: WindowFunction, budget: Budget
) -> Vector:
    """Apply a function to each series and step whose window has enough samples."""
    results = [_over_block(samples, ends, range_ms, function, budget) for samples in blocks]
    if len(results) < 2:
        return results[0] if results else Vector.empty(ends.size)
    return Vector.stacked(results)


def _over_block(samples: Samples, ends: Steps, range_ms: int, function: WindowFunction, budget: Budget) -> Vector:
    series, steps = len(samples.labels), ends.size
    budget.work(len(samples.values) // 4)
    if function.natively is not None and kernel.IS_COMPILED:
        return Vector(samples.labels, *function.natively(*samples[1:], ends, range_ms))
    values, present = np.zeros((series, steps)), np.zeros((series, steps), np.bool_)
    rows_at_once = max(_BLOCK_WINDOWS // steps, 1)
    window_bounds = kernel.compiled.window_bounds if kernel.IS_COMPILED else _window_bounds
    for row in range(0, series, rows_at_once):
        offsets = samples.offsets[row : row + rows_at_once + 1]
        first, end = window_bounds(offsets, samples.time_ms, ends, range_ms)
        cells = np.flatnonzero(end - first >= function.min_samples)
        windows = Windows(
            Ranges(samples.values, first[cells], end[cells]), samples.time_ms, cells % steps, ends, range_ms
        )
        cells += row * steps
        present.ravel()[cells] = True
        for start, stop in _blocks(windows.ranges, function.reads_all, budget):
            values.ravel()[cells[start:stop]] = function.compute(windows.part(start, stop))
    return Vector(samples.labels, values, present)


def _blocks(ranges: Ranges, reads_all: bool, budget: Budget) -> Iterator[tuple[int, int]]:
    """Yield the bounds of blocks of windows that take a bounded amount of time and memory."""
    count = len(ranges.first)
    costs = np.cumsum(ranges.end - ranges.first) if reads_all else None
    start = spent = 0
    while start < count:
        stop = count
        if costs is not None:
            stop = max(int(costs.searchsorted(spent + _BLOCK_SAMPLES)), start + 1)
            budget.work(int(costs[stop - 1]) - spent)
            spent = int(costs[stop - 1])
        else:
            budget.work(0)
        yield start, stop
        start = stop


def _window_bounds(offsets: Int64s, time_ms: Int64s, ends: Steps, range_ms: int) -> tuple[Int64s, Int64s]:
    """Return the index of the first sample in each window, and the index after the last, by series and step."""
    edges_ms = ends.times_ms() - np.array([[range_ms], [0]])
    found = np.empty((2, len(offsets) - 1, ends.size), np.int64)
    for row, (start, stop) in enumerate(pairwise(offsets.tolist())):
        found[:, row] = start + time_ms[start:stop].searchsorted(edges_ms, "right")
    return found[0].ravel(), found[1].ravel()
