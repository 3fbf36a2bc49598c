"""Restarts and kills: IDs and acknowledged points survive, and a majority suffices."""

from __future__ import annotations

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow


def three_with_lists(cluster: InProcessCluster) -> list[Node]:
    daemons = [cluster.add() for _ in range(3)]
    for daemon in daemons:
        daemon.join = [other.meta_address for other in daemons]
        daemon.start(wait=False)
    for daemon in daemons:
        daemon.wait_ready()
    cluster.wait_servers(3)
    return daemons


def fill(daemon: Node, count: int = 20) -> None:
    daemon.rows("CREATE DATABASE d WITH REPLICATION 3")
    lines = "\n".join(f"cpu,n={number} value={number} {number + 1}" for number in range(count))
    assert daemon.write(lines, db="d", consistency="all").status == 204


def check(daemons: list[Node], count: int = 20) -> None:
    for daemon in daemons:
        wait_until(lambda daemon=daemon: ["d"] in daemon.rows("SHOW DATABASES"), "the node has the metadata")
        assert daemon.rows("SELECT count(value) FROM cpu", db="d") == [["1970-01-01T00:00:00Z", count]]
        assert "Traceback" not in daemon.log, daemon.log


def test_restart_all_with_join_still_set(cluster: InProcessCluster) -> None:
    daemons = three_with_lists(cluster)
    fill(daemons[0])
    before = daemons[0].servers()
    for daemon in daemons:
        assert daemon.stop() == 0
    for daemon in reversed(daemons):
        daemon.start(wait=False)
    for daemon in daemons:
        daemon.wait_ready()
    cluster.wait_servers(3)
    assert daemons[0].servers() == before
    assert all("-join is ignored" in daemon.log for daemon in daemons)
    check(daemons)


def test_restart_any_two_with_join_still_set(cluster: InProcessCluster) -> None:
    daemons = three_with_lists(cluster)
    fill(daemons[0])
    before = daemons[0].servers()
    for leader_survives in (True, False):
        leader = cluster.leader()
        survivor = leader if leader_survives else next(daemon for daemon in daemons if daemon is not leader)
        two = [daemon for daemon in daemons if daemon is not survivor]
        for daemon in two:
            daemon.kill()
        for daemon in two:
            daemon.start(wait=False)
        for daemon in two:
            daemon.wait_ready()
        cluster.wait_servers(3)
        assert survivor.servers() == before
        check(daemons)


def test_node_started_without_peers_serves_local_data(cluster: InProcessCluster) -> None:
    daemons = three_with_lists(cluster)
    fill(daemons[0])
    wait_until(lambda: ["d"] in daemons[2].rows("SHOW DATABASES"), "the metadata is everywhere")
    for daemon in daemons:
        assert daemon.stop() == 0
    alone = daemons[2]
    alone.start(wait=False)

    def ready() -> bool:
        try:
            return alone.get("/ready", **{"for": "query"}).status == 200
        except OSError:
            return False

    wait_until(ready, "it is ready for queries")
    check([alone])
    assert len(alone.servers()["meta_nodes"]) == 3
    assert alone.get("/ready").status == 503


def test_behaviour_without_quorum(cluster: InProcessCluster) -> None:
    daemons = three_with_lists(cluster)
    fill(daemons[0])
    survivor, *dead = daemons
    wait_until(lambda: ["d"] in survivor.rows("SHOW DATABASES"), "the node has the metadata")
    for daemon in dead:
        daemon.kill()
    wait_until(lambda: survivor.get("/health").status == 503, "the node sees that the leader is gone")

    def leaderless() -> bool:
        answer = survivor.get("/health")
        return all(daemon.address in answer.json["message"] for daemon in dead)

    wait_until(leaderless, "/health lists the nodes that are down")
    answer = survivor.get("/query", q="CREATE DATABASE x", timeout_s=30)
    if answer.status != 503:
        answer = survivor.get("/query", q="CREATE DATABASE y", timeout_s=30)
    assert answer.status == 503, answer.body
    assert answer.json["code"] == "no_leader", answer.body
    for daemon in dead:
        assert daemon.address in answer.json["error"], answer.body
    # This node owns the existing shards, so reads and writes continue at consistency level one.
    assert survivor.rows("SELECT count(value) FROM cpu", db="d") == [["1970-01-01T00:00:00Z", 20]]
    assert survivor.write("cpu,n=0 value=5 100", db="d", consistency="one").status == 204
    assert survivor.rows("SELECT count(value) FROM cpu", db="d") == [["1970-01-01T00:00:00Z", 21]]
    assert len(survivor.servers()["meta_nodes"]) == 3
    assert survivor.rows("SHOW RETENTION POLICIES ON d")
    assert survivor.get("/ready", **{"for": "query"}).status == 200
    assert survivor.get("/ready", **{"for": "write"}).status == 503
    assert survivor.get("/ping").status == 204
    refused = survivor.query(f"DROP META SERVER {survivor.servers()['meta_nodes'][1][0]}", timeout_s=30)
    assert "error" in refused or "error" in refused["results"][0]
    dead[0].start()
    wait_until(lambda: survivor.get("/health").status == 200, "it recovers when a node returns")
    survivor.rows("CREATE DATABASE back")
    assert survivor.get("/ready").status == 200
    assert "Traceback" not in survivor.log


def test_new_leader_is_elected_after_kill(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    leader = cluster.leader()
    rest = [daemon for daemon in cluster.daemons if daemon is not leader]
    leader.kill()
    wait_until(lambda: any(daemon.is_leader() for daemon in rest), "a new leader", 10)
    rest[0].rows("CREATE DATABASE d")
