"""A database that fills the series index does not cost other databases any points."""

from __future__ import annotations

import itertools

import pytest

from dsdbd.storage.catalog.series_memory import SeriesMemory
from dsdbd.system.memory.fair_share import over_fair_share
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import Answer, request, wait_until

LIMIT_BYTES = 1 << 20
_ids = itertools.count()


def memory_of(node: Node) -> SeriesMemory:
    return node.call(lambda services: services.storage.require().index.memory)


def start(cluster: InProcessCluster, count: int) -> list[Node]:
    nodes = cluster.grow(count)
    for name in ("noisy", "quiet"):
        nodes[0].rows(f"CREATE DATABASE {name} WITH REPLICATION {count}")
        assert nodes[0].write("cpu,host=first v=1 1", db=name).status == 204
    for node in nodes:
        memory_of(node).limit_bytes = LIMIT_BYTES
    return nodes


def add_series(node: Node, database: str, count: int = 100) -> Answer:
    lines = (f"request,app=a{at % 3},id={at:01000},zone=z v=1 1" for at in itertools.islice(_ids, count))
    return node.write("\n".join(lines), db=database)


def flood(node: Node, database: str) -> str:
    """Add series until they are dropped, and return the error."""
    answer = wait_until(lambda: (one := add_series(node, database)).status == 400 and one, "a rejection", 60, 0.5)
    return answer.json["error"]


def stored(node: Node, database: str, measurement: str) -> int:
    return node.rows(f"SELECT count(v) FROM {measurement}", db=database)[0][1]


@pytest.mark.parametrize(
    ("used", "expected"),
    [
        ({"a": 99}, ""),
        ({"a": 100}, "a"),
        ({"a": 65, "b": 40, "c": 1, "d": 1}, "a"),
        ({"a": 900, "b": 49}, "a"),
        ({"a": 900, "b": 49, "c": 2}, "ab"),
    ],
)
def test_unused_shares_go_to_the_other_databases(used: dict[str, int], expected: str) -> None:
    assert over_fair_share(used, 100) == set(expected)


@pytest.mark.slow
def test_only_the_flooding_database_is_limited(cluster: InProcessCluster) -> None:
    nodes = start(cluster, 2)
    error = flood(nodes[0], "noisy")
    assert 'database "noisy"' in error and 'measurement is "request"' in error and 'tag "id"' in error
    assert any("has used its share of the series index" in node.log for node in nodes)
    health = b"".join(node.get("/health").body for node in nodes)
    assert b"new series are rejected" in health and b"noisy" not in health
    nodes[0].rows("CREATE DATABASE later")
    cluster.barrier()
    routes = {"/write": "db", "/api/v2/write": "bucket", "/api/v3/write_lp": "db"}
    for at, (node, path) in enumerate(itertools.product(nodes, routes)):
        for database, status in (("quiet", 204), ("later", 204), ("noisy", 400)):
            body = f"cpu,host=h{at} v=1,f{at}=1 1".encode()
            assert request("POST", node.url(path, **{routes[path]: database}), body).status == status
    assert [stored(nodes[1], name, "cpu") for name in ("quiet", "later", "noisy")] == [7, 6, 1]


@pytest.mark.slow
def test_a_second_database_gets_half_of_a_full_index(cluster: InProcessCluster) -> None:
    (node,) = start(cluster, 1)
    flood(node, "noisy")
    assert "noisy" not in flood(node, "quiet")
    assert 0.35 < stored(node, "quiet", "request") / stored(node, "noisy", "request") < 0.85
    node.rows("DROP DATABASE noisy NOW")
    wait_until(lambda: add_series(node, "quiet").status == 204, "the remaining database may use everything")


@pytest.mark.slow
def test_a_burst_far_beyond_the_limit_delays_only_its_database(cluster: InProcessCluster) -> None:
    (node,) = start(cluster, 1)
    node.call(lambda services: services.storage.require().index.release.stop())
    assert add_series(node, "noisy", 3000).status == 204
    assert memory_of(node).used_bytes() > 2 * LIMIT_BYTES
    assert [add_series(node, name).status for name in ("noisy", "quiet")] == [503, 204]


@pytest.mark.slow
def test_a_database_within_its_share_retries_when_the_headroom_is_used(cluster: InProcessCluster) -> None:
    (node,) = start(cluster, 1)
    node.rows("CREATE DATABASE second")
    assert [add_series(node, name, 1500).status for name in ("noisy", "second")] == [204, 204]
    wait_until(lambda: memory_of(node).is_full, "the index is full")
    assert add_series(node, "quiet").status == 503
    assert node.write("cpu,host=first v=2 2", db="quiet").status == 204


@pytest.mark.slow
def test_a_full_replica_receives_the_points_that_it_missed(cluster: InProcessCluster) -> None:
    first, second, small = start(cluster, 3)
    memory_of(first).limit_bytes = memory_of(second).limit_bytes = 100 * LIMIT_BYTES
    flood(first, "noisy")
    with cluster.network.isolate(small):
        first.wait_down(small)
        assert [add_series(first, name).status for name in ("noisy", "quiet")] == [204, 204]
    expected = [stored(first, name, "request") for name in ("noisy", "quiet")]
    cluster.advance(15)
    with cluster.network.drop(small, None, "/internal/read"):
        assert [stored(small, name, "request") for name in ("noisy", "quiet")] == expected


@pytest.mark.slow
def test_a_flood_of_names_limits_only_its_database(cluster: InProcessCluster) -> None:
    (node,) = start(cluster, 1)
    node.call(lambda services: setattr(services.writer.admission._schema, "limit_bytes", 5_000))
    assert node.write("wide " + ",".join(f"f{at}=1" for at in range(60)) + " 1", db="noisy").status == 204
    cluster.advance(2)
    assert '"wide" has the most fields (60)' in node.write("new v=1 1", db="noisy").json["error"]
    assert node.write("new v=1 1", db="quiet").status == 204
