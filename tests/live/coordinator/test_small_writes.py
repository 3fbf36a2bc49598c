"""Concurrent small writes in a cluster with an earlier release, and in a race between real threads."""

from __future__ import annotations

import contextlib
import http.client
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from dsdbd.coordinator.writes.remote_writer import BATCHES_PATH
from tests.live.released import released_environ

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = [pytest.mark.slow]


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
