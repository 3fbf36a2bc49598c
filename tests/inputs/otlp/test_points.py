"""Conversion of OTLP requests to points, which must be identical for protobuf and JSON."""

from __future__ import annotations

import json
from typing import Any

import pytest
from google.protobuf.json_format import MessageToJson, ParseDict
from hypothesis import given
from hypothesis import strategies as st
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest as Request

from dsdbd.errors import BodyTooLarge, RequestError
from dsdbd.inputs.otlp.json_body import read_json
from dsdbd.inputs.otlp.points import points_of
from dsdbd.inputs.otlp.protobuf_body import read_protobuf
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.line_protocol.writer import format_lines

TIME = {"timeUnixNano": "5"}


def attributes(**texts: str) -> list[dict[str, Any]]:
    return [{"key": key, "value": {"stringValue": text}} for key, text in texts.items()]


def request_of(*metrics: dict[str, Any], resource: Any = (), scope: Any = None) -> dict[str, Any]:
    scopes = [{"scope": scope or {}, "metrics": list(metrics)}]
    return {"resourceMetrics": [{"resource": {"attributes": list(resource)}, "scopeMetrics": scopes}]}


def lines(parsed: Parsed) -> list[str]:
    return [line for points in parsed.points for line in format_lines(points, 0, len(points)).to_pylist()]


def read_both(request: dict[str, Any]) -> Parsed:
    """Return the points of a JSON request, after checking that its protobuf encoding yields the same points."""
    parsed = points_of(read_json(json.dumps(request).encode()))
    binary = ParseDict(request, Request()).SerializeToString()
    of_binary = points_of(read_protobuf(binary))
    assert (lines(of_binary), of_binary.errors) == (lines(parsed), parsed.errors)
    return parsed


def gauge(**point: Any) -> dict[str, Any]:
    return {"name": "m", "gauge": {"dataPoints": [TIME | point]}}


def histogram(temporality: int = 2, **point: Any) -> dict[str, Any]:
    return {"name": "m", "histogram": {"aggregationTemporality": temporality, "dataPoints": [TIME | point]}}


def exponential(**point: Any) -> dict[str, Any]:
    return {"name": "m", "exponentialHistogram": {"aggregationTemporality": 2, "dataPoints": [TIME | point]}}


def total(temporality: int, *, monotonic: bool) -> dict[str, Any]:
    point = TIME | {"asInt": "7"}
    return {
        "name": "m",
        "sum": {"aggregationTemporality": temporality, "isMonotonic": monotonic, "dataPoints": [point]},
    }


@pytest.mark.parametrize(
    ("metric", "expected"),
    [
        (gauge(asDouble=1.5), "m gauge=1.5 5"),
        (gauge(asInt="-3"), "m gauge=-3 5"),
        (total(2, monotonic=True), "m counter=7 5"),
        (total(2, monotonic=False), "m gauge=7 5"),
        (total(1, monotonic=True), "m,temporality=delta counter=7 5"),
        (histogram(count="6", sum=9.5), "m __histogram__=0,count=6,sum=9.5 5"),
        (
            histogram(count="6", sum=9.5, min=0.1, max=4, bucketCounts=["1", "2", "3"], explicitBounds=[0.005, 10]),
            "m 0.005=1,10=3,__histogram__=0,count=6,max=4,min=0.1,sum=9.5 5",
        ),
        (
            histogram(1, count="3", bucketCounts=["1", "2"], explicitBounds=[100000]),
            "m,temporality=delta 100000=1,__histogram__=0,count=3 5",
        ),
        # Indexes 0 to 3 of scale 1 end at 2**0.5, 2, 2**1.5 and 4.
        (
            exponential(count="10", scale=1, positive={"bucketCounts": ["1", "2", "3", "4"]}),
            "m 1=0,2=3,4=10,__histogram__=1,count=10 5",
        ),
        (
            exponential(count="3", positive={"bucketCounts": ["1", "0", "2"]}),
            "m 1=0,2=1,4=1,8=3,__histogram__=1,count=3 5",
        ),
        # Indexes -1 and 0 of scale -1 end at 1 and 4.
        (
            exponential(count="3", scale=-1, positive={"offset": -1, "bucketCounts": ["1", "2"]}),
            "m 0.25=0,1=1,4=3,__histogram__=1,count=3 5",
        ),
        (
            exponential(
                count="7",
                zeroCount="1",
                positive={"offset": -3, "bucketCounts": ["2"]},
                negative={"offset": 1, "bucketCounts": ["3", "1"]},
            ),
            "m -2=4,-4=1,-5e-324=4,-8=0,0=5,0.125=5,0.25=7,__histogram__=1,count=7 5",
        ),
        (
            exponential(count="1", positive={"offset": 1023, "bucketCounts": ["1"]}),
            "m 8.98846567431158e+307=0,__histogram__=1,count=1 5",
        ),
        (exponential(count="1", scale=-1, negative={"bucketCounts": ["1"]}), "m -1=1,-4=0,__histogram__=1,count=1 5"),
        (
            histogram(count="1", sum="NaN", max="Infinity"),
            "m __histogram__=0,__nonfinite__max=1,__nonfinite__sum=0,count=1 5",
        ),
        (histogram(flags=1), "m __stale__=1 5"),
        (
            {
                "name": "m",
                "summary": {
                    "dataPoints": [
                        TIME
                        | {
                            "count": "4",
                            "sum": 8,
                            "quantileValues": [{"quantile": 0.5, "value": 2}, {"quantile": 0.99, "value": "NaN"}],
                        }
                    ]
                },
            },
            "m 0.5=2,__nonfinite__0.99=0,count=4,sum=8 5",
        ),
        (gauge(asDouble="NaN"), "m __nonfinite__gauge=0 5"),
        (gauge(asDouble="Infinity"), "m __nonfinite__gauge=1 5"),
        (gauge(asDouble="-Infinity"), "m __nonfinite__gauge=-1 5"),
        (gauge(flags=1, asInt="0"), "m __stale__=1 5"),
        (gauge(asInt="1", attributes=attributes(a="C:\\", b="x\ny")), "m,a=C:\\\ufdd0,b=x\ufdd0ny gauge=1 5"),
        (gauge(), ""),
        ({"name": "m"}, ""),
        (
            gauge(asInt="1", exemplars=[{"timeUnixNano": "5", "asInt": "1", "traceId": "5B8EFFF798038103"}]),
            "m gauge=1 5",
        ),
    ],
)
def test_metric_types(metric: dict[str, Any], expected: str) -> None:
    parsed = read_both(request_of(metric))
    assert lines(parsed) == ([expected + "\n"] if expected else [])
    assert parsed.error_count == 0


