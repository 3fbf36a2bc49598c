"""A result is complete or an error, while nodes fail or are upgraded."""

import pytest

from tests.live.daemons import wait_until
from tests.live.released import released_environ
from tests.reference.promql.api import labels_of, parse_result
from tests.reference.promql.servers import database_api

pytestmark = pytest.mark.slow
WEEK_MS = 7 * 86_400_000
DATA = [(labels_of({"__name__": "m", "n": str(n)}), [(week * WEEK_MS, n) for week in range(3)]) for n in range(30)]
TOTAL, EXPECTED = "sum(sum_over_time(m[4w]))", [((), [(3 * WEEK_MS, 3 * sum(range(30)))])]


def total(node, database):
    return database_api(node.url(""), database).instant(TOTAL, 3 * WEEK_MS)


def test_node_failure(cluster):
    *survivors, failing = cluster.grow(3)
    for replicas in (1, 2, 3):
        failing.rows(f"CREATE DATABASE d{replicas} WITH REPLICATION {replicas}")
        database_api(failing.url(""), f"d{replicas}").write(DATA)
        assert [total(node, f"d{replicas}").series for node in cluster.daemons] == [EXPECTED] * 3
    failing.kill()
    for node in survivors:
        assert total(node, "d2").series == total(node, "d3").series == EXPECTED
    for node in survivors:
        node.wait_down(failing)
        assert total(node, "d2").series == total(node, "d3").series == EXPECTED
        api = database_api(node.url(""), "d1")
        for route in ("query", "series", "labels"):
            params = {"query": TOTAL, "time": 3 * WEEK_MS // 1000, "match[]": "m"}
            response = api.post(route, **params)
            assert (response.status, response.json["errorType"]) == (503, "unavailable")
            assert "shard" in api.post(route, partial="true", **params).json["warnings"][0]


def test_restart_while_a_peer_is_down(cluster):
    """With two replicas, the restarted node cannot find out whether it has missed writes."""
    first, restarted, failing = cluster.grow(3)
    for replicas in (2, 3):
        first.rows(f"CREATE DATABASE d{replicas} WITH REPLICATION {replicas}")
        database_api(first.url(""), f"d{replicas}").write(DATA)
    restarted.stop()
    failing.kill()
    restarted.start()
    assert total(restarted, "d3").series == EXPECTED
    assert "allow_stale=true" in total(restarted, "d2").text
    response = database_api(restarted.url(""), "d2").post("query", query=TOTAL, time=3 * WEEK_MS / 1000, partial="true")
    assert parse_result(response).series == EXPECTED
    assert "out of date" in response.json["warnings"][0]


def test_rolling_upgrade(cluster):
    first, second = cluster.grow(2, environ=released_environ("0.2.0"))
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    database_api(first.url(""), "d").write(DATA)

    def upgrade(node):
        node.stop()
        node.environ = {}
        node.start()

    upgrade(first)
    assert "upgrade it first" in total(first, "d").text
    upgrade(second)
    wait_until(lambda: total(first, "d").status == 200, "the second node is reachable")
    assert total(first, "d").series == total(second, "d").series == EXPECTED


def test_points_of_the_first_release_are_metrics(cluster):
    (node,) = cluster.grow(1, environ=released_environ("0.1.0"))
    node.rows("CREATE DATABASE d")
    lines = [f"m,n={n} value={n} {week * WEEK_MS}" for n in range(30) for week in range(3)]
    assert node.write("\n".join(lines), db="d", precision="ms").status == 204
    node.stop()
    node.environ = {}
    assert total(node.start(), "d").series == EXPECTED
