"""Small writes from many clients are batched at each owner, and each write has a separate result."""

from __future__ import annotations

import contextlib
import http.client
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from dsdbd.coordinator.writes.remote_writer import BATCHES_PATH
from tests.helpers.examples import by_profile
from tests.live.daemons import wait_until
from tests.live.released import released_environ

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

pytestmark = [pytest.mark.slow]
CLIENTS, TURNS = 16, by_profile(quick=20, full=40)
ROUTES = ("/internal/shards/{shard_id}", BATCHES_PATH)


def write_from_all(daemon: Daemon) -> list[list[int]]:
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

    with ThreadPoolExecutor(CLIENTS) as pool:
        return list(pool.map(client, range(CLIENTS)))


def test_owners_get_small_writes_in_batches(cluster: Cluster) -> None:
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


def test_concurrent_agents_in_a_cluster_with_the_previous_release(cluster: Cluster) -> None:
    old = cluster.add(environ=released_environ("0.2.0")).start()
    new, other = (cluster.add(join=[old.meta_address]).start() for _ in range(2))
    cluster.wait_servers(3)
    new.query("CREATE DATABASE d WITH REPLICATION 2")

    def body(agent: int, turn: int) -> str:
        """Return lines for all shards. The line without a timestamp must be stored once, even if a retry is needed."""
        lines = [f'm{at % 9},agent=a{agent},item={at} v={turn},s="t{at}" 1' for at in range(30 + 40 * (agent % 3))]
        return "\n".join([*lines, f"beat,agent=a{agent} v=1", *(["m0 v=1i 1"] if turn == agent else [])])

    def agent(number: int) -> list[int]:
        node = old if number == 0 else new
        return [node.write(body(number, turn), db="d", consistency="all").status for turn in range(10)]

    assert new.write("m0 v=1 1", db="d").status == 204
    with ThreadPoolExecutor(8) as pool:
        statuses = list(pool.map(agent, range(8)))
    assert statuses == [[400 if turn == number else 204 for turn in range(10)] for number in range(8)]
    for node in (old, new, other):
        assert node.rows("SELECT count(v) FROM beat", db="d", epoch="ns") == [[0, 80]]
        assert node.rows("SELECT min(v), max(v) FROM m1", db="d", epoch="ns") == [[0, 9, 9]], "the last write wins"
    assert other.request_count(BATCHES_PATH) > 0
    assert BATCHES_PATH not in old.log


def test_one_of_two_concurrent_first_writes_determines_field_type(cluster: Cluster) -> None:
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d")
    together = threading.Barrier(2)

    def client(value: str) -> list[int]:
        statuses = []
        with contextlib.closing(http.client.HTTPConnection(node.address, timeout=60)) as connection:
            for turn in range(100):
                together.wait(60)
                connection.request("POST", "/write?db=d", f"m{turn} v={value} {len(value)}")
                response = connection.getresponse()
                response.read()
                statuses.append(response.status)
        return statuses

    with ThreadPoolExecutor(2) as pool:
        floats, strings = pool.map(client, ("1", '"s"'))
    assert [sorted(pair) for pair in zip(floats, strings, strict=True)] == [[204, 400]] * 100
