"""A query about one host needs at most one request to another node. Deletes still reach every shard."""

import json
from functools import partial

import pytest

from dsdbd.model.summary_fields import row_count_field
from tests.rules.downsampling.history import write
from tests.rules.pruning import clients, data
from tests.rules.pruning.clients import Case
from tests.rules.pruning.data import DAY, START

END = START + 7 * DAY - 1
WEEK = f"time >= {START}s AND time <= {END}s"
SQL_WEEK = "time BETWEEN '2024-04-01T00:00:00Z' AND '2024-04-07T23:00:00Z'"
MATCH = {"match[]": 'cpu{host="a"}', "start": START, "end": END}
NEIGHBOUR = "b"
"""A host in the same shard as ``a``."""
PANELS = [
    Case(clients.influxql, f"SELECT mean(value) FROM cpu WHERE host = 'a' AND {WEEK} GROUP BY time(1h)"),
    Case(clients.influxql, f"SELECT value FROM cpu WHERE host =~ /^(a|{NEIGHBOUR})$/ AND {WEEK} GROUP BY host"),
    Case(clients.influxql, "SHOW TAG VALUES FROM cpu WITH KEY = core WHERE host =~ /^a$/"),
    Case(clients.influxql, "SHOW TAG KEYS WHERE host = 'a' AND time < now() - 1h"),
    Case(clients.influxql, "SHOW SERIES WHERE host = 'a' AND core != '1'"),
    Case(clients.influxql, "SHOW MEASUREMENTS WHERE host = 'a'"),
    Case(clients.influxql, "SHOW SERIES EXACT CARDINALITY WHERE host = 'a'"),
    Case(clients.promql, "query_range", {"query": 'sum(cpu{host=~"a"})', "start": START, "end": END, "step": "1h"}),
    *(Case(clients.promql, path, MATCH) for path in ("series", "labels", "label/core/values")),
]
SQL_PANELS = [
    (f"SELECT time, value FROM cpu WHERE host = 'a' AND {SQL_WEEK} ORDER BY 1, 2", []),
    (
        (
            'SELECT floor(extract(epoch FROM time) / 300) * 300 AS "time", host AS metric, avg(value) FROM cpu '
            f"WHERE host IN ('a', '{NEIGHBOUR}') AND {SQL_WEEK} GROUP BY 1, 2 ORDER BY 1, metric"
        ),
        [],
    ),
    ("SELECT count(*) FROM cpu c WHERE c.host = $1", ["a"]),
    ("SELECT value FROM cpu WHERE host IN ($1, $2) ORDER BY time DESC, value LIMIT 1", ["a", NEIGHBOUR]),
]


def fill(nodes, database, days):
    data.create(nodes[0], database, [data.BY_HOST] * days, 5)
    series = [f"cpu,host={host},core={core}" for host in "abcdefghijklmnop" for core in "01"] + ["rare,host=a"]
    write(nodes[0], [f"{key} value={day} {START + day * DAY}" for key in series for day in range(days)], database)
    nodes[0].cluster.barrier()


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    """Five nodes, of which only the last two have the points of host ``a``."""
    nodes = data.start(shared_cluster, 5)
    fill(nodes, "d", 7)
    return sorted(nodes, key=lambda node: data.has_host(node, "d", "a"))


def requests(nodes, coordinator, case):
    """Return the number of requests for a statement, after checking its result and that only owners received them."""
    is_ok, result, count = case.send(coordinator, "d")
    assert is_ok, result
    assert not any(coordinator.cluster.network.count("/internal/read", target=node) for node in nodes[:3])
    _, unpruned, unpruned_count = case.send(coordinator, "d", prune="false")
    assert result == unpruned
    assert count < unpruned_count
    return count


@pytest.mark.parametrize("case", PANELS, ids=lambda case: str(case.text))
def test_host_query(nodes, case):
    assert [requests(nodes, node, case) for node in (nodes[0], nodes[-1])] == [1, 0]


@pytest.mark.slow
@pytest.mark.parametrize(
    "client",
    [clients.sql, partial(clients.postgresql, dialect="duckdb"), clients.postgresql],
    ids=["http", "duckdb", "postgresql"],
)
def test_sql_host_panel(nodes, client):
    for text, parameters in SQL_PANELS:
        assert requests(nodes, nodes[0], Case(client, text, parameters)) == 1, text
    # The coordinator's own shards lack this measurement, so an owner also has to supply the schema.
    assert requests(nodes, nodes[0], Case(client, "SELECT sum(value) FROM rare WHERE host = 'a'")) == 2


@pytest.mark.slow
@pytest.mark.parametrize("client", [clients.postgresql, partial(clients.postgresql, dialect="duckdb")])
def test_sql_explain_lists_the_shards(nodes, client):
    def explain(text, parameters=(), prune="true"):
        is_ok, result, count = Case(client, f"EXPLAIN {text}", parameters).send(nodes[0], "d", prune)
        assert is_ok, result
        ((_, plan),) = result[1]
        return plan, count

    one = "(partition tag host, 1 of 5 shards)"
    for text, parameters in SQL_PANELS:
        for prefix in ("", "ANALYZE ", "(FORMAT text) "):
            plan, count = explain(prefix + text, parameters)
            assert (plan.count(one), count > 0) == (7, prefix == "ANALYZE "), plan
    assert "5 of 5 shards" in explain(*SQL_PANELS[0], prune="false")[0]
    assert "5 of 5 shards" in explain("SELECT * FROM cpu WHERE host = 'a' OR value > 1")[0]
    union = "SELECT value FROM cpu WHERE host = 'a' UNION ALL SELECT value FROM rare WHERE host = 'a'"
    assert "use EXPLAIN ANALYZE" in explain(union)[0]
    assert explain(f"ANALYZE {union}")[0].count(one) == 14
    assert json.loads(explain("(FORMAT JSON) SELECT value FROM cpu")[0])
    assert "shards" not in explain("SELECT 1")[0] + explain("SELECT * FROM system.nodes")[0]


