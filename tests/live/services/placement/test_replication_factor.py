"""Replication factors follow the cluster size, and lost replicas are restored automatically, in real daemons."""

from __future__ import annotations

import glob
import time

import pytest

from tests.helpers.databases import data_id
from tests.live.daemons import Cluster, Daemon, wait_until

pytestmark = pytest.mark.slow
WAIT_S = 60.0
SETTINGS = {"cluster": ['restore-grace = "1s"']}
POINTS = 300


def copies(daemon: Daemon, database: str) -> dict[str, int]:
    return {row[0]: row[3] for row in daemon.rows(f"SHOW RETENTION POLICIES ON {database}")}


def owners(daemon: Daemon) -> list[set[str]]:
    return [set(row[7].split(",")) for row in daemon.rows("SHOW SHARDS") if row[1] in ("d", "two")]


def count(daemon: Daemon, database: str) -> int:
    return int(daemon.rows("SELECT count(v) FROM m", db=database)[0][1])


def test_replication_factor_follows_cluster_and_lost_replicas_are_restored(cluster: Cluster) -> None:
    (first,) = cluster.grow(1, settings=SETTINGS)
    first.query("CREATE DATABASE d")
    first.query("CREATE DATABASE one WITH REPLICATION 1")
    assert copies(first, "d") == {"autogen": 1}
    now_ns = time.time_ns()
    lines = "\n".join(f"m,s=s{number % 7} v={number} {now_ns - number}" for number in range(POINTS))
    assert first.write(lines, db="d").status == 204
    for _ in range(2):
        cluster.add(join=[first.meta_address], settings=SETTINGS).start()
    cluster.wait_servers(3)
    wait_until(lambda: copies(first, "d") == {"autogen": 3}, "the replication factor is 3", WAIT_S, pause_s=0.2)
    assert copies(first, "one") == {"autogen": 1}
    wait_until(
        lambda: all(len(nodes) == 3 for nodes in owners(first)), "each shard has three replicas", WAIT_S, pause_s=0.2
    )

    # Create a database with two replicas on four nodes, then lose one node for longer than the grace period.
    cluster.add(join=[first.meta_address], settings=SETTINGS).start()
    cluster.wait_servers(4)
    first.query("CREATE DATABASE two WITH REPLICATION 2")
    assert first.write(lines, db="two", consistency="all").status == 204
    lost = next(node for node in cluster.running() if node is not cluster.leader() and node is not first)
    gone = data_id(lost)
    lost.kill()
    wait_until(
        lambda: all(gone not in nodes for nodes in owners(first)), "no shard on the lost node", WAIT_S, pause_s=0.2
    )
    alive = {str(row[0]) for row in first.servers()["data_nodes"]} - {gone}
    assert {len(nodes) for nodes in owners(first)} == {2, 3}
    assert all(nodes <= alive for nodes in owners(first))
    old_ns = now_ns - 300 * 24 * 3600 * 10**9
    assert first.write("\n".join(f"m,s=s{tag} v=1 {old_ns}" for tag in range(7)), db="two").status == 204
    assert all(nodes <= alive for nodes in owners(first)), "a new group avoids the lost node"
    for node in cluster.running():
        assert (count(node, "d"), count(node, "two")) == (POINTS, POINTS + 7)

    first.query("ALTER RETENTION POLICY autogen ON d REPLICATION 1")
    shards = sum(row[1] == "d" for row in first.rows("SHOW SHARDS"))

    def directories() -> int:
        # Path.glob fails if a directory is removed concurrently.
        found = [glob.glob("data/d/autogen/[0-9]*", root_dir=node.root) for node in cluster.running()]  # noqa: PTH207
        return sum(map(len, found))

    wait_until(lambda: directories() == shards, "one replica of each shard is left on the disks", WAIT_S)
    assert {len(nodes) for nodes in owners(first)} == {1, 2}
    for node in cluster.running():
        assert count(node, "d") == POINTS
