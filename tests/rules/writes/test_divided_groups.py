"""A cluster combines more requests than a single node, and still gives each the result that it would get alone."""

from __future__ import annotations

import asyncio
import itertools
import random
import time
from collections.abc import Callable, Iterator

import pytest

from dsdbd.errors import PartialWrite, UnparsablePoints
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.rules.writes.test_coalescer import SELECT, Api, Route, groups, point, send

WRITES = "/internal/shards"
HOSTS = range(40)
TIMES = itertools.count(1_000)


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    return shared_cluster.grow(3)


@pytest.fixture
def node(shared_cluster: InProcessCluster, nodes: list[Node], monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    """Return a node of a cluster with three shards, on which every body of line protocol counts as large."""
    monkeypatch.setattr("dsdbd.http.api.writes.coalescer._MAX_BODY_BYTES", 0)
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 2")
    assert nodes[0].write('text,host=h0 value="x" 1\na,host=h0 value=1 1', db="d").status == 204
    shared_cluster.barrier()
    yield nodes[0]
    for one in nodes:
        one.on_sync = lambda _: None
    nodes[0].rows("DROP DATABASE d")


def wide(host: int, time_ms: int, value: int) -> list[bytes]:
    """Return lines that are parsed into samples instead of tables."""
    return [f'm{n},host=h{host} value={value},note="n{value}" {time_ms}'.encode() for n in range(6)]


@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=20)))
def test_large_bodies_equal_separate_writes(
    shared_cluster: InProcessCluster, nodes: list[Node], node: Node, seed: int
) -> None:
    rng, separate = random.Random(seed), shared_cluster.add().start()
    separate.rows("CREATE DATABASE d")
    assert separate.write('text,host=h0 value="x" 1\na,host=h0 value=1 1', db="d").status == 204
    api, separate_api = node.call(Api), separate.call(Api)
    *defective, overlapping = groups(Api.lines, rng)
    samples = [wide(rng.randrange(3), rng.randrange(2), value) for value in range(6)]
    mixed = [[b"m0,host=h0 value=7 0"], wide(0, 0, 8), wide(1, 0, 9), [b'm1,host=h1 note="last" 0']]
    late = [[point(Api.lines, "a", host, -host * 10**9, 1.0)] for host in range(3)]
    conflicting = [[b"new,host=h0 value=1 1"], [b"new,host=h1 value=2 1"], [b"a,host=h2 value=3i 1"]]
    seen = set()
    for group in (*defective, overlapping, samples, samples[::-1], mixed, mixed[::-1], late, conflicting):
        expected = [send(separate, separate_api, Api.lines, [one])[0] for one in group]
        assert send(node, api, Api.lines, group) == expected
        assert [one.query(SELECT) for one in nodes] == [separate.query(SELECT)] * 3
        assert api.stats.values == separate_api.stats.values
        seen |= {kind for kind, _ in expected}
        delete = f"DELETE WHERE host = 'h{rng.randrange(3)}' AND time = {rng.randrange(8)}ms"
        for one in (node, separate):
            one.rows(delete, db="d")
    assert seen == {type(None), PartialWrite, UnparsablePoints}
    separate.stop()


def fleet(route: Route, value: float = 1.0) -> list[bytes]:
    time_ms = next(TIMES)
    return [point(route, "a", host, time_ms, value) for host in HOSTS]


@pytest.mark.parametrize("route", [Api.lines, Api.samples, Api.fast_samples])
def test_group_limit_grows_with_the_shards(
    shared_cluster: InProcessCluster, node: Node, route: Route, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A single node would store each of these requests by itself."""
    size_bytes = len(b"\n".join(fleet(route))) if route is Api.lines else 256 * len(HOSTS)
    monkeypatch.setattr("dsdbd.http.api.writes.coalescer._MAX_GROUP_BYTES", size_bytes)
    api = node.call(Api)
    assert send(node, api, route, [fleet(route)]) == [(type(None), "None")]
    shared_cluster.network.requests.clear()
    assert send(node, api, route, [fleet(route) for _ in range(3)]) == [(type(None), "None")] * 3
    assert shared_cluster.network.count(WRITES) == 2


def send_in_loops(node: Node, senders: int, rounds: int, make: Callable[[], list[bytes]]) -> None:
    """Run senders that start a millisecond apart, and need a moment for each next request."""
    api = node.call(Api)

    async def sender(number: int) -> None:
        for _ in range(rounds):
            await asyncio.sleep(0.001 * (1 + number))
            await api.fast_samples(make())

    node.call(lambda _: asyncio.gather(*map(sender, range(senders))))


def test_busy_coordinator_combines_all_its_senders(
    shared_cluster: InProcessCluster, nodes: list[Node], node: Node
) -> None:
    """Without a pause, the senders would form two alternating groups."""
    send_in_loops(node, 1, 1, lambda: fleet(Api.samples))
    for one in nodes:
        one.on_sync = lambda _: time.sleep(0.05)
    shared_cluster.network.requests.clear()
    send_in_loops(node, 6, 8, lambda: fleet(Api.samples))
    assert shared_cluster.network.count(WRITES, source=node, target=nodes[1]) <= 10
    assert node.rows("SELECT count(value) FROM a WHERE time > 1ms", db="d")[0][1] == 49 * len(HOSTS)


def test_owner_that_misses_a_group_receives_it_later(
    shared_cluster: InProcessCluster, nodes: list[Node], node: Node
) -> None:
    api, away = node.call(Api), nodes[2]
    away.stop()
    assert send(node, api, Api.lines, [fleet(Api.lines) for _ in range(4)]) == [(type(None), "None")] * 4
    away.start()
    shared_cluster.advance(15)
    nodes[1].stop()
    assert away.rows("SELECT count(value) FROM a WHERE time > 1ms", db="d")[0][1] == 4 * len(HOSTS)
    nodes[1].start()
