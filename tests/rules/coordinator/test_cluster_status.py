"""The output and exit status of ``dsdb status``."""

from __future__ import annotations

import subprocess

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_cli
from tests.live.daemons import wait_until


def shown(daemon: Node) -> subprocess.CompletedProcess[str]:
    return run_cli("status", "-host", daemon.host, "-port", daemon.http_port)


@pytest.mark.slow
def test_status_distinguishes_healthy_and_degraded_cluster(cluster: InProcessCluster) -> None:
    first, second, third = cluster.grow(3)
    first.query("CREATE DATABASE one WITH REPLICATION 1")
    lines = "\n".join(f"m,host=h{number} v=1 1" for number in range(60))
    assert first.write(lines, db="one").status == 204
    wait_until(lambda: first.status()["status"] == "pass", "a healthy cluster")
    document = first.status()
    others = [node for node in document["nodes"] if node["tcp_addr"] != first.address]
    assert [node["state"] for node in document["nodes"]] == ["up"] * 3
    assert all(node["last_contact_s"] >= 0 for node in others)
    wait_until(lambda: all((node["last_contact_s"] or 0) < 5 for node in first.status()["nodes"]), "recent contact")
    assert [(node["waiting_bytes"], node["clock_ahead_s"]) for node in document["nodes"]] == [(0, 0.0)] * 3
    assert document["shards"] == {"groups": 1, "total": 3, "unavailable": 0, "under_replicated": 0}
    whole = shown(first)
    assert (whole.returncode, "status     pass" in whole.stdout) == (0, True), whole

    number_of_third = next(row["data_id"] for row in document["nodes"] if row["tcp_addr"] == third.address)
    third.kill()
    wait_until(lambda: first.status()["status"] == "fail", "a shard without an owner")
    document = first.status()
    assert document["shards"]["unavailable"] == 1
    assert any(third.address in problem for problem in document["problems"])
    lost = {int(row[0]) for row in first.rows("SHOW SHARDS") if row[-1] == str(number_of_third)}
    named = next(one for one in document["problems"] if "no reachable owner" in one)
    assert {int(named.rpartition(": ")[2])} == lost
    damaged = shown(first)
    assert (damaged.returncode, "status     fail" in damaged.stdout) == (1, True), damaged

    second.kill()
    wait_until(lambda: first.status()["leader"] is None, "no leader")
    assert (
        sum("the meta nodes have no leader: 1 of 3 voters are reachable" in one for one in first.status()["problems"])
        == 1
    )
    second.start(wait=False)
    third.start()
    second.wait_ready()
    wait_until(lambda: first.status()["status"] == "pass", "a whole cluster again")
    first.kill()
    assert shown(first).returncode == 2


@pytest.mark.slow
def test_node_that_returns_while_the_status_waits_is_up(cluster, monkeypatch):
    monkeypatch.setattr("dsdbd.coordinator.cluster_status._STATUS_TIMEOUT_S", 10.0)
    first, slow, returning = cluster.grow(3)
    returning.kill()
    for node in (first, slow):
        node.wait_down(returning)
    with cluster.network.delay(first, slow, 4, "/cluster/state") as fault:
        status = cluster.background(first.status)
        cluster.advance(0.1)
        returning.start()
        assert not status.done()
        assert [row["state"] for row in status.result()["nodes"]] == ["up"] * 3
        assert not [one for one in status.result()["problems"] if "check the network" in one]
        assert fault.hits
