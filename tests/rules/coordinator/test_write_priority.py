"""Writes overtake a backlog of queries, and a write that hangs does not stop queries."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import pytest

from dsdbd.coordinator.services import Services
from dsdbd.system.process.query_job import QueryJob, Tenant, current_job
from tests.inprocess.cluster import Background, InProcessCluster, Node
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow

BACKLOG = 100
QUERIES = {
    "select": ("/query", {"db": "d", "q": "SELECT value FROM m"}),
    "show": ("/query", {"db": "d", "q": "SHOW SERIES"}),
    "promql": ("/prometheus/d/api/v1/query", {"query": "m", "time": "1"}),
    "sql": ("/sql", {"db": "d", "q": "SELECT value FROM m"}),
}


def start(cluster: InProcessCluster, count: int) -> list[Node]:
    nodes = cluster.grow(count)
    nodes[0].rows(f"CREATE DATABASE d WITH REPLICATION {count}")
    assert write(nodes[0]) == 204
    return nodes


def write(node: Node) -> int:
    return node.write("m value=1 1", db="d", consistency="all").status


def query(node: Node, kind: str) -> None:
    path, params = QUERIES[kind]
    response = node.get(path, **params)
    assert response.status == 200 and b"error" not in response.body, response.body


def begin_slow_write(coordinator: Node, owner: Node, sync_s: float) -> Background:
    syncs = []

    def on_sync(fd: int) -> None:
        if Path(f"/proc/self/fd/{fd}").readlink().suffix == ".wal":
            syncs.append(fd)
            time.sleep(sync_s)

    owner.on_sync = on_sync
    writing = owner.cluster.background(write, coordinator)
    wait_until(lambda: syncs, "the write waits for the disk", 10, 0.001)
    return writing


def add_backlog(services: Services, *, is_for_peer: bool = False) -> list[asyncio.Future[None]]:
    current_job.set(QueryJob(Tenant("127.0.0.1", "d")))
    return [turn for _ in range(BACKLOG) if (turn := services.node.query_turns.request(is_for_peer=is_for_peer))]


@pytest.mark.parametrize("busy", [0, 1], ids=["coordinator", "replica"])
def test_a_write_overtakes_most_queries(cluster: InProcessCluster, busy: int) -> None:
    nodes = start(cluster, 2)
    writing = begin_slow_write(*nodes, 0.01)
    were_first = list(cluster.map(lambda _: query(nodes[busy], "select") or not writing.done(), range(BACKLOG)))
    assert writing.result() == 204
    assert 0 < sum(were_first) < BACKLOG / 2


@pytest.mark.parametrize("kind", QUERIES)
def test_queries_take_turns_while_a_write_hangs(cluster: InProcessCluster, kind: str) -> None:
    (node,) = start(cluster, 1)
    query(node, kind)
    node.call(lambda services: services.node.query_turns.begin_write())
    backlog = node.call(add_backlog)
    query(node, kind)
    assert all(turn.done() for turn in backlog)


@pytest.mark.parametrize("is_for_peer", [False, True])
def test_reads_for_peers_wait_only_for_each_other(cluster: InProcessCluster, is_for_peer: bool) -> None:
    (owner,) = start(cluster, 1)
    peer = cluster.add(join=[owner.meta_address]).start()
    cluster.advance(3)
    writing = begin_slow_write(owner, owner, 0.5)
    backlog = owner.call(lambda services: add_backlog(services, is_for_peer=is_for_peer))
    query(peer, "select")
    assert backlog[-1].done() == is_for_peer
    assert not writing.done()
    assert writing.result() == 204


def test_a_failed_write_and_cancelled_queries_hold_no_turns(cluster: InProcessCluster) -> None:
    node, other = start(cluster, 2)
    with cluster.network.drop(node, other, "/internal/shards"):
        assert write(node) >= 500

    async def drains_without_pauses(services: Services) -> bool:
        backlog = add_backlog(services)
        for turn in backlog[:10]:
            turn.cancel()
        for _ in range(BACKLOG // 4):
            await asyncio.sleep(0)
        return all(turn.done() for turn in backlog)

    assert node.call(drains_without_pauses)
