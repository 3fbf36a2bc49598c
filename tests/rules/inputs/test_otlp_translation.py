"""What PromQL shows of the metrics that the official SDK sends, with and without Prometheus' translation."""

import json
import time

import pytest
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation, View
from opentelemetry.sdk.resources import Resource

from dsdbd.model.histograms.packing import unpack
from tests.inputs.otlp.test_points import attributes, gauge, histogram, request_of
from tests.live.daemons import request, wait_until
from tests.reference.promql.servers import database_api
from tests.rules.inputs.test_otlp import JSON, post

RESOURCE = {"service.namespace": "eu", "service.name": "shop", "service.instance.id": "i1", "host.name": "web"}
TARGET = {"job": "eu/shop", "instance": "i1"}


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.grow(1)[0]


def export(node, database, options=""):
    node.rows(f"CREATE DATABASE {database} {options}")
    api = database_api(node.url(""), database)
    exporter = OTLPMetricExporter(f"{api.url}/api/v1/otlp/v1/metrics", timeout=60)
    reader = PeriodicExportingMetricReader(exporter, export_interval_millis=3_600_000)
    views = [View(instrument_name="rpc.duration", aggregation=ExponentialBucketHistogramAggregation())]
    sdk = MeterProvider([reader], Resource(RESOURCE), shutdown_on_exit=False, views=views)
    meter = sdk.get_meter("lib")
    meter.create_counter("net.sent", "By", "Sent data").add(7, {"net.device": "eth0"})
    meter.create_gauge("cpu.use", "1").set(0.5)
    meter.create_histogram("queue.wait", "ms").record(7)
    meter.create_histogram("rpc.duration", "s").record(0.3)
    sdk.shutdown()
    return api


def latest(api, query):
    """Return the only result, although the SDK and the node have different clocks."""
    (found,) = api.get("query", query=query, time=time.time() + 86_400, lookback_delta="2d").json["data"]["result"]
    return found["metric"], float(found["value"][1])


def assert_described(api, counter):
    expected = [{"type": "counter", "help": "Sent data", "unit": "bytes"}]
    wait_until(lambda: api.get("metadata").json["data"].get(counter) == expected, "the metadata is stored")
    assert counter in api.get("label/__name__/values").json["data"]


def test_translation(node):
    api = export(node, "translated", "WITH OTLP TRANSLATION PROMETHEUS")
    joined = "net_sent_bytes_total * on (job, instance) group_left (host_name) target_info"
    assert latest(api, joined) == (TARGET | {"net_device": "eth0", "host_name": "web"}, 7)
    assert latest(api, "cpu_use_ratio * 2") == (TARGET, 1)
    assert latest(api, "histogram_quantile(0.5, queue_wait_milliseconds_bucket)") == (TARGET, 7.5)
    assert unpack(node.rows("SELECT __native__ FROM rpc_duration_seconds_bucket", db="translated")[0][1]).schema == 8
    assert_described(api, "net_sent_bytes_total")


def test_default_schema(node):
    api = export(node, "plain")
    assert unpack(node.rows('SELECT __native__ FROM "rpc.duration"', db="plain")[0][1]).schema == 8
    assert_described(api, "net.sent_counter")


def test_data_points_are_rejected_whole_and_counted_once(node):
    node.rows("CREATE DATABASE counted WITH DURATION 1d OTLP TRANSLATION PROMETHEUS")
    assert node.write('taken_count value="text"', db="counted").status == 204
    now, buckets = {"timeUnixNano": time.time_ns()}, {"count": 3, "bucketCounts": [1, 2], "explicitBounds": [1]}
    rejected = (
        histogram(**buckets),
        histogram(**now, **buckets) | {"name": "taken"},
        gauge(**now, asInt=1) | {"name": "."},
    )
    sent = request_of(histogram(**now, **buckets), *rejected, resource=attributes(**RESOURCE))
    answer = post(node, "/v1/metrics?db=counted", json.dumps(sent).encode(), JSON)
    assert answer.json["partialSuccess"]["rejectedDataPoints"] == "3"
    stored = [
        len(node.rows(f"SELECT value FROM {name}", db="counted"))
        for name in ("m_bucket", "taken_bucket", "target_info")
    ]
    assert stored == [2, 0, 1]


def send(node, database, *groups):
    node.rows(f"CREATE DATABASE {database} WITH OTLP TRANSLATION PROMETHEUS")
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": groups}]}).encode()
    return request(
        "POST", node.url("/v1/metrics", db=database), body, {"Content-Type": "application/json"}
    ).body.decode()


@pytest.mark.parametrize("temporality", [1, 2])
def test_scopes_do_not_overwrite_each_other(node, temporality):
    def group(scope, value):
        data = {"aggregationTemporality": temporality, "dataPoints": [{"timeUnixNano": 10**9, "asInt": value}]}
        return {"scope": {"name": scope}, "metrics": [{"name": "jobs", "sum": data}]}

    response = send(node, f"scopes{temporality}", group("x", 100), group("y", 1))
    total = (
        database_api(node.url(""), f"scopes{temporality}").instant("sum_over_time(jobs[1m])", 1000).series[0][1][0][1]
    )
    assert (total, "send the same series" in response) == ((101, False) if temporality == 1 else (100, True))


@pytest.mark.parametrize(("bounds", "count", "cause"), [([5, 2], 6, "ascending"), ([2, 5], 2, "hold 6 observations")])
def test_inconsistent_explicit_buckets_are_rejected(node, bounds, count, cause):
    point = {"timeUnixNano": 10**9, "count": count, "explicitBounds": bounds, "bucketCounts": [1, 2, 3]}
    assert cause in send(node, f"explicit{count}", {"metrics": [{"name": "h", "histogram": {"dataPoints": [point]}}]})
