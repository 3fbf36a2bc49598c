"""Statistics of many ranges of one array."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.promql.reading.runs import Floats

_CANCELLATION = 1e-4
"""A sum is recomputed exactly if it is smaller than this fraction of the sum of the magnitudes."""
SCALE = 2.0**64
"""The divisor that keeps a sum from overflowing."""


class Ranges(NamedTuple):
    """Non-empty ranges of ``values``, from ``first`` up to ``end``. They are ascending, and may overlap."""

    values: Floats
    first: Int64s
    end: Int64s

    def reduce(self, operation: np.ufunc, values: Any = None) -> Floats:
        """Reduce each range of ``values``, which defaults to the ranges' own values."""
        bounds = np.empty(2 * len(self.first), np.int64)
        bounds[::2], bounds[1::2] = self.first, self.end
        padded = np.append(self.values if values is None else values, 0.0)
        results: Floats = operation.reduceat(padded, bounds)[::2]
        return results

    def by_length(self) -> Iterator[tuple[Int64s, Int64s]]:
        """Yield the indices of the ranges that have one length, and a matrix with the value indices of each range."""
        lengths = self.end - self.first
        order = np.argsort(lengths, kind="stable")
        for chosen in np.split(order, np.flatnonzero(np.diff(lengths[order])) + 1):
            if len(chosen):
                yield chosen, self.first[chosen, None] + np.arange(lengths[chosen[0]])


def count(ranges: Ranges) -> Floats:
    """Return the number of values in each range."""
    return (ranges.end - ranges.first).astype(np.float64)


def one(ranges: Ranges) -> Floats:
    """Return 1 for each range."""
    return np.ones(len(ranges.first))


def minimum(ranges: Ranges) -> Floats:
    """Return the minimum of each range, which is NaN only if all values are NaN."""
    return ranges.reduce(np.fmin)


def maximum(ranges: Ranges) -> Floats:
    """Return the maximum of each range, which is NaN only if all values are NaN."""
    return ranges.reduce(np.fmax)


def total(ranges: Ranges) -> Floats:
    """Return the sum of each range. Small values are not lost if large values cancel each other."""
    values, first, end = ranges
    sums = ranges.reduce(np.add)
    if values.min(initial=0) >= 0:
        return sums
    magnitudes = ranges.reduce(np.add, np.abs(values))
    for index in np.flatnonzero((np.abs(sums) < magnitudes * _CANCELLATION) & np.isfinite(magnitudes)).tolist():
        sums[index] = math.fsum(values[first[index] : end[index]].tolist())
    return sums


def mean(ranges: Ranges) -> Floats:
    """Return the mean of each range, even if its sum overflows."""
    means = total(ranges) / count(ranges)
    suspect = np.flatnonzero(~np.isfinite(means))
    if len(suspect):
        scaled = Ranges(ranges.values / SCALE, ranges.first[suspect], ranges.end[suspect])
        means[suspect] = total(scaled) / count(scaled) * SCALE
    return means


def centered(rows: Floats) -> tuple[Floats, Floats]:
    """Return each row minus its mean, and the means. Equal values become exactly 0."""
    shifted = rows - rows[:, :1]
    means = shifted.mean(axis=1, keepdims=True)
    return shifted - means, rows[:, 0] + means[:, 0]


def variance(ranges: Ranges) -> Floats:
    """Return the population variance of each range."""
    results = np.empty(len(ranges.first))
    for chosen, indices in ranges.by_length():
        results[chosen] = np.square(centered(ranges.values[indices])[0]).mean(axis=1)
    return results


def deviation(ranges: Ranges) -> Floats:
    """Return the population standard deviation of each range."""
    return np.sqrt(variance(ranges))


def quantile(ranges: Ranges, fractions: Floats) -> Floats:
    """Return a quantile of each range, interpolated linearly. NaN sorts before all other values."""
    results = np.empty(len(ranges.first))
    for chosen, indices in ranges.by_length():
        rows, last = np.sort(ranges.values[indices], axis=1), indices.shape[1] - 1
        rank = np.nan_to_num(fractions[chosen]).clip(0, 1) * last
        lower = rank.astype(np.int64)
        # NumPy sorts NaN last, where negative indices find it.
        at, nans = np.arange(len(rows)), np.isnan(rows).sum(axis=1)
        weight = rank - lower
        results[chosen] = rows[at, lower - nans] * (1 - weight) + rows[at, np.minimum(lower + 1, last) - nans] * weight
    return outside_quantiles(results, fractions)


def outside_quantiles(results: Floats, fractions: Floats) -> Floats:
    """Replace the results for fractions below 0, above 1 and NaN with -Inf, +Inf and NaN."""
    return np.select([fractions < 0, fractions > 1, np.isnan(fractions)], [-np.inf, np.inf, np.nan], results)
