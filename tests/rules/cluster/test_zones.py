"""Zones and pauses: replica placement, paused nodes and the loss of a zone."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.helpers.databases import data_id, owned
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request, wait_until

pytestmark = pytest.mark.slow

WEEK_NS = 7 * 86_400 * 10**9
WAIT_S = 60.0


def apply_operation(through: Node, op: str, node: str, **more: str) -> Any:
    body = json.dumps({"op": op, "node": int(node), **more}).encode()
    answer = request("POST", through.url("/cluster/apply"), body, timeout_s=60)
    assert answer.status == 200, answer.body
    return answer.json


def row_of(through: Node, node: Node) -> dict[str, Any]:
    return next(row for row in through.status()["nodes"] if row["tcp_addr"] == node.address)


def test_replicas_span_zones_through_pause_and_zone_loss(cluster: InProcessCluster) -> None:
    nodes: list[Node] = []
    for zone in "abbcc":
        settings = {"cluster": [f'zone = "{zone}"', 'restore-grace = "1s"']}
        node = cluster.add(join=[one.meta_address for one in nodes[:1]], settings=settings)
        nodes.append(node.start(wait=not nodes))
    cluster.wait_servers(5)
    first = nodes[0]

    def zones() -> dict[str, str]:
        return {str(row["data_id"]): row["zone"] for row in first.status()["nodes"]}

    wait_until(lambda: sorted(zones().values()) == [*"abbcc"], "each node has reported its zone")
    places = zones()

    def apart() -> bool:
        return all(sorted(places[one] for one in owners) == [*"abc"] for owners in owned(first, "d").values())

    first.query("CREATE DATABASE d WITH REPLICATION 3 CONSISTENCY quorum")
    lines = [f"m,s=s{tag} v={week} {week * WEEK_NS}" for week in range(2) for tag in range(9)]
    assert first.write("\n".join(lines), db="d").status == 204
    before = owned(first, "d")
    assert apart(), before

    # Each zone has a replica of every shard, so no query has to read from another zone.
    def queried_nodes(node: Node) -> set[str]:
        lines = node.rows("EXPLAIN ANALYZE SELECT count(v) FROM m", db="d")
        requests = [str(line[0]).split(":")[0].split() for line in lines if "select request" in str(line[0])]
        return {words[1] for words in requests}

    for node in nodes:
        zone = places[data_id(node)]
        wait_until(
            lambda node=node, zone=zone: {places[one] for one in queried_nodes(node)} == {zone},
            "reads stay in a zone",
            pause_s=0.2,
        )

    # A paused node keeps its replicas while it is down, and no problem is reported.
    paused = next(node for node in nodes[3:] if not node.is_leader())
    number = data_id(paused)
    held = {shard for shard, owners in before.items() if number in owners}
    assert apply_operation(first, "pause", number, duration="1h")["done"] is True
    wait_until(lambda: first.status()["status"] == "pass", "the cluster is healthy", pause_s=0.2)
    paused.kill()
    wait_until(lambda: row_of(first, paused)["state"] == "down", "the node is down", pause_s=0.2)
    wait_until(lambda: (row_of(first, paused)["last_contact_s"] or 0) > 2, "the grace period is over", pause_s=0.2)
    document = first.status()
    assert (document["status"], document["problems"]) == ("pass", [])
    assert any(f"{paused.address} is paused for another " in notice for notice in document["notices"])
    assert owned(first, "d") == before
    assert first.write(f"m,s=s0 v=2 {2 * WEEK_NS}", db="d").status == 204
    fresh = {shard: owners for shard, owners in owned(first, "d").items() if shard not in before}
    assert all(number not in owners for owners in fresh.values())
    apply_operation(first, "resume", number)
    wait_until(
        lambda: all(number not in owners for owners in owned(first, "d").values()),
        "its replicas are moved",
        WAIT_S,
        pause_s=0.2,
    )
    assert held
    assert apart(), "the new owners are in the same zone"
    paused.start()

    # Kill all nodes of one zone.
    for node in nodes[1:3]:
        node.kill()
    left = [first, *nodes[3:]]
    lines += [f"m,s=s0 v=2 {2 * WEEK_NS}"]
    for turn, node in enumerate(left):
        lines.append(f"m,s=new{turn} v=1 {WEEK_NS + turn}")
        wait_until(lambda node=node: node.write(lines[-1], db="d").status == 204, "a write at the policy's level")
    for node in left:
        found = node.rows("SELECT count(v) FROM m", db="d", consistency="quorum")
        assert found[0][1] == len(lines)
