"""Each fault is reported by /health, /ready and the cluster status, and clears after recovery."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from tests.helpers.certificates import make_certificate
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.slow


DEADLINE_S = 60.0


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    """Start three nodes with databases that have replication factors 1 and 3."""
    found = shared_cluster.grow(3, settings={"hinted-handoff": ['retry-interval = "200ms"']})
    found[0].query("CREATE DATABASE one WITH REPLICATION 1")
    found[0].query("CREATE DATABASE three WITH REPLICATION 3")
    lines = "\n".join(f"m,host=h{number} v=1 1" for number in range(60))
    for database in ("one", "three"):
        assert found[0].write(lines, db=database, consistency="all").status == 204
    return found


@pytest.fixture(autouse=True)
def healed(nodes: list[Node]) -> Iterator[None]:
    """Wait for a healthy cluster before and after every test."""
    wait_whole(nodes)
    yield
    wait_whole(nodes)


def wait_whole(nodes: list[Node]) -> None:
    for node in nodes:
        wait_until(lambda node=node: checks(node) == {}, f"{node.address} finds nothing wrong", DEADLINE_S)
        wait_until(lambda node=node: node.status()["status"] == "pass", f"{node.address} sees a whole", DEADLINE_S)


def checks(node: Node) -> dict[str, list[str]]:
    """Return the messages of a node's failed /health checks, keyed by check name."""
    found: dict[str, list[str]] = {}
    for check in node.get("/health").json["checks"]:
        found.setdefault(check["name"], []).append(check["message"])
    return found


def ready(node: Node, purpose: str) -> int:
    return node.get("/ready", **{"for": purpose}).status


def about(node: Node, peer: Node, name: str) -> float:
    """Return a metric that ``node`` reports about ``peer``."""
    return node.metric(f"dsdb_peer_{name}", peer=peer.address)


def test_killed_node_is_reported(nodes: list[Node]) -> None:
    first, second, third = nodes
    third.kill()
    for node in (first, second):
        wait_until(lambda node=node: {"peers", "shards"} <= checks(node).keys(), "the node is missed", DEADLINE_S)
        found = checks(node)
        assert any(third.address in message for message in found["peers"])
        assert any("no reachable owner" in message for message in found["shards"])
        assert any("fewer reachable replicas" in message for message in found["shards"])
        wait_until(lambda node=node: ready(node, "write") == ready(node, "query") == 200, "it serves", DEADLINE_S)
    picture = first.status()
    assert picture["status"] == "fail"
    assert picture["shards"] | {"groups": 0} == {"groups": 0, "total": 4, "unavailable": 1, "under_replicated": 1}
    assert {one["tcp_addr"]: one["state"] for one in picture["nodes"]}[third.address] == "down"
    third.start()


def test_hung_node_is_reported(nodes: list[Node]) -> None:
    first, second, third = nodes
    assert third.process is not None
    with third.frozen():
        for node in (first, second):
            wait_until(lambda node=node: "peers" in checks(node), "the node is missed", DEADLINE_S)
            wait_until(lambda node=node: ready(node, "write") == 200, "a leader that runs", DEADLINE_S)
        # Replicated shards can be written and read without waiting for the hung node.
        assert second.write("m,host=later v=1 2", db="three", consistency="quorum").status == 204
        assert len(first.rows("SELECT v FROM m WHERE host = 'later'", db="three", consistency="quorum")) == 1
        wait_until(lambda: "handoff" in checks(second), "a write waits for it", DEADLINE_S)
        picture = first.status()
        assert picture["status"] == "fail"
        assert any(third.address in problem for problem in picture["problems"])
        assert (about(first, third, "up"), about(first, second, "up")) == (0, 1)
        assert about(first, third, "downs_total") >= 1 and about(first, third, "silence_seconds") > 1
        counters = first.rows("SHOW STATS FOR 'detector'")
        assert counters
    wait_until(lambda: about(first, third, "up") == 1, "it is back", DEADLINE_S)
    wait_until(lambda: about(first, third, "open_circuits") == 0, "it is asked anything", DEADLINE_S)
    # A node that was paused does not mark its peers down because of the pause.
    wait_until(lambda: checks(third) == {}, "it finds nothing wrong", DEADLINE_S)
    wait_until(
        lambda: len(third.rows("SELECT v FROM m WHERE host = 'later'", db="three")) == 1, "it has it", DEADLINE_S
    )


