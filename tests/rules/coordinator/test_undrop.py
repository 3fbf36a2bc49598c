"""UNDROP restores data on every replica despite intervening changes, and dropped data is eventually deleted."""

from __future__ import annotations

import os
import random
from typing import TYPE_CHECKING

import pytest

from tests.helpers.databases import data_id
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_cli
from tests.live.daemons import wait_until
from tests.live.digests import are_equal

if TYPE_CHECKING:
    from pathlib import Path


DAY_NS = 24 * 3600 * 10**9


def stored_bytes(node: Node, name: object) -> int:
    return sum(file.stat().st_size for file in (node.root / "data" / str(name)).rglob("*.parquet"))


def must(node: Node, statement: str) -> list[list[object]]:
    return node.rows(statement, db="d", epoch="ns")


def has_files(node: Node, name: str) -> bool:
    return (node.root / "data" / name).exists()


@pytest.mark.slow
def test_undrop_restores_database_on_every_replica(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    first = cluster.leader()
    restarted, away = (node for node in nodes if node is not first)
    must(first, "CREATE DATABASE d WITH REPLICATION 3 SHARD DURATION 1d NAME autogen")
    must(first, "CREATE RETENTION POLICY year ON d DURATION 365d REPLICATION 2")
    must(first, "CREATE USER reader WITH PASSWORD 'secret'")
    must(first, "GRANT READ ON d TO reader")
    must(first, "CREATE CONTINUOUS QUERY q ON d BEGIN SELECT mean(v) INTO means FROM m GROUP BY time(1h) END")
    settings = {text: must(first, text) for text in ("SHOW RETENTION POLICIES", "SHOW GRANTS FOR reader")}
    queries = must(first, "SHOW CONTINUOUS QUERIES")
    for day in range(4):
        lines = f"m,t=a v={day} {day * DAY_NS}\nm,t=deleted v={day} {day * DAY_NS}"
        assert first.write(lines, db="d", consistency="all").status == 204
    away.kill()
    must(restarted, "DELETE FROM m WHERE t = 'deleted'")
    # For the down node, these points exist only as hints.
    for day in range(4):
        assert restarted.write(f"m,t=b v={day} {day * DAY_NS}", db="d", consistency="quorum").status == 204

    must(restarted, "DROP DATABASE d")
    wait_until(lambda: must(first, "SHOW DATABASES") == [], "dropped everywhere")
    restarted.stop()
    restarted.start()
    # Recreate the database, as an agent that keeps writing would.
    must(first, "CREATE DATABASE d WITH REPLICATION 3 SHARD DURATION 1d NAME autogen")
    assert first.write(f"m,t=c v=9 {3 * DAY_NS}", db="d", consistency="quorum").status == 204
    ((_, kind, name, _, _, size_bytes),) = must(first, "SHOW DROPPED")
    assert (kind, name) == ("database", "d")
    assert isinstance(size_bytes, int)
    assert size_bytes > 0
    away.start()
    must(restarted, "UNDROP DATABASE d")

    wait_until(lambda: are_equal(nodes, "d"), "every replica holds the same", 60)
    for node in nodes:
        wait_until(lambda node=node: must(node, "SHOW DATABASES") == [["d"]], "one database")
        assert sorted(row[1:] for row in must(node, "SELECT t, v FROM m")) == [
            *(["a", day] for day in range(4)),
            *(["b", day] for day in range(4)),
            ["c", 9],
        ]
        assert {text: must(node, text) for text in settings} == settings
        assert must(node, "SHOW CONTINUOUS QUERIES") == queries

    must(away, "DROP DATABASE d NOW")
    ((leftover, _, name, *_),) = must(away, "SHOW DROPPED")
    assert str(name).startswith("d_since_"), "what the agent made, whose points were copied"
    must(away, f"DROP DROPPED {leftover}")
    for node in nodes:
        wait_until(lambda node=node: not has_files(node, "d"), f"no files of d at {node.root}")


@pytest.mark.slow
def test_dropped_data_is_transferred_before_node_removal(cluster: InProcessCluster) -> None:
    first, leaving = cluster.grow(2)
    must(first, "CREATE DATABASE d WITH REPLICATION 1")
    points = [[1, str(number), number] for number in range(20)]
    assert first.write("\n".join(f"m,t={number} v={number} 1" for _, _, number in points), db="d").status == 204
    must(first, "DROP DATABASE d")
    number = data_id(leaving)
    assert (
        "dropped data that is still retained: see " in first.query(f"DROP DATA SERVER {number}")["results"][0]["error"]
    )
    assert run_cli("node", "remove", number, "-host", first.address).returncode == 0
    assert must(first, "UNDROP DATABASE d") == [], "nothing is lost"
    assert sorted(must(first, "SELECT t, v FROM m"), key=lambda row: int(str(row[1]))) == points


def test_undrop_preserves_points_written_after_drop(cluster: InProcessCluster) -> None:
    node = cluster.add().start()
    must(node, "CREATE DATABASE d")
    assert node.write("m v=1 1\nsame v=1 1", db="d").status == 204
    must(node, "DROP DATABASE d")
    must(node, "CREATE DATABASE d")
    assert node.write('m v="text" 2\nsame v=2 2\nfresh v=2 2', db="d").status == 204
    told = node.query("UNDROP DATABASE d")["results"][0]["error"]
    assert 'lacks 1 string value of field "v" in measurement "m"' in told
    assert [must(node, f"SELECT v FROM {name}") for name in ("m", "same", "fresh")] == [
        [[1, 1]],
        [[1, 1], [2, 2]],
        [[2, 2]],
    ]
    ((_,), (beside,)) = must(node, "SHOW DATABASES")
    assert str(beside) in str(told), "where the one of another type is"
    assert must(node, f"SELECT v FROM {beside}..m") == [[2, "text"]]
    # Drop the current shard while writes continue.
    ((shard, *_),) = (row for row in must(node, "SHOW SHARDS") if row[1] == "d")
    must(node, f"DROP SHARD {shard}")
    assert node.write("same v=3 3", db="d").status == 204
    assert must(node, "SELECT v FROM same") == [[3, 3]]
    must(node, "DROP MEASUREMENT fresh")
    assert node.write('fresh v="text" 4', db="d").status == 204
    must(node, f"UNDROP SHARD {shard}")
    assert must(node, "SELECT v FROM same") == [[1, 1], [2, 2], [3, 3]]
    assert must(node, "SELECT v FROM fresh") == [[4, "text"]], "what was deleted meanwhile stays so"


@pytest.mark.slow
def test_dropped_objects_survive_restarts_and_are_deleted_in_time(cluster: InProcessCluster) -> None:
    node = cluster.add(settings={"data": ['keep-dropped = "1h"']}).start()
    must(node, "CREATE DATABASE d")
    assert node.write("m v=1 1", db="d").status == 204
    must(node, "DROP RETENTION POLICY autogen ON d")
    node.kill()
    node.start()
    must(node, "UNDROP RETENTION POLICY autogen ON d AS old")
    assert must(node, "SELECT v FROM d.old.m") == [[1, 1]]
    must(node, "DROP DATABASE d")
    node.settings = {"data": ['keep-dropped = "1s"']}
    node.stop()
    node.start()
    assert [row[2] for row in must(node, "SHOW DROPPED")] == ["d"], "it is kept as long as was said when it was dropped"
    must(node, "UNDROP DATABASE d AS e")
    assert must(node, "SELECT v FROM e.old.m") == [[1, 1]]
    must(node, "DROP DATABASE e")
    wait_until(lambda: must(node, "SHOW DROPPED") == [], "its time is over")
    wait_until(lambda: not has_files(node, "d"), "no files")


@pytest.mark.slow
def test_oldest_dropped_data_is_deleted_first_on_low_disk_space(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = cluster.add(settings={"data": ['cache-snapshot-write-cold-duration = "1s"', 'reserve = "16m"']})
    room_bytes, statvfs = 1 << 30, os.statvfs

    def small_disk(path: Path) -> os.statvfs_result:
        """Describe a disk that has ``room_bytes`` for points, plus the reserve for deletes."""
        free_bytes = (16 << 20) + room_bytes - stored_bytes(node, "")
        return os.statvfs_result((1, 1, 1 << 31, free_bytes, free_bytes, *statvfs(path)[5:]))

    monkeypatch.setattr(os, "statvfs", small_disk)
    node.start()
    numbers = random.Random(7)
    for name in ("oldest", "newer", "newest"):
        must(node, f"CREATE DATABASE {name}")
        lines = "\n".join(f"m v={numbers.random()} {number}" for number in range(20_000))
        assert node.write(lines, db=name).status == 204
        must(node, f"DROP DATABASE {name}")
    wait_until(
        lambda: all(stored_bytes(node, row[2]) > 100_000 for row in must(node, "SHOW DROPPED")), "all in files", 60
    )
    room_bytes = sum(stored_bytes(node, name) for name in ("oldest", "newer", "newest")) - 50_000
    wait_until(lambda: not has_files(node, "oldest"), "space is made")
    assert "dropped data deleted early: the disk is nearly full" in node.log
    must(node, "UNDROP DATABASE newer")
    assert must(node, "SELECT count(v) FROM newer..m") == [[0, 20_000]]
    assert [row[2] for row in must(node, "SHOW DROPPED")] == ["newest"], "no more than was needed"


def test_rejected_drop_and_undrop_explain_what_to_do(cluster: InProcessCluster) -> None:
    node = cluster.add().start()

    def error(statement: str) -> str:
        return node.query(statement)["results"][0]["error"]

    node.rows("CREATE DATABASE d; CREATE DATABASE taken")
    assert node.write("m v=1 1", db="d").status == 204
    assert 'is an alias for the retention policy "autogen"' in error('DROP RETENTION POLICY "default" ON d')
    node.rows("DROP RETENTION POLICY autogen ON d; DROP DATABASE d")
    assert "specify an unused name with AS" in error("UNDROP DATABASE d AS taken")
    node.rows("UNDROP DATABASE d AS other")
    assert "restore or create a database with that name first" in error("UNDROP RETENTION POLICY autogen ON d")
    node.rows("CREATE DATABASE d; UNDROP RETENTION POLICY autogen ON d")
    assert must(node, "SELECT v FROM m") == [[1, 1]]
