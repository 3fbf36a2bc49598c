"""New series are rejected at ``[data] series-limit``; existing ones are not."""

from __future__ import annotations

import json
import socket
import time

import pyarrow as pa
import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.inputs.prometheus.requests import request_1, series
from tests.live.daemons import free_port, request, wait_until


def lines(hosts: range, time_s: int = 1, name: str = "cpu") -> str:
    return "\n".join(f"{name},host=h{host} value=1 {time_s}" for host in hosts)


def write(node: Node, body: str, database: str = "d", **params: str) -> int:
    """Return the number of dropped points."""
    response = node.write(body, db=database, precision="s", **params)
    if response.status == 204:
        return 0
    assert response.status == 400 and "cannot create" in response.json["error"], response.body
    return int(response.json["error"].rpartition("dropped=")[2])


def series_count(node: Node) -> int:
    return len(node.rows("SHOW SERIES", db="d"))


@pytest.mark.slow
def test_limit_applies_to_new_series_of_one_database(cluster: InProcessCluster) -> None:
    node = cluster.add(settings={"data": ["series-limit = 10", "max-series-per-database = 1"]}).start()
    node.rows("CREATE DATABASE d; CREATE DATABASE other")
    dropped = list(cluster.map(lambda host: write(node, lines(range(host, host + 2))), range(0, 16, 2)))
    assert sum(dropped) == 6 and series_count(node) == 10
    assert node.metric("dsdb_series_rejected_points_total", reason="series_limit") == 6
    # The limit also applies in the next shard and after a restart.
    node.kill()
    node.start()
    assert write(node, lines(range(16), 500_000)) == 6
    assert node.rows("SELECT count(value) FROM cpu", db="d")[0][1] == 20
    assert write(node, lines(range(1), name="new")) == 1
    assert node.rows("SHOW FIELD KEYS FROM new", db="d") == []
    assert write(node, lines(range(10), int(time.time())), "other") == 0
    # Small requests are stored together. A rejection must not store the points of the other requests twice.
    bodies = [f"cpu,host=h{0 if number % 2 else 99} once=1" for number in range(40)]
    assert sum(cluster.map(lambda body: node.write(body, db="other").status == 204, bodies)) == 20
    assert node.metric("dsdb_storage_points_total") == 10 + 10 + 20

    host = node.rows("SHOW TAG VALUES WITH KEY = host", db="d")[0][1]
    node.rows(f"DROP SERIES WHERE host = '{host}'", db="d")
    assert write(node, lines(range(100, 103))) == 2
    node.rows("DROP DATABASE d; CREATE DATABASE d")
    assert write(node, lines(range(200, 211))) == 1


@pytest.mark.slow
def test_ended_series_do_not_count_and_continuing_series_keep_their_place(cluster: InProcessCluster) -> None:
    node = cluster.add(settings={"data": ["series-limit = 10"]}).start()
    node.rows("CREATE DATABASE d; CREATE RETENTION POLICY other ON d DURATION INF REPLICATION 1")
    week_s, now_s = 7 * 86_400, int(time.time())
    for week in range(8):
        assert write(node, lines(range(100 * week, 100 * week + 12), week * week_s)) == 2
    node.call(lambda services: (store := services.storage.require()).index.unload(store.shards()))
    assert write(node, lines(range(12), 0)) == 2
    assert write(node, lines(range(695, 710), 8 * week_s)) == 5, "continuing series come first"
    assert node.rows(f"SELECT value FROM cpu WHERE host =~ /h69/ AND time >= {8 * week_s}s", db="d") == []
    assert write(node, lines(range(900, 911), 9 * week_s)) == 1
    assert write(node, lines(range(700, 710), 9 * week_s)) == 0, "even after new series have filled the group"
    assert write(node, lines(range(2_000, 2_011), now_s)) == 1
    assert write(node, lines(range(1_999, 2_001), now_s), rp="other") == 1, "current groups share the limit"
    assert write(node, lines(range(2_000, 2_010), 0)) == 0, "active series can have late points"
    assert not node.call(lambda services: services.storage.require().shard(4).state.loaded)


def test_every_input_reports_the_limit(cluster: InProcessCluster) -> None:
    port, opentsdb_port = free_port(), free_port()
    opentsdb = ["enabled = true", f'bind-address = "127.0.0.1:{opentsdb_port}"', 'database = "d"']
    graphite = ["enabled = true", f'bind-address = "127.0.0.1:{port}"', 'database = "d"', 'batch-timeout = "10ms"']
    node = cluster.add(settings={"data": ["series-limit = 1"], "[graphite]": graphite, "[opentsdb]": opentsdb}).start()
    node.rows("CREATE DATABASE d")
    assert write(node, lines(range(1))) == 0
    metric = {"name": "m", "gauge": {"dataPoints": [{"timeUnixNano": "1", "asDouble": 1}]}}
    bodies = {
        "/api/v1/prom/write": pa.compress(request_1(series({"__name__": "m"}, (1, 1.0))), "snappy", asbytes=True),
        "/api/v2/write": b"m value=1 1",
        "/api/put": json.dumps({"metric": "m", "timestamp": 1, "value": 1, "tags": {"a": "b"}}).encode(),
        "/otlp/d/v1/metrics": json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}).encode(),
    }
    urls = {"/api/put": f"http://127.0.0.1:{opentsdb_port}/api/put"}
    for path, body in bodies.items():
        headers = {"Content-Type": "application/x-protobuf" if "prom" in path else "application/json"}
        response = request("POST", urls.get(path) or node.url(path, db="d", bucket="d"), body, headers)
        # OTLP reports rejected points as a partial success, which clients do not retry either.
        assert response.status == (200 if "otlp" in path else 400), (path, response.body)
        assert b"has reached the limit of 1 series" in response.body, path
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(b"a.b 1 1\n")
    wait_until(lambda: "has reached the limit of 1 series" in node.log, "the listener logs the rejection")
    assert series_count(node) == 1


@pytest.mark.slow
def test_replicas_store_the_same_points_and_hints_are_not_rejected(cluster: InProcessCluster) -> None:
    first, second = cluster.grow(2, settings={"data": ["series-limit = 100"]})
    limited = cluster.add(join=[first.meta_address], settings={"data": ["series-limit = 5"]}).start()
    first.rows("CREATE DATABASE d WITH REPLICATION 3")
    write(limited, lines(range(5)), consistency="all")
    assert write(first, lines(range(8), 2), consistency="all") == 3

    limited.kill()
    assert write(first, lines(range(8), 3), consistency="quorum") == 0
    limited.start()
    for node in (first, second, limited):
        wait_until(lambda node=node: node.metric("dsdb_database_series", database="d") == 8, "replicas are equal", 60)
    assert write(limited, lines(range(9), 4), consistency="quorum") == 1
    assert second.rows("SELECT count(value) FROM cpu", db="d")[0][1] == 5 + 5 + 8 + 8


@pytest.mark.slow
def test_concurrent_coordinators_fill_the_limit_exactly(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3, settings={"data": ["series-limit = 101"]})
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 3")
    for node in nodes:
        write(node, lines(range(1)), consistency="all")

    def write_new_series(number: int) -> int:
        return write(nodes[number % 3], lines(range(1 + 20 * number, 21 + 20 * number)), consistency="all")

    assert sum(cluster.map(write_new_series, range(12))) == 140
    assert series_count(nodes[0]) == 101
