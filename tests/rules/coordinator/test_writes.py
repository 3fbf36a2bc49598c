"""In a healthy three-node cluster, every node stores and returns the same data."""

from __future__ import annotations

import random
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from tests.helpers.databases import create, drop_databases
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until
from tests.live.digests import are_equal

if TYPE_CHECKING:
    from pathlib import Path

HOUR_NS = 3600 * 10**9


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    # Flush after a second, so that tests can observe the removal of files.
    return shared_cluster.grow(3, settings={"data": ['cache-snapshot-write-cold-duration = "1s"']})


@pytest.fixture(autouse=True)
def emptied(nodes: list[Node]) -> Iterator[None]:
    yield
    drop_databases(nodes[0])


@pytest.fixture(scope="module")
def lone(shared_cluster: InProcessCluster, nodes: list[Node]) -> Node:
    """A node that does not belong to the cluster of ``nodes``."""
    return shared_cluster.add().start()


def owners(node: Node, database: str) -> list[set[str]]:
    return [set(row[7].split(",")) for row in node.rows("SHOW SHARDS") if row[1] == database]


@pytest.mark.slow
@pytest.mark.parametrize("replication", [1, 2, 3])
def test_points_written_through_one_node_are_visible_on_all(nodes: list[Node], replication: int) -> None:
    name = f"shown{replication}"
    create(nodes, name, f"REPLICATION {replication} SHARD DURATION 1h")
    for number, node in enumerate(nodes):
        lines = "\n".join(
            f"cpu,host=h{host},via=n{number} value={hour * 100 + host} {hour * HOUR_NS + host}"
            for host in range(20)
            for hour in range(5)
        )
        assert node.write(lines, db=name, consistency="all").status == 204
        for reader in nodes:
            rows = reader.rows(f"SELECT count(value) FROM cpu WHERE via = 'n{number}'", db=name)
            assert [row[1] for row in rows] == [100]
    assert {len(found) for found in owners(nodes[0], name)} == {replication}
    assert len(set().union(*owners(nodes[0], name))) == 3
    answers = [node.query("SELECT * FROM cpu", db=name) for node in nodes]
    assert len(answers[0]["results"][0]["series"][0]["values"]) == 300
    assert answers[0] == answers[1] == answers[2]


STATEMENTS = [
    "SELECT * FROM cpu",
    "SELECT value, n FROM cpu WHERE host = 'h3' AND time >= 1h AND time < 4h",
    "SELECT count(value), sum(n), mean(value), min(value), max(n), spread(value), first(value), last(n) FROM cpu",
    "SELECT median(value), stddev(value), percentile(value, 90), mode(n) FROM cpu",
    "SELECT mean(value) FROM cpu GROUP BY host",
    "SELECT mean(value), count(n) FROM cpu GROUP BY region",
    "SELECT mean(value) FROM cpu WHERE time >= 0 AND time < 6h GROUP BY time(20m)",
    "SELECT max(value) FROM cpu WHERE time >= 0 AND time < 6h GROUP BY time(1h), host fill(none)",
    "SELECT sum(n) FROM cpu WHERE time >= 0 AND time < 6h GROUP BY time(37m), region fill(previous)",
    "SELECT value FROM cpu LIMIT 7",
    "SELECT value FROM cpu LIMIT 7 OFFSET 55",
    "SELECT value FROM cpu ORDER BY time DESC LIMIT 9",
    "SELECT value FROM cpu GROUP BY host LIMIT 2",
    "SELECT value FROM cpu GROUP BY host ORDER BY time DESC LIMIT 3",
    "SELECT mean(value) FROM cpu GROUP BY host SLIMIT 3 SOFFSET 2",
    "SELECT distinct(n) FROM cpu WHERE host =~ /h[12]$/",
    "SELECT derivative(mean(value), 1h) FROM cpu WHERE time >= 0 AND time < 6h GROUP BY time(1h)",
    "SELECT cumulative_sum(count(value)) FROM cpu WHERE time >= 0 AND time < 6h GROUP BY time(1h)",
    "SELECT value FROM /cpu|mem/ WHERE host = 'h1'",
    "SELECT count(value) FROM cpu, mem",
    "SELECT value FROM cpu WHERE value > 50 AND n < 30",
    "SHOW MEASUREMENTS",
    "SHOW SERIES",
    "SHOW SERIES FROM cpu WHERE region = 'eu' LIMIT 4 OFFSET 1",
    "SHOW TAG KEYS",
    "SHOW TAG VALUES WITH KEY = host LIMIT 5",
    "SHOW FIELD KEYS",
]


