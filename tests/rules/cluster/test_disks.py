"""A node distinguishes its own directories from empty, foreign and outdated ones, and reports lost points."""

from __future__ import annotations

import json
import re
import shutil
from typing import Any

import pytest

from dsdbd.cluster.disks.identity import RECORD_FILE
from tests.helpers.databases import data_id
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow

COUNT = "SELECT count(v) FROM m"


def fill(daemon: Node, count: int, *, begin: int = 0, database: str = "d") -> None:
    body = "\n".join(f"m,h=h{n} v={n}i {n + 1}" for n in range(begin, begin + count))
    answer = daemon.write(body, db=database, consistency="all")
    assert answer.status == 204, answer.body


def count(daemon: Node, database: str = "d") -> Any:
    """Return the number of points, None for an empty result, or the error message."""
    document = daemon.query(COUNT, db=database)
    result = document if "error" in document else document["results"][0]
    if "error" in result:
        return result["error"]
    return result["series"][0]["values"][0][1] if "series" in result else None


def checks(daemon: Node) -> dict[str, dict[str, str]]:
    return {check["name"]: check for check in daemon.get("/health").json["checks"]}


def started_without_disk(daemon: Node) -> str:
    """Start a node with a missing directory, and return the message of its failing health check."""
    daemon.start(wait=False)

    def named() -> str | None:
        try:
            check = checks(daemon).get("storage", {"status": "", "message": ""})
        except OSError:
            return None
        return check["message"] if check["status"] == "fail" and daemon.status()["leader"] else None

    return str(wait_until(named, f"the missing disk is in /health:\n{daemon.log[-2000:]}", 60))


def flag_of(sentence: str) -> str:
    found = re.search(r"-accept-lost-data=\d+", sentence)
    assert found is not None, sentence
    return found[0]


@pytest.mark.parametrize("name", ["data", "wal"])
def test_unmounted_disk_is_reported_and_used_once_mounted(cluster: InProcessCluster, name: str) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    fill(node, 10)
    disk, elsewhere = node.root / name, node.root / "elsewhere"
    disk.rename(elsewhere)
    disk.mkdir()
    assert node.wait_exit() == 1, "a node ends whose disk is gone"
    assert f"{disk} disappeared while this node was running" in node.log
    assert list(disk.iterdir()) == []
    said = started_without_disk(node)
    assert str(disk) in said and "mount its disk" in said
    assert str(disk) in count(node), "an error, and no empty answer"
    assert f"{node.address} reports: this node cannot" in count(node)
    assert node.status()["shards"]["unavailable"] == 1
    assert node.write("m v=1i 99", db="d").status == 503
    assert node.get("/ready").status == 503
    assert list(disk.iterdir()) == [], "nothing is written to a directory that is not this node's"
    # Replace the whole directory in one step, as a mount does.
    disk.rmdir()
    elsewhere.rename(disk)
    node.wait_ready()
    assert count(node) == 10
    assert "storage" not in checks(node)


