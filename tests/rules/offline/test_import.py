"""`dsdb import` of a node's directories, compared with what the node itself returned."""

from __future__ import annotations

import json
import re
import shutil
import time
from typing import TYPE_CHECKING

import pytest

from dsdbd import limits
from tests.helpers.databases import data_id, owned
from tests.inprocess.programs import run_cli
from tests.live.daemons import META_ONLY, Cluster, wait_until
from tests.live.offline.imports import points, run_import, take_shards, write

if TYPE_CHECKING:
    from tests.live.daemons import Daemon

pytestmark = pytest.mark.slow

DAY_NS = 86_400 * 10**9


@pytest.fixture(scope="module")
def running(shared_cluster: Cluster) -> Daemon:
    return shared_cluster.add().start()


@pytest.fixture
def target(running: Daemon) -> Daemon:
    """A node of another cluster, without databases."""
    for (name,) in running.rows("SHOW DATABASES"):
        running.rows(f'DROP DATABASE "{name}" NOW')
    return running


def test_metadata_supplies_names_durations_and_drops(cluster: Cluster, target: Daemon) -> None:
    node = cluster.add().start()
    now_ns = time.time_ns()
    node.rows('CREATE DATABASE d WITH DURATION 30d NAME "a month"; CREATE DATABASE gone; CREATE DATABASE old')
    write(node, f"m v=1 {now_ns}")
    write(node, "m v=2 1", "gone")
    write(node, "m v=3 1", "old")
    node.rows("ALTER MEASUREMENT m RENAME TO renamed", db="d")
    node.rows("DROP DATABASE gone; DROP DATABASE old; UNDROP DATABASE old AS new")
    node.stop()

    assert "it was dropped" not in run_import(None, node.root, "-database", "d")
    assert "it was dropped" in run_import(target, node.root)
    assert target.rows("SHOW DATABASES") == [["d"], ["new"]]
    assert [(row[0], row[1], row[4]) for row in target.rows("SHOW RETENTION POLICIES ON d")] == [
        ("a month", "720h0m0s", True)
    ]
    assert points(target, "d", "a month") == {("renamed", now_ns, "v"): 1}
    assert points(target, "new") == {("m", 1, "v"): 3}

    target.rows("DROP DATABASE d NOW")
    output = run_import(target, node.root, "-meta-dir", "none")
    assert "d.a month with duration INF. The original duration is unknown" in output
    assert target.rows("SELECT v FROM renamed", db="d", epoch="ns") == [[now_ns, 1]]
    assert points(target, "gone") == {("m", 1, "v"): 2}


def test_field_types_expiry_and_selection(cluster: Cluster, target: Daemon) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    write(node, "m v=0.5 1")
    write(node, f"m v=2i {30 * DAY_NS}\nm v=3i {30 * DAY_NS + 1}")
    node.stop()

    # The cluster has seen the two types of the field in the opposite order, and has a newer value.
    target.rows("CREATE DATABASE d")
    write(target, f"m v=9i {30 * DAY_NS}")
    run_import(target, node.root)
    assert [row[1] for row in target.rows("SELECT v FROM m", db="d")] == [0.5, 9, 3]

    target.rows("CREATE DATABASE strings; CREATE DATABASE brief WITH DURATION 1d NAME autogen")
    write(target, 'm v="text" 1', "strings")
    output = run_import(target, node.root, "-database", "d", "-newdb", "strings", code=1)
    assert "is string in the cluster and" in output and "Nothing was imported" in output
    assert points(target, "strings") == {("m", 1, "v"): "text"}
    output = run_import(target, node.root, "-database", "d", "-newdb", "brief", code=1)
    assert "not stored: points beyond retention policy" in output

    run_import(target, node.root, "-database", "d", "-newdb", "late", "-since", "1970-01-20", "-pps", "1000")
    write(target, f"m v=7i {30 * DAY_NS}", "late")
    assert [row[1] for row in target.rows("SELECT v FROM m", db="late")] == [7, 3]
    assert "in the directory: d.autogen" in run_import(target, node.root, "-database", "typo", code=1)