def test_node_without_reachable_peers_is_not_ready(nodes: list[Node]) -> None:
    first, second, third = nodes
    second.kill()
    third.kill()
    wait_until(lambda: {"leader", "partition", "peers"} <= checks(first).keys(), "no majority", DEADLINE_S)
    found = checks(first)
    assert found["partition"] == [
        "this node can reach only 0 of 2 other nodes: either the network is partitioned or the remaining nodes are down"
    ]
    assert len(found["peers"]) == 2
    health = first.get("/health")
    assert (health.status, health.json["status"]) == (503, "fail")
    assert ready(first, "write") == 503
    assert ready(first, "query") == 503, "shards of one owner are out of reach, and others may reach them"
    assert first.status()["status"] == "fail"
    for node in (second, third):
        node.start(wait=False)
    for node in (second, third):
        node.wait_ready()


def test_followers_remain_ready_during_leader_restart(nodes: list[Node]) -> None:
    """A load balancer always finds a ready node, and metadata changes do not wait for an election."""
    leader = next(node for node in nodes if node.metric("dsdb_raft_is_leader"))
    others = [node for node in nodes if node is not leader]
    stopping = leader.cluster.background(leader.stop)
    while not stopping.done():
        assert [ready(node, "write") for node in others] == [200, 200]
        leader.cluster.advance(0.005)
    assert stopping.result() == 0
    assert "leadership transferred" in leader.log
    assert [ready(node, "write") for node in others] == [200, 200]
    leader.start()


def test_queries_are_served_without_leader(nodes: list[Node]) -> None:
    """A node without a majority is ready for queries, but not for writes, if it has a replica of every shard."""
    first = nodes[0]
    first.query("DROP DATABASE one")
    for node in nodes[1:]:
        node.kill()
    wait_until(lambda: "leader" in checks(first) and "partition" in checks(first), "no majority", DEADLINE_S)
    assert (ready(first, "write"), ready(first, "query")) == (503, 200)
    assert len(first.rows("SELECT v FROM m", db="three")) >= 60
    for node in nodes[1:]:
        node.start(wait=False)
    for node in nodes[1:]:
        node.wait_ready()


def test_effects_of_paused_node_are_notices(nodes: list[Node]) -> None:
    first, _, third = nodes
    first.query("DROP DATABASE one")
    number = next(row["data_id"] for row in first.status()["nodes"] if row["tcp_addr"] == third.address)

    def order(op: str) -> None:
        answer = request("POST", first.url("/cluster/apply"), json.dumps({"op": op, "node": number}).encode())
        assert answer.status == 200, answer.body

    order("pause")
    assert third.stop() == 0
    assert first.write("m v=2 2", db="three").status == 204
    hints = f"hints are queued for data node {number}"
    wait_until(lambda: hints in str(first.get("/health").json["notices"]), "hints are a notice", DEADLINE_S)
    wait_whole(nodes[:2])
    assert hints in str(first.status()["notices"])
    assert first.metric("dsdb_health_problems") == 0

    # A pause that makes writes fail is a problem.
    first.rows("ALTER RETENTION POLICY autogen ON three CONSISTENCY all")
    wait_until(lambda: "writes fail" in str(checks(first).get("shards")), "the blocked writes are reported")
    assert "writes fail" in str(first.status()["problems"])
    first.rows("ALTER RETENTION POLICY autogen ON three CONSISTENCY one")

    order("resume")
    assert {"handoff", "peers", "shards"} <= checks(first).keys()
    third.start()


def test_inconsistent_tls_settings_are_reported(nodes: list[Node], tmp_path: Path) -> None:
    first, second, third = nodes
    make_certificate(pem := tmp_path / "node.pem")
    plain = third.settings
    assert third.stop() == 0
    third.settings = {
        "http": ["https-enabled = true", f'https-certificate = "{pem}"'],
        "cluster": ['encryption = "never"'],
    }
    third.start(wait=False)
    (message,) = wait_until(lambda: checks(first).get("tls"), "the difference is reported", DEADLINE_S)
    assert f"enabled on {third.address} but not on {', '.join(sorted([first.address, second.address]))}," in message
    wait_until(lambda: second.status()["problems"].count(message) == 1, "the status lists it once")
    assert third.stop() == 0
    third.settings = plain
    third.start()
