"""Converts Prometheus native histograms to the classic series NAME_count, NAME_sum and NAME_bucket."""

from __future__ import annotations

import math
import sys
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from dsdbd.inputs.prometheus.samples import is_stale
from dsdbd.inputs.sparse_buckets import Bucket, cumulative_counts
from dsdbd.limits import MAX_HISTOGRAM_BUCKETS

if TYPE_CHECKING:
    from collections.abc import Sequence

_CUSTOM_BOUNDS = -53
"""The schema number of histograms that have explicit bucket bounds."""
_SCHEMAS = range(-4, 9)
_ROUNDING_ERROR = 1e-12
"""The relative difference up to which the buckets of a float histogram are considered to add up to its count."""


class BadHistogram(Exception):
    """A native histogram is inconsistent or too large. The only argument is the reason."""


class HistogramSample(NamedTuple):
    """A sample of a classic histogram series: the metric name's suffix, the ``le`` label and the value."""

    suffix: str
    bound: str
    value: float


def classic_samples(histogram: Any) -> list[HistogramSample]:
    """Convert a native histogram to classic samples, the last of which is the ``+Inf`` bucket. Raises BadHistogram.

    Bucket counts are cumulative. A stale histogram has no other buckets, and all of its samples are stale markers.
    """
    if is_stale(histogram.sum):
        count, buckets = histogram.sum, []
    else:
        count = float(histogram.count_int or histogram.count_float)
        buckets = (
            _custom_buckets(histogram) if histogram.schema == _CUSTOM_BOUNDS else _sparse_buckets(histogram, count)
        )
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
    """Return every finite custom bound with its cumulative count. Raises BadHistogram."""
    bounds = list(histogram.custom_values)
    if len(bounds) > MAX_HISTOGRAM_BUCKETS:
        raise BadHistogram(f"it has {len(bounds)} custom bounds, but the limit is {MAX_HISTOGRAM_BUCKETS}")
    if not all(lower < upper for lower, upper in pairwise(bounds)):
        raise BadHistogram("its custom bounds are not in ascending order")
    counts = dict(_counts(histogram.positive_spans, histogram.positive_deltas, histogram.positive_counts))
    totals = accumulate(counts.get(index, 0.0) for index in range(len(bounds)))
    return [(bound, total) for bound, total in zip(bounds, totals, strict=True) if math.isfinite(bound)]


def _sparse_buckets(histogram: Any, count: float) -> list[tuple[float, float]]:
    """Return both bounds of each exponential bucket with their cumulative counts. Raises BadHistogram."""
    schema = histogram.schema
    if schema not in _SCHEMAS:
        raise BadHistogram(
            f"its schema is {schema}, but only {_SCHEMAS[0]} to {_SCHEMAS[-1]} and {_CUSTOM_BOUNDS} are supported"
        )
    negative, positive = (
        [Bucket(_bound(index - 1, schema), _bound(index, schema), more) for index, more in _counts(*side)]
        for side in (
            (histogram.negative_spans, histogram.negative_deltas, histogram.negative_counts),
            (histogram.positive_spans, histogram.positive_deltas, histogram.positive_counts),
        )
    )
    zeros = float(histogram.zero_count_int or histogram.zero_count_float)
    try:
        buckets = cumulative_counts(negative, positive, histogram.zero_threshold, zeros)
    except ValueError as error:
        raise BadHistogram(str(error)) from error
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


def _counts(spans: Sequence[Any], deltas: Sequence[int], counts: Sequence[float]) -> list[tuple[int, float]]:
    """Decode a native histogram's spans and deltas into the index and count of each bucket. Raises BadHistogram."""
    values = list(accumulate(deltas)) if len(deltas) else list(counts)
    if len(values) > MAX_HISTOGRAM_BUCKETS:
        raise BadHistogram(f"it has {len(values)} buckets, but the limit is {MAX_HISTOGRAM_BUCKETS}")
    if sum(span.length for span in spans) != len(values):
        raise BadHistogram("its spans do not match its number of buckets")
    places: list[int] = []
    end = 0
    for span in spans:
        start = end + span.offset
        end = start + span.length
        places += range(start, end)
    return list(zip(places, map(float, values), strict=True))


def bound_text(bound: float) -> str:
    """Format a bucket bound as Prometheus does, for example 0.005, 1 or 1e+06."""
    if bound and not 1e-4 <= abs(bound) < 1e6:
        return np.format_float_scientific(bound, trim="-", exp_digits=2)
    return np.format_float_positional(bound, trim="-")
