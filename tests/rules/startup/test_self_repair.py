"""A single node starts by itself after a power failure has damaged its files, and never with less than it had."""

import itertools
import shutil

import pytest

from tests.helpers.torn_files import DAMAGES, NODE_FILES
from tests.rules.cluster.test_startup_errors import refused

LOGIN = {"u": "admin", "p": "a test password"}
JOURNAL = "meta/raft/raft.journal"


def start(cluster):
    environ = {"DSDB_HTTP_AUTH_ENABLED": "true", "DSDB_ADMIN_PASSWORD": LOGIN["p"], "DSDB_DB": "d"}
    node = cluster.add(environ=environ).start()
    assert node.write("m v=1 1", db="d", **LOGIN).status == 204
    return node


def take_snapshot(cluster, node):
    node.call(lambda services: services.node.metadata.raft._core.forceLogCompaction())
    node.rows("CREATE DATABASE before_snapshot", **LOGIN)
    cluster.advance(2)


def databases(node):
    return [name for (name,) in node.rows("SHOW DATABASES", **LOGIN)]


@pytest.mark.parametrize("damage", [pytest.param(one, marks=[pytest.mark.slow] * (one != "cut")) for one in DAMAGES])
def test_any_damaged_file_is_survived(cluster, damage):
    node = start(cluster)
    take_snapshot(cluster, node)
    for number, name in enumerate(NODE_FILES):
        node.rows(f"CREATE DATABASE d{number}", **LOGIN)
        expected = databases(node)
        node.kill()
        path = node.root / name
        path.write_bytes(DAMAGES[damage](path.read_bytes()))
        node.start()
        assert databases(node) == expected, name
        assert node.get("/query", q="SHOW DATABASES").status == 401, name
        assert node.rows("SELECT v FROM m", db="d", epoch="ns", **LOGIN) == [[1, 1]], name
        assert len(set((node.root / "meta/cluster.secret").read_bytes())) > 4, name
        if name in ("meta/node.json", JOURNAL):
            events = node.call(lambda services: [one.message for one in services.node.events.since()])
            assert any(f"{name} was repaired" in message for message in events)


def test_files_that_are_damaged_or_missing_together_are_restored(cluster):
    node = start(cluster)
    node.kill()
    (node.root / JOURNAL).unlink()
    (node.root / "meta/node.json").unlink()
    for name in ("meta/disks.json", "data/node-disk.json", "wal/node-disk.json", "meta/cluster.secret"):
        (node.root / name).write_bytes(b"")
    assert node.start().rows("SELECT v FROM m", db="d", epoch="ns", **LOGIN) == [[1, 1]]


def test_a_journal_that_ends_early_at_a_record_is_completed(cluster):
    node = start(cluster)
    earlier = (node.root / JOURNAL).read_bytes()
    node.rows("CREATE DATABASE later", **LOGIN)
    node.kill()
    (node.root / JOURNAL).write_bytes(earlier)
    assert databases(node.start()) == ["d", "later"]
    assert (node.root / f"{JOURNAL}.damaged").read_bytes() == earlier


@pytest.mark.parametrize("damages", list(itertools.product(DAMAGES, repeat=2)), ids=", ".join)
def test_the_node_stops_rather_than_forget_if_both_journals_are_damaged(cluster, damages):
    node = start(cluster)
    node.kill()
    for path, damage in zip((node.root / JOURNAL, node.root / f"{JOURNAL}.copy"), damages, strict=True):
        path.write_bytes(DAMAGES[damage](path.read_bytes()) + b"?" * (damage != "empty"))  # never between records
    refused(node, 11, "raft.journal")


def test_an_unsynced_end_of_the_journal_needs_no_copy(cluster):
    node = start(cluster)
    node.kill()
    (node.root / JOURNAL).write_bytes((node.root / JOURNAL).read_bytes() + bytes(30))
    (node.root / f"{JOURNAL}.copy").write_bytes(b"")
    assert databases(node.start()) == ["d"]


def test_a_copy_that_was_being_extended_still_repairs_the_journal(cluster):
    node = start(cluster)
    copy = node.root / f"{JOURNAL}.copy"
    before, headers = copy.read_bytes(), []
    node.on_sync = lambda _: headers.append(copy.read_bytes()[:20]) if copy.stat().st_size > len(before) else None
    node.rows("CREATE DATABASE later", **LOGIN)
    node.kill()
    node.on_sync = lambda _: None
    after = copy.read_bytes()
    shutil.copytree(node.root, saved := node.root.with_name("saved"))
    for records, expected in ((after, ["d", "later"]), (after[: len(before) + 5], ["d"])):
        shutil.copytree(saved, node.root, dirs_exist_ok=True)
        copy.write_bytes(headers[0] + records[20:])
        (node.root / JOURNAL).write_bytes(b"")
        assert databases(node.start()) == expected
        node.kill()


def test_the_first_start_can_be_interrupted(cluster):
    node = cluster.add()
    identity = node.root / "meta/node.json"
    node.on_sync = lambda _: identity.exists() and node.kill()
    node.start(wait=False).wait_exit()
    node.on_sync = lambda _: None
    identity.write_bytes(b"")
    node.start().rows("CREATE DATABASE d")


def test_a_missing_marker_is_not_mistaken_for_a_damaged_one(cluster):
    node = start(cluster)
    node.stop()
    shutil.rmtree(node.root / "data")
    node.start(wait=False)
    cluster.advance(3)
    assert "mount its disk" in node.log
    assert not (node.root / "data/node-disk.json").exists()


@pytest.mark.parametrize("name", [JOURNAL, "meta/node.json"])
def test_a_member_of_a_cluster_does_not_repair_itself(cluster, name):
    first, *_ = cluster.grow(3)
    first.rows("CREATE DATABASE d")
    cluster.advance(3)
    first.stop()
    assert not (first.root / f"{JOURNAL}.copy").exists()
    (first.root / name).write_bytes(b"")
    refused(first, 11, name.rpartition("/")[2])
