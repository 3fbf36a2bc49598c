"""Writes and reads in a three-node cluster while nodes are down."""

from __future__ import annotations

import os

import pytest

from tests.helpers.databases import create, data_id, owned
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until

HOUR_NS = 3600 * 10**9


def count(node: Node, database: str) -> int:
    rows = node.rows("SELECT count(value) FROM cpu", db=database)
    return rows[0][1] if rows else 0


def parquet_files(node: Node, *names: str) -> list[str]:
    """List Parquet files under a directory that may be removed concurrently, which ``Path.glob`` cannot handle."""
    below = os.walk(node.root.joinpath("data", *names))
    return [name for _, _, files in below for name in files if name.endswith(".parquet")]


def test_consistency_levels_are_enforced_with_owners_down(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 3")
    first, second, third = nodes
    assert first.write("cpu value=0 0", db="d", consistency="all").status == 204
    third.kill()
    assert first.write("cpu value=1 1", db="d", consistency="one").status == 204
    assert second.write("cpu value=2 2", db="d", consistency="quorum").status == 204
    answer = first.write("cpu value=3 3", db="d", consistency="all")
    assert (answer.status, answer.json["code"]) == (504, "outcome_unknown")
    assert answer.json["error"].startswith("write not confirmed: 2 of 3 required owners of shard ")
    second.kill()
    # There is no leader now, but the shard exists and this node owns it.
    assert first.write("cpu value=4 4", db="d", consistency="one").status == 204
    answer = first.write("cpu value=5 5", db="d", consistency="quorum")
    assert (answer.status, answer.json["code"]) == (504, "outcome_unknown")
    assert first.rows("SELECT value FROM cpu", db="d", epoch="ns") == [[n, n] for n in range(6)]
    second.start(wait=False)
    second.wait_ready()
    # Points acknowledged at quorum are immediately available from the local replica.
    stored = {row[0] for row in second.rows("SELECT value FROM cpu", db="d", epoch="ns")}
    assert {0, 2} <= stored


def test_error_identifies_shard_whose_only_owner_is_down(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 1")
    series = [f"cpu,host=h{number} value={number} {number}" for number in range(30)]
    assert nodes[0].write("\n".join(series), db="d").status == 204
    shards = owned(nodes[0], "d")
    assert len(shards) == 3
    victim = next(node for node in nodes if not node.is_leader())
    others = [node for node in nodes if node is not victim]
    lost = next(shard for shard, owners in shards.items() if owners == {data_id(victim)})
    victim.kill()
    for node in others:
        answer = node.get("/query", db="d", q="SELECT count(value) FROM cpu")
        assert (answer.status, answer.json["code"]) == (503, "shard_unavailable")
        assert answer.json["error"].startswith(f"shard {lost} of d cannot be read: ")
        assert "Retry-After" in answer.headers
    others[0].wait_down(victim)
    stored, refused = [], []
    for number in range(30, 60):
        answer = others[0].write(f"cpu,host=h{number} value={number} {number}", db="d")
        (stored if answer.status == 204 else refused).append(number)
        if answer.status != 204:
            assert (answer.status, answer.json["code"]) == (503, "shard_unavailable")
            assert answer.json["error"].startswith(f"write failed: no owner of shard {lost} stored the points: ")
    assert stored
    assert refused
    # A batch that reached only some of its shards has an unknown outcome.
    answer = others[0].write("\n".join(f"cpu,host=h{n} value={n} {n}" for n in range(60, 90)), db="d")
    assert (answer.status, answer.json["code"]) == (504, "outcome_unknown")
    victim.start()
    wait_until(lambda: others[0].get("/query", db="d", q="SELECT value FROM cpu").status == 200, "the shard is back")
    times = {row[0] for row in others[0].rows("SELECT value FROM cpu WHERE time < 60", db="d", epoch="ns")}
    assert times == set(range(30)) | set(stored)


@pytest.mark.slow
def test_reads_fail_over_when_owner_is_down(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 2 SHARD DURATION 1h")
    lines = "\n".join(f"cpu,host=h{n % 5} value={n} {n * HOUR_NS // 4}" for n in range(100))
    assert nodes[0].write(lines, db="d", consistency="all").status == 204
    for victim in nodes:
        victim.kill()
        for node in cluster.running():
            assert count(node, "d") == 100
            assert len(node.rows("SHOW SERIES", db="d")) == 5
        victim.start()
        cluster.wait_servers(3)
    nodes[0].kill()
    nodes[1].kill()
    answer = nodes[2].get("/query", db="d", q="SELECT value FROM cpu")
    assert (answer.status, answer.json["code"]) == (503, "shard_unavailable")


@pytest.mark.slow
def test_drop_reaches_a_node_that_was_down(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3, settings={"data": ['cache-snapshot-write-cold-duration = "1s"']})
    for name in ("gone", "kept"):
        create(nodes, name, "REPLICATION 3")
        nodes[0].query(f"CREATE RETENTION POLICY other ON {name} DURATION INF REPLICATION 3")
        for policy in ("autogen", "other"):
            assert nodes[1].write("cpu value=1 1", db=name, rp=policy, consistency="all").status == 204
    away = next(node for node in nodes if not node.is_leader())
    others = [node for node in nodes if node is not away]
    wait_until(lambda: parquet_files(away, "gone"), "there are files to remove")
    away.stop()
    others[0].query("DROP DATABASE gone NOW")
    others[1].query("DROP RETENTION POLICY other ON kept NOW")
    others[0].query("CREATE DATABASE gone WITH REPLICATION 3")
    others[0].query("CREATE RETENTION POLICY other ON kept DURATION INF REPLICATION 3")
    away.start()
    wait_until(lambda: ["gone"] in away.rows("SHOW DATABASES"), "the node has the new metadata")
    wait_until(lambda: not parquet_files(away, "gone"), "no files of gone")
    wait_until(lambda: not parquet_files(away, "kept", "other"), "no files of other")
    for node in nodes:
        assert node.rows("SELECT * FROM cpu", db="gone") == []
        assert node.rows("SELECT * FROM kept.other.cpu") == []
        assert count(node, "kept") == 1
    assert nodes[0].write("cpu value=2 2", db="gone", consistency="all").status == 204
    for node in nodes:
        assert node.rows("SELECT value FROM cpu", db="gone", epoch="ns") == [[2, 2]]
