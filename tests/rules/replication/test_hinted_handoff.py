"""Hinted handoff: an owner that was down gets the writes it missed."""

from __future__ import annotations

import pytest

from tests.helpers.databases import create, data_id
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, wait_until
from tests.rules.replication.test_add_node import values

QUICK = {"hinted-handoff": ['retry-interval = "100ms"', 'retry-max-interval = "500ms"']}


def stat(node: Daemon, name: str) -> int:
    series = next(one for one in node.query("SHOW STATS")["results"][0]["series"] if one["name"] == "handoff")
    return dict(zip(series["columns"], series["values"][0], strict=True))[name]


@pytest.mark.slow
def test_hints_are_delivered_after_owner_recovers(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3, settings=QUICK)
    create(nodes, "d", "REPLICATION 3")
    assert nodes[0].write("cpu value=0 0", db="d", consistency="all").status == 204
    away = next(node for node in nodes if not node.is_leader())
    others = [node for node in nodes if node is not away]
    owner = data_id(away)
    away.kill()
    for number in range(1, 40):
        assert others[number % 2].write(f"cpu value={number} {number}", db="d", consistency="quorum").status == 204
    for node in others:
        wait_until(lambda node=node: stat(node, "kept") >= 19, "the hints are stored")
        health = node.get("/health").json
        assert health["status"] == "warn"
        told = f"hints are queued for data node {owner}"
        assert any(told in check["message"] for check in health["checks"])
        wait_until(lambda node=node: stat(node, "oldestSeconds") > 0, "the hints grow older", 60, pause_s=0.2)
    # The queues are on disk, so they survive a kill of the node that holds them.
    others[0].kill()
    others[0].start(wait=False)
    others[0].wait_ready()
    away.start(wait=False)
    away.wait_ready()
    for node in others:
        wait_until(lambda node=node: stat(node, "bytes") == 0, "every hint is delivered", pause_s=0.2)
        assert stat(node, "oldestSeconds") == 0
    # Kill the peers so that the node must read its local replica.
    for node in others:
        node.kill()
    assert values(away) == set(range(40))


@pytest.mark.slow
def test_consistency_any_needs_no_owner_and_hint_survives_crash(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3, settings=QUICK)
    create(nodes, "d", "REPLICATION 1")
    lines = "\n".join(f"cpu,host=h{number} value={number} {number}" for number in range(30))
    assert nodes[0].write(lines, db="d").status == 204
    away = next(node for node in nodes if not node.is_leader())
    first = next(node for node in nodes if node is not away)
    away.kill()
    first.wait_down(away)
    answers = {
        number: (
            first.write(f"cpu,host=h{number} value={100 + number} {number}", db="d", consistency="one").status,
            first.write(f"cpu,host=h{number} value={200 + number} {number}", db="d", consistency="any").status,
        )
        for number in range(30)
    }
    assert set(answers.values()) == {(204, 204), (503, 204)}
    first.kill()
    first.start(wait=False)
    first.wait_ready()
    away.start(wait=False)
    away.wait_ready()
    wait_until(lambda: stat(first, "bytes") == 0, "every hint is delivered", pause_s=0.2)
    assert values(first) == set(range(200, 230)), "writes that were rejected at consistency one were not stored"


@pytest.mark.slow
def test_lost_hints_are_repaired_and_warning_clears(cluster: InProcessCluster) -> None:
    small = {"hinted-handoff": [*QUICK["hinted-handoff"], "max-size = 4096"]}
    nodes = cluster.grow(3, settings=small)
    create(nodes, "d", "REPLICATION 3")
    assert nodes[0].write("cpu value=0 0", db="d", consistency="all").status == 204
    away = next(node for node in nodes if not node.is_leader())
    first = next(node for node in nodes if node is not away)
    away.kill()
    for number in range(1, 30):
        assert first.write(f"cpu value={number} {number}", db="d", consistency="quorum").status == 204
    wait_until(lambda: stat(first, "lostShards") == 1, "the shard is marked as incomplete")
    away.start()
    wait_until(lambda: stat(first, "lostShards") == 0, "the shard is repaired", 60, pause_s=0.2)
    wait_until(lambda: stat(first, "bytes") == 0, "every hint is delivered", 60, pause_s=0.2)
    for node in nodes:
        if node is not away:
            node.kill()
    assert values(away) == set(range(30))
    first.start(wait=False)
    first.wait_ready()
    assert stat(first, "lostShards") == 0


def test_lost_hints_are_reported_until_their_owner_is_removed(cluster: InProcessCluster) -> None:
    small = {"hinted-handoff": [*QUICK["hinted-handoff"], "max-size = 4096"]}
    nodes = cluster.grow(3, settings=small)
    create(nodes, "d", "REPLICATION 3")
    assert nodes[0].write("cpu value=0 0", db="d", consistency="all").status == 204
    away = next(node for node in nodes if not node.is_leader())
    first = next(node for node in nodes if node is not away)
    owner = data_id(away)
    away.kill()
    for number in range(1, 30):
        assert first.write(f"cpu value={number} {number}", db="d", consistency="quorum").status == 204
    wait_until(lambda: stat(first, "lostShards") == 1, "the shard is marked as incomplete")
    lacking = f"data node {owner} is missing writes for shards "
    assert any(check["message"].startswith(lacking) for check in first.get("/health").json["checks"])
    assert (first.root / "hh" / owner).is_dir()
    first.kill()
    first.start(wait=False)
    first.wait_ready()
    assert any(check["message"].startswith(lacking) for check in first.get("/health").json["checks"]), "still known"
    first.query(f"DROP DATA SERVER {owner}")
    wait_until(lambda: not (first.root / "hh" / owner).exists(), "the queue of a removed node is deleted")
    assert first.get("/health").json["status"] != "fail"
