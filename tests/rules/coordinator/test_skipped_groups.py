"""ALTER MEASUREMENT skips the shard groups in which no replica has the measurement."""

import random

import pytest

from dsdbd.replication.repair.messages import ABSENCE_PATH, EXPORT_PATH, SUMMARIES_PATH
from tests.helpers.databases import create
from tests.rules.coordinator.test_deletes import HOUR_NS
from tests.rules.coordinator.test_schema_change_faults import EFFECTS, altered, values
from tests.rules.replication.replicas import RARELY, Replicas

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("statement", EFFECTS)
def test_result_equals_the_result_without_skipping(cluster, statement):
    chance, nodes = random.Random(statement), cluster.grow(3, settings=RARELY)
    others = [f"other,host={host} u=1 {hour * HOUR_NS}" for host in "bcd" for hour in range(12)]
    flushed, unflushed = (
        [f"m,host={host} {field}=1 {hour * HOUR_NS}" for host in ("a", chance.choice("bcdef")) for field in "vw"]
        for hour in chance.sample(range(12), 2)
    )
    for database in ("skipping", "plain"):
        create(nodes, database, "REPLICATION 2 SHARD DURATION 1h")
        assert nodes[0].write("\n".join(others + flushed), db=database, consistency="all").status == 204
    for node in nodes:
        node.stop()
        node.start()
    cluster.advance(5)

    def count_exports(database):
        assert nodes[0].write("\n".join(unflushed), db=database, consistency="all").status == 204
        cluster.network.requests.clear()
        nodes[0].rows(statement, db=database)
        assert values(nodes[1], database) == sorted(others + altered(statement, flushed + unflushed))
        return cluster.network.count(EXPORT_PATH)

    assert count_exports("skipping") <= 4
    with cluster.network.drop(None, None, ABSENCE_PATH):
        assert count_exports("plain") >= 12


@pytest.mark.parametrize("holder", [0, 1, 2])
def test_rows_of_a_single_replica_are_renamed(cluster, holder):
    replicas = Replicas(cluster, 3)
    assert replicas.meta.write(f"x v=1 {1000 * HOUR_NS}", db="d", consistency="all").status == 204
    cluster.network.drop(None, None, SUMMARIES_PATH)
    replicas.plant([replicas.owners[holder]], 5, names=("x",), age_s=1)
    replicas.meta.rows("ALTER MEASUREMENT x RENAME TO y", db="d")
    assert [(replicas.stored(owner, "x"), replicas.stored(owner, "y")) for owner in replicas.owners] == [([], [5])] * 3


def test_a_replica_that_has_lost_the_whole_measurement_is_not_skipped(cluster):
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d")
    assert node.write(f"m v=1 1\nm v=1 {1000 * HOUR_NS}", db="d").status == 204
    node.stop()
    min(node.root.glob("data/d/**/*.parquet")).write_bytes(b"damaged")
    node.start()
    assert "has lost points" in str(node.query("ALTER MEASUREMENT m RENAME TO n", db="d"))
