"""ALTER MEASUREMENT … RENAME TO in a cluster: every point is moved, or none."""

from __future__ import annotations

import pytest

from tests.helpers.databases import create
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import wait_until
from tests.live.digests import are_equal
from tests.rules.coordinator.test_deletes import DONE, HOUR_NS, counts, fill

RENAME = "ALTER MEASUREMENT old RENAME TO cpu"


@pytest.mark.slow
def test_a_measurement_is_renamed_in_every_replica(cluster: InProcessCluster) -> None:
    settings = {"hinted-handoff": ['retry-interval = "100ms"', 'retry-max-interval = "500ms"']}
    nodes = cluster.grow(3, settings=settings)
    create(nodes, "d", "REPLICATION 3 SHARD DURATION 1h")
    fill(nodes[0], "d")
    assert nodes[0].query("ALTER MEASUREMENT cpu RENAME TO old", db="d") == DONE
    whole = {f"h{host}": 4 for host in range(6)}
    victim = next(node for node in nodes if not node.is_leader())
    others = [node for node in nodes if node is not victim]
    victim.kill()
    # The rename must fail, because the down owner may have points that no other replica has.
    assert "error" in str(others[0].query(RENAME, db="d"))
    assert others[0].rows("SHOW MEASUREMENTS", db="d") == [["mem"], ["old"]]
    assert others[0].write(f"old,host=h0 v=7 {4 * HOUR_NS}", db="d").status == 204
    victim.start()
    wait_until(lambda: others[1].query(RENAME, db="d") == DONE, "all owners take part", 30, 1)
    whole["h0"] += 1
    wait_until(lambda: all(counts(node, "d") == whole for node in nodes), "every point has the new name")
    wait_until(lambda: are_equal(nodes, "d"), "the replicas agree", 30)
    for node in nodes:
        assert node.rows("SHOW MEASUREMENTS", db="d") == [["cpu"], ["mem"]]
    # The old name can be reused, even with a different field type.
    assert nodes[0].write('old v="text" 1', db="d").status == 204


def test_rename_rejects_colliding_or_invalid_name(cluster: InProcessCluster) -> None:
    (node,) = cluster.grow(1)
    create([node], "d", "DURATION 1h")
    assert node.write("cpu,host=a v=1,host=2\nmem,host=a v=1", db="d").status == 204
    before = node.rows("SELECT * FROM cpu", db="d")
    assert "already has points" in str(node.query("ALTER MEASUREMENT cpu RENAME TO mem", db="d"))
    assert "must not be empty" in str(node.query('ALTER MEASUREMENT cpu RENAME TO ""', db="d"))
    assert "cannot be stored" in str(node.query(f"ALTER MEASUREMENT cpu RENAME TO {'x' * 70_000}", db="d"))
    assert "not found" in str(node.query("ALTER MEASUREMENT nothing RENAME TO new", db="d"))
    assert node.query("ALTER MEASUREMENT cpu RENAME TO new", db="d") == DONE
    assert node.rows("SELECT * FROM new", db="d") == before
    assert node.rows("SHOW MEASUREMENTS", db="d") == [["mem"], ["new"]]


@pytest.mark.slow
def test_field_can_be_removed_by_rename_and_select_into(cluster: InProcessCluster) -> None:
    (node,) = cluster.grow(1)
    create([node], "d", "DURATION INF")
    assert node.write("cpu,host=a v=1,w=2 5\ncpu,host=b w=3 6", db="d").status == 204
    for statement in (
        "ALTER MEASUREMENT cpu RENAME TO old",
        "SELECT v INTO cpu FROM old GROUP BY *",
        "DROP MEASUREMENT old",
    ):
        assert "error" not in str(node.query(statement, db="d"))
    assert node.rows("SHOW FIELD KEYS", db="d") == [["v", "float"]]
    assert node.rows("SELECT * FROM cpu", db="d", epoch="ns") == [[5, "a", 1]]
    assert node.write('cpu,host=a w="text" 5', db="d").status == 204
    assert node.rows("SELECT * FROM cpu", db="d", epoch="ns") == [[5, "a", 1, "text"]]
