"""Computes a counter function from a single replica in the windows in which a pair has switched.

The scrapes of two servers have different phases, which distorts the extrapolation in a short window.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import numpy as np

from dsdbd.promql.evaluation.range_functions import LAST
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.evaluation.windows import Apply, WindowFunction, Windows
from dsdbd.promql.labels import BOUND_LABEL, Labels, without_label
from dsdbd.promql.reading.runs import Floats, Outages
from dsdbd.promql.reading.samples import Samples, SeriesRuns


def without_switches(
    merged: Vector, outages: Outages, apply: Apply, compute: Callable[[Iterable[Samples]], Vector]
) -> Vector:
    """Replace results with those of the first replica that has every scrape of the window, if there is one."""
    # All merged samples of a series may have been skipped.
    series = list(dict.fromkeys([*merged.labels, *(labels for runs in outages.replicas for labels in runs.labels)]))
    rows, added = {labels: row for row, labels in enumerate(series)}, ((0, len(series) - len(merged.labels)), (0, 0))
    values, present = np.pad(merged.values, added), np.pad(merged.present, added)
    substituted = apply(SeriesRuns(outages.substitutes, allows_conflicts=True).blocks(), LAST)
    groups = _by_histogram(series + substituted.labels)
    is_open = groups.counts(np.vstack([np.zeros_like(present), substituted.present]))[groups.of_series] > 0
    for runs in outages.replicas:
        samples = SeriesRuns([runs]).joined().without_stale_markers()
        at, counts = [rows[labels] for labels in samples.labels], apply([samples], _COUNT_IF_COMPLETE).values
        groups = _by_histogram(samples.labels)
        order, starts = groups.order()
        least, most = (extreme.reduceat(counts[order], starts) for extreme in (np.minimum, np.maximum))
        is_used = is_open[at] & ((least > 0) & (least == most))[groups.of_series]
        if is_used.any():
            own = compute([samples])
            values[at] = np.where(is_used, own.values, values[at])
            present[at] = np.where(is_used, own.present, present[at])
            is_open[at] &= ~is_used
    return Vector(series, values, present)


def _by_histogram(series: list[Labels]) -> Groups:
    """Group the buckets of each histogram, which must come from the same scrapes."""
    return Groups.of(without_label(labels, BOUND_LABEL) for labels in series)


def _count_if_complete(windows: Windows) -> Floats:
    """Return the number of samples in each window, or 0 if one is missing."""
    (_, first, end), time_ms = windows.ranges, windows.time_ms
    end_ms = windows.ends.first_ms + windows.step * windows.ends.step_ms
    edge_ms = np.maximum(time_ms[first] - end_ms + windows.range_ms, end_ms - time_ms[end - 1])
    interval_ms = (time_ms[end - 1] - time_ms[first]) / (end - 1 - first)
    steps = np.diff(time_ms, append=time_ms[-1])
    changes = np.append(0, np.cumsum(np.abs(np.diff(steps)) * 2 > np.minimum(steps[:-1], steps[1:])))
    return np.where((edge_ms < interval_ms * 1.1) & (changes[end - 2] == changes[first]), end - first, 0.0)


_COUNT_IF_COMPLETE = WindowFunction(_count_if_complete, min_samples=2)
