"""The end-to-end test of ``make test``: three real nodes and the CLI, started from the installed executables."""

from __future__ import annotations

import subprocess

from tests.live.daemons import Cluster, Daemon, request, wait_until
from tests.live.preloaded import DSDBD

QUERY = "SELECT v FROM m"


def shell(node: Daemon, statement: str) -> list[str]:
    command = [DSDBD.with_name("dsdb"), "-host", node.address, "-database", "d", "-format", "csv"]
    done = subprocess.run([*command, "-execute", statement], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.splitlines()


def write(node: Daemon, line: str, consistency: str) -> None:
    wait_until(lambda: node.write(line, db="d", consistency=consistency).status == 204, f"{line} is written", 60)


def test_three_nodes_keep_their_data_when_the_leader_is_killed(cluster: Cluster) -> None:
    nodes = cluster.grow(3, installed=True)
    shell(nodes[0], "CREATE DATABASE d WITH REPLICATION 3")
    write(nodes[1], "m,host=a v=1 1", "all")
    assert nodes[2].rows(QUERY, db="d", epoch="ns") == [[1, 1]]

    killed = cluster.leader()
    killed.kill()
    leader = cluster.leader(60)
    # A new field needs a metadata change, which only a new leader can commit.
    write(leader, "m,host=a v=2,w=0 2", "quorum")
    assert shell(leader, QUERY) == ["name,time,v", "m,1,1", "m,2,2"]

    killed.start()
    wait_until(lambda: all(node.status()["status"] == "pass" for node in nodes), "the cluster is healthy", 60, 0.1)
    wait_until(lambda: killed.rows(QUERY, db="d", epoch="ns") == [[1, 1], [2, 2]], "the node has caught up", 60)
    total = request("POST", killed.url("/sql", db="d"), b"SELECT sum(v)::int FROM m", {"Accept": "text/csv"}, 120)
    assert total.body.splitlines()[1:] == [b"3"], total.body
    assert [node.stop() for node in nodes] == [0, 0, 0]
    assert [node.log for node in nodes if "Traceback" in node.log] == []
