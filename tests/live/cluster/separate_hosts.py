"""Forms a cluster of three network namespaces. ``test_separate_hosts`` runs this module in a sandbox."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

from tests.fault.machine import sandbox
from tests.fault.machine.netns import Network, address
from tests.live.daemons import Cluster, Daemon, wait_until


def form_cluster(work: Path, *, has_same_list: bool) -> None:
    """Start nodes that have only bind addresses and -join, and check that they replicate and survive a crash."""
    sandbox.enter(work, 1 << 20)
    network = Network()
    network.open()
    with contextlib.closing(Cluster(work)) as cluster:
        for _ in range(3):
            number = network.add()
            options = {"http_port": 8088, "meta_port": 8091, "installed": True, "monitored": False}
            cluster.add(host=address(number), prefix=network.inside(number), **options)
        nodes = first, second, third = cluster.daemons
        if has_same_list:
            for node in nodes:
                node.join = [one.meta_address for one in nodes]
        else:
            # The last node obtains the secret from a host that has several processes and has joined in the same way.
            second.join, third.join = [first.meta_address], [second.meta_address]
            second.settings = {"": ["processes = 2"]}
        for node in reversed(nodes):
            node.start(wait=False)
        for node in nodes:
            node.wait_ready()
            wait_until(lambda node=node: _hosts(node) == [one.host for one in nodes], "every host is listed", 60)
        assert all(one["encrypts"] for one in first.status()["nodes"] if one["state"] == "up")
        first.rows("CREATE DATABASE d WITH REPLICATION 3")
        wait_until(lambda: first.write("m v=1 1", db="d", consistency="all").status == 204, "all hosts store a point")
        first.kill()
        wait_until(lambda: "error" not in str(third.query("CREATE DATABASE later")), "the others elect a leader", 60)
        assert third.rows("SELECT v FROM m", db="d", epoch="ns") == [[1, 1]]


def _hosts(node: Daemon) -> list[str]:
    return sorted({row[2].partition(":")[0] for row in node.servers()["data_nodes"]})


if __name__ == "__main__":
    form_cluster(Path.cwd(), has_same_list=sys.argv[1] == "same-list")
