"""A node that lost its disk can be replaced, even if the replacement is killed during a shard transfer."""

from __future__ import annotations

import json
import random
import shutil
from typing import TYPE_CHECKING, Any

import pytest

from dsdbd.storage.segment.file_digest import FILE_CHUNK_BYTES
from tests.helpers.databases import create, data_id, owned
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, wait_until
from tests.rules.replication.test_add_node import SETTLE_S, Writer, done, fill, holdings, moves, write_everywhere

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

SLOWLY = {"transfer": ['max-throughput = "1m"', 'retry-interval = "100ms"', "max-shards = 1"]}
ROWS = 45_000


def fill_big(node: Daemon) -> int:
    """Write a few megabytes of incompressible points to each of three shards, and return the point count."""
    chance = random.Random(7)
    for first in range(0, ROWS, ROWS // 5):
        lines = "\n".join(
            f'cpu,host=h{number % 10} value={number}i,text="{chance.randbytes(120).hex()}" {number}'
            for number in range(first, first + ROWS // 5)
        )
        write_everywhere(node, lines)
    return ROWS


def count(node: Daemon) -> int:
    rows = node.rows("SELECT count(value) FROM cpu", db="d")
    return int(rows[0][1]) if rows else 0


def stat(node: Daemon, name: str) -> int:
    series = next(one for one in node.query("SHOW STATS")["results"][0]["series"] if one["name"] == "transfer")
    return int(dict(zip(series["columns"], series["values"][0], strict=True))[name])


def listed_moves(node: Daemon) -> list[list[Any]]:
    return [row for row in node.rows("SHOW REPAIRS") if row[4] == "move"]


def parts(node: Daemon) -> list[Path]:
    return list(node.root.glob("data/*/*/*/transfer.tmp/*.part"))


def test_node_replacement_survives_crash_during_transfer(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 2")
    total = fill_big(nodes[0])
    nodes[0].query("DELETE FROM cpu WHERE host = 'h3'", db="d")
    total -= total // 10
    dead = next(node for node in nodes if not node.is_leader())
    staying = [node for node in nodes if node is not dead]
    old = data_id(dead)
    dead.kill()
    for name in ("meta", "data", "wal", "hh"):
        shutil.rmtree(dead.root / name)

    fresh = cluster.add(join=[staying[0].meta_address], settings=SLOWLY).start()
    new = data_id(fresh)
    wait_until(lambda: holdings(staying[0])[old]["state"] == "down", "the lost node is known to be down", SETTLE_S)
    plan = json.loads(done(staying[0], "replace", old, new, "-dry-run", "-format", "json"))
    assert {(move["to"], move["replaces"]) for move in plan["moves"]} == {(int(new), int(old))}
    assert done(staying[0], "replace", old, new, "-detach")
    wait_until(
        lambda: any(path.stat().st_size >= FILE_CHUNK_BYTES for path in parts(fresh)), "a part of a file", SETTLE_S
    )
    total_bytes = next(move["total_bytes"] for move in moves(staying[0]) if move["state"] == "copying")
    fresh.kill()
    (left,) = [path.stat().st_size for path in parts(fresh)]
    assert FILE_CHUNK_BYTES <= left < total_bytes
    assert {move["state"] for move in moves(staying[0])} == {"waiting"}, (
        "moves are listed although the receiver is down"
    )
    silent = {f"data node {new} is unreachable"}
    wait_until(lambda: {move["error"] for move in moves(staying[0])} == silent, "the moves report the reason", SETTLE_S)
    fresh.settings = {"transfer": ['retry-interval = "100ms"']}
    with Writer([*staying, fresh], weeks=3, consistency="one", pause_s=by_profile(quick=0.05, full=0.01)) as writer:
        fresh.start()
        wait_until(lambda: moves(staying[0]) == [], "everything is copied", SETTLE_S)
    # The receiver can learn of a completed move after the other nodes do.
    wait_until(lambda: {row[7] for row in listed_moves(fresh)} == {"done"}, "the receiver lists its moves as done")
    # The copy resumed: the bytes that were received before the crash were not sent again.
    copied = sum(row[9] for row in listed_moves(fresh))
    assert 0 < stat(fresh, "bytes") <= copied - left + 1_000
    assert "checksum mismatch in" not in fresh.log
    assert parts(fresh) == []
    cluster.wait_servers(3)
    assert all(len(owners) == 2 and old not in owners for owners in owned(staying[0], "d").values())
    total += len(writer.acknowledged)
    assert writer.failed == []
    for node in (*staying, fresh):
        wait_until(lambda node=node: count(node) == total, f"{total} points", SETTLE_S)
    assert all(not list(node.root.glob("data/*/*/*/transfer.tmp")) for node in cluster.running())
    # The new replicas are complete, so all points are available after one more node is killed.
    staying[1].kill()
    wait_until(lambda: count(staying[0]) == total, "two nodes hold every point", SETTLE_S)


def test_wiped_node_rejoins_at_old_address_and_receives_replicas(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 3")
    total = len(fill(nodes[0], weeks=1, per_week=3_000))
    dead = next(node for node in nodes if not node.is_leader())
    staying = [node for node in nodes if node is not dead]
    old = data_id(dead)
    meta = next(str(row[0]) for row in staying[0].servers()["meta_nodes"] if row[2] == dead.address)
    dead.kill()
    for name in ("meta", "data", "wal", "hh"):
        shutil.rmtree(dead.root / name)
    assert staying[0].query(f"DROP META SERVER {meta}; DROP DATA SERVER {old}")["results"][-1] == {"statement_id": 1}
    dead.join = [staying[0].meta_address]
    dead.start()
    new = data_id(dead)
    assert new != old
    done(staying[0], "add", new)
    assert all(new in owners for owners in owned(staying[0], "d").values())
    for node in staying:
        node.kill()
    # With its peers killed, the node must read its local replicas.
    wait_until(lambda: count(dead) == total, "the wiped node holds every point again", SETTLE_S)
