"""Validates ``prometheus.Histogram`` messages, and converts them to and from the ``NATIVE`` marker field.

A stored message passes Prometheus's validation. It is a float histogram if ``count_float`` is present, and then has
only float counts. Otherwise it has only integer counts and deltas. Its bucket indexes fit into 32 bits.
"""

from __future__ import annotations

import binascii
import math
from itertools import accumulate, pairwise
from typing import Any

from dsdbd.limits import MAX_NATIVE_BUCKETS, MAX_STRING_BYTES
from dsdbd.model.histograms import messages

CUSTOM_BOUNDS = -53
"""The schema number of histograms that have explicit bucket bounds."""
MIN_SCHEMA, MAX_SCHEMA = -4, 8
GAUGE = 3
"""The ``reset_hint`` of a histogram that is not a counter. 0 means unknown, 1 a reset, and 2 no reset."""
_MAX_SENT_SCHEMA = 52
_SIDES = ("negative", "positive")

Buckets = list[tuple[int, Any]]
"""The index and the count of each bucket, in ascending order."""


class BadHistogram(Exception):
    """A native histogram is inconsistent or too large. The only argument is the reason."""


class HistogramTooLarge(BadHistogram):
    """A native histogram can be stored only at a lower resolution."""


def pack(histogram: Any) -> str:
    """Return the stored form of a histogram that is not a stale marker. Raises BadHistogram."""
    text = binascii.b2a_base64(validated(histogram).SerializeToString(), newline=False).decode()
    if len(text) > MAX_STRING_BYTES:  # An export with a longer string could not be imported.
        raise HistogramTooLarge(
            f"it needs {len(text)} bytes, but the limit is {MAX_STRING_BYTES}; lower its resolution"
        )
    return text


def unpack(text: str) -> Any:
    """Return the histogram in a stored string. Raises BadHistogram, because line protocol can store any string."""
    try:
        histogram = messages.Histogram.FromString(binascii.a2b_base64(text, strict_mode=True))
    except (ValueError, messages.DecodeError) as error:
        raise BadHistogram("it is not the Base64 form of a protobuf Histogram") from error
    return validated(histogram)


def validated(sent: Any) -> Any:
    """Return a copy of a histogram as it is stored, without its timestamp. Raises BadHistogram.

    As in Prometheus, schemas 9 to 52 are reduced to 8. Deviations whose meaning is clear are corrected: a mix of
    integer and float counts, and custom bounds that end with +Inf or come with the threshold of an empty zero bucket.
    """
    histogram = messages.Histogram()
    histogram.CopyFrom(sent)
    histogram.DiscardUnknownFields()
    histogram.timestamp = 0
    if not 0 <= histogram.reset_hint <= GAUGE:
        histogram.reset_hint = 0
    negative, positive = sides = [buckets_of(histogram, side) for side in _SIDES]
    if histogram.schema == CUSTOM_BOUNDS:
        _settle_custom_bounds(histogram)
    else:
        _check_exponential(histogram)
    _settle_counts(histogram, negative + positive)
    shift = max(histogram.schema - MAX_SCHEMA, 0)
    histogram.schema -= shift
    for side, buckets in zip(_SIDES, sides, strict=True):
        if shift or (histogram.HasField("count_float") and getattr(histogram, f"{side}_deltas")):
            _replace_buckets(histogram, side, buckets, shift)
    return histogram


def buckets_of(histogram: Any, side: str) -> Buckets:
    """Decode the spans and counts of the "negative" or "positive" side. Raises BadHistogram."""
    spans, deltas, counts = (getattr(histogram, f"{side}_{part}") for part in ("spans", "deltas", "counts"))
    if deltas and counts:
        raise BadHistogram(f"its {side} buckets have both integer and float counts")
    _check_size(len(deltas or counts), f"{side} buckets")
    _check_size(len(spans), f"{side} spans")
    values = list(accumulate(deltas)) if deltas else list(counts)
    if (needed := sum(span.length for span in spans)) != len(values):
        raise BadHistogram(f"its {side} spans do not match its buckets: they need {needed}, but it has {len(values)}")
    places: list[int] = []
    end = 0
    for number, span in enumerate(spans, 1):
        if span.offset < 0 and (number > 1 or histogram.schema == CUSTOM_BOUNDS):
            raise BadHistogram(f"its {side} span {number} has the negative offset {span.offset}")
        end += span.offset + span.length
        places += range(end - span.length, end)
    if end >= 1 << 31:
        raise BadHistogram(f"its {side} spans end at index {end}, which does not fit into 32 bits")
    for number, value in enumerate(values, 1):
        if value < 0:
            raise BadHistogram(f"its {side} bucket {number} has the negative count {value}")
    if deltas:
        _check_integers(values, side)
    return list(zip(places, values, strict=True))


