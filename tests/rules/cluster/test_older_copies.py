"""After -accept-lost-data, the last replica of a shard is never discarded, and deleted points remain deleted."""

from __future__ import annotations

import json
import shlex
import shutil
import time
from typing import TYPE_CHECKING

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.cluster.membership.detection import failure_detector
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.storage import Store
from tests.helpers.databases import data_id
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_cli
from tests.live.daemons import META_ONLY, request, wait_until
from tests.rules.cluster.test_disks import checks, count, fill
from tests.storage.storage_model import make_points

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Sequence


DATA_ONLY = {"meta": ["enabled = false"], "hinted-handoff": ["enabled = false"]}
MONTH_NS = 30 * 86_400 * 10**9


def dsdb(daemon: Node, command: str) -> subprocess.CompletedProcess[str]:
    """Run a ``dsdb`` command line from a message against a node."""
    program, *words = shlex.split(command)
    assert program == "dsdb", command
    return run_cli(*words, "-host", daemon.host, "-port", daemon.http_port)


def warning(daemon: Node, name: str) -> str:
    return " | ".join(check["message"] for check in daemon.get("/health").json["checks"] if check["name"] == name)


def two_owners(cluster: InProcessCluster) -> tuple[Node, Node]:
    """Start a meta node and two data nodes without hinted handoff, which both own the shard of database d."""
    meta = cluster.add(settings=META_ONLY).start()
    first, second = (cluster.add(join=[meta.meta_address], settings=DATA_ONLY) for _ in range(2))
    first.start(wait=False)
    second.start()
    first.wait_ready()
    first.rows("CREATE DATABASE d WITH REPLICATION 2")
    return first, second


def fill_long_ago(daemon: Node) -> None:
    """Store ten points with a version whose tombstones could have expired by now."""
    version = time.time_ns() - MONTH_NS
    points = make_points([(f"h{number}", number + 1, {"i": number}) for number in range(10)])
    points = replace(points, fields={"v": points.fields["i"]}, versions=np.full(10, version, np.int64))
    body = encode_batch(Batch(version, (points,)))
    response = request(
        "POST", daemon.url("/cluster/restore/points", database="d", retention="autogen", consistency="all"), body
    )
    assert response.json == {"dropped": []}


def snapshot(daemon: Node, names: Sequence[str] = ("data", "wal")) -> None:
    """Kill a node, so that its newest rows are only in the WAL, and copy its directories."""
    daemon.kill()
    for name in names:
        shutil.copytree(daemon.root / name, daemon.root / "snapshot" / name)


def roll_back(daemon: Node) -> None:
    """Restore a stopped node's snapshot, and accept the loss at its next startup."""
    for copy in (daemon.root / "snapshot").iterdir():
        shutil.rmtree(daemon.root / copy.name)
        copy.rename(daemon.root / copy.name)
    accept_loss(daemon)


def accept_loss(daemon: Node) -> None:
    numbers = json.loads((daemon.root / "meta" / "disks.json").read_text())["numbers"]
    daemon.arguments = [f"-accept-lost-data={numbers['data']}"]


def rows_set_aside(daemon: Node, database: str) -> int:
    """Return the number of rows of a database in the node's quarantined directories, excluding its WAL."""
    rows = 0
    for number, directory in enumerate((daemon.root / "data" / ".set-aside").glob("*/data")):
        store = Store(data_dir=directory, wal_dir=daemon.root / f"empty-wal{number}")
        store.open(lambda _: None)
        try:
            for shard in store.shards():
                if (shard.key.database, shard.key.policy) == (database, "autogen"):
                    rows += sum(map(len, store.make_replica(shard.key, 0, 1).export("m")))
        finally:
            store.close()
    return rows


@pytest.mark.slow
def test_intact_owner_receives_recent_points_but_not_deleted_ones(cluster: InProcessCluster) -> None:
    older, intact = two_owners(cluster)
    fill_long_ago(older)
    intact.kill()
    wait_until(lambda: older.write("m,h=recent v=1i 100", db="d", consistency="one").status == 204, "one replica")
    snapshot(older)
    assert older.start().stop() == 0
    intact.start()
    # The response reports that the other owner missed the delete.
    intact.query("DELETE FROM m WHERE time < 4", db="d")
    assert intact.stop() == 0
    # The tombstones expire.
    (tombstones,) = (intact.root / "data" / "d").rglob("tombstones.json")
    tombstones.unlink()

    # The other owner is down at first, and the wait survives a restart.
    roll_back(older)
    older.start()
    wait_until(lambda: "handover" in checks(older), "the older copy waits")
    older.kill()
    older.start()
    intact.start()
    wait_until(lambda: "handover" not in checks(older), "the older copy is handed over")
    wait_until(lambda: "," in older.rows("SHOW SHARDS")[0][-1], "the shard has two owners again", 60)
    assert [count(node) for node in (older, intact)] == [10 - 3 + 1] * 2
    assert rows_set_aside(older, "d") == 11


