"""SELECT INTO, subqueries and EXPLAIN in three nodes, each of which holds only a part of the points."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until
from tests.query.influx_reference import line_of, same
from tests.query.sample_data import random_rows

HOURS = 5
"""The number of hours, each with one shard, over which the one-hour data of ``random_rows`` is spread."""


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    nodes = shared_cluster.grow(3)
    statement = "CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1h; CREATE DATABASE other WITH REPLICATION 2"
    assert "error" not in str(nodes[0].query(statement))
    wait_until(lambda: all(["other"] in node.rows("SHOW DATABASES") for node in nodes), "all know the databases")
    lines = [line_of(replace(row, time_ns=row.time_ns * HOURS)) for row in random_rows(1)]
    assert nodes[0].write("\n".join(lines), db="d", consistency="all").status == 204
    return nodes


# These tests write through one node and read through another, where one owner's acknowledgement does not ensure
# visibility.
def written(node: Node, statement: str) -> int:
    document = node.query(statement, db="d")
    (series,) = document["results"][0]["series"]
    assert (series["name"], series["columns"]) == ("result", ["time", "written"])
    ((time, count),) = series["values"]
    assert time == "1970-01-01T00:00:00Z"
    return int(count)


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement",
    [
        "SELECT mean(m) FROM (SELECT mean(load) AS m FROM sys GROUP BY host, rack) GROUP BY host",
        "SELECT max(m), host FROM (SELECT mean(load) AS m FROM sys GROUP BY host, rack)",
        "SELECT load, host FROM (SELECT load FROM sys WHERE jobs > 3 GROUP BY host) WHERE host != 'h1' LIMIT 20",
        "SELECT sum(n) FROM (SELECT count(*) FROM sys GROUP BY host), (SELECT count(load) AS n FROM sys GROUP BY rack)",
        (
            "SELECT median(d) FROM (SELECT difference(load) AS d FROM sys GROUP BY host) "
            "WHERE time >= 0 AND time < 5h GROUP BY time(1h)"
        ),
        "SELECT count(v) FROM (SELECT load AS v FROM sys), (SELECT jobs AS v FROM sys)",
    ],
)
def test_subquery_results_are_equal_on_all_nodes(nodes: list[Node], statement: str) -> None:
    answers = [node.query(statement, db="d") for node in nodes]
    assert answers[0]["results"][0]["series"]
    assert same(answers[1], answers[0])
    assert same(answers[2], answers[0])


@pytest.mark.slow
def test_points_written_through_one_node_are_read_through_all(nodes: list[Node]) -> None:
    for number, node in enumerate(nodes):
        count = written(node, f"SELECT load, jobs INTO other.autogen.copy{number} FROM sys GROUP BY *")
        expected = node.query("SELECT load, jobs FROM sys GROUP BY *", db="d")
        assert count == sum(len(series["values"]) for series in expected["results"][0]["series"])
        for reader in nodes:
            copied = reader.query(f"SELECT load, jobs FROM copy{number} GROUP BY *", db="other", consistency="quorum")
            assert _without_names(copied) == _without_names(expected)


def _without_names(document: Any) -> list[list[Any]]:
    return [[series["tags"], series["values"]] for series in document["results"][0]["series"]]


def test_aggregates_of_subqueries_are_written(nodes: list[Node]) -> None:
    select = "SELECT max(m) AS top {into} FROM (SELECT mean(load) AS m FROM sys GROUP BY host, rack) GROUP BY host"
    assert written(nodes[1], select.format(into="INTO other..tops")) == 4
    expected = nodes[0].query(select.format(into=""), db="d")
    found = nodes[2].query("SELECT top FROM tops GROUP BY host", db="other", consistency="quorum")
    assert same(_without_names(found), _without_names(expected))


@pytest.mark.slow
def test_select_into_writes_multiple_batches(nodes: list[Node]) -> None:
    lines = "\n".join(f"many,host=h{row % 7} v={row}i {row * 1_000_000}" for row in range(50_000))
    # The next query reads from another owner, which must have the points.
    assert nodes[0].write(lines, db="other", consistency="all").status == 204
    assert written(nodes[1], "SELECT v * 2 AS w INTO other..doubled FROM other..many GROUP BY host") == 50_000
    assert nodes[2].rows("SELECT count(w), sum(w) FROM doubled", db="other", consistency="quorum") == [
        ["1970-01-01T00:00:00Z", 50_000, 2 * sum(range(50_000))]
    ]


def test_field_type_conflict_is_reported_and_not_stored(nodes: list[Node]) -> None:
    assert written(nodes[0], "SELECT load AS v INTO other..typed FROM sys") > 0
    document = nodes[1].query("SELECT state AS v INTO other..typed FROM sys", db="d")
    assert document["results"][0]["error"].startswith(
        'partial write: field type conflict: input field "v" on measurement "typed" is type string, '
        "already exists as type float dropped="
    )
    (row,) = nodes[2].query("SHOW FIELD KEYS FROM typed", db="other")["results"][0]["series"][0]["values"]
    assert row == ["v", "float"]


def test_select_into_over_get_returns_deprecation_warning(nodes: list[Node]) -> None:
    answer = nodes[0].get("/query", q="SELECT last(load) INTO other.autogen.warned FROM sys", db="d").json
    assert answer["results"][0]["messages"] == [
        {
            "level": "warning",
            "text": "deprecated use of 'SELECT last(load) INTO other.autogen.warned FROM d.autogen.sys' in a read only "
            "context, please use a POST request instead",
        }
    ]
    assert answer["results"][0]["series"][0]["values"] == [["1970-01-01T00:00:00Z", 1]]


@pytest.mark.slow
def test_a_field_that_changed_its_type_is_copied_with_each_of_its_types(nodes: list[Node]) -> None:
    assert "error" not in str(nodes[0].query("CREATE DATABASE changed; CREATE DATABASE whole"))
    wait_until(lambda: all(["whole"] in node.rows("SHOW DATABASES") for node in nodes), "all know the databases")
    fortnight_ns = 14 * 24 * 3600 * 10**9
    for number, value in enumerate(("1", "2i", '"x"', "true", "2.5")):
        line = f"m,host=a v={value},n={number}i {number * fortnight_ns}"
        assert nodes[0].write(line, db="changed", consistency="all").status == 204
    copied = nodes[0].rows("SELECT * INTO whole..:MEASUREMENT FROM /.*/ GROUP BY *", db="changed")
    assert copied[0][1] == 5
    assert len(nodes[0].rows("SHOW FIELD KEYS", db="whole")) == 5
    for statement in ("SHOW FIELD KEYS", "SELECT *, v::string, v::boolean, v::float FROM m"):
        assert nodes[1].rows(statement, db="whole") == nodes[1].rows(statement, db="changed")


def test_missing_target_database_or_retention_policy_is_reported(nodes: list[Node]) -> None:
    assert "database not found: nowhere" in str(nodes[0].query("SELECT load INTO nowhere..x FROM sys", db="d"))
    assert "retention policy not found: none" in str(nodes[0].query("SELECT load INTO d.none.x FROM sys", db="d"))


def test_explain_lists_owners_and_analyze_reports_their_work(nodes: list[Node]) -> None:
    select = "SELECT mean(m) FROM (SELECT mean(load) AS m FROM sys GROUP BY host)"
    (series,) = nodes[0].query(f"EXPLAIN {select}", db="d")["results"][0]["series"]
    lines = [row[0] for row in series["values"]]
    assert series["columns"] == ["QUERY PLAN"]
    assert "name" not in series
    shards = {row[0]: row[7] for row in nodes[0].rows("SHOW SHARDS") if row[1] == "d"}
    told = [line.split() for line in lines if line.strip().startswith("shard ")]
    assert {int(words[1].rstrip(",")): words[-1] for words in told} == shards
    assert any("about" in line and "rows" in line for line in lines)
    assert any(line.strip() == "functions: mean(load)" for line in lines)

    (series,) = nodes[0].query(f"EXPLAIN ANALYZE {select}", db="d")["results"][0]["series"]
    lines = [row[0] for row in series["values"]]
    assert series["columns"] == ["EXPLAIN ANALYZE"]
    assert any("result: 1 row of 1 series" in line for line in lines)
    asked = {
        line.split(":")[0].removesuffix(" (local)").strip()
        for line in lines
        if re.search(r" select requests? for ", line)
    }
    assert asked == {f"node {owner}" for owner in shards.values()}


def test_explain_analyze_of_select_into_writes_nothing(nodes: list[Node]) -> None:
    assert "series" in nodes[0].query("EXPLAIN ANALYZE SELECT load INTO other..never FROM sys", db="d")["results"][0]
    assert nodes[0].query("SELECT * FROM never", db="other") == {"results": [{"statement_id": 0}]}
