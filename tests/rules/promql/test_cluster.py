"""A result is complete or an error while nodes fail, and when a read is split."""

import pytest

from dsdbd.coordinator.reads import promql_executor
from tests.reference.promql.api import labels_of, parse_result
from tests.reference.promql.servers import database_api

WEEK_MS = 7 * 86_400_000
DATA = [(labels_of({"__name__": "m", "n": str(n)}), [(week * WEEK_MS, n) for week in range(3)]) for n in range(30)]
TOTAL, EXPECTED = "sum(sum_over_time(m[4w]))", [((), [(3 * WEEK_MS, 3 * sum(range(30)))])]


def total(node, database):
    return database_api(node.url(""), database).instant(TOTAL, 3 * WEEK_MS)


@pytest.mark.slow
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


@pytest.mark.slow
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


def test_split_read_returns_every_millisecond_once(cluster, monkeypatch):
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    data = [(labels_of({"__name__": "m", "n": str(n)}), [(ms, ms + n) for ms in range(1, 1001)]) for n in range(8)]
    api = database_api(first.url(""), "d")
    api.write(data)

    def remote_reads():
        cluster.network.requests.clear()
        assert api.instant("m[1s]", 1000).series == data
        return cluster.network.count("read", source=first, target=second)

    assert remote_reads() == 1
    monkeypatch.setattr(promql_executor, "_MAX_RESPONSE_SAMPLES", 1000)
    assert remote_reads() > 3
