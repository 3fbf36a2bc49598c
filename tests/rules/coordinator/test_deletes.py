"""In a three-node cluster, a delete eventually reaches every owner or fails with an accurate error."""

from __future__ import annotations

import pytest

from tests.helpers.databases import create
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until
from tests.live.digests import are_equal

pytestmark = pytest.mark.slow

HOUR_NS = 3600 * 10**9
DONE = {"results": [{"statement_id": 0}]}


def fill(node: Node, database: str) -> None:
    lines = "\n".join(f"cpu,host=h{host} v={hour} {hour * HOUR_NS}" for host in range(6) for hour in range(4))
    assert node.write(lines + "\nmem,host=h0 f=1i 5", db=database, consistency="all").status == 204


def counts(node: Node, database: str) -> dict[str, int]:
    """Return the number of points per host."""
    answer = node.query("SELECT count(v) FROM cpu GROUP BY host", db=database)
    series = answer["results"][0].get("series", [])
    return {one["tags"]["host"]: one["values"][0][1] for one in series}


def test_deletes_are_visible_on_all_nodes_and_survive_restart(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    for replication in (1, 3):
        name = f"d{replication}"
        create(nodes, name, f"REPLICATION {replication} SHARD DURATION 1h")
        fill(nodes[0], name)
        assert nodes[1].query("DELETE FROM cpu WHERE host = 'h1'", db=name) == DONE
        assert nodes[2].query(f"DELETE FROM cpu WHERE time < {2 * HOUR_NS}", db=name) == DONE
        assert nodes[0].query("DROP SERIES FROM /c/ WHERE host =~ /h[23]/", db=name) == DONE
        # A write through any node after a delete has a newer version than the delete.
        for number, node in enumerate(nodes):
            assert node.write(f"cpu,host=h{number} v=1 {number}", db=name, consistency="all").status == 204
        expected = {"h0": 3, "h1": 1, "h2": 1, "h4": 2, "h5": 2}
        for node in nodes:
            assert counts(node, name) == expected
            assert node.rows("SHOW TAG VALUES FROM cpu WITH KEY = host", db=name) == [["host", one] for one in expected]
        assert nodes[1].query("DROP MEASUREMENT cpu", db=name) == DONE
        for node in nodes:
            assert node.rows("SHOW MEASUREMENTS", db=name) == [["mem"]]
            assert node.rows("SHOW FIELD KEYS", db=name) == [["f", "integer"]]
        assert nodes[2].write('cpu,host=h9 v="text" 1', db=name, consistency="all").status == 204
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()
    for name in ("d1", "d3"):
        wait_until(
            lambda name=name: all(
                node.query("SELECT * FROM cpu", db=name, epoch="ns")
                .get("results", [{}])[0]
                .get("series", [{}])[0]
                .get("values")
                == [[1, "h9", "text"]]
                for node in nodes
            ),
            "all nodes answer with what is left",
        )
        assert nodes[0].rows("SHOW SERIES", db=name) == [["cpu,host=h9"], ["mem,host=h0"]]


def test_owner_applies_missed_delete_after_restart(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3, settings={"hinted-handoff": ['retry-interval = "100ms"', 'retry-max-interval = "500ms"']})
    create(nodes, "d", "REPLICATION 3")
    fill(nodes[0], "d")
    victim = next(node for node in nodes if not node.is_leader())
    first, second = (node for node in nodes if node is not victim)
    victim.kill()
    assert first.query("DELETE FROM cpu WHERE host = 'h1'", db="d") == DONE
    assert second.query("DROP MEASUREMENT mem", db="d") == DONE
    left = {f"h{host}": 4 for host in (0, 2, 3, 4, 5)}
    assert counts(first, "d") == counts(second, "d") == left
    # Dropping the measurement removed its field types, so new points may use different types.
    assert second.write('mem,host=h1 f="text" 1', db="d").status == 204
    # Hints are on disk, so they survive a kill of the nodes that hold them.
    for node in (first, second):
        node.kill()
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()
    wait_until(lambda: counts(victim, "d") == left, "the owner that was away has deleted", 30)
    wait_until(lambda: victim.rows("SELECT f FROM mem", db="d", epoch="ns") == [[1, "text"]], "the new type", 30)
    # The previous queries may have been served by other replicas.
    wait_until(lambda: are_equal(nodes, "d"), "all hold the same", 30)
    for node in (first, second):
        node.kill()
    assert counts(victim, "d") == left, "from its own files, alone"


def test_delete_fails_if_only_owner_is_down(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 1")
    fill(nodes[0], "d")
    victim = next(node for node in nodes if not node.is_leader())
    first = next(node for node in nodes if node is not victim)
    victim.kill()
    answer = first.get("/query", db="d", q="DROP MEASUREMENT cpu")
    assert answer.status == 503
    assert answer.json["error"].startswith("nothing was deleted: data node ")
    victim.start()
    wait_until(lambda: first.query("DROP MEASUREMENT cpu", db="d") == DONE, "the owner takes part again")
    for node in nodes:
        assert node.rows("SHOW MEASUREMENTS", db="d") == [["mem"]]
    # The field types were also removed.
    assert first.write('cpu,host=h1 v="text" 1', db="d", consistency="all").status == 204
    for node in nodes:
        assert node.rows("SHOW FIELD KEYS FROM cpu", db="d") == [["v", "string"]]


def test_drop_shard_removes_points_and_files(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 3 SHARD DURATION 1h")
    fill(nodes[0], "d")
    shards = {row[0]: row[4] for row in nodes[0].rows("SHOW SHARDS") if row[1] == "d"}
    assert len(shards) == 4
    gone = min(shards)
    assert nodes[1].query(f"DROP SHARD {gone}") == DONE
    wait_until(lambda: all(counts(node, "d") == {f"h{n}": 3 for n in range(6)} for node in nodes), "the shard is gone")
    wait_until(
        lambda: not any((node.root / "data" / "d" / "autogen" / str(gone)).exists() for node in nodes),
        "the files are gone",
    )
    assert gone not in {row[0] for row in nodes[2].rows("SHOW SHARDS") if row[1] == "d"}


def test_delete_by_value_reaches_every_replica(cluster: InProcessCluster) -> None:
    settings = {"hinted-handoff": ['retry-interval = "100ms"', 'retry-max-interval = "500ms"']}
    nodes = cluster.grow(3, settings=settings)
    create(nodes, "d", "REPLICATION 3 SHARD DURATION 1h")
    fill(nodes[0], "d")
    victim = next(node for node in nodes if not node.is_leader())
    others = [node for node in nodes if node is not victim]
    assert others[0].query("DELETE FROM cpu WHERE v = 2 AND host =~ /h[01]/", db="d") == DONE
    victim.kill()
    assert others[1].query("DELETE WHERE v > 2 OR f = 1", db="d") == DONE
    # This point is newer than the delete, so it survives regardless of its value.
    assert others[0].write(f"cpu,host=h5 v=3 {3 * HOUR_NS}", db="d").status == 204
    victim.start()
    left = {f"h{host}": 2 if host < 2 else 3 for host in range(5)} | {"h5": 4}
    wait_until(lambda: all(counts(node, "d") == left for node in nodes), "all owners have deleted")
    wait_until(lambda: are_equal(nodes, "d"), "the replicas agree")
    assert nodes[0].rows("SHOW MEASUREMENTS", db="d") == [["cpu"]]


def test_neighbouring_points_are_deleted_together(cluster: InProcessCluster) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE d")
    lines = "\n".join(f"cpu,host=h{at % 2} v={at} {at}" for at in range(40_000))
    assert node.write(lines, db="d").status == 204
    assert node.query("DELETE FROM cpu WHERE (v >= 1000 AND v < 30000) OR v = 35000", db="d") == DONE
    assert node.rows("SELECT count(v), sum(v) FROM cpu", db="d", epoch="ns") == [
        [0, 10_999, sum(range(1_000)) + sum(range(30_000, 40_000)) - 35_000]
    ]
    # Alternating matches need one tombstone per point, which exceeds the limit.
    more = "\n".join(f"many v={at % 2} {at}" for at in range(101_000))
    assert node.write(more, db="d").status == 204
    answer = node.query("DELETE FROM many WHERE v = 1", db="d")
    assert "nothing was deleted: more than 50000 separate points of many match" in answer["results"][0]["error"]
    assert node.rows("SELECT count(v) FROM many", db="d", epoch="ns") == [[0, 101_000]]