def test_lost_disk_is_rebuilt_and_unreplicated_shards_are_reported(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    lost = nodes[2]
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 3")
    fill(nodes[0], 20)
    # Each of these nine databases has one replica, so the lost node owns some of them.
    for number in range(9):
        nodes[0].rows(f"CREATE DATABASE alone{number} WITH REPLICATION 1")
        fill(nodes[0], 1, database=f"alone{number}")
    own = data_id(lost)
    only = [row[0] for row in nodes[0].rows("SHOW SHARDS") if row[-1] == own]
    assert lost.stop() == 0
    for name in ("data", "wal"):
        shutil.rmtree(lost.root / name)
    said = started_without_disk(lost)
    wait_until(lambda: count(lost) == 20, "other nodes' copies answer through this one")
    assert lost.stop() == 0
    lost.arguments = [flag_of(said)]
    lost.start()
    wait_until(lambda: (lost.root / "data" / "d").exists(), "a copy comes back")
    assert count(lost) == 20
    wait_until(lambda: not lost.status()["moves"]["copies"] and not _short(nodes[0]), "every copy is whole", 60)
    if only:
        assert str(only[0]) in checks(lost)["lost"]["message"]
        assert "points are lost" in lost.log
    for other in nodes[:2]:
        other.kill()
    assert wait_until(lambda: count(lost) == 20, "from its own files, alone")
    # The flag applies only to that one loss.
    for other in nodes[:2]:
        other.start(wait=False)
    assert lost.stop() == 0
    shutil.rmtree(lost.root / "data")
    assert flag_of(started_without_disk(lost)) != lost.arguments[0]


def _short(daemon: Node) -> bool:
    return bool(daemon.status()["shards"]["under_replicated"])


def test_temporarily_missing_disk_loses_no_points(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    victim = next(node for node in nodes if not node.is_leader())
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 3")
    fill(nodes[0], 20)
    victim.kill()
    disk, elsewhere = victim.root / "data", victim.root / "elsewhere"
    disk.rename(elsewhere)
    disk.mkdir()
    started_without_disk(victim)
    for number, through in enumerate(nodes, 20):
        answer = through.write(f"m,h=h{number} v=1i {number + 1}", db="d", consistency="quorum")
        assert answer.status == 204, answer.body
        wait_until(lambda expected=number + 1: count(victim) == expected, "every point is read through it, too")
    victim.kill()
    disk.rmdir()
    elsewhere.rename(disk)
    victim.start()
    wait_until(lambda: count(victim) == 23, "what it missed is there")
    wait_until(lambda: not victim.get("/health").json["checks"], "all is well again", 60)
    for other in nodes:
        if other is not victim:
            other.kill()
    wait_until(lambda: count(victim) == 23, "from its own files, alone")


def test_older_directory_copy_is_used_only_after_accepting_loss(cluster: InProcessCluster) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    fill(node, 10)
    assert node.stop() == 0
    shutil.copytree(node.root / "data", node.root / "older")
    node.start()
    fill(node, 10, begin=10)
    assert node.stop() == 0
    (node.root / "data").rename(node.root / "newest")
    (node.root / "older").rename(node.root / "data")
    said = started_without_disk(node)
    assert "older copy" in said
    assert node.stop() == 0
    node.arguments = [flag_of(said)]
    node.start()
    assert count(node) == 10
    assert "lost" in checks(node)


def test_node_restored_from_snapshot_serves_no_stale_results(cluster: InProcessCluster) -> None:
    """After a virtual machine snapshot is restored, the node's directories are consistent with each other."""
    nodes = cluster.grow(3)
    victim = next(node for node in nodes if not node.is_leader())
    other = next(node for node in nodes if node is not victim)
    other.rows("CREATE DATABASE d WITH REPLICATION 3")
    alone = [f"alone{number}" for number in range(6)]
    for name in alone:
        other.rows(f"CREATE DATABASE {name} WITH REPLICATION 1")
    for name in ("d", *alone):
        fill(other, 10, database=name)
    others = [node for node in nodes if node is not victim]
    assert victim.stop() == 0
    shutil.copytree(victim.root, victim.root / "older", ignore=shutil.ignore_patterns("older", "log"))
    wait_until(lambda: all("peers" in checks(node) for node in others), "the others miss it")
    victim.start()
    # The peers can only detect the rollback if they have seen this startup.
    wait_until(lambda: not any("peers" in checks(node) for node in others), "the others have heard it")
    for name in ("d", *alone):
        fill(other, 10, begin=10, database=name)
    victim.kill()
    for name in ("meta", "data", "wal", "hh"):
        shutil.rmtree(victim.root / name)
        (victim.root / "older" / name).rename(victim.root / name)
    said = started_without_disk(victim)
    assert "older copies" in said
    for node in (victim, other):
        found = {name: count(node, name) for name in ("d", *alone)}
        assert found.pop("d") == 20
        assert all(one == 20 or "older copies" in str(one) for one in found.values()), found
    assert victim.stop() == 0
    victim.arguments = [flag_of(said)]
    victim.start()
    kept = [count(other, name) for name in alone]
    assert all(10 <= one <= 20 for one in kept)
    assert "lost" in checks(victim) or kept == [20] * len(alone)
    wait_until(lambda: not other.status()["moves"]["copies"] and not _short(other), "every copy is whole", 60)
    assert count(victim) == 20


def test_restored_snapshot_is_detected_after_all_nodes_crash(cluster: InProcessCluster) -> None:
    victim, *others = cluster.grow(3)

    def record(node: Node) -> Any:
        return json.loads((node.root / "meta" / RECORD_FILE).read_bytes())

    def are_told() -> bool:
        own = record(victim)
        known = (record(node)["others"].get(own["uuid"], {}).get("number") for node in others)
        return all(number == own["numbers"]["data"] for number in known)

    assert victim.stop() == 0
    shutil.copytree(victim.root, victim.root / "older", ignore=shutil.ignore_patterns("older", "log"))
    victim.start()
    wait_until(are_told, "the peers have saved the number of this start")
    for node in cluster.daemons:
        node.kill()
    for name in ("meta", "data", "wal", "hh"):
        shutil.rmtree(victim.root / name)
        (victim.root / "older" / name).rename(victim.root / name)
    restored = record(victim)["numbers"]
    victim.start(wait=False)
    wait_until(lambda: record(victim)["numbers"] != restored, "it starts without its peers")
    for node in others:
        node.start(wait=False)
    wait_until(lambda: "this node's directories are older copies" in victim.log, "it stops")
    victim.kill()
    others[0].wait_ready()
    assert "older copies" in started_without_disk(victim)


@pytest.mark.parametrize("name", ["data", "wal", "hh"])
def test_points_of_another_node_are_neither_adopted_nor_removed(cluster: InProcessCluster, name: str) -> None:
    first = cluster.add().start()
    other = cluster.add().start()
    other.rows("CREATE DATABASE d")
    if name == "hh":
        assert other.stop() == 0
        (other.root / "hh" / "9").mkdir()
        (other.root / "hh" / "9" / "00000001.wal").write_bytes(bytes(100))
    else:
        fill(other, 5)
        other.stop() if name == "data" else other.kill()
    for one in {"meta", "data", "wal", "hh"} - {name}:
        shutil.rmtree(other.root / one)
    before = {path: path.read_bytes() for path in (other.root / name).rglob("*") if path.is_file()}
    other.join = [first.meta_address]
    other.start(wait=False)
    assert other.wait_exit() == 12, other.log
    said = other.log.strip().splitlines()[-1]
    assert str(other.root / name) in said and "move the data, wal and hh directories elsewhere" in said
    assert before == {path: path.read_bytes() for path in (other.root / name).rglob("*") if path.is_file()}
    assert len(first.servers()["data_nodes"]) == 1


def start_without(node: Node, names: list[str]) -> None:
    """Start a member while the disk with the given directories is not mounted."""
    assert node.stop() == 0
    for name in names:
        (node.root / name).rename(node.root / f"{name}-disk")
    node.join = []
    assert len(node.start().servers()["data_nodes"]) == 1


def mount(node: Node, names: list[str]) -> None:
    for name in names:
        (node.root / name).rename(node.root / f"{name}-hidden")
        (node.root / f"{name}-disk").rename(node.root / name)


@pytest.mark.parametrize("names", [["meta"], ["meta", "data"]], ids="+".join)
@pytest.mark.parametrize("ending", ["stop", "kill", "mount"])
def test_member_returns_after_a_start_without_its_metadata(
    cluster: InProcessCluster, names: list[str], ending: str
) -> None:
    first, _, node = cluster.grow(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 3")
    before = 10 if "data" in names else 0
    if before:
        fill(first, before)
    start_without(node, names)
    node.rows("CREATE DATABASE _internal")
    fill(node, 3, begin=100, database="_internal")
    node.stop()
    fill(node.start(), 3, begin=200, database="_internal")
    if ending != "mount":
        getattr(node, ending)()
    mount(node, names)
    if ending == "mount":
        assert node.wait_exit() == 1
    assert node.start().servers() == first.servers()
    wait_until(lambda: first.status()["status"] == "pass", "the cluster is healthy", 60)
    fill(first, 5, begin=before)
    node.kill()
    assert count(node.start()) == before + 5
    assert not (node.root / "data/_internal").exists()


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_points_of_a_start_without_the_metadata_are_kept(cluster: InProcessCluster, ending: str) -> None:
    node = cluster.grow(3)[2]
    start_without(node, ["meta"])
    node.rows("CREATE DATABASE d")
    fill(node, 3)
    getattr(node, ending)()
    mount(node, ["meta"])
    before = {
        path: path.read_bytes() for name in ("data", "wal") for path in (node.root / name).rglob("*") if path.is_file()
    }
    assert "dsdb import" in started_without_disk(node)
    assert before == {path: path.read_bytes() for path in before}
