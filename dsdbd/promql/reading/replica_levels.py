"""Removes the jump at a switch between two replicas whose counters have different levels.

This happens if each server counts for itself, as with recording rules or a server that scrapes its own metrics.
"""

from __future__ import annotations

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql.reading.replica_choice import CONTEXT_MS, MAX_LEAD_MS, NEAR_MS
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.reading.samples import Samples


class Levels:
    """The stored counters, on one time axis on which the series are far apart."""

    def __init__(self, stored: Samples) -> None:
        self._stored, self._span_ms = stored, int(np.ptp(stored.time_ms)) + 2 * CONTEXT_MS
        is_finite = np.isfinite(stored.values)
        shifts = np.repeat(np.arange(len(stored.labels)) * self._span_ms, np.diff(stored.offsets))
        self._times, self._values = (stored.time_ms + shifts)[is_finite], stored.values[is_finite]
        is_fall = (self._values[1:] < self._values[:-1]) & (np.diff(self._times) < CONTEXT_MS)
        self._falls = self._times[:-1][is_fall], self._times[1:][is_fall]

    def continued(self, at: Int64s, series: Int64s) -> Floats:
        """Return the values of the chosen samples, shifted so that each continues the previous one of its series."""
        results = self._stored.values[at]
        is_finite = np.isfinite(results)
        at, values, continues = at[is_finite], results[is_finite], np.diff(series[is_finite]) == 0
        shifts = (self._stored.offsets.searchsorted(at, "right") - 1) * self._span_ms
        old = np.flatnonzero(continues & (np.diff(shifts) != 0))
        start_ms, end_ms = self._stored.time_ms[at[old]], self._stored.time_ms[at[old + 1]]
        around = start_ms - MAX_LEAD_MS, end_ms + MAX_LEAD_MS
        # A replica that was running on both sides of the switch shows the true change, unless a reset is near.
        by_new = self._rises(shifts[old + 1], *around) & self._rises(shifts[old], around[0], start_ms)
        by_old = self._rises(shifts[old], *around) & self._rises(shifts[old + 1], end_ms, around[1])
        jumps = np.where(by_new, self._excess(values[old], shifts[old + 1] + start_ms), 0.0)
        jumps = np.where(by_old & (jumps == 0), -self._excess(values[old + 1], shifts[old] + end_ms), jumps)
        old, jumps = old[jumps != 0], jumps[jumps != 0]
        # A shift lasts until the next real reset.
        ends = np.append(np.setdiff1d(np.flatnonzero(~continues | (np.diff(values) < 0)), old), len(values) - 1)
        added = np.zeros(len(values))
        added[old + 1] = jumps
        lasts, firsts = np.unique(ends[ends.searchsorted(old)], return_index=True)
        for first, last in zip(old[firsts].tolist(), lasts.tolist(), strict=True):
            own = slice(first, last + 1)
            values[own] = np.maximum.accumulate(values[own] + np.cumsum(added[own]))
        results[is_finite] = values
        return results

    def _rises(self, shifts: Int64s, start_ms: Int64s, end_ms: Int64s) -> Bools:
        """Return whether stored series have no decrease that overlaps a time range."""
        before, after = self._falls
        rises: Bools = before.searchsorted(shifts + end_ms) <= after.searchsorted(shifts + start_ms, "right")
        return rises

    def _excess(self, values: Floats, times: Int64s) -> Floats:
        """Return how much values exceed a stored series, or 0 if its samples around the time do not contradict them."""
        around = self._times.searchsorted(times, "right") - np.array([[1], [0]])
        (start, end), (low, high) = self._times.take(around, mode="clip"), self._values.take(around, mode="clip")
        differs = (start < end) & (end - start <= NEAR_MS) & ((values < low) | (values > high))
        return np.where(differs, values - low - (high - low) * ((times - start) / np.maximum(end - start, 1)), 0.0)