@pytest.mark.parametrize(
    ("metric", "reason"),
    [
        (gauge(asInt="1", timeUnixNano="0"), "a data point has no time"),
        (exponential(zeroThreshold=-1), "the zero threshold is -1"),
        (histogram(count="1", bucketCounts=["1"], explicitBounds=[1, 2]), "the histogram has 1 counts for 2 bounds"),
        ({**gauge(asInt="1"), "name": ""}, "missing measurement"),
        (gauge(asInt="1", timeUnixNano=str(2**64 - 1)), "time outside range"),
        (gauge(asInt="1", attributes=attributes(time="now")), 'invalid tag key: input tag "time"'),
    ],
)
def test_invalid_data_points_are_rejected(metric: dict[str, Any], reason: str) -> None:
    parsed = read_both(request_of(metric, gauge(asInt="2")))
    assert lines(parsed) == ["m gauge=2 5\n"]
    assert (parsed.error_count, parsed.errors[0].reason[: len(reason)]) == (1, reason)


def test_tags_combine_data_point_scope_and_resource_attributes() -> None:
    resource = attributes(**{"service.name": "shop", "host.name": "collector", "empty": ""})
    scope = {"name": "lib", "version": "2", "attributes": attributes(layer="scope", shared="scope")}
    point = gauge(asInt="1", attributes=attributes(**{"host.name": "web 1", "shared": "point"}))
    tags = r"host.name=web\ 1,layer=scope,otel.library.name=lib,otel.library.version=2,service.name=shop,shared=point"
    assert lines(read_both(request_of(point, resource=resource, scope=scope))) == [f"m,{tags} gauge=1 5\n"]


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ({"boolValue": False}, "false"),
        ({"intValue": "0"}, "0"),
        ({"doubleValue": 0.5}, "0.5"),
        ({"doubleValue": 1e300}, "1e+300"),
        ({"bytesValue": "AAE="}, r"AAE\="),
        ({"arrayValue": {"values": [{"stringValue": "a"}, {"intValue": "1"}]}}, r'["a"\,1]'),
        ({"kvlistValue": {"values": [{"key": "a", "value": {"doubleValue": 1.5}}]}}, '{"a":1.5}'),
    ],
)
def test_attribute_values_are_converted_to_strings(value: dict[str, Any], text: str) -> None:
    parsed = read_both(request_of(gauge(asInt="1", attributes=[{"key": "k", "value": value}])))
    assert lines(parsed) == [f"m,k={text} gauge=1 5\n"]


def test_deeply_nested_attributes() -> None:
    value: dict[str, Any] = {"stringValue": "a"}
    for _ in range(45):
        value = {"arrayValue": {"values": [value]}}
    parsed = read_both(request_of(gauge(asInt="1", attributes=[{"key": "k", "value": value}])))
    assert lines(parsed) == [f'm,k={"[" * 45}"a"{"]" * 45} gauge=1 5\n']


