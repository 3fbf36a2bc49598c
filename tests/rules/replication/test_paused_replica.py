"""An owner whose process was paused may have missed writes, so it repairs its replicas before serving reads."""

from __future__ import annotations

import pytest

from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import wait_until
from tests.live.digests import are_equal

DEADLINE_S = 60.0
SETTINGS = {
    # Only the pause may trigger a repair.
    "anti-entropy": ['check-interval = "1h"'],
    "hinted-handoff": ["enabled = false"],
}


@pytest.mark.slow
def test_no_read_from_a_paused_owner_misses_points(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3, settings=SETTINGS)
    nodes[0].query("CREATE DATABASE d WITH REPLICATION 3")
    assert nodes[0].write("m v=0 0", db="d", consistency="all").status == 204
    victim = next(node for node in nodes if not node.is_leader())
    others = [node for node in nodes if node is not victim]
    wait_until(lambda: are_equal(nodes, "d"), "all have the point", DEADLINE_S, 0.1)
    assert victim.process is not None
    for turn in range(1, 1 + by_profile(quick=2, full=3)):
        with victim.frozen():
            wait_until(
                lambda: all(victim.address in str(node.get("/health").json) for node in others),
                "the peers report the node as down",
                DEADLINE_S,
            )
            assert others[0].write(f"m v={turn} {turn}", db="d", consistency="quorum").status == 204
        # Query immediately: every result, including the first, must contain the point.
        for _ in range(20):
            for node in nodes:
                assert len(node.rows("SELECT v FROM m", db="d")) == turn + 1, (turn, node is victim)
        wait_until(lambda: are_equal(nodes, "d"), "its replicas are compared", DEADLINE_S, 0.1)
