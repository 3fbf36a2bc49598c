"""Converts Prometheus native histograms to the classic series NAME_count, NAME_sum and NAME_bucket."""

from __future__ import annotations

import math
from itertools import accumulate
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from dsdbd.limits import MAX_HISTOGRAM_BUCKETS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_CUSTOM_BOUNDS = -53
"""The schema number of histograms that have explicit bucket bounds."""
_SCHEMAS = range(-4, 9)


class BadHistogram(Exception):
    """A native histogram is inconsistent or too large. The only argument is the reason."""


class HistogramSample(NamedTuple):
    """A sample of a classic histogram series: the metric name's suffix, the ``le`` label and the value."""

    suffix: str
    bound: str
    value: float


def classic_samples(histogram: Any) -> list[HistogramSample]:
    """Convert a native histogram to classic samples, or to none for a stale marker. Raises BadHistogram.

    Bucket counts are cumulative. A bound is emitted at the end of each bucket, and at the start of a bucket that
    follows a gap.
    """
    if math.isnan(histogram.sum) and not (histogram.count_int or histogram.count_float):
        return []
    count = float(histogram.count_int or histogram.count_float)
    samples = [HistogramSample("_count", "", count), HistogramSample("_sum", "", histogram.sum)]
    total, last = 0.0, -math.inf
    for bound, more in _buckets(histogram):
        total += more
        # The zero bucket may overlap the next bucket.
        if last < bound < math.inf:
            samples.append(HistogramSample("_bucket", bound_text(bound), total))
            last = bound
    samples.append(HistogramSample("_bucket", "+Inf", count))
    return samples


def _buckets(histogram: Any) -> Iterator[tuple[float, float]]:
    """Yield the upper bound and the count of each bucket, in ascending order."""
    schema = histogram.schema
    if schema != _CUSTOM_BOUNDS and schema not in _SCHEMAS:
        raise BadHistogram(
            f"its schema is {schema}, but only {_SCHEMAS[0]} to {_SCHEMAS[-1]} and {_CUSTOM_BOUNDS} are supported"
        )
    negative = _counts(histogram.negative_spans, histogram.negative_deltas, histogram.negative_counts)
    positive = _counts(histogram.positive_spans, histogram.positive_deltas, histogram.positive_counts)
    if schema == _CUSTOM_BOUNDS:
        bounds = histogram.custom_values
        for index, more in positive:
            yield (bounds[index] if 0 <= index < len(bounds) else math.inf), more
        return
    next_place = None
    for index, more in reversed(negative):
        if index + 1 != next_place:
            yield -_bound(index, schema), 0.0
        yield -_bound(index - 1, schema), more
        next_place = index
    zeros = histogram.zero_count_int or histogram.zero_count_float
    if zeros or negative:
        yield histogram.zero_threshold, zeros
    last_place = None
    for index, more in positive:
        if index - 1 != last_place:
            yield _bound(index - 1, schema), 0.0
        yield _bound(index, schema), more
        last_place = index


def _bound(index: int, schema: int) -> float:
    """Return the upper bound of a bucket. There are 2**schema buckets per power of two."""
    power, part = (index << -schema, 0) if schema < 0 else divmod(index, 1 << schema)
    try:
        return math.ldexp(2.0 ** (part / (1 << max(schema, 0))), power)
    except OverflowError:
        return math.inf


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
