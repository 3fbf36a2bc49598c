"""A node that returns with empty directories and ``[cluster] replace-lost-node``."""

from __future__ import annotations

import contextlib
import itertools
import threading

import pytest

from dsdbd.errors import IdentityError
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow

OPT_IN = {"DSDB_CLUSTER_REPLACE_LOST_NODE": "true"}
LINES = "\n".join(f"m,host=h{number} v=1 {number}" for number in range(100))


def start_cluster(cluster, replication, count=3):
    nodes = cluster.grow(count, environ=OPT_IN)
    for node in nodes:
        node.join = [one.meta_address for one in nodes]
    nodes[0].rows(f"CREATE DATABASE d WITH REPLICATION {replication}")
    assert nodes[0].write(LINES, db="d", consistency="all").status == 204
    return nodes


def detach_volume(node):
    """Kill the node, give it an empty directory, and return its previous directory."""
    node.kill()
    volume, node.root = node.root, node.root.with_name(node.root.name + "-empty")
    return volume


def owners(node):
    return [set(map(int, row[-1].split(","))) for row in node.rows("SHOW SHARDS")]


def data_ids(node):
    return {row[2]: row[0] for row in node.servers()["data_nodes"]}


def wait_reason(node, text):
    def is_reported():
        with contextlib.suppress(OSError):
            return text in node.get("/ready").json["message"]

    wait_until(is_reported, f"the node reports: {text}", 60)


@pytest.mark.parametrize("is_leader", [False, True])
def test_replacement_under_writes_has_every_acknowledged_point(cluster, is_leader):
    nodes = start_cluster(cluster, 3)
    leader = cluster.leader()
    lost = next(node for node in nodes if (node is leader) == is_leader)
    survivors = [node for node in nodes if node is not lost]
    acknowledged, stop = set(range(100)), threading.Event()

    def write():
        for time in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(100)):
            if survivors[time % 2].write(f"m v=1 {time}", db="d", consistency="quorum").status == 204:
                acknowledged.add(time)
            cluster.advance(0.05)

    writer = cluster.background(write)
    try:
        detach_volume(lost)
        lost.start()
        cluster.wait_servers(3)
        wait_until(lambda: owners(lost) == [set(data_ids(lost).values())], "the replica is restored", 60)
    finally:
        stop.set()
    writer.result()
    assert len(acknowledged) > 100
    wait_until(lambda: not lost.status()["problems"], "the cluster is healthy", 60)
    survivors[0].kill()
    wait_until(lambda: "error" not in str(lost.query("CREATE DATABASE e")), "the replacement votes")
    survivors[1].kill()
    assert acknowledged <= {row[0] for row in lost.rows("SELECT v FROM m", db="d", epoch="ns")}


@pytest.mark.parametrize(
    ("replication", "environ", "reason"), [(1, OPT_IN, "had the only replica"), (3, {}, "node already exists")]
)
def test_rejected_replacement_lets_the_volume_return(cluster, replication, environ, reason):
    first, _, lost = start_cluster(cluster, replication)
    before = first.servers()
    volume, lost.environ = detach_volume(lost), environ
    assert lost.start(wait=False).wait_exit(60) == IdentityError.exit_code
    assert reason in lost.log
    lost.root = volume
    assert lost.start().servers() == before
    assert lost.rows("SELECT count(v) FROM m", db="d")[0][1] == 100


def test_replacement_waits_while_all_replicas_of_a_shard_are_missing(cluster):
    nodes = start_cluster(cluster, 2, count=5)
    ids, pair = data_ids(nodes[0]), owners(nodes[0])[0]
    one, other = (node for node in nodes if ids[node.address] in pair)
    wait_until(lambda: one.status()["failures_tolerated"]["metadata"] == 2, "five voters", 60)
    volume, _ = detach_volume(one), detach_volume(other)
    one.start(wait=False)
    other.start(wait=False)
    for node in (one, other):
        wait_reason(node, "until another owner of these shards is available")
    one.kill()
    one.root = volume
    one.start()
    other.wait_ready()
    assert other.rows("SELECT count(v) FROM m", db="d")[0][1] == 100


def test_two_empty_nodes_of_three_do_not_form_a_second_cluster(cluster):
    one, other, intact = start_cluster(cluster, 3)
    intact.kill()
    volume, _ = detach_volume(one), detach_volume(other)
    for node in (one, other):
        wait_reason(node.start(wait=False), intact.meta_address)
    intact.start(wait=False)
    wait_reason(other, "no leader")
    one.kill()
    one.root = volume
    one.start()
    other.wait_ready()
    assert other.rows("SELECT count(v) FROM m", db="d")[0][1] == 100
