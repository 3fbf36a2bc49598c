"""Converts Prometheus native histograms to the classic series NAME_count, NAME_sum and NAME_bucket."""

from __future__ import annotations

import math
import sys
from itertools import accumulate
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.histograms.packing import CUSTOM_BOUNDS, buckets_of
from dsdbd.model.histograms.sparse_buckets import Bucket, cumulative_counts
from dsdbd.model.metric_storage import is_stale

_ROUNDING_ERROR = 1e-12
"""The relative difference up to which the buckets of a float histogram are considered to add up to its count."""


class HistogramSample(NamedTuple):
    """A sample of a classic histogram series: the metric name's suffix, the ``le`` label and the value."""

    suffix: str
    bound: str
    value: float


def classic_samples(histogram: Any) -> list[HistogramSample]:
    """Convert a validated or stale histogram to classic samples, the last of which is the ``+Inf`` bucket.

    Bucket counts are cumulative. A stale histogram has no other buckets, and all of its samples are stale markers.
    """
    if is_stale(histogram.sum):
        count, buckets = histogram.sum, []
    else:
        count = float(histogram.count_int or histogram.count_float)
        buckets = _custom_buckets(histogram) if histogram.schema == CUSTOM_BOUNDS else _sparse_buckets(histogram, count)
    return [
        HistogramSample("_count", "", count),
        HistogramSample("_sum", "", histogram.sum),
        *[HistogramSample("_bucket", bound_text(bound), total) for bound, total in buckets],
        HistogramSample("_bucket", "+Inf", count),
    ]


def bounds_marker(histogram: Any, samples: int) -> float | None:
    """Return the value of the ``HISTOGRAM`` marker field for a histogram with this many classic samples.

    Returns None if the histogram is stale.
    """
    if is_stale(histogram.sum):
        return None
    return samples - 2.0  # all but the count and the sum


def _custom_buckets(histogram: Any) -> list[tuple[float, float]]:
    """Return every finite custom bound with its cumulative count."""
    bounds = list(histogram.custom_values)
    counts = dict(buckets_of(histogram, "positive"))
    totals = accumulate(float(counts.get(index, 0)) for index in range(len(bounds)))
    return [(bound, total) for bound, total in zip(bounds, totals, strict=True) if math.isfinite(bound)]


def _sparse_buckets(histogram: Any, count: float) -> list[tuple[float, float]]:
    """Return both bounds of each exponential bucket with their cumulative counts."""
    schema = histogram.schema
    negative, positive = (
        [Bucket(_bound(index - 1, schema), _bound(index, schema), float(more)) for index, more in side]
        for side in (buckets_of(histogram, "negative"), buckets_of(histogram, "positive"))
    )
    zeros = float(histogram.zero_count_int or histogram.zero_count_float)
    buckets = cumulative_counts(negative, positive, histogram.zero_threshold, zeros)
    # Bounds above the last one can be completed only if its count equals the count of the next stored bound.
    last, total = buckets[-1] if buckets else (0.0, 0.0)
    if not histogram.count_int and math.isclose(total, count, rel_tol=_ROUNDING_ERROR):
        return [(bound, count if below == total else below) for bound, below in buckets]
    if math.isnan(histogram.sum) and total < count and last < sys.float_info.max:
        # NaN observations are part of the count, but are not in any bucket.
        buckets.append((sys.float_info.max, total))
    return buckets


def _bound(index: int, schema: int) -> float:
    """Return the upper bound of a bucket. There are 2**schema buckets per power of two.

    As in Prometheus, the bucket that would end at 2**1024 ends at the largest float, and the next one holds infinity.
    """
    power, part = (index << -schema, 0) if schema < 0 else divmod(index, 1 << schema)
    if power >= sys.float_info.max_exp:
        return sys.float_info.max if (power, part) == (sys.float_info.max_exp, 0) else math.inf
    return math.ldexp(2.0 ** (part / (1 << max(schema, 0))), power)


def bound_text(bound: float) -> str:
    """Format a bucket bound as Prometheus does, for example 0.005, 1 or 1e+06."""
    if bound and not 1e-4 <= abs(bound) < 1e6:
        return np.format_float_scientific(bound, trim="-", exp_digits=2)
    return np.format_float_positional(bound, trim="-")
