from __future__ import annotations

import math
import sys

import pytest

from dsdbd.inputs.prometheus.samples import RemoteWrite
from dsdbd.inputs.prometheus.write_request import RemoteWriteReader
from dsdbd.model.histograms.classic import bound_text, classic_samples
from dsdbd.model.histograms.messages import Histogram, TimeSeries
from dsdbd.model.histograms.packing import BadHistogram, pack
from tests.inputs.prometheus.requests import STALE_NAN, TIME_MS, request_1, request_2, rows, series

MAX = bound_text(sys.float_info.max)


def buckets(**histogram: object) -> dict[str, float]:
    (message,) = TimeSeries(histograms=[histogram]).histograms
    return {bound: value for suffix, bound, value in classic_samples(message) if suffix == "_bucket"}


def read_before_upgrade(version: int, sent: bytes) -> RemoteWrite:
    return RemoteWriteReader().read((request_1 if version == 1 else request_2)(sent), version, packs_histograms=False)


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
            {"-2": 0, "-1": 2, "-0.5": 3, "-0.25": 3, "0.25": 4, "0.5": 4, "1": 6},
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
        # Custom bounds are stored even if their buckets are empty.
        (
            {
                "schema": -53,
                "count_int": 2,
                "custom_values": [1, 5, 10],
                "positive_spans": [span(1, 1)],
                "positive_deltas": [2],
            },
            {"1": 0, "5": 2, "10": 2},
        ),
        # The zero bucket overlaps (0.5, 1], which therefore starts at the threshold.
        (
            {"count_int": 1, "zero_threshold": 0.75, "positive_spans": [span(0, 1)], "positive_deltas": [1]},
            {"0.75": 0, "1": 1},
        ),
        ({"count_int": 2, "zero_count_int": 2}, {"-5e-324": 0, "0": 2}),
        # The last finite bucket, and the bucket for infinite observations.
        (
            {"count_int": 3, "positive_spans": [span(1024, 2)], "positive_deltas": [1, 1]},
            {"8.98846567431158e+307": 0, MAX: 1},
        ),
        ({"count_int": 1, "negative_spans": [span(1025, 1)], "negative_deltas": [1]}, {f"-{MAX}": 1}),
        # One observation is NaN, and no finite observation is above 1.
        (
            {"count_int": 2, "sum": math.nan, "positive_spans": [span(0, 1)], "positive_deltas": [1]},
            {"0.5": 0, "1": 1, MAX: 1},
        ),
        # 0.1 + 0.2 is not exactly 0.3, but no observation is above 2.
        (
            {"count_float": 0.3, "positive_spans": [span(0, 2)], "positive_counts": [0.1, 0.2]},
            {"0.5": 0, "1": 0.1, "2": 0.3},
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
        ({"schema": 53}, "its schema is 53"),
        ({"zero_threshold": math.nan}, "zero threshold is nan"),
        ({"schema": -53, "custom_values": [2, 1]}, "not in ascending order"),
        ({"schema": -53, "custom_values": range(70_000)}, "70000 custom bounds"),
        ({"positive_spans": [span(0, 2**32 - 1)], "positive_deltas": [1]}, "spans do not match"),
        ({"positive_spans": [span(0, 70_000)], "positive_deltas": [0] * 70_000}, "70000 positive buckets"),
    ],
)
def test_invalid_histograms_are_rejected(histogram: dict, reason: str) -> None:
    with pytest.raises(BadHistogram, match=reason):
        pack(Histogram(count_int=1, **histogram))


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
def test_native_histogram_is_stored_as_classic_series_before_the_upgrade(version: int) -> None:
    histogram = {"count_int": 1, "sum": 0.75, "timestamp": TIME_MS, "positive_spans": [span(0, 1)]}
    sent = series({"__name__": "rpc", "job": "a"}, histograms=[{**histogram, "positive_deltas": [1]}])
    parsed = read_before_upgrade(version, sent)
    assert rows(parsed) == [
        ("rpc_bucket,__name__=rpc_bucket,job=a,le=+Inf", TIME_MS, 1.0),
        ("rpc_bucket,__name__=rpc_bucket,job=a,le=+Inf __histogram__", TIME_MS, 3.0),  # the number of buckets
        ("rpc_bucket,__name__=rpc_bucket,job=a,le=0.5", TIME_MS, 0.0),
        ("rpc_bucket,__name__=rpc_bucket,job=a,le=1", TIME_MS, 1.0),
        ("rpc_count,__name__=rpc_count,job=a", TIME_MS, 1.0),
        ("rpc_sum,__name__=rpc_sum,job=a", TIME_MS, 0.75),
    ]
    assert (parsed.samples, parsed.histograms, parsed.rows) == (0, 1, 5)


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize(
    ("histogram", "wanted"),
    [
        ({"sum": STALE_NAN}, {"bucket,le=+Inf __stale__": 1, "count __stale__": 1, "sum __stale__": 1}),
        (
            {"sum": math.nan},
            {"bucket,le=+Inf": 0, "bucket,le=+Inf __histogram__": 1, "count": 0, "sum __nonfinite__value": 0},
        ),
        (
            {"schema": -53, "custom_values": [5], "count_float": 1, "sum": math.inf},
            {
                "bucket,le=5": 0,
                "bucket,le=+Inf": 1,
                "bucket,le=+Inf __histogram__": 2,
                "count": 1,
                "sum __nonfinite__value": 1,
            },
        ),
    ],
)
def test_marker_fields(version: int, histogram: dict, wanted: dict[str, float]) -> None:
    parsed = read_before_upgrade(version, series({"__name__": "rpc"}, histograms=[histogram]))
    assert {name.partition("__name__=rpc_")[2]: value for name, _, value in rows(parsed)} == wanted
    assert (parsed.samples, parsed.histograms) == (0, 1)


def test_bounds_have_the_same_label_under_every_schema() -> None:
    for schema in range(-4, 8):
        coarse = buckets(schema=schema, positive_spans=[span(-20, 40)], positive_deltas=[0] * 40)
        fine = buckets(schema=schema + 1, positive_spans=[span(-41, 80)], positive_deltas=[0] * 80)
        assert len(coarse) == 42
        assert coarse.keys() < fine.keys()
