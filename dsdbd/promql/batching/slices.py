"""Chooses the number of steps in each slice of a range query, and whether the slice is read in batches of series."""

from __future__ import annotations

from dsdbd.promql.evaluation.steps import Query
from dsdbd.promql.execution import Usage

_SHRINK, _GROW = 4, 2
"""The factors by which the number of steps per slice changes after a slice was too large or needlessly small."""
_WINDOWS_PER_SLICE = 4
"""Consecutive slices overlap by one window, so slices of this many windows read a quarter of the samples twice."""
_VALUES_PER_SERIES = 256
"""The number of samples or steps per series below which a slice spends most of its time on labels."""
_SERIES_LIFETIME_MS = 7 * 86_400_000
"""The time after which a longer slice is assumed to find other series rather than more samples of the same series."""


class Slicer:
    """Adapts ``size``, the number of steps in the next slice, after all steps at once have proved too large.

    Slices shrink until they fit, but not so far that they would mostly repeat each other's work. At that size, their
    series are divided instead, and ``in_batches`` is true.
    """

    def __init__(self, query: Query, slice_samples: int) -> None:
        steps = query.steps()
        self._step_ms, self._slice_samples = query.step_ms or 1, slice_samples
        self._window_ms = max((one.max_ms - one.min_ms for one in query.selections(steps.part(0, 1))), default=0)
        self._window_steps = max(self._window_ms // self._step_ms, 1)
        self._least = self._least_for_window = max(_WINDOWS_PER_SLICE * self._window_ms // self._step_ms, 1)
        self.size = self._most = steps.size
        self.in_batches = False

    def failed(self, size: int, *, by_samples: bool) -> bool:
        """Adapt to a slice that had too many samples or values. Return False if no smaller slice is worth trying."""
        if not self.in_batches:
            self.size = min(max(size // _SHRINK, self._least), size)
            self.in_batches = self.size <= self._least
            return True
        least = self._window_steps if by_samples else 1
        self.size = self._most = max(size // _SHRINK, least)
        return size > least

    def succeeded(self, size: int, usage: Usage) -> None:
        """Adapt to a slice that has been evaluated."""
        if usage.series:
            samples_per_series = usage.samples / usage.series
            interval_ms = ((size - 1) * self._step_ms + self._window_ms) / max(samples_per_series - 1, 0.01)
            span_ms = min(interval_ms * _VALUES_PER_SERIES, _SERIES_LIFETIME_MS)
            self._least = max(self._least_for_window, min(int(span_ms / self._step_ms), _VALUES_PER_SERIES))
        if usage.cost * (_GROW + 1) < self._slice_samples:
            self.size, self.in_batches = min(size * _GROW, self._most), False
        elif self.in_batches or size < self._least:
            self.size, self.in_batches = min(self._least, self._most), True
