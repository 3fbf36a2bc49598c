"""A load balancer may send the next request of a command to a node that receives metadata changes late."""

import json

import pytest

from tests.helpers.databases import data_id
from tests.inprocess.network import RAFT
from tests.live.daemons import request


@pytest.fixture
def nodes(cluster):
    """The leader and a lagging node."""
    nodes = cluster.grow(3)
    leader = cluster.leader()
    lagging = next(node for node in nodes if node is not leader)
    cluster.network.delay(None, lagging, 0.2, RAFT)
    cluster.network.delay(lagging, None, 0.2, RAFT, responses=True)
    return leader, lagging


def post(node, path, document):
    response = request("POST", node.url(path), json.dumps(document).encode(), {"Content-Type": "application/json"})
    assert response.status == 200, response.body
    return response.json


@pytest.mark.slow
def test_a_restore_continues_on_another_node(nodes):
    leader, lagging = nodes
    leader.rows("CREATE DATABASE d")
    databases = leader.get("/cluster/backup", database="d").json["databases"]
    post(leader, "/cluster/restore", {"databases": databases, "new_database": "restored"})
    assert lagging.get("/cluster/restore/digests", database="restored", retention="autogen").json == {"digests": {}}


@pytest.mark.slow
def test_another_node_lists_the_moves_that_have_just_begun(cluster, nodes):
    leader, lagging = nodes
    leader.rows("CREATE DATABASE d WITH REPLICATION 1")
    assert leader.write("\n".join(f"m,host={host} v=1 1" for host in range(20)), db="d").status == 204
    with cluster.network.block(None, None, "/internal/files"):
        (move,) = post(leader, "/cluster/apply", {"op": "drain", "node": int(data_id(leader))})["moves"]
        assert [one["shard"] for one in lagging.get("/cluster/moves").json["moves"]] == [move["shard"]]
