"""Pruned reads equal unpruned reads, and reads of a copy of the data in a single shard.

To run more statements, or other ones::

    PRUNING_SEED=7 PRUNING_STATEMENTS=5000 .venv/bin/pytest -s tests/rules/pruning/test_differential.py
"""

import os

import pytest

from tests.helpers.examples import by_profile
from tests.rules.downsampling.history import is_close
from tests.rules.pruning import clients, data
from tests.rules.pruning.clients import Case
from tests.rules.pruning.statements import Statements

pytestmark = pytest.mark.usefixtures("eager_summaries")
SEED = int(os.environ.get("PRUNING_SEED", "1"))
COUNT = int(os.environ.get("PRUNING_STATEMENTS", by_profile(quick=125, full=2000)))
PERCENTAGES = {"select": 30, "subquery": 20, "show": 15, "promql": 15, "sql": 12, "postgresql": 8}
PITFALLS = """
SELECT * FROM cpu WHERE host = 'c'
SELECT max(/a/) FROM cpu WHERE host = 'c'
SELECT value FROM cpu WHERE host = 'c' GROUP BY *
SELECT value FROM cpu WHERE host = 'f' AND (status != 'ok')
SELECT value FROM cpu WHERE host = 'f' OR dc = 'y'
SELECT value FROM cpu WHERE host != 'f'
SELECT value FROM cpu WHERE host !~ /^f$/
SELECT value FROM cpu WHERE host = ''
SELECT value FROM cpu WHERE host::string = 'f' OR host::field = 'f'
SELECT value FROM clash WHERE host = 'c' OR host = 'b' GROUP BY dc
SELECT changed, widened FROM cpu WHERE host = 'a'
SELECT value + rack FROM cpu WHERE host = 'c'
SELECT status::tag + 1, value FROM cpu WHERE host = 'a'
SELECT value FROM cpu, mem WHERE host = 'c' AND rack != 'r1'
SELECT value FROM mem, lone WHERE host = 'c' AND only != 'x'
SELECT value FROM mem, /lone/ WHERE host = 'c' AND only != 'x'
SELECT value FROM cpu, clash WHERE host = 'a'
SELECT value, rack FROM (SELECT value FROM cpu WHERE host = 'c'), cpu
SELECT value FROM (SELECT value FROM lone WHERE host = 'e'), (SELECT value FROM lone WHERE host = 'b')
SELECT value FROM (SELECT value FROM cpu WHERE host = 'f' AND status != 'ok')
SELECT x FROM (SELECT value + rack AS x FROM cpu WHERE host = 'c')
SELECT count(*) FROM /cpu/ WHERE (host = 'a' AND time < '2024-04-02') OR (host = 'c' AND time > '2024-04-02')
SELECT value INTO TARGET FROM cpu, lone WHERE host = 'b' GROUP BY host SLIMIT 1
SELECT count(n) FROM (SELECT n FROM cpu WHERE host = 'a' AND time < '2024-04-02' OR host = 'c' AND time > '2024-04-02')
SELECT max FROM (SELECT max(value) FROM cpu GROUP BY host SLIMIT 2) WHERE host = 'f'
SELECT max FROM (SELECT max(value) FROM cpu GROUP BY host) WHERE host = 'f' GROUP BY host SLIMIT 1
SELECT max FROM (SELECT max(value) FROM cpu GROUP BY host) WHERE host = 'f' OR max > 0
SELECT max FROM (SELECT max(value) FROM cpu WHERE dc = 'x' OR n > 0 GROUP BY *) WHERE host = 'f' OR host = ''
SELECT max FROM (SELECT max(value) FROM clash GROUP BY host) WHERE host = 'c'
SELECT value FROM (SELECT value, dc AS host FROM cpu GROUP BY host) WHERE host = 'x'
SELECT value FROM (SELECT * FROM clash GROUP BY host) WHERE host = 'a'
SELECT top FROM (SELECT top(value, 1), host FROM clash GROUP BY host) WHERE host = 'a'
SELECT max FROM (SELECT max(n) FROM cpu GROUP BY time(1h), host fill(0)) WHERE host = 'f' AND time < '2024-04-02'
SHOW MEASUREMENTS WHERE host = 'a' AND host = 'e'
SHOW SERIES FROM lone WHERE host = 'c' AND dc > 'x'
SHOW SERIES WHERE host = 'a' AND time < '2024-04-02' OR host = 'c' AND time > '2024-04-02'
SHOW SERIES WHERE dc > 'x' AND time > '2024-04-02T02:00:00Z' AND time < '2024-04-02T01:00:00Z'
SHOW TAG KEYS WHERE time > '2024-04-02T12:00:00Z'
SHOW TAG KEYS WHERE host = 'a' AND time > 'never'
SHOW TAG VALUES WITH KEY = dc WHERE host = 'a' AND time < '2020-01-01'
SHOW FIELD KEY CARDINALITY WHERE host = 'f'
""".strip().splitlines()
"""Statements that need a guard in ``coordinator/reads/pruning``. Hosts c, e, f and a are in different shards."""
SQL_PITFALLS = """
SELECT * FROM cpu WHERE host = 'f' ORDER BY time
SELECT cpu FROM cpu WHERE host = 'f' ORDER BY time
SELECT e FROM cpu AS m (a, b, c, host, e) WHERE host = 'f' ORDER BY a
SELECT changed, widened / 2 FROM cpu WHERE host = 'a' ORDER BY time
SELECT count(*) FROM cpu WHERE host = 'd' AND status = 'ok'
SELECT rack, rare FROM cpu WHERE host = 'f' ORDER BY time
SELECT rack.upper() FROM cpu WHERE host = 'f' ORDER BY time
SELECT host AS rack FROM cpu WHERE host = 'f' GROUP BY rack
SELECT avg(value) FROM mem WHERE host = 'f'
SELECT value FROM cpu WHERE host = 'c' OR value > 0 ORDER BY time
""".strip().splitlines()


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    nodes = data.start(shared_cluster, 5)
    data.load(shared_cluster, SEED)
    # The first nodes run SQL, and must not find the unusual columns in their own shards.
    return sorted(nodes, key=lambda node: [data.has_host(node, "plain", host) for host in "caf"])


