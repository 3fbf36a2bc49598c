"""``histogram_quantile`` and ``histogram_fraction`` for classic histograms. The results keep their metric names."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.errors import Info
from dsdbd.promql.evaluation.reducers import outside_quantiles
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.labels import BOUND_LABEL, Labels, label_value, without_label
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.reading.sparse_buckets import bound_of

_TOLERANCE = 1e-12
"""The relative difference between the counts of adjacent buckets that is treated as a rounding error."""
_NOT_MONOTONIC = Info(
    "PromQL info: input to histogram_quantile needed to be fixed for monotonicity (a bucket has a lower count than the "
    "bucket below it)"
)


class Buckets(NamedTuple):
    """Histograms, each at one step, as columns of ascending bounds and of cumulative counts.

    Column i has ``sizes[i]`` buckets. The remaining rows repeat its last bucket.
    """

    bounds: Floats
    counts: Floats
    sizes: Int64s
    step: Int64s


def histogram_quantile(vector: Vector, fractions: Floats, notes: set[str]) -> Vector:
    """Return a quantile of each histogram, interpolated linearly within its bucket."""

    def compute(buckets: Buckets) -> Floats:
        bounds, counts = buckets.bounds, _monotonic(buckets.counts, notes)
        rank = fractions[buckets.step] * counts[-1]
        is_reached = counts >= rank
        row = np.where(is_reached.any(axis=0), is_reached.argmax(axis=0), buckets.sizes - 1)
        at = np.arange(len(row))
        upper, lower, below = bounds[row, at], _previous(bounds, row), _previous(counts, row)
        results = np.select(
            [
                (bounds[-1] != np.inf) | (buckets.sizes < 2) | (counts[-1] == 0),
                upper == np.inf,
                (row == 0) & (upper <= 0),
            ],
            [np.nan, lower, upper],
            lower + (upper - lower) * ((rank - below) / (counts[row, at] - below)),
        )
        return outside_quantiles(results, fractions[buckets.step])

    return _over_histograms(vector, compute, notes)


def _previous(rows: Floats, row: Int64s) -> Floats:
    """Return the entry above ``row`` in each column, or 0 for the first row."""
    return np.where(row > 0, rows[row - 1, np.arange(len(row))], 0.0)


def _monotonic(counts: Floats, notes: set[str]) -> Floats:
    """Return the counts with decreases and rounding errors replaced by the count of the bucket below."""
    counts = counts.copy()
    for row in range(1, len(counts)):
        previous, current = counts[row - 1], counts[row]
        is_close = np.abs(current - previous) < _TOLERANCE * (np.abs(current) + np.abs(previous))
        is_lower = (current < previous) & ~is_close
        if is_lower.any():
            notes.add(_NOT_MONOTONIC)
        np.copyto(current, previous, where=is_close | is_lower)
    return counts


def histogram_fraction(vector: Vector, lower: Floats, upper: Floats, notes: set[str]) -> Vector:
    """Return the fraction of each histogram's observations between two bounds."""

    def compute(buckets: Buckets) -> Floats:
        low, high, total = lower[buckets.step], upper[buckets.step], buckets.counts[-1]
        is_undefined = (buckets.bounds[-1] != np.inf) | (total == 0) | np.isnan(low) | np.isnan(high)
        fractions = (_rank(buckets, high) - _rank(buckets, low)) / total
        return np.select([is_undefined, low >= high], [np.nan, 0.0], fractions)

    return _over_histograms(vector, compute, notes)


def _rank(buckets: Buckets, limit: Floats) -> Floats:
    """Return the estimated number of observations up to a limit."""
    bounds, counts, total = buckets.bounds, buckets.counts, buckets.counts[-1]
    row, at = (bounds > limit).argmax(axis=0), np.arange(len(limit))
    upper, count, below = bounds[row, at], counts[row, at], _previous(counts, row)
    lower = np.where((row == 0) & (upper <= 0), -np.inf, _previous(bounds, row))
    interpolated = below + (count - below) * (limit - lower) / (upper - lower)
    rank = np.select([limit == np.inf, lower >= limit, lower == -np.inf], [total, below, count], interpolated)
    limited: Floats = np.where(rank > total, total, rank)
    return limited


def _over_histograms(vector: Vector, compute: Callable[[Buckets], Floats], notes: set[str]) -> Vector:
    """Apply a function to each histogram at each step at which it has a bucket."""
    vector, bounds, histograms = _sorted_buckets(vector, notes)
    steps = vector.values.shape[1]
    values, present = np.zeros((len(histograms), steps)), np.zeros((len(histograms), steps), np.bool_)
    by_size: dict[int, list[int]] = {}
    all_rows = list(histograms.values())
    for number, own_rows in enumerate(all_rows):
        by_size.setdefault(len(own_rows), []).append(number)
    for numbers in by_size.values():
        rows = np.array([all_rows[number] for number in numbers]).T
        exists = vector.present[rows]
        histogram, step = np.nonzero(exists.any(axis=0))
        counts = vector.values[rows][:, histogram, step]
        buckets = _compacted(bounds[rows][:, histogram], counts, exists[:, histogram, step], step)
        cells = np.array(numbers)[histogram], step
        values[cells], present[cells] = compute(buckets), True
    return Vector(list(histograms), values, present)


def _sorted_buckets(vector: Vector, notes: set[str]) -> tuple[Vector, Floats, dict[Labels, list[int]]]:
    """Return the bucket series, their bounds, and the rows of each histogram by ascending bound.

    Series with equal bounds, such as ``le="1"`` and ``le="1.0"``, are added.
    """
    by_bound: dict[Labels, dict[float, int]] = {}
    bounds, repeated = np.empty(len(vector.labels)), []
    for row, labels in enumerate(vector.labels):
        text = label_value(labels, BOUND_LABEL)
        bounds[row] = bound = bound_of(text)
        if math.isnan(bound):
            name = label_value(labels, NAME_LABEL)
            metric = f' for metric name "{name}"' if name else ""
            notes.add(f'PromQL warning: bucket label "le" is missing or has a malformed value of "{text[:40]}"{metric}')
        elif (first := by_bound.setdefault(without_label(labels, BOUND_LABEL), {}).setdefault(bound, row)) != row:
            repeated.append((first, row))
    if repeated:
        vector = Vector(vector.labels, np.where(vector.present, vector.values, 0.0), vector.present.copy())
        for first, row in repeated:
            vector.values[first] += vector.values[row]
            vector.present[first] |= vector.present[row]
    return vector, bounds, {labels: [rows[bound] for bound in sorted(rows)] for labels, rows in by_bound.items()}


def _compacted(bounds: Floats, counts: Floats, exists: Bools, step: Int64s) -> Buckets:
    """Move the buckets that exist to the top of each column."""
    sizes = exists.sum(axis=0)
    if exists.all():
        return Buckets(bounds, counts, sizes, step)
    positions = np.minimum(np.arange(len(exists))[:, None], sizes - 1)
    rows = np.take_along_axis(np.argsort(~exists, axis=0, kind="stable"), positions, axis=0)
    return Buckets(np.take_along_axis(bounds, rows, axis=0), np.take_along_axis(counts, rows, axis=0), sizes, step)
