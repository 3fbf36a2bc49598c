"""The routes that clients derive from the base URL of a database."""

import http.client
import math
import time
import urllib.parse

import pyarrow as pa
import pytest

from dsdbd.http.api.prometheus import tsdb_status
from dsdbd.http.fast_path.request_head import WRITE_START, parse_write
from dsdbd.http.server.request_parser import read_head
from tests.inputs.prometheus.requests import request_1, series
from tests.live.daemons import request
from tests.reference.promql.api import STALE, labels_of
from tests.reference.promql.servers import database_api

HEADERS = {"Content-Encoding": "snappy", "Content-Type": "application/x-protobuf"}
WEEK_MS = 7 * 86_400_000


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.grow(3)[0]


def federate(api, *selectors, accept="*/*", **params):
    query = urllib.parse.urlencode({"match[]": selectors, **params}, doseq=True)
    answer = request("GET", f"{api.url}/federate?{query}", headers={"Accept": accept})
    assert (answer.status, answer.headers["Content-Type"]) == (200, "text/plain; version=0.0.4"), answer.body
    return answer.body.decode().splitlines()


def write_count(node):
    (stats,) = node.query("SHOW STATS FOR 'httpd'")["results"][0]["series"]
    return stats["values"][0][stats["columns"].index("writeReq")]


def test_slashes_are_optional(api):
    for base in (api.url, f"{api.url}/", f"{api.url}/autogen/", api.url.replace("/prometheus", "//prometheus")):
        for path in ("", "/", "/-/ready", "/-/healthy/", "/federate/", "/api/v1/status/tsdb", "/api/v1/labels/"):
            assert request("GET", base + path).status == 200, base + path
        assert request("GET", f'{base}/api/v1/query/?query="a//b/"').json["data"]["result"][1] == "a//b/"
    assert [request("GET", api.url + end).status for end in ("x/", "/missing", "/api/v1/missing")] == [404] * 3


@pytest.mark.slow
@pytest.mark.parametrize("headers", [HEADERS, {}], ids=["fast", "aiohttp"])
def test_path_chooses_the_policy_of_a_write(node, api, headers):
    node.rows(f'CREATE RETENTION POLICY "a é" ON {api.database} DURATION INF REPLICATION 1')
    connection, writes = http.client.HTTPConnection(node.address), write_count(node)
    for value, path in enumerate(["//api/v1/write/", "/a%20%C3%A9/api/v1/write?db=other&rp=autogen"]):
        body = pa.compress(request_1(series({"__name__": "m"}, (1, value))), "snappy", asbytes=True)
        connection.request("POST", f"/prometheus/{api.database}{path}", body, headers)
        with connection.getresponse() as answer:
            assert answer.status == 204
    connection.close()
    assert write_count(node) == writes + 2
    for value, policy in enumerate(["autogen", "a é"]):
        assert node.rows("SELECT value FROM m", db=api.database, rp=policy, epoch="ms") == [[1, value]]


def test_write_takes_the_fast_path():
    fields = "".join(f"{name}: {value}\r\n" for name, value in HEADERS.items())
    head = read_head(f"POST /prometheus/d//api/v1/write HTTP/1.1\r\n{fields}\r\n".encode())
    assert WRITE_START.match(head.target)
    assert parse_write(head).line.path == "/prometheus/{db}/api/v1/write"


@pytest.mark.slow
def test_federate_returns_the_latest_live_samples(api):
    at = int(time.time() * 1000) - 1000
    api.write_encoded(
        series({"__name__": "a", "job": "x", "instance": 'i"\\\n'}, (at - 9, 1), (at, 2.5), (at + 3_600_000, 3)),
        series({"__name__": "a", "job": "y"}, (at - 5, -math.inf)),
        series({"__name__": "b.c", "job": "x", "k.l": "1", "k_l": "2"}, (at, math.nan)),
        series({"__name__": "ended", "job": "x"}, (at - 9, 1), (at, STALE)),
        series({"__name__": "old", "job": "x"}, (at - 400_000, 1)),
    )
    assert federate(api, '{job="x"}', "a") == [
        "# TYPE a untyped",
        rf'a{{instance="i\"\\\n",job="x"}} 2.5 {at}',
        f'a{{job="y",instance=""}} -Inf {at - 5}',
        "# TYPE b_c untyped",
        f'b_c{{job="x",k_l="1;2",instance=""}} NaN {at}',
    ]
    assert federate(api, '{"b.c"}', accept="text/plain;version=1.0.0;escaping=allow-utf-8") == [
        '# TYPE "b.c" untyped',
        f'{{"b.c",job="x","k.l"="1",k_l="2",instance=""}} NaN {at}',
    ]
    assert federate(api, "old", lookback_delta="1h")[1:] == [f'old{{job="x",instance=""}} 1 {at - 400_000}']
    assert federate(api) == federate(api, "missing") == []
    assert request("GET", f"{api.url}/federate?match[]=sum(a)").status == 400