def test_outer_condition_prunes_a_subquery(nodes):
    text = f"SELECT sum(m) FROM (SELECT max(value) AS m FROM cpu GROUP BY host, time(1h)) WHERE host = 'a' AND {WEEK}"
    # A statement with subqueries requests the schema and the rows separately.
    assert [requests(nodes, node, Case(clients.influxql, text)) for node in (nodes[0], nodes[-1])] == [2, 0]
    assert "1 of 5 shards" in str(nodes[0].rows(f"EXPLAIN {text}", db="d"))


def test_repeated_query_sees_new_shards(nodes):
    data.create(nodes[0], "growing", [data.BY_HOST] * 2, 5)
    for day in range(3):
        write(nodes[0], [f"cpu,host=a value=1 {START + day * DAY}"], "growing")
        nodes[0].cluster.barrier()
        for node in nodes:
            assert node.rows("SELECT count(value) FROM cpu WHERE host = 'a'", db="growing")[0][1] == day + 1


def test_repeated_query_sees_a_group_that_a_backfill_creates_between_two_others(nodes):
    nodes[0].rows("CREATE DATABASE gap WITH REPLICATION 2 SHARD DURATION 1d PARTITION BY host")
    for days, expected in (((0, 2), 2), ((1,), 3)):
        write(nodes[0], [f"cpu,host=a,core={day} value=1 {START + day * DAY}" for day in days], "gap")
        nodes[0].cluster.barrier()
        for node in nodes:
            assert node.rows("SELECT count(value) FROM cpu WHERE host = 'a'", db="gap")[0][1] == expected
            assert len(node.rows("SHOW SERIES WHERE host = 'a'", db="gap")) == expected
    assert "1 of 5 shards" in str(nodes[0].rows("EXPLAIN SELECT value FROM cpu WHERE host = 'a'", db="gap"))


def test_show_skips_older_groups_without_a_partition_tag(nodes):
    data.create(nodes[0], "upgraded", [None, data.BY_HOST], 5)
    write(nodes[0], [f"cpu,host=a,core={day} value=1 {START + day * DAY}" for day in (0, 1)], "upgraded")
    nodes[0].cluster.barrier()
    for subject in ("SERIES", "TAG KEYS", "TAG VALUES WITH KEY = core"):
        case = Case(clients.influxql, f"SHOW {subject} WHERE host = 'a' AND time >= {START + DAY}s")
        assert sorted(case.send(node, "upgraded")[2] for node in nodes) == [0, 0, 1, 1, 1]


def test_remote_read_of_hosts_with_different_tag_keys(nodes):
    def read(node, host):
        case = Case(clients.remote_read, [("__name__", "=", "cpu"), ("host", "=", host)], (START, END))
        _, (series, _), count = case.send(node, "labels")
        assert sum(b"rack" in one for one in series) == (host == "c")
        return count

    fill(nodes, "labels", 1)
    write(nodes[0], [f"cpu,host=c,rack=1 value=1 {START}"], "labels")
    node = next(one for one in nodes if not any(data.has_host(one, "labels", host) for host in "ac"))
    assert [read(node, host) for host in "acac"] == [1, 2, 1, 1]


def test_sql_notices_summaries_that_were_copied_to_another_shard(nodes):
    fill(nodes, "copied", 1)
    states = "__summary_count_float__value=6i,__summary_firstage_float__value=5i,__summary_min_float__value=0"
    write(nodes[0], [f"cpu,host=a,core=2 value=1,{states},{row_count_field(60 * 10**9)}=6i {START + 9}"], "copied")
    nodes[0].cluster.barrier()
    is_ok, result, _ = Case(clients.sql, "SELECT mode(value) FROM cpu WHERE host = 'a'").send(nodes[0], "copied")
    assert not is_ok
    assert "needs raw points" in str(result)


def test_sql_reads_many_rows_of_a_host_in_slices(nodes, monkeypatch):
    monkeypatch.setattr("dsdbd.coordinator.reads.row_reader.SLICE_ROWS", 4)
    assert requests(nodes, nodes[0], Case(clients.postgresql, *SQL_PANELS[0])) > 3


@pytest.mark.slow_except(statement=["DROP SERIES FROM cpu WHERE"])
@pytest.mark.parametrize(
    "statement", ["DELETE FROM cpu WHERE", "DROP SERIES FROM cpu WHERE", "DELETE FROM cpu WHERE value = 0 AND"]
)
def test_deletes_are_not_pruned(nodes, statement):
    database, network = f"d{len(statement)}", nodes[0].cluster.network
    fill(nodes, database, 1)
    network.requests.clear()
    nodes[0].rows(f"{statement} host = 'a'", db=database)
    assert all(network.count("/internal/delete", target=node) for node in nodes[1:])
    assert nodes[1].rows("SELECT count(value) FROM cpu", db=database)[0][1] == 30
