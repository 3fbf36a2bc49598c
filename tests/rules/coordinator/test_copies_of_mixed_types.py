"""Statements that copy points keep every type of a field, or fail and keep their source."""

from __future__ import annotations

import time

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until
from tests.rules.coordinator.mixed_types import HOUR_NS, POINTS, VALUES, stored_values, write_values

DOOR = {one for one in VALUES if one[0] == "door"}


@pytest.fixture
def node(cluster: InProcessCluster) -> Node:
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d WITH SHARD DURATION 1h; CREATE DATABASE copy")
    write_values(node, "d")
    return node


def error(node: Node, statement: str) -> str:
    document = node.query(statement, db="d")
    return str(document.get("error") or document["results"][0].get("error", ""))


def test_select_into_copies_every_type(node: Node) -> None:
    for _ in range(2):
        (result,) = node.query("SELECT * INTO copy..:MEASUREMENT FROM /.*/ GROUP BY *", db="d")["results"]
        assert (result["series"][0]["values"][0][1], result.get("messages")) == (POINTS, None)
        assert stored_values(node, "copy") == VALUES


@pytest.mark.parametrize(
    ("clauses", "last_ns"),
    [("GROUP BY host", 5 * HOUR_NS), ("WHERE time < 3 GROUP BY *", 2), ("GROUP BY * LIMIT 2", 3)],
)
def test_select_into_of_named_fields(node: Node, clauses: str, last_ns: int) -> None:
    node.rows(f"SELECT (state) AS s, heat * 1 AS heat INTO copy..door FROM door {clauses}", db="d")
    expected = {(*one[:3], one[3].replace("state", "s"), *one[4:]) for one in DOOR if one[2] <= last_ns}
    assert stored_values(node, "copy") == expected


def test_select_into_still_conflicts_with_other_types(node: Node) -> None:
    assert node.write("pump level=true 9", db="copy").status == 204
    assert "field type conflict" in error(node, "SELECT * INTO copy..pump FROM pump GROUP BY *")


@pytest.mark.slow_except(omitted=[""])
@pytest.mark.parametrize(
    ("select", "omitted"),
    [
        ("last(state) INTO copy..m FROM door", "string and boolean"),
        (
            "last(state) INTO copy..m FROM /door/ WHERE host = 'b' AND time >= 0 AND time < 3 GROUP BY time(1h)",
            "string",
        ),
        ("state INTO copy..m FROM (SELECT state FROM door)", "string and boolean"),
        ("last(state) INTO copy..m FROM door WHERE host = 'a' AND time = 2", ""),
        ("last(state::string) INTO copy..m FROM door", ""),
        ("mean(state), count(state) INTO copy..m FROM door", ""),
    ],
)
def test_select_into_fails_if_it_omits_values(node: Node, select: str, omitted: str) -> None:
    message = error(node, f"SELECT {select}")
    assert f'omits {omitted} values of field "state" in measurement "door"' in message if omitted else not message


def test_backfill_fails_if_it_omits_values(node: Node) -> None:
    node.rows("CREATE CONTINUOUS QUERY q ON d BEGIN SELECT last(state) INTO copy..m FROM door GROUP BY time(1h) END")
    assert "omits string and boolean values" in error(node, "BACKFILL CONTINUOUS QUERY q ON d FROM 0 TO 3600000000000")


@pytest.mark.slow
def test_renames_keep_every_type(node: Node) -> None:
    for change in ("door RENAME FIELD state TO s", "door RENAME TO gate", "gate RENAME FIELD s TO state"):
        node.rows(f"ALTER MEASUREMENT {change}", db="d")
    node.rows("ALTER MEASUREMENT gate RENAME TAG host TO h; ALTER MEASUREMENT gate RENAME TAG h TO host", db="d")
    node.rows("ALTER MEASUREMENT gate DROP FIELD heat; ALTER MEASUREMENT gate RENAME TO door", db="d")
    assert stored_values(node, "d") == {one for one in VALUES if one[3] != "heat"}


