"""Prometheus remote write and read, with recorded requests and, if it is installed, a real Prometheus."""

from __future__ import annotations

import http.client
import json
import math
import urllib.parse
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pytest

from dsdbd.model.metric_storage import original_label
from tests.helpers.captures import read_capture
from tests.inputs.labels import label_sets
from tests.inputs.prometheus.requests import DATA, STALE_NAN, TIME_MS, request_1, request_2, series
from tests.live.daemons import request

if TYPE_CHECKING:
    from tests.live.daemons import Answer, Cluster, Daemon

FIRST = {"Content-Encoding": "snappy", "Content-Type": "application/x-protobuf"}
SECOND = {**FIRST, "Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request"}
GOOD = series({"__name__": "up", "job": "a"}, (TIME_MS, 1.0))


def packed(body: bytes) -> bytes:
    return pa.compress(body, codec="snappy", asbytes=True)


def post(node: Daemon, route: str, body: bytes, headers: dict[str, str], **params: str) -> Answer:
    query = urllib.parse.urlencode({"db": "prometheus", **params})
    return request("POST", node.url(f"/api/v1/prom/{route}?{query}"), body, headers)


@pytest.mark.slow
def test_recorded_requests_work_through_every_node(cluster: Cluster) -> None:
    first, second, _ = cluster.grow(3)
    first.query("CREATE DATABASE prometheus")
    for node, name in ((first, "prometheus-write.b64"), (second, "prometheus-ended.b64")):
        assert post(node, "write", read_capture(DATA / name), FIRST, consistency="all").status == 204
    assert second.rows("SELECT value FROM up", db="prometheus", epoch="ms") == [[TIME_MS, 1], [TIME_MS + 2000, 0]]
    answers = [post(node, "read", read_capture(DATA / "prometheus-read.b64"), FIRST) for node in (first, second)]
    assert [(one.status, one.headers["Content-Encoding"]) for one in answers] == [(200, "snappy")] * 2
    assert answers[0].body == answers[1].body
    assert b"eth0" in answers[0].body


def test_remote_write_status_codes_and_headers(cluster: Cluster) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE prometheus")
    bad = series({"__name__": "up", "time": "x"}, (TIME_MS, 1.0))
    written = post(node, "write", packed(request_2(GOOD, bad)), SECOND)
    assert written.status == 400
    assert b'input tag \\"time\\"' in written.body
    assert written.headers["X-Prometheus-Remote-Write-Samples-Written"] == "1"
    written = post(node, "write", packed(request_2(GOOD)), SECOND)
    names = ("Samples", "Histograms", "Exemplars")
    assert [written.headers[f"X-Prometheus-Remote-Write-{name}-Written"] for name in names] == ["1", "0", "0"]
    assert written.status == 204
    body = request_1(GOOD)
    statuses = [
        post(node, "write", packed(b""), FIRST).status,
        post(node, "write", packed(body), {}).status,
        post(node, "write", body, FIRST).status,
        post(node, "write", packed(b"\x0a\xff"), FIRST).status,
        post(node, "write", b"\xff\xff\xff\xff\x0f" + packed(body), FIRST).status,
        post(node, "write", body, {**FIRST, "Content-Encoding": "zstd"}).status,
        post(node, "write", packed(body), {**FIRST, "Content-Type": "application/x-protobuf;proto=other"}).status,
        post(node, "write", packed(body), FIRST, db="missing").status,
    ]
    assert statuses == [204, 415, 400, 400, 413, 415, 415, 404]


@pytest.mark.slow
def test_markers_and_labels_survive_flush_and_restart(cluster: Cluster) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE prometheus")
    all_labels = label_sets(seed=1, count=300, metrics=20)
    sent = [series(labels, (TIME_MS, number)) for number, labels in enumerate(all_labels)]
    assert post(node, "write", packed(request_1(*sent)), FIRST).status == 204
    node.query("CREATE DATABASE markers")
    samples = series({"__name__": "up"}, (1, 2.0), (2, -math.inf), (3, math.nan), (4, STALE_NAN))
    histograms = [{"timestamp": 1, "count_int": 2, "zero_count_int": 2}, {"timestamp": 2, "sum": STALE_NAN}]
    body = packed(request_1(samples, series({"__name__": "rpc"}, histograms=histograms)))
    written = post(node, "write", body, FIRST, db="markers")
    counts = [written.headers[f"X-Prometheus-Remote-Write-{name}-Written"] for name in ("Samples", "Histograms")]
    assert (written.status, counts) == (204, ["4", "2"])

    def check() -> None:
        found = {}
        for one in node.query("SELECT value FROM /(?s).*/ GROUP BY *", db="prometheus")["results"][0]["series"]:
            labels = {original_label(name): original_label(value) for name, value in one["tags"].items() if value}
            assert original_label(one["name"]) == labels["__name__"]
            found[one["values"][0][1]] = labels
        assert found == dict(enumerate(all_labels))
        up = node.rows("SELECT value, __nonfinite__value, __stale__ FROM up", db="markers", epoch="ms")
        assert up == [[1, 2, None, None], [2, None, -1, None], [3, None, 0, None], [4, None, None, 1]]
        assert node.rows("SELECT value FROM up", db="markers", epoch="ms") == [[1, 2]]
        select = "SELECT value, __histogram__, __stale__ FROM rpc_bucket WHERE le = '+Inf'"
        assert node.rows(select, db="markers", epoch="ms") == [[1, 2, 3, None], [2, None, None, 1]]

    check()
    node.kill()  # The next startup replays the WAL.
    node.start()
    check()
    node.stop()  # A shutdown flushes all rows to segments.
    node.start()
    check()


@pytest.mark.slow
def test_keep_alive_connection_gets_same_responses(cluster: Cluster) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE prometheus")
    bad = series({"__name__": "up", "time": "x"}, (TIME_MS, 1.0))
    many = [series({"__name__": "up", "n": f"{number:0200}"}, (TIME_MS, 1.0)) for number in range(900)]
    infinite = series({"__name__": "up", "job": "b"}, (TIME_MS, math.inf))
    bodies = [
        packed(request_1(GOOD, infinite)),
        packed(request_1(GOOD, bad)),
        packed(request_1(bad)),
        packed(b"\x0a\xff"),
        request_1(GOOD),
        b"\xff\xff\xff\xff\x0f" + packed(b""),
        packed(request_1(*many)),
    ]
    connection = http.client.HTTPConnection(node.address)
    for body in bodies:
        connection.request("POST", "/api/v1/prom/write?db=prometheus", body, FIRST)
        with connection.getresponse() as answer:
            found = answer.status, answer.read()
        alone = post(node, "write", body, FIRST)
        assert found == (alone.status, alone.body)
    connection.close()
    assert node.rows("SELECT count(value) FROM up", db="prometheus") == [["1970-01-01T00:00:00Z", 901]]


def answer(address: str, query: str, time_s: int) -> list[tuple[Any, str]]:
    """Return the labels and values of a query's result in Prometheus."""
    found = request("GET", f"http://{address}/api/v1/query?query={query}&time={time_s}")
    return [(one["metric"], one["value"][1]) for one in json.loads(found.body)["data"]["result"]]
