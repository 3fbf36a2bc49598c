"""Native histograms are validated as in Prometheus, and stored without losing anything."""

from __future__ import annotations

import math

import pytest

from dsdbd.model.histograms.messages import Histogram
from dsdbd.model.histograms.packing import BadHistogram, buckets_of, pack, unpack

TWO = {"count_int": 3, "positive_spans": [{"length": 2}], "positive_deltas": [1, 1]}
FLOATS = {"count_float": 3, "positive_spans": [{"length": 2}], "positive_counts": [1, 2]}
CUSTOM = TWO | {"schema": -53, "custom_values": [5]}


@pytest.mark.parametrize(
    ("sent", "reason"),
    [
        (TWO | {"count_int": 4}, "hold 3 observations, but its count is 4"),
        (TWO | {"count_int": 2, "sum": math.nan}, "hold 3 observations, but its count is 2"),
        (TWO | {"positive_deltas": [1, -2]}, "bucket 2 has the negative count -1"),
        (TWO | {"positive_deltas": [2**63 - 1, 1]}, "63 bits"),
        (TWO | {"positive_counts": [1, 2]}, "both integer and float"),
        (TWO | {"positive_spans": [{"offset": -1, "length": 1}] * 2}, "span 2 has the negative offset"),
        (TWO | {"positive_spans": [{"offset": 2**30, "length": 1}] * 2}, "32 bits"),
        (TWO | {"custom_values": [1]}, "has custom bounds, but its schema is 0"),
        (TWO | {"schema": -5}, "schema is -5"),
        (FLOATS | {"count_float": -1}, "negative"),
        (FLOATS | {"zero_count_float": -1}, "negative"),
        (CUSTOM | {"custom_values": []}, "cover 2 buckets"),
        (CUSTOM | {"custom_values": [math.nan]}, "NaN"),
        (CUSTOM | {"zero_count_int": 1}, "zero bucket"),
    ],
)
def test_invalid_histograms(sent: dict, reason: str) -> None:
    with pytest.raises(BadHistogram, match=reason):
        pack(Histogram(**sent))


@pytest.mark.parametrize(
    ("sent", "corrected"),
    [
        (TWO | {"reset_hint": 3, "schema": 8}, None),
        (TWO | {"count_int": 4, "sum": math.nan}, None),
        (FLOATS | {"count_float": 0}, None),
        ({"positive_spans": [{"length": 5_000}], "positive_deltas": [0] * 5_000}, None),
        (TWO | {"count_float": 3}, FLOATS),
        (CUSTOM | {"custom_values": [5, math.inf], "zero_threshold": 1e-9}, CUSTOM),
    ],
)
def test_valid_histograms(sent: dict, corrected: dict | None) -> None:
    stored = unpack(pack(Histogram(**sent, timestamp=5)))
    assert stored.SerializeToString() == Histogram(**corrected or sent).SerializeToString()


def test_schemas_above_8_are_reduced() -> None:
    spans = [{"offset": -4, "length": 6}, {"offset": 11, "length": 1}]
    stored = unpack(pack(Histogram(schema=10, count_int=7, negative_spans=spans, negative_deltas=[1, *[0] * 6])))
    assert (stored.schema, buckets_of(stored, "negative")) == (8, [(-1, 1), (0, 4), (1, 1), (4, 1)])


@pytest.mark.parametrize("text", ["é", "CA", "////", "CAE="])
def test_other_strings_are_not_histograms(text: str) -> None:
    with pytest.raises(BadHistogram):
        unpack(text)