@pytest.mark.parametrize("current_ns", [1, 2, 30 * DAY_NS])
@pytest.mark.parametrize(
    ("recreation", "dropped", "current", "expected"),
    [
        ("DROP DATABASE d; CREATE DATABASE d", "1.5", "7i", 7),
        (
            "DROP RETENTION POLICY autogen ON d; CREATE DATABASE d WITH NAME autogen",
            '"text"',
            "true",
            True,
        ),
    ],
    ids=["database", "policy"],
)
def test_dropped_values_of_another_type_do_not_hide_current_ones(
    cluster, target, recreation, dropped, current, expected, current_ns
):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    write(node, f"m v={dropped} 1")
    node.rows(recreation)
    write(node, f"m v={current} {current_ns}")
    node.stop()

    output = run_import(target, node.root, "-meta-dir", "none", code=1)
    assert points(target) == {("m", current_ns, "v"): expected}
    (skipped,) = re.findall(r'\(([^()]+)\) was not imported: field "v" of "m"', output)
    run_import(target, skipped, "-meta-dir", "none", "-database", "d", "-newdb", "old")
    assert points(target, "old") == {("m", 1, "v"): json.loads(dropped)}

    target.rows("DROP DATABASE d NOW")
    run_import(target, node.root, "-meta-dir", "none", "-force")
    assert target.rows("SELECT count(v) FROM m", db="d")[0][1] == (1 if current_ns == 1 else 2)


def test_a_dropped_shard_of_another_type_does_not_hide_its_replacement(cluster, target):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    write(node, "m v=1.5 1")
    node.rows(f"DROP SHARD {node.rows('SHOW SHARDS')[0][0]}")
    write(node, "m v=2i 1")
    node.stop()

    assert '"m" is float there, but integer in' in run_import(target, node.root, "-meta-dir", "none", code=1)
    assert points(target) == {("m", 1, "v"): 2}


def test_the_type_written_last_is_imported_after_undrop(cluster, target):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    write(node, f"m v=1i 1\nm v=2i {30 * DAY_NS}")
    node.rows("DROP DATABASE d; CREATE DATABASE d")
    write(node, "m v=0.5 1")
    node.rows("DROP DATABASE d")
    node.rows(f"UNDROP {min(row[0] for row in node.rows('SHOW DROPPED'))}")
    write(node, f"m v=3i {60 * DAY_NS}")
    expected = points(node)
    node.stop()

    assert run_import(target, node.root, "-meta-dir", "none", code=1).count("was not imported") == 1
    assert points(target) == expected


def test_the_original_cluster_tells_databases_with_one_name_on_disk_apart(cluster, tmp_path):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    write(node, "m v=0.5 1")
    node.rows("DROP DATABASE d; CREATE DATABASE d; UNDROP DATABASE d AS old")
    write(node, "m v=2i 1")
    take_shards(node, tmp_path / "data")

    run_import(node, tmp_path / "data", "-meta-dir", "none", "-wal-dir", "none")
    assert (points(node, "old"), points(node)) == ({("m", 1, "v"): 0.5}, {("m", 1, "v"): 2})


def test_a_type_that_changed_without_a_drop_is_imported_without_metadata(cluster, target):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    write(node, f'm v=0.5 1\nn v=0.5 1\nn v="text" {30 * DAY_NS}')
    node.rows("DROP MEASUREMENT m", db="d")
    write(node, f"m v=2i {30 * DAY_NS}")
    node.stop()

    run_import(target, node.root, "-meta-dir", "none")
    assert target.rows("SELECT v FROM m", db="d", epoch="ns") == [[30 * DAY_NS, 2]]
    assert target.rows("SELECT count(v) FROM n", db="d")[0][1] == 2