def test_shard_without_its_policy_is_restored_with_every_type(node: Node) -> None:
    shard = min(row[0] for row in node.rows("SHOW SHARDS") if row[1] == "d")
    node.rows(f"DROP SHARD {shard}; DROP RETENTION POLICY autogen ON d; UNDROP SHARD {shard} AS old")
    node.rows("SELECT * INTO copy..:MEASUREMENT FROM d.old./.*/ GROUP BY *")
    assert stored_values(node, "copy") == {one for one in VALUES if one[2] < HOUR_NS}


def test_select_into_during_an_upgrade(cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("startup.member", "cluster.membership.detection.failure_detector"):
        monkeypatch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 10)
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d WITH SHARD DURATION 1h")
    write_values(node, "d")
    assert node.write(f'm v=1 1\nm v="a" {HOUR_NS}', db="d").status == 204
    assert node.rows("SELECT * INTO n FROM m", db="d", epoch="ns") == [[0, 2]]
    assert "omits string and boolean values" in error(node, "SELECT * INTO gate FROM door GROUP BY *")


def recreate(node: Node, clauses: str = "") -> None:
    node.rows(f"CREATE DATABASE u {clauses}")
    write_values(node, "u", {("old", "a", 1, "v", "float", 1.0)})
    node.rows(f"DROP DATABASE u; CREATE DATABASE u {clauses}; ALTER DATABASE u REPLICA LABEL r")
    write_values(node, "u")


@pytest.mark.slow_except(most_values=[2])
@pytest.mark.parametrize("most_values", [2, 1 << 20])
def test_undrop_copies_every_type(node: Node, monkeypatch: pytest.MonkeyPatch, most_values: int) -> None:
    monkeypatch.setattr("dsdbd.coordinator.statements.copy_check.MAX_COMPARED_VALUES", most_values)
    recreate(node)
    future = {("plain", "a", time.time_ns() + 1000 * HOUR_NS, "level", "integer", 1)}
    summary = {
        ("sums", "a", 5, field, "integer", 3) for field in ("v", "__summary_count_integer__v", "__summary_rows_60s__")
    }
    node.write("sums,host=a v=3i,__summary_count_integer__v=3i,__summary_rows_60s__=3i 5", db="u")
    write_values(node, "u", future)
    assert node.rows("UNDROP DATABASE u") == [
        [f"{POINTS + 2} points written since the drop were copied into the restored database"]
    ]
    assert stored_values(node, "u") == VALUES | future | summary | {("old", "a", 1, "v", "float", 1.0)}
    assert [row for row in node.rows("SHOW OPTIONS") if row[0].startswith("u")] == [["u", "r", "off"]]


def test_undrop_names_missing_values_and_keeps_them(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.coordinator.statements.copy_check.MAX_COMPARED_VALUES", 2)
    node.rows("CREATE DATABASE u")
    assert node.write("pump,host=a level=true 1", db="u").status == 204
    node.rows("DROP DATABASE u; CREATE DATABASE u")
    write_values(node, "u")
    message, ((beside,),) = error(node, "UNDROP DATABASE u"), node.rows("SHOW DATABASES")[3:]
    assert f"remain in {beside}: field type conflict" in message
    assert 'lacks 2 float values of field "level" in measurement "pump", 1 integer value of field "level"' in message
    assert stored_values(node, beside) == VALUES
    node.rows("DROP MEASUREMENT pump", db="u")
    node.rows(message.partition("run: ")[2])
    assert stored_values(node, "u") == VALUES


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 2])
def test_undrop_keeps_a_source_that_it_cannot_verify(cluster: InProcessCluster, replicas: int) -> None:
    nodes = cluster.grow(3)
    first = cluster.leader()
    away = next(one for one in nodes if one is not first)
    recreate(first, f"WITH REPLICATION {replicas} SHARD DURATION 1h")
    values = {("spread", f"h{number}", number * HOUR_NS, "v", "float", 1.0) for number in range(12)}
    write_values(first, "u", values)
    away.kill()
    first.wait_down(away)
    assert "all of them remain in u_since_" in error(first, "UNDROP DATABASE u")
    away.start()
    (beside,) = (name for (name,) in first.rows("SHOW DATABASES") if name != "u")
    wait_until(lambda: "error" not in str(first.query("SELECT * FROM /.*/", db=beside, consistency="quorum")), "reads")
    assert stored_values(first, beside) == VALUES | values
