"""``system.query_stats`` counts every statement once, on whichever node and in whichever language it ran."""

import json
import time
from http.client import IncompleteRead

import pytest

from dsdbd.query_tracking import slow_queries
from tests.rules.privileges import roles
from tests.rules.privileges.test_sql import connect


def stats(node, columns, condition="shape LIKE '%cpu%'", **login):
    response = node.get("/sql", q=f"SELECT {columns} FROM system.query_stats WHERE {condition} ORDER BY ALL", **login)
    assert response.status == 200, response.body
    return json.loads(response.body)["rows"]


@pytest.mark.slow
def test_all_nodes_and_languages_are_counted(cluster):
    first, second, third = nodes = cluster.grow(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 2")
    assert first.write("cpu,host=a v=1 1", db="d").status == 204
    for number, node in enumerate(nodes):
        node.get(
            "/query",
            db="d",
            q=f"SELECT v FROM cpu WHERE host = 'h{number}'; SELECT nope(v) FROM cpu; SHOW SERIES FROM cpu",
        )
        node.get("/prometheus/d/api/v1/query", query=f'cpu_v{{host="h{number}"}}')
    second.get("/query", db="d", q="SELEC v FROM cpu")
    second.get("/api/v3/query_influxql", db="d", q="select v from cpu where host='x'")
    second.get("/prometheus/d/api/v1/query", query="rate(cpu_v)")
    for value in ("1", "x"):
        first.get("/sql", db="d", q=f"SELECT '{value}'::int FROM cpu")
    assert stats(first, "language, database, shape, calls, errors, unreachable") == [
        ["influxql", "d", "SELEC v FROM cpu", 1, 1, None],
        ["influxql", "d", "SELECT nope(v) FROM cpu", 3, 3, None],
        ["influxql", "d", "SELECT v FROM cpu WHERE host = ?", 4, 0, None],
        ["promql", "d", "cpu_v{host = ?}", 3, 0, None],
        ["promql", "d", "rate(cpu_v)", 1, 1, None],
        ["sql", "d", "SELECT ?::int FROM cpu", 2, 1, None],
    ]
    third.kill()
    assert stats(first, "calls, unreachable", "shape LIKE 'cpu_v%'") == [[2, third.address]]


@pytest.mark.slow
def test_users_see_only_their_own_statements(cluster):
    node = roles.start(cluster)
    for user in ("reader", "writer", "admin"):
        roles.ask(node, user, "SELECT v FROM cpu")
    assert stats(node, "user_name, errors", **roles.login("admin")) == [["admin", 0], ["reader", 0], ["writer", 1]]
    assert stats(node, "user_name", **roles.login("reader")) == [["reader"]]
    roles.administer(node, "REVOKE READ ON d FROM reader")
    assert stats(node, "user_name", **roles.login("reader")) == []


def test_denied_promql_requests_are_errors(cluster):
    node = roles.start(cluster)
    for user, database, status in (("reader", "d", 200), ("writer", "d", 403), ("admin", "missing", 404)):
        assert node.get(f"/prometheus/{database}/api/v1/query", query="cpu", **roles.login(user)).status == status
    counted = stats(node, "user_name, calls, errors", **roles.login("admin"))
    assert counted == [["admin", 1, 1], ["reader", 1, 0], ["writer", 1, 1]]


@pytest.mark.slow
def test_failed_statements_are_listed_as_failed_slow_queries(cluster, monkeypatch):
    monkeypatch.setattr(slow_queries, "SLOW_S", -1)
    (node,) = cluster.grow(1, monitored=False)
    node.rows("CREATE DATABASE d")
    assert node.write("cpu v=1 1", db="d").status == 204
    expected = {}
    for path, valid, invalid in (
        ("/sql", "SELECT 1", "SELECT error('early')"),
        ("/query", "SELECT v FROM cpu", "SELECT nope(v) FROM cpu"),
        ("/prometheus/d/api/v1/query", "cpu_v", "rate(cpu_v)"),
    ):
        expected |= {valid: "done", invalid: "failed"}
        for text in (valid, invalid):
            node.get(path, db="d", q=text, query=text)
    late = "SELECT if(range < 900000, range, error('late')) FROM range(1000000)"
    with pytest.raises(IncompleteRead):
        node.get("/sql", q=late)
    expected[late] = "failed"
    (status,) = node.get("/cluster/status", activity="1").json["nodes"]
    ends = {one["text"]: one["ended"] for one in status["activity"]["slow_queries"]}
    assert {text: ends[text] for text in expected} == expected


@pytest.mark.slow
def test_postgresql_statements_count_once_with_their_late_errors(cluster):
    node = roles.start(cluster)
    with connect(node, "reader", "d") as (wire, _):
        for statement in (b"SELECT v AS cpu FROM m", b"SELECT cpu FROM m"):
            parse = (b"P", b"\0" + statement + bytes(3))
            wire.send(parse, (b"D", b"S\0"), (b"B", bytes(8)), (b"E", bytes(5)), (b"S", b""))
            wire.until(b"Z")
    late = "SELECT if(range < 900000, range, error('late')) AS cpu FROM range(1000000)"
    with pytest.raises(IncompleteRead):
        roles.ask(node, "reader", late, "/sql")
    assert stats(node, "shape[:10], calls, errors", **roles.login("reader")) == [
        ["SELECT cpu", 1, 1],
        ["SELECT if(", 1, 1],
        ["SELECT v A", 1, 0],
    ]


@pytest.mark.slow
def test_totals_survive_a_restart_and_expire_after_the_next_day(cluster):
    cluster.shift_wall_clocks(86_400 - time.time() % 86_400 + 3600)
    (node,) = cluster.grow(1, monitored=False)
    node.rows("CREATE DATABASE d")
    for calls, expected in ((1, 1), (2, 3), (4, 6)):
        node.rows(";".join(["SELECT v FROM cpu"] * calls), db="d")
        node.stop()
        assert stats(node.start(), "calls") == [[expected]]
        cluster.shift_wall_clocks(86_400)
        cluster.advance(11)
    node.stop()
    (node.root / "meta/query-stats.json").write_bytes(b'{"\xff')
    assert stats(node.start(), "calls") == []
