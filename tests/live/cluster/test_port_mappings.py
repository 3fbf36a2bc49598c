"""Nodes whose advertised addresses differ from their bound addresses, and addresses that lead to the wrong node."""

from __future__ import annotations

import contextlib

import pytest

from tests.helpers.port_mapping import PortMapping
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def mappings(cluster):
    """Start three nodes that know each other only by one mapped port each, and create the database d."""
    with contextlib.ExitStack() as stack:
        found = [stack.enter_context(PortMapping(cluster.add().http_port)) for _ in range(3)]
        for node, mapping in zip(cluster.daemons, found, strict=True):
            node.environ = {"DSDB_ADVERTISE_ADDRESS": mapping.address}
            node.join = [one.address for one in found]
            node.start(wait=False)
        for node in cluster.daemons:
            node.wait_ready()
        cluster.wait_servers(3)
        cluster.daemons[0].rows("CREATE DATABASE d WITH REPLICATION 3")
        assert cluster.daemons[0].write("m v=1 1", db="d", consistency="all").status == 204
        yield found
        cluster.close()


def test_cluster_uses_the_advertised_addresses(cluster, mappings):
    for rows in cluster.daemons[0].servers().values():
        assert sorted(row[1:] for row in rows) == sorted([one.address] * 2 for one in mappings)
    for node in cluster.daemons:
        assert node.rows("SELECT v FROM m", db="d", epoch="ns") == [[1, 1]]


def test_a_node_does_not_respond_in_place_of_another_node(cluster, mappings):
    first, second, third = cluster.daemons
    # A stale DNS record has this effect if another pod has received the previous IP address of a stopped pod.
    mappings[2].target_port = second.http_port
    third.kill()
    statuses = [first.write(f"m v=1 {time}", db="d", consistency="all").status for time in range(2, 22)]
    assert 204 not in statuses
    first.wait_down(mappings[2])

    mappings[2].target_port = third.http_port
    third.start()
    wait_until(lambda: first.write("m v=2 100", db="d", consistency="all").status == 204, "all replicas acknowledge")
    first.kill()
    second.kill()
    assert third.rows("SELECT v FROM m WHERE time = 100", db="d", epoch="ns") == [[100, 2]]