def test_federate_returns_native_histograms_as_classic_series(api):
    at = int(time.time() * 1000) - 1000
    buckets = {"positive_spans": [{"offset": 1, "length": 2}], "positive_deltas": [1, 1]}
    histogram = {"timestamp": at, "count_int": 3, "sum": 8, **buckets}
    api.write_encoded(*(series({"__name__": "h", "job": job}, histograms=[histogram]) for job in "xy"))
    lines = federate(api, 'h{job="x"}')
    assert lines == federate(api, '{job="x"}')
    assert {f'h_bucket{{job="x",le="2",instance=""}} 1 {at}', f'h_sum{{job="x",instance=""}} 8 {at}'} < set(lines)


def test_pair_counts_once(node, api):
    node.rows(f"ALTER DATABASE {api.database} REPLICA LABEL replica")
    at = int(time.time() * 1000) - 1000
    api.write_encoded(*(series({"__name__": "up", "replica": one}, (at, 1)) for one in "ab"))
    assert federate(api, "up")[1:] == [f'up{{instance=""}} 1 {at}']
    assert api.get("status/tsdb").json["data"]["headStats"]["numSeries"] == 1


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "at_once"), [(1, 50_000), (2, 10)])
def test_status_counts_each_series_once(node, shared_cluster, monkeypatch, replicas, at_once):
    def status(one=node, **params):
        return database_api(one.url(""), f"d{replicas}").get("status/tsdb", **params).json["data"]

    monkeypatch.setattr(tsdb_status, "_SERIES_AT_ONCE", at_once)
    node.rows(f"CREATE DATABASE d{replicas} WITH REPLICATION {replicas} SHARD DURATION 1h")
    api, now = database_api(node.url(""), f"d{replicas}"), int(time.time() * 1000)
    assert status()["headStats"]["numSeries"] == 0
    api.write([(labels_of({"__name__": "old"}), [(WEEK_MS, 1)])])
    assert status()["seriesCountByMetricName"] == [{"name": "old", "value": 1}]
    sizes, samples = {"a": 1, "b.": 2, "bb": 30, "c": 3, "d": 4}, [(now - 3_700_000, 1), (now - 1000, 1)]
    api.write((labels_of({"__name__": name, "n": str(n)}), samples) for name in sizes for n in range(sizes[name]))
    for one in shared_cluster.daemons:
        found = status(one, limit=2)
        head = found.pop("headStats")
        assert (head["numSeries"], head["numLabelPairs"]) == (40, 35)
        assert {key: [tuple(entry.values()) for entry in entries] for key, entries in found.items()} == {
            "seriesCountByMetricName": [("bb", 30), ("d", 4)],
            "labelValueCountByLabelName": [("n", 30), ("__name__", 5)],
            "memoryInBytesByLabelName": [("__name__", 392), ("n", 100)],
            "seriesCountByLabelValuePair": [("__name__=bb", 30), ("n=0", 5)],
        }
    assert status(start=0)["headStats"]["numSeries"] == 41
    assert status(**{"match[]": ["c", '{n="2"}']})["headStats"]["numSeries"] == 5
    assert api.get("status/tsdb", limit=0).status == 400


def test_recent_vmalert_restores_only_unresolved_alerts(api):
    labels = {"__name__": "ALERTS_FOR_STATE", "alertname": "Down"}
    api.write_encoded(series(labels | {"n": "1"}, (1000, 7)), series(labels | {"n": "2"}, (1000, 7), (2000, STALE)))
    found = api.instant('default_rollup(ALERTS_FOR_STATE{alertname="Down"}[3600s])', 3_000_000)
    assert found.series == [(labels_of(labels | {"n": "1"}), [(3_000_000, 7)])]


@pytest.mark.slow
def test_durations_use_the_step_and_range_of_the_request(api):
    api.write([(labels_of({"__name__": "m"}), [(second * 1000, 1) for second in range(100)])])
    found = api.range("count_over_time(m[step() + range() * 2])", 80_000, 90_000, 7000)
    assert found.series == [((), [(80_000, 27), (87_000, 27)])]


@pytest.mark.parametrize("path", ["/api/v1/query", "/prometheus/api/v1/labels", "/d/api/v1/write", "/federate"])
def test_url_without_a_database_is_explained(node, path):
    response = request("POST", node.url(path), b"")
    assert response.status == 404 and "set the Prometheus URL to /prometheus/DATABASE" in response.json["error"]


@pytest.mark.parametrize(
    ("path", "status", "url"),
    [
        ("/otlp/v1/metrics", 404, "/otlp/DATABASE/v1/metrics"),
        ("/otlp/d", 404, "/otlp/DATABASE/v1/metrics"),
        ("/prometheus/d", 405, "/prometheus/DATABASE/api/v1/write"),
    ],
)
def test_incomplete_write_url_is_explained(node, path, status, url):
    response = request("POST", node.url(path), b"")
    assert response.status == status and url in response.json["error"]


def test_unknown_route_below_the_base_url_is_not_blamed_on_the_url(node, api):
    response = api.get("parse_query")
    assert (response.status, response.json["error"]) == (404, "DSDB does not implement this route of Prometheus' API")
    assert node.get("/elsewhere").body == b"404 page not found\n"


def test_format_query(api):
    assert api.get("format_query", query="a/b").json == {"status": "success", "data": "a / b"}
    response = api.post("format_query", query="a/")
    assert (response.status, response.json["errorType"]) == (400, "bad_data")
