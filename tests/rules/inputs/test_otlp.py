"""OpenTelemetry metrics written by the official SDK, and the responses that senders receive."""

from __future__ import annotations

import gzip
import json
import logging
from typing import TYPE_CHECKING, Any

import pytest
from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import Counter, Histogram, MeterProvider
from opentelemetry.sdk.metrics.export import AggregationTemporality, PeriodicExportingMetricReader
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation, View
from opentelemetry.sdk.resources import Resource

from tests.live.daemons import request

if TYPE_CHECKING:
    from tests.live.daemons import Answer, Cluster, Daemon


JSON = {"Content-Type": "application/json"}
PROTOBUF = {"Content-Type": "application/x-protobuf"}
POINT = {"timeUnixNano": "5", "asInt": "1"}


def provider(exporter: OTLPMetricExporter, **options: Any) -> MeterProvider:
    """Return a meter provider that exports only when flushed."""
    reader = PeriodicExportingMetricReader(exporter, export_interval_millis=3_600_000)
    return MeterProvider([reader], resource=Resource({"service.name": "shop"}), shutdown_on_exit=False, **options)


def values(daemon: Daemon, select: str, **login: str) -> list[Any]:
    (row,) = daemon.rows(f"{select} ORDER BY time DESC LIMIT 1", db="d", **login)
    return row[1:]


def post(daemon: Daemon, path: str, sent: bytes, headers: dict[str, str]) -> Answer:
    return request("POST", f"http://{daemon.address}{path}", sent, headers)


def body(*points: dict[str, Any]) -> bytes:
    metric = {"name": "m", "gauge": {"dataPoints": points}}
    return json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}).encode()


@pytest.fixture
def daemon(cluster: Cluster) -> Daemon:
    (started,) = cluster.grow(1)
    started.query("CREATE DATABASE d")
    return started


def test_the_sdk_writes_every_kind_of_metric(daemon: Daemon) -> None:
    url = f"http://{daemon.address}/v1/metrics?db=d"
    views = [View(instrument_name="size", aggregation=ExponentialBucketHistogramAggregation())]
    sdk = provider(OTLPMetricExporter(url, compression=Compression.Gzip), views=views)
    meter = sdk.get_meter("lib", "1.0")
    requests = meter.create_counter("requests")
    requests.add(1, {"method": "GET"})
    requests.add(1.5, {"method": "GET"})
    meter.create_up_down_counter("open").add(-2)
    meter.create_gauge("temperature").set(21.5)
    latency, size = meter.create_histogram("latency"), meter.create_histogram("size")
    for number in (3, 70, 8000):
        latency.record(number)
        size.record(number)
    assert sdk.force_flush()
    sdk.shutdown()
    where = "WHERE \"service.name\" = 'shop' AND \"otel.library.name\" = 'lib'"
    assert values(daemon, f"SELECT counter FROM requests {where} AND method = 'GET'") == [2.5]
    assert values(daemon, f"SELECT gauge FROM open {where}") == [-2]
    assert values(daemon, f"SELECT gauge FROM temperature {where}") == [21.5]
    fields = 'count, sum, min, max, "5", "75", "10000"'
    assert values(daemon, f"SELECT {fields} FROM latency {where}") == [3, 8073, 3, 8000, 1, 2, 3]
    assert values(daemon, f'SELECT count, "2", "4", "64", "8192" FROM size {where}') == [3, 0, 1, 1, 3]
    assert [values(daemon, f"SELECT __histogram__ FROM {name}") for name in ("latency", "size")] == [[0], [1]]


def test_delta_metrics_are_tagged_and_path_selects_database(daemon: Daemon) -> None:
    delta = {Counter: AggregationTemporality.DELTA, Histogram: AggregationTemporality.DELTA}
    sdk = provider(OTLPMetricExporter(f"http://{daemon.address}/otlp/d/v1/metrics", preferred_temporality=delta))
    requests = sdk.get_meter("lib").create_counter("requests")
    for _ in range(2):
        requests.add(3)
        assert sdk.force_flush()
    sdk.shutdown()
    assert values(daemon, "SELECT sum(counter) FROM requests WHERE temporality = 'delta'") == [6]


def test_sdk_logs_reason_for_permanent_error(daemon: Daemon, caplog: pytest.LogCaptureFixture) -> None:
    sdk = provider(OTLPMetricExporter(f"http://{daemon.address}/v1/metrics?db=none"))
    sdk.get_meter("lib").create_counter("requests").add(1)
    with caplog.at_level(logging.ERROR):
        sdk.force_flush()
    sdk.shutdown()
    assert 'database not found: "none"' in caplog.text