def sample(seed: int) -> str:
    """Return six hours of points. Values are multiples of 0.5, so sums are exact in any order."""
    source = random.Random(seed)
    lines = []
    for host in range(17):
        for step in range(36):
            time_ns = step * HOUR_NS // 6 + source.randrange(1000)
            region = ("eu", "us", "ap")[host % 3]
            value = source.randrange(200) / 2
            lines.append(f"cpu,host=h{host},region={region} value={value},n={source.randrange(40)}i {time_ns}")
            if step % 5 == 0:
                lines.append(f"mem,host=h{host} value={value} {time_ns}")
    source.shuffle(lines)
    return "\n".join(lines)


def close(ours: Any, theirs: Any) -> bool:
    """Return True if the values are equal, apart from floating-point rounding."""
    if isinstance(ours, float) and isinstance(theirs, float):
        return ours == pytest.approx(theirs, rel=1e-12)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(close, ours, theirs))
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return ours.keys() == theirs.keys() and all(close(ours[key], theirs[key]) for key in ours)
    return bool(ours == theirs)


@pytest.mark.slow
@pytest.mark.parametrize("replication", [1, 2])
def test_sharded_results_match_single_node(nodes: list[Node], lone: Node, replication: int) -> None:
    name = f"same{replication}"
    lines = sample(replication)
    lone.query(f"CREATE DATABASE {name}")
    assert lone.write(lines, db=name).status == 204
    create(nodes, name, f"REPLICATION {replication} SHARD DURATION 1h")
    parts = lines.split("\n")
    for number, node in enumerate(nodes):
        assert node.write("\n".join(parts[number::3]), db=name, consistency="all").status == 204
    wrong = []
    for number, statement in enumerate(STATEMENTS):
        expected = lone.query(statement, db=name, epoch="ns")
        assert "error" not in expected["results"][0], (statement, expected)
        for node in by_profile(quick=[nodes[(number + replication) % 3]], full=nodes):
            found = node.query(statement, db=name, epoch="ns")
            if found != expected and not close(found, expected):
                wrong.append((statement, node.address, found, expected))
    assert not wrong


@pytest.mark.slow
def test_server_assigned_timestamps_match_on_all_replicas(nodes: list[Node]) -> None:
    create(nodes, "stamped", "REPLICATION 3")
    for node in nodes:
        assert node.write("now value=1\nnow,host=a value=2", db="stamped", consistency="all").status == 204
    # Each node owns every shard and therefore reads its local replica.
    answers = [node.rows("SELECT * FROM now", db="stamped", epoch="ns") for node in nodes]
    assert len(answers[0]) == 6
    assert answers[0] == answers[1] == answers[2]


@pytest.mark.slow
def test_batch_over_many_shard_groups(nodes: list[Node]) -> None:
    create(nodes, "spread", "REPLICATION 2 SHARD DURATION 1h")
    lines = "\n".join(f"cpu,host=h{hour % 7} value={hour} {hour * HOUR_NS}" for hour in range(150))
    assert nodes[1].write(lines, db="spread", consistency="all", timeout_s=60).status == 204
    for node in nodes:
        rows = node.rows("SELECT count(value), sum(value) FROM cpu", db="spread", epoch="ns")
        assert rows == [[0, 150, sum(range(150))]]
    groups = [row for row in nodes[2].rows("SHOW SHARD GROUPS") if row[1] == "spread"]
    assert len(groups) == 150
    # Otherwise the nodes would flush all of these shards during the next tests.
    nodes[0].rows("DROP DATABASE spread NOW")


@pytest.mark.slow
def test_nodes_agree_after_concurrent_writes_of_three_field_types(nodes: list[Node]) -> None:
    create(nodes, "typed", "REPLICATION 3")
    for turn in range(by_profile(quick=6, full=20)):
        write_three_types(nodes, f"m{turn}")
    wait_until(lambda: are_equal(nodes, "typed"), "equal replicas")


