from __future__ import annotations

import math

import pytest

from dsdbd.inputs.prometheus.messages import TimeSeries
from dsdbd.inputs.prometheus.native_histogram import BadHistogram, bound_text, classic_samples
from tests.inputs.prometheus.requests import TIME_MS, read, rows, series


def buckets(**histogram: object) -> dict[str, float]:
    (message,) = TimeSeries(histograms=[histogram]).histograms
    return {bound: value for suffix, bound, value in classic_samples(message) if suffix == "_bucket"}


def span(offset: int, length: int) -> dict[str, int]:
    return {"offset": offset, "length": length}


@pytest.mark.parametrize(
    ("histogram", "wanted"),
    [
        # Of 3 values one is in (0.5, 1], two are in (1, 2].
        ({"count_int": 3, "positive_spans": [span(0, 2)], "positive_deltas": [1, 1]}, {"0.5": 0, "1": 1, "2": 3}),
        # After a gap, the next bucket gets its own lower bound.
        (
            {"count_int": 3, "positive_spans": [span(0, 1), span(2, 1)], "positive_deltas": [1, 1]},
            {"0.5": 0, "1": 1, "4": 1, "8": 3},
        ),
        # Four buckets for each power of two.
        (
            {"schema": 2, "count_float": 1.5, "positive_spans": [span(4, 1)], "positive_counts": [1.5]},
            {"1.681792830507429": 0, "2": 1.5},
        ),
        # One bucket for two powers of two.
        ({"schema": -1, "count_int": 1, "positive_spans": [span(1, 1)], "positive_deltas": [1]}, {"1": 0, "4": 1}),
        # Negative values, and those around zero.
        (
            {
                "count_int": 6,
                "zero_threshold": 0.25,
                "zero_count_int": 1,
                "negative_spans": [span(0, 2)],
                "negative_deltas": [1, 1],
                "positive_spans": [span(0, 1)],
                "positive_deltas": [2],
            },
            {"-2": 0, "-1": 2, "-0.5": 3, "0.25": 4, "0.5": 4, "1": 6},
        ),
        (
            {
                "schema": -53,
                "count_int": 4,
                "custom_values": [5, 10],
                "positive_spans": [span(0, 3)],
                "positive_deltas": [1, 0, 1],
            },
            {"5": 1, "10": 2},
        ),
        ({"count_int": 0}, {}),
    ],
)
def test_buckets_are_cumulative(histogram: dict, wanted: dict[str, float]) -> None:
    count = histogram.get("count_int", histogram.get("count_float"))
    assert buckets(**histogram) == {**wanted, "+Inf": count}


@pytest.mark.parametrize(
    ("histogram", "reason"),
    [
        ({"schema": 9}, "its schema is 9"),
        ({"positive_spans": [span(0, 2**32 - 1)], "positive_deltas": [1]}, "spans do not match"),
        ({"positive_spans": [span(0, 2_000)], "positive_deltas": [0] * 2_000}, "2000 buckets"),
    ],
)
def test_invalid_histograms_are_rejected(histogram: dict, reason: str) -> None:
    with pytest.raises(BadHistogram, match=reason):
        buckets(count_int=1, **histogram)


@pytest.mark.parametrize(
    ("bound", "text"),
    [
        (0.005, "0.005"),
        (1.0, "1"),
        (250_000.0, "250000"),
        (1e6, "1e+06"),
        (2.0**-20, "9.5367431640625e-07"),
        (0.0, "0"),
    ],
)
def test_bounds_are_written_as_prometheus_does(bound: float, text: str) -> None:
    assert bound_text(bound) == text


@pytest.mark.parametrize("version", [1, 2])
def test_native_histogram_is_stored_as_classic_series(version: int) -> None:
    histogram = {"count_int": 1, "sum": 0.75, "timestamp": TIME_MS, "positive_spans": [span(0, 1)]}
    sent = series({"__name__": "rpc", "job": "a"}, histograms=[{**histogram, "positive_deltas": [1]}])
    parsed = read(version, sent)
    assert rows(parsed) == [
        ("rpc_bucket,__name__=rpc_bucket,job=a,le=+Inf", TIME_MS, 1.0),
        ("rpc_bucket,__name__=rpc_bucket,job=a,le=0.5", TIME_MS, 0.0),
        ("rpc_bucket,__name__=rpc_bucket,job=a,le=1", TIME_MS, 1.0),
        ("rpc_count,__name__=rpc_count,job=a", TIME_MS, 1.0),
        ("rpc_sum,__name__=rpc_sum,job=a", TIME_MS, 0.75),
    ]
    assert (parsed.samples, parsed.histograms) == (0, 1)


def test_stale_histogram_marker_is_skipped() -> None:
    assert buckets(sum=math.nan) == {}