def message(answer: Answer) -> str:
    """Return the text of a ``google.rpc.Status`` response, whose field 2 is the message."""
    assert answer.headers["Content-Type"] == PROTOBUF["Content-Type"]
    assert answer.body[:1] == b"\x12"
    return answer.body.decode(errors="replace")


def test_response_format_matches_request(daemon: Daemon) -> None:
    path = "/v1/metrics?db=d"
    good = post(daemon, path, body(POINT), JSON)
    assert (good.status, good.json, good.headers["Content-Type"]) == (200, {}, JSON["Content-Type"])
    empty = post(daemon, path, b"", PROTOBUF)
    assert (empty.status, empty.body, empty.headers["Content-Type"]) == (200, b"", PROTOBUF["Content-Type"])
    packed = post(daemon, path, gzip.compress(body(POINT, {"asInt": "1"})), {**JSON, "Content-Encoding": "gzip"})
    assert packed.status == 200
    partial = {"rejectedDataPoints": "1", "errorMessage": "m: a data point has no timestamp"}
    assert packed.json == {"partialSuccess": partial}


def test_bad_requests_get_a_status(daemon: Daemon) -> None:
    broken = post(daemon, "/v1/metrics?db=d", b"\xff", PROTOBUF)
    assert (broken.status, "cannot parse the metrics" in message(broken)) == (400, True)
    other = post(daemon, "/v1/metrics?db=d", b"m v=1", {"Content-Type": "text/plain"})
    assert (other.status, "text/plain" in other.json["message"]) == (400, True)
    nowhere = post(daemon, "/v1/metrics", b"", PROTOBUF)
    assert (nowhere.status, "/otlp/NAME/v1/metrics" in message(nowhere)) == (400, True)
    for path in ("/v1/traces", "/otlp/d/v1/logs"):
        refused = post(daemon, path, b"", PROTOBUF)
        assert (refused.status, "only metrics" in message(refused)) == (404, True)


def test_field_type_conflict_is_partial_success(daemon: Daemon) -> None:
    assert daemon.write("m gauge=1i 1", db="d").status == 204
    answer = post(daemon, "/v1/metrics?db=d", body(POINT), JSON)
    assert "field type conflict" in answer.json["partialSuccess"]["errorMessage"]


def test_histograms_over_time(daemon: Daemon) -> None:
    """Typical request latency queries, taken from the documentation on collecting from agents."""
    points = [
        {
            "timeUnixNano": str(minute * 60 * 10**9),
            "count": str(10 * minute),
            "sum": 5.0 * minute,
            "bucketCounts": [str(8 * minute), str(2 * minute)],
            "explicitBounds": [0.5],
            "attributes": [{"key": "instance", "value": {"stringValue": instance}}],
        }
        for minute in (1, 2, 3)
        for instance in ("a", "b")
    ]
    histogram = {"name": "http.duration", "histogram": {"aggregationTemporality": 2, "dataPoints": points}}
    sent = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [histogram]}]}]}).encode()
    assert post(daemon, "/v1/metrics?db=d", sent, JSON).json == {}
    asked = {
        # Mean duration, share of fast requests, requests per second, and requests per bucket.
        "non_negative_difference(last(sum)) / non_negative_difference(last(count))": 0.5,
        'non_negative_difference(last("0.5")) / non_negative_difference(last(count))': 0.8,
        "non_negative_derivative(last(count), 1s)": 1 / 6,
        "non_negative_difference(last(/^[0-9.]+$/))": 8,
    }
    for function, value in asked.items():
        select = f'SELECT {function} FROM "http.duration" WHERE time >= 0 AND time < 4m GROUP BY time(1m), *'
        assert daemon.rows(select, db="d", epoch="s") == [[120, value], [180, value]] * 2


def test_settings_in_the_environment(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    daemon = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    daemon.query("CREATE USER ann WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    daemon.query("CREATE DATABASE d", u="ann", p="secret")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://{daemon.address}/otlp/d")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Token%20ann:secret")
    sdk = provider(OTLPMetricExporter())
    sdk.get_meter("lib").create_gauge("temperature").set(21.5)
    assert sdk.force_flush()
    sdk.shutdown()
    assert values(daemon, "SELECT gauge FROM temperature", u="ann", p="secret") == [21.5]
