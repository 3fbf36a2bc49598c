"""Writes of existing series skip the series check, and the limits still hold."""

from __future__ import annotations

import json
import random

import pytest

from dsdbd.coordinator.services import Services
from dsdbd.coordinator.writes.series_admission import PATH, SeriesAdmission
from dsdbd.meta.state import lookups
from dsdbd.model.line_protocol.parser import parse_lines
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request, wait_until
from tests.rules.coordinator.test_series_limit import lines, series_count, write

pytestmark = pytest.mark.slow

NEXT_GROUP_S = 1_000_000
HOSTS = range(10)


def start(cluster: InProcessCluster, limit: int) -> list[Node]:
    nodes = cluster.grow(3, settings={"data": [f"series-limit = {limit}"]})
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 2")
    cluster.advance(1)
    return nodes


def checks(node: Node, body: str) -> int:
    """Write points that must be accepted, and return the number of series checks between nodes."""
    node.cluster.network.requests.clear()
    assert write(node, body) == 0
    return node.cluster.network.count(PATH)


def owner_and_coordinator(cluster: InProcessCluster, limit: int = len(HOSTS)) -> tuple[Node, Node]:
    """Return the only owner of ``HOSTS``, and a node without replicas or limits that has written them."""
    owner = cluster.add(settings={"data": [f"series-limit = {limit}"]}).start()
    owner.rows("CREATE DATABASE d WITH REPLICATION 1")
    write(owner, lines(HOSTS))
    coordinator = cluster.add(join=[owner.meta_address]).start()
    cluster.advance(1)
    assert [checks(coordinator, lines(HOSTS)) for _ in range(2)] == [bool(limit), 0]
    return owner, coordinator


@pytest.mark.parametrize("hosts", [range(30), range(3000)])
def test_each_coordinator_checks_a_series_once_per_shard_group(cluster: InProcessCluster, hosts: range) -> None:
    nodes = start(cluster, 10_000)
    bodies = [lines(hosts), lines(hosts, NEXT_GROUP_S)]
    for body in bodies:
        assert all(checks(node, body) for node in nodes)
        write(nodes[0], body)  # A series is remembered only after an owner has stored it.
        assert not any(checks(node, body) for node in nodes)
    cluster.advance(2)
    assert not any(checks(node, "\n".join(bodies)) for node in nodes)
    assert 1 <= checks(nodes[0], lines(range(len(hosts) + 1))) <= 2, "only the new series' shard is checked"


@pytest.mark.parametrize("statement", ["DROP SERIES FROM cpu", "DELETE WHERE time < 5s", "DROP MEASUREMENT cpu"])
@pytest.mark.parametrize("deleter", [0, 1])
def test_deleted_series_are_new_immediately(cluster: InProcessCluster, statement: str, deleter: int) -> None:
    owner, coordinator = nodes = owner_and_coordinator(cluster)
    nodes[deleter].rows(statement, db="d")
    assert write(owner, lines(range(10, 20))) == 0
    assert write(coordinator, lines(HOSTS)) == 10
    cluster.advance(3)
    assert [checks(coordinator, lines(range(10, 20))) for _ in range(2)] == [1, 0]


def test_a_write_during_a_delete_is_not_remembered(cluster: InProcessCluster) -> None:
    owner, coordinator = owner_and_coordinator(cluster)
    with cluster.network.block(coordinator, owner, "/internal/delete") as fault:
        deleting = cluster.background(lambda: coordinator.rows("DROP SERIES FROM cpu", db="d"))
        wait_until(lambda: fault.hits, "the delete has been sent")
        assert [checks(coordinator, lines(HOSTS)) for _ in range(2)] == [1, 1]
    deleting.result()


@pytest.mark.parametrize("restarts", [False, True])
def test_heartbeats_report_a_missed_delete(cluster: InProcessCluster, restarts: bool) -> None:
    owner, coordinator = owner_and_coordinator(cluster)
    with cluster.network.drop(owner, coordinator, "/internal/delete") as fault:
        owner.rows("DROP SERIES FROM cpu", db="d")
    assert fault.hits
    if restarts:
        owner.kill()
        owner.start()
    assert write(owner, lines(range(10, 20))) == 0
    cluster.advance(1)
    assert write(coordinator, lines(HOSTS)) == 10
    assert series_count(owner) == 10


def test_a_full_index_checks_only_new_series_and_fields(cluster: InProcessCluster) -> None:
    owner, coordinator = owner_and_coordinator(cluster, limit=0)
    memory = owner.call(lambda services: services.storage.require().index.memory)
    memory.limit_bytes = memory.used_bytes()
    wait_until(lambda: memory.is_full, "the index is full")
    cluster.advance(1)
    assert [checks(coordinator, lines(HOSTS)) for _ in range(2)] == [1, 0]
    assert write(coordinator, lines(range(11))) == 1
    assert write(coordinator, lines(HOSTS).replace("value", "other")) == 10


def dropped_by_a_full_check(node: Node, body: str) -> int:
    """Return the number of points that a coordinator drops if it knows no series."""

    async def check(services: Services) -> int:
        admission = SeriesAdmission(services.node, services.storage, services.detector)
        points = parse_lines(body.encode(), precision="s", default_time_ns=0).points
        _, dropped = await admission.filter("d", lookups.policy(services.node.metadata.state, "d", None), points)
        return sum(one.count for one in dropped)

    return node.call(check)


def move_shards(node: Node) -> None:
    data_id = node.call(lambda services: services.node.data_id)
    for operation in ({"op": "drain", "node": data_id}, {"op": "cancel", "node": data_id}, {"op": "rebalance"}):
        body = json.dumps(operation).encode()
        wait_until(lambda body=body: request("POST", node.url("/cluster/apply"), body).json["done"], "moved", 120, 0.5)


@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=10)))
def test_the_same_points_are_dropped_as_with_a_full_check(cluster: InProcessCluster, seed: int) -> None:
    rng, nodes = random.Random(seed), start(cluster, 4)
    changes = [
        lambda node: node.rows("DROP SERIES WHERE host =~ /[0-5]/", db="d"),
        lambda node: node.rows("DELETE WHERE time < 5s", db="d"),
        lambda node: node.rows(f"DROP SHARD {rng.choice(node.rows('SHOW SHARDS'))[0]}"),
        lambda node: node.rows("DROP DATABASE d; CREATE DATABASE d WITH REPLICATION 2"),
        lambda node: (node.kill(), node.start()),
        move_shards,
    ]
    skipped = rejected = 0
    for change in [*rng.sample(changes, len(changes)), lambda _: None]:
        write(nodes[0], lines(range(1)) + "\n" + lines(range(1), NEXT_GROUP_S))  # creates the shard groups
        cluster.advance(2.1)
        for _ in range(by_profile(quick=20, full=40)):
            node, first = rng.choice(nodes[:2]), rng.randrange(8)
            body = lines(range(first, first + rng.randint(1, 2)), rng.choice([1, 1, 1, NEXT_GROUP_S]))
            expected = dropped_by_a_full_check(node, body)
            cluster.network.requests.clear()
            assert write(node, body) == expected
            skipped += not cluster.network.count(PATH)
            rejected += expected
        change(rng.choice(nodes))
        cluster.barrier()
    assert skipped and rejected
