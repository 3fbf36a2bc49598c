"""Default reads while a firewall drops the packets between this release and the previous one."""

import time
from pathlib import Path

import pytest

from tests.fault.marks import IN_SANDBOX
from tests.live.links import DETECTION_S, linked_cluster
from tests.live.released import released_environ
from tests.rules.replication.test_broken_links import Points

pytestmark = [pytest.mark.slow, *IN_SANDBOX]


def test_link_to_a_node_of_the_previous_release(tmp_path: Path) -> None:
    with linked_cluster(tmp_path) as cluster:
        old = cluster.add(environ=released_environ("0.3.0")).start()
        new, _ = [cluster.add(join=[old.meta_address]).start() for _ in range(2)]
        cluster.wait_servers(3)
        points = Points(cluster, old)
        cluster.block(old, new)
        cluster.block(new, old)
        time.sleep(DETECTION_S)
        for time_ns, writer in enumerate((old, new), 1):
            points.writer = writer
            points.write(time_ns)
            points.wait_exact()
        assert all("Traceback" not in node.log for node in cluster.daemons)