@pytest.mark.parametrize(
    "scopes",
    [
        [{"metrics": [{"name": "m", "gauge": {"dataPoints": [TIME] * 2000}}]}],
        [{"metrics": [{"name": "m", "gauge": {}}] * 2000}],
        [{}] * 2000,
    ],
)
def test_expansion_of_long_resource_attributes_is_limited(scopes: list[dict[str, Any]]) -> None:
    resource = {"attributes": attributes(long="x" * 60_000)}
    body = json.dumps({"resourceMetrics": [{"resource": resource, "scopeMetrics": scopes}]}).encode()
    with pytest.raises(BodyTooLarge, match="omit long resource attributes"):
        points_of(read_json(body))


def test_json_accepts_numbers_null_and_unknown_keys() -> None:
    point = {"timeUnixNano": 5, "asInt": 1, "attributes": None, "later": {"a": [1]}}
    body = {
        "resourceMetrics": [
            {"resource": None, "scopeMetrics": [{"metrics": [{"name": "m", "gauge": {"dataPoints": [point]}}]}]}
        ]
    }
    assert lines(points_of(read_json(json.dumps(body).encode()))) == ["m gauge=1 5\n"]


def test_excessive_json_entries_are_rejected() -> None:
    points = b"{}," * 1_000_000
    with pytest.raises(RequestError, match="too many JSON entries"):
        read_json(b'{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"gauge":{"dataPoints":[%s{}]}}]}]}]}' % points)


@pytest.mark.parametrize(
    "body", [b"", b"[]", b'{"resourceMetrics":5}', b'{"resourceMetrics":[{"schemaUrl":"', b"[" * 100_000]
)
def test_invalid_json_request_is_rejected(body: bytes) -> None:
    with pytest.raises(ValueError, match=r"\w"):
        read_json(body)


NUMBERS = st.floats(width=64)
COUNTS = st.lists(st.integers(0, 2**64 - 1), max_size=4)
BUCKETS = st.fixed_dictionaries({"offset": st.integers(-(2**31), 2**31 - 1), "bucket_counts": COUNTS})
VALUES = st.recursive(
    st.one_of(
        st.builds(dict, string_value=st.text(max_size=3)),
        st.builds(dict, int_value=st.integers(-(2**63), 2**63 - 1)),
        st.builds(dict, double_value=NUMBERS),
        st.builds(dict, bytes_value=st.binary(max_size=3)),
    ),
    lambda inner: st.builds(lambda values: {"array_value": {"values": values}}, st.lists(inner, max_size=2)),
    max_leaves=3,
)
COMMON = {
    "time_unix_nano": st.integers(0, 2**64 - 1),
    "flags": st.integers(0, 2),
    "attributes": st.lists(st.fixed_dictionaries({"key": st.text(max_size=3), "value": VALUES}), max_size=2),
}
TOTALS = {"count": st.integers(0, 2**64 - 1), "sum": NUMBERS, "min": NUMBERS}


def data(kind: str, point: dict[str, Any], **more: Any) -> st.SearchStrategy[dict[str, Any]]:
    points = st.lists(st.fixed_dictionaries(COMMON, optional=point), max_size=3)
    return st.fixed_dictionaries(
        {"name": st.text(max_size=3), kind: st.fixed_dictionaries({"data_points": points, **more})}
    )


TEMPORALITY = st.integers(0, 3)
METRICS = st.one_of(
    data("gauge", {"as_double": NUMBERS}),
    data("sum", {"as_int": st.integers(-(2**63), 2**63 - 1)}, aggregation_temporality=TEMPORALITY),
    data(
        "histogram",
        {**TOTALS, "bucket_counts": COUNTS, "explicit_bounds": st.lists(NUMBERS, max_size=4)},
        aggregation_temporality=TEMPORALITY,
    ),
    data(
        "exponential_histogram",
        {**TOTALS, "scale": st.integers(-(2**31), 2**31 - 1), "positive": BUCKETS, "negative": BUCKETS},
    ),
    data("summary", {"quantile_values": st.lists(st.fixed_dictionaries({"quantile": NUMBERS, "value": NUMBERS}))}),
)


@pytest.mark.slow
@given(st.lists(METRICS, max_size=3))
def test_protobuf_and_json_yield_same_points(metrics: list[dict[str, Any]]) -> None:
    request = Request(resource_metrics=[{"scope_metrics": [{"metrics": metrics}]}])  # type: ignore[list-item]
    text = MessageToJson(request, use_integers_for_enums=True)
    parsed = points_of(read_protobuf(request.SerializeToString()))
    of_json = points_of(read_json(text.encode()))
    assert (lines(of_json), of_json.errors) == (lines(parsed), parsed.errors)


@given(st.binary(max_size=60))
def test_arbitrary_bytes_are_parsed_or_rejected(body: bytes) -> None:
    for read in (read_protobuf, read_json):
        try:
            points_of(read(body))
        except ValueError:
            continue