def coordinators(nodes, case):
    """Return the nodes that may run a case. Starting a SQL worker and changing its dialect are slow."""
    few = {clients.sql: nodes[:1], clients.postgresql: nodes[1:2]}
    return few.get(case.client, nodes) if COUNT < 1000 else nodes


def compare(case, node, database):
    """Return whether a statement succeeded, and whether pruning saved requests."""
    is_ok, pruned, requests = case.send(node, database)
    _, unpruned, all_requests = case.send(node, database, prune="false")
    assert is_close(pruned, unpruned), f"{case[1:]} on {database}\npruned:   {pruned}\nunpruned: {unpruned}"
    _, single, _ = case.send(node, f"{database}_one")
    assert is_close(pruned, single), f"{case[1:]} on {database}\npruned:    {pruned}\none shard: {single}"
    return is_ok, is_ok and requests < all_requests


@pytest.mark.slow
@pytest.mark.parametrize("kind", PERCENTAGES)
def test_random_statements(nodes, kind):
    rng, outcomes = Statements(f"{SEED} {kind}"), []
    for _ in range(COUNT * PERCENTAGES[kind] // 100):
        case = getattr(rng, kind)()
        database = rng.choice(("plain", "plain", "mixed", "old"))
        outcomes.append(compare(case, rng.choice(coordinators(nodes, case)), database))
    succeeded, pruned = map(sum, zip(*outcomes, strict=True))
    print(f"{kind}: {len(outcomes)} statements, {succeeded} succeeded, {pruned} of them with fewer requests")
    assert succeeded >= len(outcomes) / 2
    assert pruned >= len(outcomes) / (12 if kind == "subquery" else 6)


@pytest.mark.parametrize("text", PITFALLS)
def test_influxql_pitfall(nodes, text):
    compare(Case(clients.influxql, text), nodes[0], "plain")


@pytest.mark.slow
@pytest.mark.parametrize("client", [clients.sql, clients.postgresql])
def test_sql_pitfalls(nodes, client):
    for text in SQL_PITFALLS:
        case = Case(client, text)
        compare(case, coordinators(nodes, case)[0], "plain")


@pytest.mark.parametrize(
    ("database", "case"),
    [
        ("old", Case(clients.influxql, "SELECT value FROM cpu WHERE host = 'f'")),
        ("old", Case(clients.remote_read, [("__name__", "=", "cpu"), ("host", "=", "f")], (0, data.START + data.DAY))),
        ("old", Case(clients.sql, "SELECT value FROM cpu WHERE host = 'f' ORDER BY time")),
        ("old", Case(clients.sql, "SELECT max(dc) FROM cpu WHERE host = 'b'")),
        ("mixed", Case(clients.influxql, "SELECT value FROM /./ WHERE host::tag = 'a'")),
        ("mixed", Case(clients.influxql, "SELECT value FROM cpu WHERE host = 'c'")),
        ("named", Case(clients.influxql, "SHOW SERIES WHERE _name = 'cpu' AND time < '2024-04-02'")),
        (
            "named",
            Case(clients.promql, "query", {"query": 'latency_bucket{le="1"}[2d]', "time": data.START + 2 * data.DAY}),
        ),
        ("plain", Case(clients.promql, "series", {"match[]": ['mem{host="a"}', 'mem{host="e"}'], "start": 0})),
    ],
)
def test_other_pitfall(nodes, database, case):
    is_ok, _ = compare(case, nodes[0], database)
    assert is_ok


@pytest.mark.parametrize(("metric", "day"), [("cpu_changed", 1), ("level", 0), ("retyped", 0)])
def test_strings_are_not_listed_as_metrics(nodes, metric, day):
    arguments = {"match[]": f'{metric}{{host="c"}}', "start": data.START + day * data.DAY}
    for path in ("series", "label/__name__/values"):
        case = Case(clients.promql, path, arguments)
        compare(case, nodes[0], "plain")
        assert case.send(nodes[0], "plain")[1]["data"] == []
