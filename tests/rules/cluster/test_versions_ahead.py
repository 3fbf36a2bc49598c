"""When versions run ahead of the clocks, a write through a node that has not seen those versions still wins."""

from __future__ import annotations

import pytest

from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow

STEP_S = 600.0
SERIES = [f"s{number}" for number in range(8)]


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    """Three nodes. The third node's clock is an hour behind."""
    first = shared_cluster.add().start()
    for offset_s in (0.0, -3_600.0):
        shared_cluster.add(join=[first.meta_address], clock_offset_s=offset_s).start()
    first.rows("CREATE DATABASE d WITH REPLICATION 2 SHARD DURATION 1d")
    shared_cluster.barrier()
    return shared_cluster.daemons


def restart_ahead(nodes: list[Node], ahead_s: float) -> None:
    """Restart the first node with its clock ahead, without making it issue a version.

    A running node would correct the jump within a moment. Two versions could then be less than three seconds apart, and
    their order is not guaranteed. After a restart no two clocks agree, so the node keeps its own time.
    """
    nodes[0].stop()
    nodes[0].clock_offset_s = ahead_s
    nodes[0].start()
    body = "\n".join(f"m,s={series} other=0 2" for series in SERIES)
    wait_until(lambda: all(row["state"] == "up" for row in nodes[0].status()["nodes"]), "it reaches the other nodes")
    wait_until(
        lambda: all(node.write(body, db="d", consistency="all").status == 204 for node in nodes[1:]),
        "the other nodes reach it",
    )


def test_later_of_two_acknowledged_writes_wins(nodes: list[Node]) -> None:
    """Each point is written through a node whose clock is ahead, and immediately afterwards through another node.

    The second node owns two of the three shards, and may hear of the newer version before the write. The points are
    therefore written until at least one write has needed a new version.
    """
    reversioned = 0
    for step in range(1, 50):
        restart_ahead(nodes, STEP_S * step)
        series, second = SERIES[step % len(SERIES)], nodes[1 + step % 3 % 2]
        before = second.log.count("write re-versioned")
        for value, node in enumerate((nodes[0], second), 1):
            assert node.write(f"m,s={series} v={value} 1", db="d", consistency="quorum").status == 204
        for node in nodes:
            statement = f"SELECT v FROM m WHERE s = '{series}'"
            assert node.rows(statement, db="d", epoch="ns", consistency="quorum") == [[1, 2]]
        reversioned += second.log.count("write re-versioned") - before
        # The first two steps use each of the other nodes as the second coordinator.
        if step >= by_profile(quick=2, full=3) and reversioned:
            return
    pytest.fail("no write needed a new version")


def test_delete_hides_points_with_future_versions(nodes: list[Node]) -> None:
    restart_ahead(nodes, STEP_S * 50)
    assert nodes[0].write("gone,s=a v=1 1", db="d", consistency="quorum").status == 204
    nodes[1].query("DELETE FROM gone", db="d")
    assert nodes[2].rows("SELECT v FROM gone", db="d", consistency="quorum") == []