def test_older_copy_does_not_undo_later_changes(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d; CREATE DATABASE e")
    write(node, "m v=1 1\nm v=2 2\nm v=3 3")
    write(node, "m v=1 1", "e")
    node.stop()
    aside = node.root / "data/.set-aside/20260101T000000Z/data"
    for database in ("d", "e"):
        shutil.copytree(node.root / "data" / database, aside / database)
    # The node loses the shard of d, so the third point is missing although there is no tombstone.
    shutil.rmtree(node.root / "data/d")
    node.start()
    write(node, "m v=10 1")
    node.rows("DELETE FROM m WHERE time = 2; DROP DATABASE e", db="d")
    assert "in use by a running daemon" in run_import(node, node.root / "data", code=1)

    with monkeypatch.context() as patch:
        patch.setattr(limits, "LATE_BATCH_NS", 0)
        output = run_import(node, aside.parents[1], code=1)
    assert "is missing 1 of the shard's 3 rows" in output
    assert "this cluster has dropped it" in output
    assert points(node) == {("m", 1, "v"): 10}
    assert node.rows("SHOW DATABASES") == [["d"]]

    output = run_import(node, aside.parents[1], "-force")
    assert "2 rows added, 1 already in the cluster with the same or newer values, 1 not added" in output
    assert points(node) == {("m", 1, "v"): 10, ("m", 3, "v"): 3}
    assert points(node, "e") == {("m", 1, "v"): 1}


def test_dropped_retention_policy_is_not_recreated(cluster: Cluster) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d; CREATE RETENTION POLICY dropped ON d DURATION INF REPLICATION 1")
    write(node, "m v=1 1")
    assert node.write("m v=2 2", db="d", rp="dropped").status == 204
    node.stop()
    copy = node.root / "copy"
    for name in ("meta", "data", "wal"):
        shutil.copytree(node.root / name, copy / name)
    node.start()
    node.rows("DROP RETENTION POLICY dropped ON d")
    assert "this cluster has dropped it" in run_import(node, copy, code=1)
    assert [row[0] for row in node.rows("SHOW RETENTION POLICIES ON d")] == ["autogen"]


def test_sole_replica_is_imported_after_forced_node_drop(cluster: Cluster) -> None:
    meta = cluster.add(settings=META_ONLY).start()
    lost = cluster.add(join=[meta.meta_address], settings={"meta": ["enabled = false"]}).start()
    lost.rows("CREATE DATABASE d")
    write(lost, "m v=1 1")
    lost_id = data_id(lost)
    other = cluster.add(join=[meta.meta_address], settings={"meta": ["enabled = false"]}).start()
    lost.kill()
    shutil.rmtree(lost.root / "meta")
    assert "sudo dsdb import DIRECTORY" in other.query(f"DROP DATA SERVER {lost_id}")["results"][0]["error"]
    other.rows(f"DROP DATA SERVER {lost_id} FORCE")
    run_import(other, lost.root)
    assert points(other) == {("m", 1, "v"): 1}


def test_shards_that_only_other_nodes_have_are_named(cluster: Cluster, target: Daemon) -> None:
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    write(first, "\n".join(f"m,host=h{number} v=1 1" for number in range(20)))
    (elsewhere,) = (shard for shard, owners in owned(first, "d").items() if owners == {data_id(second)})
    for node in (second, first):
        node.stop()

    assert f"only other nodes have shard {elsewhere}." in run_import(target, first.root, code=1)
    assert "only other nodes have" in run_import(target, second.root)
    assert len(points(target)) == 20
    assert "only other nodes have" not in run_import(target, first.root, second.root, "-database", "d", "-newdb", "e")


def test_tombstone_on_one_replica_applies_to_all_replicas(cluster: Cluster, target: Daemon) -> None:
    first, second, third = cluster.grow(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 3 NAME autogen")
    write(first, "m v=1 1\nm v=2 2\nm v=3 3", consistency="all")
    third.kill()
    wait_until(lambda: "error" not in first.query("DELETE FROM m WHERE time = 2", db="d")["results"][0], "a delete")
    write(first, "m v=30 3", consistency="quorum")
    first.kill()
    second.kill()

    run_import(target, third.root, first.root)
    assert points(target) == {("m", 1, "v"): 1, ("m", 3, "v"): 30}
    assert "import all replicas with one command" in run_import(target, third.root)


def test_shell_runs_the_import(cluster: Cluster, target: Daemon) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    write(node, "m v=1 1")
    node.kill()
    shutil.rmtree(node.root / "meta")
    node.start(wait=False)
    assert node.wait_exit() == 12
    assert f"sudo dsdb import {node.root}/data" in node.log

    done = run_cli("import", node.root / "data", "-host", target.address)

    assert done.returncode == 0, done.stderr
    assert points(target) == {("m", 1, "v"): 1}