def _check_size(size: int, what: str) -> None:
    if size > MAX_NATIVE_BUCKETS:
        raise BadHistogram(f"it has {size} {what}, but the limit is {MAX_NATIVE_BUCKETS}; lower its resolution")


def _check_integers(counts: list[int], side: str) -> None:
    if max(counts, default=0) >= 1 << 63:
        raise BadHistogram(f"one of its {side} buckets has the count {max(counts)}, which does not fit into 63 bits")


def _check_exponential(histogram: Any) -> None:
    schema, threshold = histogram.schema, histogram.zero_threshold
    if not MIN_SCHEMA <= schema <= _MAX_SENT_SCHEMA:
        raise BadHistogram(
            f"its schema is {schema}, but only {MIN_SCHEMA} to {_MAX_SENT_SCHEMA} and {CUSTOM_BOUNDS} are supported"
        )
    if histogram.custom_values:
        raise BadHistogram(f"it has custom bounds, but its schema is {schema} instead of {CUSTOM_BOUNDS}")
    if not 0 <= threshold < math.inf:
        raise BadHistogram(f"the zero threshold is {threshold}, but it must be finite and not negative")


def _settle_custom_bounds(histogram: Any) -> None:
    bounds = histogram.custom_values
    _check_size(len(bounds), "custom bounds")
    if any(map(math.isnan, bounds)):
        raise BadHistogram("one of its custom bounds is NaN")
    if not all(lower < upper for lower, upper in pairwise(bounds)):
        raise BadHistogram("its custom bounds are not in ascending order")
    if histogram.negative_spans or histogram.zero_count_int or histogram.zero_count_float:
        raise BadHistogram("it has custom bounds, so it cannot have negative buckets or a zero bucket")
    histogram.zero_threshold = 0
    if bounds and bounds[-1] == math.inf:
        del bounds[-1]
    if (end := sum(span.offset + span.length for span in histogram.positive_spans)) > len(bounds) + 1:
        raise BadHistogram(f"its spans cover {end} buckets, but its custom bounds define only {len(bounds) + 1}")


def _settle_counts(histogram: Any, buckets: Buckets) -> None:
    """Check the count and the zero count, and give both the type of the histogram."""
    count = histogram.count_int or histogram.count_float
    zeros = histogram.zero_count_int or histogram.zero_count_float
    if count < 0 or zeros < 0:
        raise BadHistogram(f"its count is {count} and its zero count is {zeros}, but neither can be negative")
    is_float = histogram.HasField("count_float")
    has_floats = histogram.zero_count_float or histogram.negative_counts or histogram.positive_counts
    # Float counts are the results of calculations, so they do not have to add up.
    if not is_float or histogram.negative_deltas or histogram.positive_deltas:
        total = sum(more for _, more in buckets) + (zeros or 0)
        # NaN observations are part of the count, but are not in any bucket.
        if total != count and not (total < count and math.isnan(histogram.sum)):
            raise BadHistogram(f"its buckets hold {total} observations, but its count is {count or 0}")
    if is_float or has_floats:
        histogram.count_float = count
        if histogram.HasField("zero_count_int"):
            histogram.zero_count_float = zeros
    else:
        histogram.ClearField("zero_count_float")


def _replace_buckets(histogram: Any, side: str, buckets: Buckets, shift: int) -> None:
    """Encode one side again, and merge every ``2**shift`` adjacent buckets."""
    merged: dict[int, Any] = {}
    for index, count in buckets:
        place = ((index - 1) >> shift) + 1
        merged[place] = merged.get(place, 0) + count
    spans, deltas, counts = (getattr(histogram, f"{side}_{part}") for part in ("spans", "deltas", "counts"))
    if shift:
        del spans[:]
        end = 0
        for place in merged:
            if not spans or place > end:
                spans.add(offset=place - end)
            spans[-1].length += 1
            end = place + 1
    del deltas[:], counts[:]
    if histogram.HasField("count_float"):
        counts.extend(merged.values())
    else:
        _check_integers(list(merged.values()), side)
        deltas.extend(after - before for before, after in pairwise([0, *merged.values()]))
