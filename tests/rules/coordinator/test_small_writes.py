"""Small writes from many clients are batched at each owner, and each write has a separate result."""

from __future__ import annotations

import contextlib
import http.client

import pytest

from dsdbd.coordinator.writes.remote_writer import BATCHES_PATH
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow

CLIENTS, TURNS = 16, by_profile(quick=20, full=40)
ROUTES = ("/internal/shards/{shard_id}", BATCHES_PATH)


def write_from_all(daemon: Node) -> list[list[int]]:
    """Write from all clients and return each client's statuses. Some writes have a field type conflict."""

    def client(number: int) -> list[int]:
        found = []
        with contextlib.closing(http.client.HTTPConnection(daemon.address, timeout=60)) as connection:
            for turn in range(TURNS):
                value = "1i" if turn % 10 == 3 else "1"
                path = "/write?db=d&consistency=quorum"
                connection.request("POST", path, f"m,client=c{number} v={value} {turn}")
                answer = connection.getresponse()
                answer.read()
                found.append(answer.status)
        return found

    return daemon.cluster.map(client, range(CLIENTS))


def test_owners_get_small_writes_in_batches(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    nodes[0].query("CREATE DATABASE d WITH REPLICATION 3")
    assert nodes[0].write("m,client=x v=1 0", db="d", consistency="all").status == 204
    before = sum(map(nodes[1].request_count, ROUTES))
    assert write_from_all(nodes[0]) == [[400 if turn % 10 == 3 else 204 for turn in range(TURNS)]] * CLIENTS
    good = CLIENTS * TURNS * 9 // 10
    for node in nodes:
        wait_until(
            lambda node=node: (
                node.rows("SELECT count(v) FROM m WHERE client != 'x'", db="d", epoch="ns") == [[0, good]]
            ),  # type: ignore[misc]
            "every node shows all points",
        )
    assert sum(map(nodes[1].request_count, ROUTES)) - before < good
    # With one of three owners down, writes still reach quorum, and each hint contains its whole batch.
    nodes[2].kill()
    assert write_from_all(nodes[1])[0][0] == 204
    nodes[2].start()
    wait_until(
        lambda: nodes[2].rows("SELECT count(v) FROM m WHERE client != 'x'", db="d", epoch="ns") == [[0, good]],
        "the node that was away shows all points",
        60,
    )
