"""Converts the buckets of exponential histograms, from Prometheus or OpenTelemetry, to cumulative counts.

The result has both bounds of every bucket (``SPARSE_BOUNDS`` in ``model.metric_storage``). If two adjacent bounds have
equal counts, a query therefore knows the count for every bound between them, which it needs to add up several series.
"""

from __future__ import annotations

import math
import sys
from itertools import accumulate
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable


class Bucket(NamedTuple):
    """The number of observations whose absolute value is between two bounds."""

    lower: float
    upper: float
    observations: float


def cumulative_counts(
    negative: Iterable[Bucket], positive: Iterable[Bucket], zero_threshold: float, zero_count: float
) -> list[tuple[float, float]]:
    """Return the finite bounds of all buckets in ascending order, each with the number of observations up to it.

    The zero bucket extends from ``-zero_threshold`` to ``zero_threshold`` and takes precedence over the buckets that it
    overlaps. Raises ValueError if the threshold is invalid.
    """
    if not 0 <= zero_threshold < math.inf:
        raise ValueError(f"the zero threshold is {zero_threshold}, but it must be finite and not negative")
    edge = abs(zero_threshold)
    # The zero bucket includes 0 even if it has no width, so it then starts at the float just below 0.
    negative_edge = edge or math.ulp(0.0)
    ranges = []
    for lower, upper, count in negative:
        if upper > edge:
            ranges.append((-upper, -min(max(lower, negative_edge), sys.float_info.max), count))
        else:
            zero_count += count
    for lower, upper, count in positive:
        if upper > edge:
            ranges.append((max(lower, edge), upper, count))
        else:
            zero_count += count
    if zero_count:
        ranges.append((-negative_edge, edge, zero_count))
    added: dict[float, float] = {}
    for lower, upper, count in ranges:
        # Both bounds are equal if they overflow, or if they are rounded to the same subnormal number.
        added.setdefault(lower if lower < upper else math.nextafter(upper, -math.inf), 0.0)
        added[upper] = added.get(upper, 0.0) + count
    bounds = sorted(filter(math.isfinite, added))
    return list(zip(bounds, accumulate(added[bound] for bound in bounds), strict=True))