@pytest.mark.slow
def test_older_copy_is_served_when_the_other_owner_is_lost(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    older, dead = two_owners(cluster)
    fill(older, 10)
    dead_id = data_id(dead)
    snapshot(older)
    assert older.start().stop() == 0
    dead.kill()
    roll_back(older)
    older.start()
    command = f"dsdb -execute 'DROP DATA SERVER {dead_id} FORCE'"
    wait_until(lambda: f"Start data node {dead_id}" in warning(older, "handover"), "the warning names the owner")
    assert "FORCE" not in warning(older, "handover")
    monkeypatch.setattr(failure_detector, "LONG_OUTAGE_S", 1.0)
    wait_until(lambda: command in warning(older, "handover"), "the warning has the command")
    assert isinstance(count(older), str), "an error, because the other owner may have more"
    assert dsdb(older, command).returncode == 0
    wait_until(lambda: count(older) == 10 and "handover" not in checks(older), "the older copy is served")
    assert "lost" in checks(older)


@pytest.mark.slow
def test_owner_with_empty_disk_receives_all_points_of_older_copy(cluster: InProcessCluster) -> None:
    older, empty = two_owners(cluster)
    fill_long_ago(older)
    snapshot(older)
    assert older.start().stop() == 0
    empty.kill()
    for name in ("data", "wal"):
        shutil.rmtree(empty.root / name)
    accept_loss(empty)
    roll_back(older)
    # The first node to accept its loss gives up the shard, which leaves the empty one as the only owner.
    older.start()
    empty.start()
    wait_until(lambda: count(empty) == count(older) == 10, "the points are back")


@pytest.mark.slow
def test_lost_warning_persists_until_acknowledged_or_shard_is_dropped(cluster: InProcessCluster) -> None:
    node = cluster.add().start()
    for name in ("d", "dropped"):
        node.rows(f"CREATE DATABASE {name}")
        fill(node, 1, database=name)
    assert node.stop() == 0
    shutil.rmtree(node.root / "data")
    accept_loss(node)
    node.start().kill()
    node.arguments = []
    node.start()
    wait_until(lambda: "shards 1, 2." in warning(node, "lost"), "the warning survives a restart")
    node.rows("DROP DATABASE dropped")
    assert "shard 1." in warning(node, "lost")
    refused = dsdb(node, "dsdb node acknowledge-loss 99")
    assert refused.returncode == 1 and "data node 99 not found" in refused.stderr
    assert dsdb(node, warning(node, "lost").rpartition(": ")[2]).returncode == 0
    assert node.status()["status"] == "pass"
    node.kill()
    assert "lost" not in checks(node.start())


@pytest.mark.slow
def test_lost_warning_clears_when_data_role_is_removed(cluster: InProcessCluster) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    fill(node, 1)
    other = cluster.add(join=[node.meta_address], settings=DATA_ONLY).start()
    own = data_id(node)
    assert node.stop() == 0
    shutil.rmtree(node.root / "data")
    accept_loss(node)
    node.start()
    wait_until(lambda: "points are lost" in warning(node, "lost"), "the loss is reported")
    node.rows(f"DROP DATA SERVER {own} FORCE")
    wait_until(lambda: "data role removed" in node.log, "it continues as a meta node")
    wait_until(lambda: "points are lost" in warning(other, "lost"), "the shard's new owner reports the loss")
    assert run_cli("node", "-host", other.address, "acknowledge-loss", str(data_id(other))).returncode == 0
    wait_until(lambda: not any("points are lost" in one for one in other.status()["problems"]), "the warning clears")


def test_shards_with_ids_reused_by_older_metadata_are_quarantined(cluster: InProcessCluster) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d; CREATE DATABASE other")
    snapshot(node, ["meta"])
    node.start()
    # Shards 1, 2 and 3.
    for time_ns in (1, 10**18, 2 * 10**18):
        assert node.write(f"m v=1i {time_ns}", db="d").status == 204
    assert node.stop() == 0
    roll_back(node)
    flag, node.arguments = node.arguments, []
    node.start(wait=False)

    def assigns_shard(database: str, shards: int) -> bool:
        try:
            node.write(f"m v=2i {5 * 10**17}", db=database)
            return len(node.query("SHOW SHARD GROUPS")["results"][0]["series"][0]["values"]) == shards
        except (OSError, KeyError):
            return False

    # Rejected writes assign IDs 1 and 2 again: to another time range, and to another database.
    wait_until(lambda: assigns_shard("d", 1), "shard 1")
    wait_until(lambda: assigns_shard("other", 2), "shard 2")
    assert node.stop() == 0
    node.arguments = flag
    node.start()
    done = dsdb(node, warning(node, "lost").partition("'sudo ")[2].partition("'")[0])
    assert done.returncode == 0, done.stdout + done.stderr
    assert (count(node), count(node, "other")) == (3, None)
