"""``/ready`` fails on a node that cannot replicate writes or still lacks lost replicas, and on no other node."""

from __future__ import annotations

import shutil

import pytest

from tests.live.daemons import wait_until
from tests.rules.cluster.test_disks import flag_of, started_without_disk
from tests.rules.cluster.test_lost_volume import LINES, data_ids, detach_volume, owners, start_cluster

pytestmark = pytest.mark.slow

TRANSFERS = "/internal/files"
DATA_ONLY = {"meta": ["enabled = false"]}


def is_ready(node, **params):
    return node.get("/ready", **params).status == 200


def assert_stay_ready(cluster, nodes, seconds=10, **params):
    for _ in range(seconds * 2):
        cluster.advance(0.5)
        assert [node.get("/ready", **params).json["message"] for node in nodes] == [""] * len(nodes)


def block_requests(cluster, source, target):
    """Block all requests, but not Raft, which also uses the connections that the other node opens."""
    return cluster.network.block(source, target, route="/")


@pytest.mark.parametrize(("count", "blocked"), [(2, 1), (3, 2), (5, 2)])
def test_node_that_cannot_reach_a_quorum_of_running_owners_is_not_ready(cluster, count, blocked):
    nodes = start_cluster(cluster, min(3, count), count)
    ids, shard = data_ids(nodes[0]), owners(nodes[0])[0]
    node, *others = (one for one in reversed(nodes) if ids[one.address] in shard)
    for other in others[:blocked]:
        block_requests(cluster, node, other)
    assert_stay_ready(cluster, [one for one in nodes if one is not node])
    assert node.write(LINES, db="d", consistency="quorum").status >= 500
    response = node.get("/ready")
    assert response.status == 503
    assert "cannot replicate" in response.json["message"] and others[0].address in response.json["message"]
    cluster.network.heal()
    node.wait_ready()


@pytest.mark.parametrize("replication", [1, 2, 3])
def test_peer_that_nobody_can_reach_leaves_the_others_ready(cluster, replication):
    *others, peer = start_cluster(cluster, replication)
    fault = block_requests(cluster, None, peer)
    assert_stay_ready(cluster, others)
    assert fault.hits


def test_one_broken_link_leaves_all_nodes_ready(cluster):
    nodes = start_cluster(cluster, 3)
    cluster.network.partition([nodes[1]], [nodes[2]])
    assert_stay_ready(cluster, nodes)


@pytest.mark.parametrize("survivors", [1, 2])
def test_dead_and_hung_owners_leave_the_others_ready(cluster, survivors):
    nodes = cluster.grow(survivors)
    dead, hung = (cluster.add(join=[nodes[0].meta_address], settings=DATA_ONLY).start() for _ in range(2))
    nodes[0].rows(f"CREATE DATABASE d WITH REPLICATION {survivors + 2}")
    assert nodes[0].write(LINES, db="d", consistency="all").status == 204
    dead.kill()
    with hung.frozen():
        assert_stay_ready(cluster, nodes[:survivors])


@pytest.mark.parametrize(("count", "loss"), [(3, "volume"), (4, "volume"), (3, "data")])
def test_replacement_is_not_restored_until_all_replicas_exist(cluster, count, loss):
    *others, node = start_cluster(cluster, 3, count)
    assert data_ids(node)[node.address] in set.union(*owners(others[0]))
    with cluster.network.drop(None, None, route=TRANSFERS) as fault:
        if loss == "volume":
            detach_volume(node)
        else:
            node.stop()
            shutil.rmtree(node.root / "data")
            node.arguments = [flag_of(started_without_disk(node))]
        for _ in range(2):
            node.kill()
            node.start()
            assert not is_ready(node, restored="true")
            assert_stay_ready(cluster, others, 6, restored="true")
            assert "have not been restored" in node.get("/ready", restored="true", **{"for": "query"}).json["message"]
        assert fault.hits
    wait_until(lambda: is_ready(node, restored="true"), "the replicas are restored", 120)
    assert {len(shard) for shard in owners(node)} == {3}


def test_later_transfers_leave_replaced_and_additional_nodes_ready(cluster):
    first, second, replaced = start_cluster(cluster, 3)
    detach_volume(replaced)
    replaced.start()
    wait_until(lambda: is_ready(replaced, restored="true"), "the replicas are restored", 60)
    fault = cluster.network.drop(None, None, route=TRANSFERS)
    first.rows("ALTER RETENTION POLICY autogen ON d REPLICATION 4")
    added = cluster.add(join=[first.meta_address]).start()
    replaced.kill()
    assert_stay_ready(cluster, [first, second, replaced.start(), added], restored="true")
    assert fault.hits and {len(shard) for shard in owners(first)} == {3}
    assert first.get("/ready", restored="yes").status == 400


@pytest.mark.parametrize("settings", [{}, DATA_ONLY], ids=["voters", "one_voter"])
def test_nodes_that_all_respond_too_late_are_not_all_unready(cluster, settings):
    """Nodes that are short of CPU still send requests, which must not look like a firewall to all of them."""
    (first,) = cluster.grow(1)
    nodes = [first, *(cluster.add(join=[first.meta_address], settings=settings).start() for _ in range(2))]
    first.rows("CREATE DATABASE d WITH REPLICATION 3")
    assert first.write(LINES, db="d", consistency="all").status == 204
    cluster.network.delay(None, None, 6, route="/", responses=True)
    for _ in range(40):
        cluster.advance(0.5)
        for node in nodes:
            cluster.background(node.query, "SHOW QUERIES")
        messages = [node.get("/ready").json["message"] for node in nodes]
        assert "" in messages
    assert all("node is down" in node.log for node in nodes)