def write_three_types(nodes: list[Node], name: str) -> None:
    """Check that each value is either rejected or returned by every node with a cast to its type."""
    sent: list[tuple[str, str, object]] = [
        ("1.5", "float", 1.5),
        ('"text"', "string", "text"),
        ("true", "boolean", True),
    ]
    answers = nodes[0].cluster.map(lambda at: nodes[at].write(f"{name} f={sent[at][0]} {at + 1}", db="typed"), range(3))
    for number, (answer, (_, field_type, value)) in enumerate(zip(answers, sent, strict=True)):
        expected = [[number + 1, value]]
        if answer.status == 400:
            assert "field type conflict" in answer.json["error"]
            expected = []
        else:
            assert answer.status == 204, answer
        for node in nodes:
            # Owners whose acknowledgement was not required may still be storing the point.
            cast = partial(node.rows, f"SELECT f::{field_type} FROM {name}", db="typed", epoch="ns")
            wait_until(lambda cast=cast, expected=expected: cast() == expected, f"{expected} at {node.address}")
    assert 204 in {answer.status for answer in answers}


@pytest.mark.slow
def test_all_consistency_levels_succeed_in_healthy_cluster(nodes: list[Node]) -> None:
    create(nodes, "levels", "REPLICATION 3")
    for number, level in enumerate(("any", "one", "quorum", "all")):
        assert nodes[number % 3].write(f"cpu value={number} {number}", db="levels", consistency=level).status == 204
    for node in nodes:
        wait_until(
            lambda node=node: node.rows("SELECT count(value) FROM cpu", db="levels", epoch="ns") == [[0, 4]], "4 points"
        )


@pytest.mark.slow
def test_dropped_databases_and_policies_leave_no_files(nodes: list[Node]) -> None:
    create(nodes, "gone", "REPLICATION 3")
    nodes[0].query("CREATE RETENTION POLICY other ON gone DURATION INF REPLICATION 3")
    for policy in ("autogen", "other"):
        assert nodes[1].write("cpu value=1 1", db="gone", rp=policy, consistency="all").status == 204
    for node in nodes:
        wait_until(directory(node, "gone", "other").is_dir, f"files of other at {node.root}")
    nodes[2].query("DROP RETENTION POLICY other ON gone NOW")
    for node in nodes:
        wait_until(lambda node=node: not directory(node, "gone", "other").exists(), f"no files of other at {node.root}")
        assert node.rows("SELECT value FROM cpu", db="gone", epoch="ns") == [[1, 1]]
    nodes[0].query("DROP DATABASE gone NOW")
    for node in nodes:
        wait_until(lambda node=node: not directory(node, "gone").exists(), f"no files of gone at {node.root}")
    create(nodes, "gone", "REPLICATION 3")
    assert all(node.rows("SELECT * FROM cpu", db="gone") == [] for node in nodes)


def directory(node: Node, *parts: str) -> Path:
    return node.root.joinpath("data", *parts)


@pytest.mark.slow
def test_a_field_may_change_its_type_in_another_shard_group(nodes: list[Node]) -> None:
    create(nodes, "types", "REPLICATION 3 SHARD DURATION 1h")
    first, second, third = nodes
    assert first.write("power value=1.5 1", db="types", consistency="all").status == 204
    # Both coordinators find the shard group empty. Either type may win, but the replicas must agree.
    sent = [
        (second, f'power value=2i {HOUR_NS}\npower value="on" {2 * HOUR_NS}'),
        (third, f"power value=3.5 {HOUR_NS}"),
    ]
    outcomes = first.cluster.map(lambda one: one[0].write(one[1], db="types", consistency="all").status, sent)
    assert set(outcomes) <= {204, 400}
    assert 204 in outcomes
    refused = first.write(f"power value=true {2 * HOUR_NS + 1}\npower value=5 2", db="types")
    assert refused.status == 400
    text = 'input field "value" on measurement "power" is type boolean, already exists as type string dropped=1'
    assert refused.json["error"].endswith(text)
    answers = [node.rows("SELECT value FROM power", db="types", epoch="ns") for node in nodes]
    assert answers[0] == answers[1] == answers[2]
    assert answers[0][0] == [1, 1.5]
    assert answers[0][1] == [2, 5]
    assert [row[1] for row in answers[0][2:]] in ([2], [3.5])
    assert third.rows("SELECT value::string FROM power", db="types", epoch="ns") == [[2 * HOUR_NS, "on"]]
    wait_until(lambda: are_equal(nodes, "types"), "equal replicas")
