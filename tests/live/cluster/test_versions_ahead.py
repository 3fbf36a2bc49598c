"""When versions run ahead of the clocks, a write through a node that has not seen those versions still wins."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.fault.machine.clock import Clock, build_or_skip
from tests.helpers.examples import by_profile
from tests.live.daemons import Cluster, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.live.daemons import Daemon

pytestmark = [pytest.mark.slow]
STEP_S = 600.0
SERIES = [f"s{number}" for number in range(8)]


@pytest.fixture(scope="module")
def wrong(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[list[Daemon], Clock]]:
    """Three nodes and the adjustable clock of the first; the third node's clock is an hour behind."""
    root = tmp_path_factory.mktemp("ahead")
    library = build_or_skip(root)
    clock, other = Clock(root / "clock", library), Clock(root / "other", library)
    other.shift(-3_600.0)
    made = Cluster(root)
    try:
        first = made.add(environ=clock.environ).start()
        rest = [made.add(join=[first.meta_address], environ=more).start() for more in ({}, other.environ)]
        made.wait_servers(3)
        nodes = [first, *rest]
        first.query("CREATE DATABASE d WITH REPLICATION 2 SHARD DURATION 1d")
        wait_until(lambda: all(["d"] in node.rows("SHOW DATABASES") for node in nodes), "the database is everywhere")
        yield nodes, clock
    finally:
        made.close()


def restart_ahead(nodes: list[Daemon], clock: Clock, ahead_s: float) -> None:
    """Restart the first node with its clock ahead, without making it issue a version.

    A running node would correct the jump within a moment. Two versions could then be less than three seconds apart, and
    their order is not guaranteed. After a restart no two clocks agree, so the node keeps its own time.
    """
    nodes[0].stop()
    clock.shift(ahead_s)
    nodes[0].start()
    body = "\n".join(f"m,s={series} other=0 2" for series in SERIES)
    wait_until(lambda: all(row["state"] == "up" for row in nodes[0].status()["nodes"]), "it reaches the other nodes")
    wait_until(
        lambda: all(node.write(body, db="d", consistency="all").status == 204 for node in nodes[1:]),
        "the other nodes reach it",
    )


def test_later_of_two_acknowledged_writes_wins(wrong: tuple[list[Daemon], Clock]) -> None:
    """Each point is written through a node whose clock is ahead, and immediately afterwards through another node.

    The second node owns two of the three shards, and may hear of the newer version before the write. The points are
    therefore written until at least one write has needed a new version.
    """
    nodes, clock = wrong
    reversioned = 0
    for step in range(1, 50):
        restart_ahead(nodes, clock, STEP_S * step)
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


def test_delete_hides_points_with_future_versions(wrong: tuple[list[Daemon], Clock]) -> None:
    nodes, clock = wrong
    restart_ahead(nodes, clock, STEP_S * 50)
    assert nodes[0].write("gone,s=a v=1 1", db="d", consistency="quorum").status == 204
    nodes[1].query("DELETE FROM gone", db="d")
    assert nodes[2].rows("SELECT v FROM gone", db="d", consistency="quorum") == []
