"""Converts exponential histograms to native histograms, as the marker field ``NATIVE`` stores them."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

from dsdbd.limits import MAX_NATIVE_BUCKETS
from dsdbd.model.histograms import messages
from dsdbd.model.histograms.packing import GAUGE, MAX_SCHEMA, MIN_SCHEMA, BadHistogram, HistogramTooLarge, pack


def packed_histogram(point: Any, *, is_delta: bool, max_schema: int = MAX_SCHEMA) -> str:
    """Return the stored form of a data point, at the highest resolution that can be stored. Raises ValueError."""
    if point.scale < MIN_SCHEMA:
        raise ValueError(
            f"the histogram has the scale {point.scale}, but the minimum is {MIN_SCHEMA}; allow more buckets"
        )
    sides, schema = {"negative": point.negative, "positive": point.positive}, min(point.scale, max_schema)
    while max(len(_indexes(side, point.scale - schema)) for side in sides.values()) > MAX_NATIVE_BUCKETS:
        schema -= 1
    try:
        histogram = messages.Histogram(
            count_int=_count(point.count),
            sum=point.sum or 0.0,
            schema=schema,
            zero_threshold=point.zero_threshold,
            zero_count_int=_count(point.zero_count),
            reset_hint=GAUGE if is_delta else 0,
        )
        for name, side in sides.items():
            if side.bucket_counts:
                _add_buckets(histogram, name, side, point.scale - schema)
        return pack(histogram)
    except HistogramTooLarge:
        return packed_histogram(point, is_delta=is_delta, max_schema=schema - 1)
    except BadHistogram as error:
        raise ValueError(f"the histogram is invalid: {error}") from None


def _indexes(side: Any, shift: int) -> range:
    """Return the bucket indexes after every ``2**shift`` buckets have been merged."""
    return range(side.offset >> shift, ((side.offset + len(side.bucket_counts) - 1) >> shift) + 1)


def _add_buckets(histogram: Any, name: str, side: Any, shift: int) -> None:
    indexes = _indexes(side, shift)
    counts = [0] * len(indexes)
    for index, count in enumerate(side.bucket_counts, side.offset):
        if count:
            counts[(index >> shift) - indexes.start] += _count(count)
    _count(max(counts))
    if abs(indexes.start + 1) >= 1 << 31:
        raise BadHistogram(f"the offset {side.offset} of its {name} buckets is out of range")
    # OpenTelemetry numbers a bucket by its lower bound, and Prometheus by its upper bound.
    getattr(histogram, f"{name}_spans").add(offset=indexes.start + 1, length=len(counts))
    getattr(histogram, f"{name}_deltas").extend([after - before for before, after in pairwise([0, *counts])])


def _count(sent: float) -> int:
    count = float(sent)  # as the JSON reader returns it
    if not (0 <= count < 2.0**63 and count.is_integer()):
        raise BadHistogram(f"it has the count {count:g}, which is not an integer from 0 to 2^63")
    return int(count)
