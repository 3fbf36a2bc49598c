"""A node with a small memory budget returns the results of an unrestricted node, and survives a real limit."""

from __future__ import annotations

import gzip
import random

import pytest

from benchmarks import memory_limit
from dsdbd.system.memory.memory_budget import Share
from tests.helpers.control_group import ControlGroup
from tests.helpers.examples import by_profile
from tests.live.daemons import Cluster, request

_WEEK_S = 604_800
_STATEMENTS = (
    "SELECT * FROM log",
    "SELECT * FROM log GROUP BY host ORDER BY time DESC LIMIT 700 OFFSET 5",
    "SELECT count(text), sum(n), last(text) FROM log GROUP BY host",
    "SELECT count(n), max(n) FROM log WHERE time >= 0 AND time < 42d GROUP BY time(1m), host fill(none)",
    "SELECT text FROM log WHERE n % 7 = 0",
    "SELECT max(n) FROM (SELECT n, text FROM log) GROUP BY host",
)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """An unrestricted node, and nodes with small budgets for InfluxQL and for SQL, with the same points."""
    cluster, rng = Cluster(tmp_path_factory.mktemp("budget")), random.Random(31)
    small = [cluster.add(settings={"data": [f'max-memory = "{mib}m"']}, installed=True) for mib in (192, 288)]
    daemons = [daemon.start() for daemon in (cluster.add(), *small)]
    for daemon in daemons:
        daemon.rows("CREATE DATABASE d")
    for batch in range(12):
        body = "\n".join(
            f'log,host=h{rng.randrange(5)} n={rng.randrange(10**6)}i,text="{rng.randbytes(rng.randrange(900)).hex()}" '
            f"{rng.randrange(6) * _WEEK_S + rng.randrange(2_000) * 30}"
            for _ in range(2_000)
        )
        for daemon in daemons:
            assert daemon.write(body, db="d", precision="s").status == 204
            if batch == 8:
                daemon.rows("DELETE FROM log WHERE host = 'h2' AND time < 15d", db="d")
    yield daemons
    cluster.close()


@pytest.mark.slow
@pytest.mark.parametrize("statement", _STATEMENTS)
def test_small_budget_does_not_change_results(nodes, statement):
    unrestricted, small, _ = nodes
    expected = unrestricted.rows(statement, db="d")
    assert expected and small.rows(statement, db="d") == expected


@pytest.mark.slow
def test_small_budget_does_not_change_sql_results(nodes):
    statement = "SELECT host, count(*), sum(hash(text, n, time)) FROM log GROUP BY host ORDER BY host"
    expected, found = (node.get("/sql", db="d", q=statement, timeout_s=60) for node in (nodes[0], nodes[2]))
    assert (expected.status, found.status, found.body) == (200, 200, expected.body)


@pytest.mark.slow
def test_query_exceeding_budget_fails_with_reason(nodes):
    calls = ", ".join(f"mean(n) + {number}, max(n)" for number in range(10))
    statement = f"SELECT {calls} FROM log WHERE time >= 0 AND time < 10d GROUP BY time(1s)"
    assert "memory budget of 192 MiB ([data] max-memory)" in nodes[1].query(statement, db="d")["results"][0]["error"]


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["identity", "gzip"])
def test_body_exceeding_budget_is_rejected_with_reason(nodes, encoding):
    body = b"big v=1 1\n" * 520_000
    sent = gzip.compress(body) if encoding == "gzip" else body
    response = request("POST", nodes[1].url("/write", db="d"), sent, {"Content-Encoding": encoding})
    assert response.status == 413 and "memory budget of 192 MiB" in response.json["error"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "what"), [("many,t={} v=1\n", "series"), ("many{} v=1\n", "series"), ("many f{}=1\n", "fields")]
)
def test_a_write_that_could_overrun_the_index_is_rejected(nodes, line, what):
    response = nodes[1].write("".join(map(line.format, range(30_000))), db="d")
    assert response.status == 413 and f"different {what} per request" in response.json["error"]
    assert not nodes[1].rows("SHOW MEASUREMENTS WITH MEASUREMENT =~ /many/", db="d")


@pytest.mark.slow
def test_sparse_fields_that_cannot_be_joined_fail_with_the_reason(nodes):
    small = nodes[1]
    for first in range(0, 30_000, 1_000):
        lines = (f"sparse f{at // 20}=1 {at}\n" for at in range(first, first + 1_000))
        assert small.write("".join(lines), db="d").status == 204
    assert small.rows("SELECT count(f7) FROM sparse", db="d")[0][1] == 20
    result = small.query("SELECT count(*) FROM sparse", db="d")["results"][0]
    assert "memory budget of 192 MiB" in result["error"]


@pytest.mark.slow
def test_metrics_report_each_share(nodes):
    small = nodes[1]
    assert small.metric("dsdb_memory_budget_bytes") == 192 << 20
    assert 0 < small.metric("dsdb_memory_used_bytes") < 192 << 20
    assert all(small.metric("dsdb_memory_share_limit_bytes", share=share.value) > 0 for share in Share)
    assert nodes[0].metric("dsdb_memory_share_used_bytes") > 0


@pytest.mark.slow
def test_an_import_with_queries_survives_a_cgroup_limit(tmp_path):
    try:
        group = ControlGroup(256 << 20)
    except OSError as error:
        pytest.skip(f"a cgroup with a memory limit cannot be created: {error}")
    # With either size, a node that ignores its budget is killed.
    size_bytes = by_profile(quick=130_000_000, full=250_000_000)
    batches = memory_limit.history_batches(size_bytes, rows=4_000, log_every=1)
    queries = ("SELECT count(text) FROM log", "SELECT * FROM log WHERE host = 'h1'")
    with group:
        outcome = memory_limit.run(tmp_path, group, batches, queries, pause_s=1.0)
    assert outcome.oom_kills == 0
    assert outcome.stored == outcome.written and outcome.written[0] > size_bytes // 1_000
    assert outcome.queries["after the restart, 200"] == len(queries)


@pytest.mark.slow
def test_promql_subquery_beyond_the_budget_is_rejected(nodes):
    response = nodes[2].get("/prometheus/d/api/v1/query", query="vector(1)[200d:1s]", time="1")
    assert "memory budget" in response.json["error"]
