"""Chooses among the scrapes of several replicas, for many series at once.

The first replica is used wherever it has samples, and each further replica fills the remaining gaps. Unlike a rule that
stays with the replica that it has used last, this depends only on nearby samples, and not on the start of the query.

All series share one time axis, in milliseconds, on which they are more than ``CONTEXT_MS`` apart.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql.reading.runs import Floats

NEAR_MS = 330_000
"""The greatest distance at which two samples are compared. It covers a scrape interval of five minutes."""
CONTEXT_MS = 2 * NEAR_MS + 60_000
"""The distance beyond which the samples of a pair do not affect each other."""
_MAX_HOLD_MS = 240_000
"""The longest time for which samples that may be gauges are skipped. It is less than the default lookback."""
_BRIEF_HOLD_MS, _MIN_RISES = 15_000, 4
"""A series with fewer rises may be an idle gauge with a spike, so it is held only for as long as a scrape can take."""
MAX_LEAD_MS = 120_000
"""The longest time by which one replica can see a reset before the other."""
_FAR = np.array([1 << 60, 1 << 61])


class Use(enum.IntEnum):
    """What the reader does with the samples."""

    AGGREGATE = enum.auto()
    """The number of samples matters, and decreases do not."""
    UNKNOWN = enum.auto()
    COUNTER = enum.auto()
    """Every decrease is a reset."""
    RATE = enum.auto()
    """Like ``COUNTER``. In addition, a distance of more than 1.1 scrape intervals looks like the end of the series."""


class _Line(NamedTuple):
    """Samples by ascending time. Two distant samples at each end give every real sample its neighbors."""

    times: Int64s
    values: Floats

    @staticmethod
    def of(times: Int64s, values: Floats) -> _Line:
        return _Line(_padded(times), np.concatenate([[np.nan] * 2, values, [np.nan] * 2]))

    def mirrored(self) -> _Line:
        """Reverse time and negate the values. Counters still rise, and the end of a gap becomes its start."""
        return _Line(-self.times[::-1], -self.values[::-1])

    def falls(self) -> Int64s:
        """Return the indexes of the samples that are followed by a lower value."""
        return np.flatnonzero(self.values[1:] < self.values[:-1])


def _padded(times: Int64s) -> Int64s:
    return np.concatenate([-_FAR[::-1], times, _FAR])


def chosen_values(replicas: Sequence[Int64s], times: Int64s, values: Floats, use: Use) -> Int64s:
    """Return the indexes of the samples to use, given those of each replica by ascending time."""
    chosen = replicas[0]
    for rows in filter(len, replicas[1:]):
        at, after = _in_gaps(_padded(times[chosen]), _padded(times[rows]), use)
        if len(at) and use is not Use.AGGREGATE:
            first, other = _Line.of(times[chosen], values[chosen]), _Line.of(times[rows], values[rows])
            is_skipped = _lags(first, other, after - 1, at, use) | _lags(
                first.mirrored(), other.mirrored(), len(first.times) - 1 - after, len(other.times) - 1 - at, use
            )
            at, after = at[~is_skipped], after[~is_skipped]
        if len(at):
            chosen = np.insert(chosen, after - 2, rows[at - 2])
    return chosen


def _in_gaps(first: Int64s, other: Int64s, use: Use) -> tuple[Int64s, Int64s]:
    """Return the indexes of the other replica's samples that replace missing ones, and of the first one's next samples.

    Each sample stands for one scrape interval around it, so a gap receives as many samples as it lacks.
    """
    after = first.searchsorted(other[2:-2], "right")
    # Most samples are not in a gap, whichever of the surrounding distances is the scrape interval.
    steps, own = np.diff(first), np.diff(other)
    limits = steps[1:-1] - steps[1:-1] // 3
    limits[(limits > np.minimum(steps[:-2], steps[2:])) | (steps[1:-1] > NEAR_MS)] = _FAR[1]
    at = np.flatnonzero(limits[after - 2] > np.minimum(own[1:-2], own[2:-1]))
    at, after = at + 2, after[at]

    now, unknown = other[at], 2 * NEAR_MS
    since, until = now - first[after - 1], first[after] - now
    distances = np.stack([own[at - 1], own[at], steps[after - 2], steps[after]], axis=1)
    is_known = np.stack([own[at - 1], own[at], now - first[after - 2], first[after + 1] - now], axis=1) <= NEAR_MS
    distances[~is_known] = unknown
    distances.sort()
    interval = np.where(distances[:, 2] < unknown, distances[:, 1], distances[:, 0])  # the lower median
    has_before, has_after = since <= NEAR_MS, until <= NEAR_MS
    # The boundary is off center, so that jitter does not matter for replicas that are half an interval apart.
    ahead, behind = interval * 29 // 64, interval - interval * 29 // 64
    if use is Use.RATE:
        ahead = behind = interval // 32
    is_covered = has_before & (since < behind) | has_after & (until <= ahead)
    is_covered |= has_before & has_after & (since + until <= interval * 3 // 2)
    # At the start and the end of a series, one replica is always a little earlier, although nothing is missing.
    is_covered |= has_before & ~has_after & ~is_known[:, 1] & (since < interval)
    is_covered |= has_after & ~has_before & ~is_known[:, 0] & (until < interval)
    return at[~is_covered], after[~is_covered]


def _lags(first: _Line, other: _Line, before: Int64s, at: Int64s, use: Use) -> Bools:
    """Return which samples ``at`` show an older state of a counter than the first replica's samples ``before``."""
    lags: Bools = other.times[at] - first.times[before] <= (NEAR_MS if use >= Use.COUNTER else _MAX_HOLD_MS)
    before, at = before[lags], at[lags]
    switch, last, value, falls = first.times[before], first.values[before], other.values[at], other.falls()
    start, end = other.times.searchsorted(switch - NEAR_MS), other.times.searchsorted(switch + NEAR_MS, "right") - 1
    recent = np.maximum(other.times.searchsorted(switch - MAX_LEAD_MS) - 1, start)
    shown = _count(first.falls(), np.minimum(first.times.searchsorted(other.times[start]), before), before)
    seen = _count(falls, start, at)

    # A decrease is real if the other replica has just seen a new one. If it was not running, only the size can tell.
    is_behind = (value < last) & ((seen <= shown) | (_count(falls, recent, at) == 0))
    is_behind &= (other.times[start] <= switch) | ((abs(value) >= abs(last) / 2) & (abs(last) >= abs(value) / 2))
    if use is Use.UNKNOWN:  # Values that are constant or often fall are gauges.
        rises = _count(np.flatnonzero(other.values[1:] > other.values[:-1]), start, end)
        has_risen = (first.values[before - 1] < last) & (switch - first.times[before - 1] <= NEAR_MS)
        is_brief = ((rises > 0) | has_risen) & (other.times[at] - switch <= _BRIEF_HOLD_MS)
        is_behind &= (is_brief | (rises >= _MIN_RISES)) & (_count(falls, start, end) <= 1)

    # The first replica has already shown a reset that the other one is about to show.
    repeats = (value > last) & (shown == 1) & (seen == 0) & (_count(falls, at, end) == 1)
    repeats &= other.values[other.times.searchsorted(switch)] > last  # A later spike is not the old state.
    lags[lags.copy()] = is_behind | repeats
    return lags


def _count(changes: Int64s, first: Int64s, last: Int64s) -> Int64s:
    """Return the number of changes between the samples with the indexes ``first`` and ``last``."""
    return changes.searchsorted(last) - changes.searchsorted(first)


def chosen_markers(replicas: Sequence[Int64s], times: Int64s, is_marker: Bools) -> Int64s:
    """Return the indexes of the stale markers at which no replica continues the series.

    A replica continues it until its own marker, or until it has missed two scrapes.
    """
    markers = np.flatnonzero(is_marker)
    for rows in replicas:
        own, now = _padded(times[rows]), times[markers]
        last = own.searchsorted(now, "right") - 1
        is_recent = now - own[last] <= np.minimum(2 * (own[last] - own[last - 1]), NEAR_MS)
        markers = markers[~is_recent | is_marker[rows[np.maximum(last - 2, 0)]]]
    return markers[np.unique(times[markers], return_index=True)[1]]
