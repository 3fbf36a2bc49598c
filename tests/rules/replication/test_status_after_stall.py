"""After a stall, the status does not pass while the node distrusts its replicas."""

import pytest

from dsdbd.replication.repair.messages import SUMMARIES_PATH
from tests.live.daemons import wait_until


@pytest.mark.slow
def test_status_lists_the_replicas_that_await_comparison(cluster):
    first, _, stalled = cluster.grow(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 2")
    lines = "\n".join(f"m,host=h{number} v=1 1" for number in range(30))
    assert first.write(lines, db="d", consistency="all").status == 204
    wait_until(lambda: first.status()["status"] == "pass", "the cluster is healthy", 60)
    with cluster.network.drop(stalled, None, SUMMARIES_PATH):
        with stalled.frozen():
            cluster.advance(15)
        cluster.advance(15)
        assert not stalled.call(lambda services: services.repair.verdict.is_settled())
        assert "unverified since this node lost contact" in str(first.status()["problems"])
    wait_until(lambda: first.status()["status"] == "pass", "the replicas have been compared", 120)
