"""Prometheus' translation of OTLP, and the native form of exponential histograms in both schemas."""

import json

import pytest
from google.protobuf.json_format import MessageToJson
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.inputs.otlp.exponential import packed_histogram
from dsdbd.inputs.otlp.json_body import read_json
from dsdbd.inputs.otlp.points import points_of
from dsdbd.inputs.otlp.prometheus_names import labels_of, metric_name
from dsdbd.inputs.otlp.translation import translated
from dsdbd.model.histograms.packing import GAUGE, buckets_of, unpack
from tests.inputs.otlp.test_points import (
    METRICS,
    TIME,
    Request,
    attributes,
    exponential,
    gauge,
    histogram,
    lines,
    request_of,
    total,
)

both_schemas = pytest.mark.parametrize("convert", [translated, lambda sent: points_of(sent, stores_native=True)])


def read(*metrics, **options):
    return read_json(json.dumps(request_of(*metrics, **options)).encode())


@pytest.mark.parametrize(
    ("name", "unit", "kind", "expected"),
    [
        ("queue.wait", "ms", "", "queue_wait_milliseconds"),
        ("total.sent", "KiBy", "counter", "sent_kibibytes_total"),
        ("seconds.idle_total", "s", "counter", "seconds_idle_total"),
        ("tank.level", "1", "gauge", "tank_level_ratio"),
        ("tank.level", "1", "", "tank_level"),
        ("orders", "{order}/m", "gauge", "orders_per_minute"),
        ("3d..head__speed:max", "m/s", "gauge", "_3d_head_speed:max_meters_per_second"),
        ("price", "$ US", "gauge", "price_US"),
    ],
)
def test_metric_names(name, unit, kind, expected):
    assert metric_name(name, unit, is_counter=kind == "counter", is_gauge=kind == "gauge") == expected


def test_label_names():
    sent = {"a_b": "2", "a.b": "1", "c..d": "3", "4e": "4", "_f": "5", "__g": "6", "__name__": "7"}
    assert labels_of(sent) == {"a_b": "1;2", "c__d": "3", "key_4e": "4", "key_f": "5", "__g": "6"}


@pytest.mark.parametrize(
    ("metric", "expected"),
    [
        (gauge(asDouble="NaN"), ["m __nonfinite__value=0 0"]),
        (gauge(flags=1), ["m __stale__=1 0"]),
        (total(2, monotonic=False), ["m value=7 0"]),
        (total(1, monotonic=True), ["m_total,temporality=delta value=7 5"]),
        (
            histogram(count=3, bucketCounts=[1, 2], explicitBounds=[1e7]),
            ["m_count value=3 0", "m_bucket,le=10000000 value=1 0", "m_bucket,le=+Inf value=3 0"],
        ),
        (
            histogram(flags=1, explicitBounds=[2]),
            [f"m_{part} __stale__=1 0" for part in ("count", "sum", "bucket,le=2", "bucket,le=+Inf")],
        ),
        (exponential(flags=1), [f"m_{part} __stale__=1 0" for part in ("count", "sum", "bucket,le=+Inf")]),
        (
            {"name": "m", "summary": {"dataPoints": [TIME | {"quantileValues": [{"quantile": 1, "value": 2}]}]}},
            ["m_count value=0 0", "m_sum value=0 0", "m,quantile=1 value=2 0"],
        ),
    ],
)
def test_series(metric, expected):
    assert [line.strip().partition(",__name__=")[2] for line in lines(translated(read(metric)))] == expected


def test_target_info_covers_the_samples_of_an_identified_resource():
    metrics = [gauge(asInt=1, timeUnixNano=second * 10**9) for second in (1, 60, 200, 10**9, 10**9 + 1)]
    service, host = attributes(**{"service.name": "shop"}), attributes(host="a")
    for resource, seconds in ((service, ()), (host, ()), (service + host, (1, 200, 10**9, 10**9 + 1))):
        expected = [f"target_info,__name__=target_info,host=a,job=shop value=1 {one * 10**9}\n" for one in seconds]
        assert lines(translated(read(*metrics, resource=resource)))[5:] == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scale", "counts", "schema", "expected"),
    [
        (3, [1, 2, 4], 3, {0: 1, 1: 2, 2: 4}),
        (20, [1, 2, 4], 8, {0: 1, 1: 6}),
        (8, [3, *[0] * 70_000, 4], 6, {0: 3, 17_501: 4}),
    ],
)
def test_resolution_is_reduced_only_if_necessary(scale, counts, schema, expected):
    side = {"offset": -1, "bucketCounts": counts}
    request = read(exponential(count=15, zeroCount=1, zeroThreshold=0.25, scale=scale, positive=side, negative=side))
    (point,) = request.resource_metrics[0].scope_metrics[0].metrics[0].exponential_histogram.data_points
    stored = unpack(packed_histogram(point, is_delta=True))
    assert (stored.schema, stored.reset_hint, stored.zero_threshold) == (schema, GAUGE, 0.25)
    for name in ("positive", "negative"):
        assert {index: count for index, count in buckets_of(stored, name) if count} == expected


@both_schemas
@pytest.mark.parametrize(
    ("point", "reason"),
    [
        ({"count": 2, "zeroCount": 1}, "hold 1 observations, but its count is 2"),
        ({"positive": {"bucketCounts": [1, -1]}}, "the count -1"),
        ({"zeroThreshold": -1}, "zero threshold"),
        ({"count": 1, "positive": {"offset": 2**31, "bucketCounts": [1]}}, "out of range"),
        ({"timeUnixNano": 2**63 + 10**9}, "time outside range"),
    ],
)
def test_malformed_histogram_is_one_rejected_point(convert, point, reason):
    parsed = convert(read(exponential(attributes=attributes(pod="a"), **point), gauge(asInt=1)))
    assert (parsed.rows, parsed.error_count) == (1, 1)
    assert "pod=a" in parsed.errors[0].text
    assert reason in parsed.errors[0].reason


@pytest.mark.slow
@both_schemas
@given(st.lists(METRICS, max_size=3))
def test_protobuf_and_json_yield_same_points(convert, metrics):
    request = Request(resource_metrics=[{"scope_metrics": [{"metrics": metrics}]}])
    parsed, of_json = convert(request), convert(read_json(MessageToJson(request, use_integers_for_enums=True).encode()))
    assert (of_json.rows, of_json.errors) == (parsed.rows, parsed.errors)
