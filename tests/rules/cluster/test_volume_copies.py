"""Copies of a node's directories at another address: their rejection, accepting them, and `dsdbd detach`."""

from __future__ import annotations

import json
import re
import select
import shutil
import socket

import pytest

from tests.inprocess.programs import run_cli, run_dsdbd
from tests.live.backup.programs import must_run, run
from tests.live.daemons import DATA_ONLY, free_port, wait_until
from tests.rules.cluster.test_renaming import wait_known
from tests.rules.replication.test_read_failures import serves_queries

pytestmark = pytest.mark.slow


def snapshot(cluster, node):
    """Copy the directories of a running or stopped node to a new daemon with other ports."""
    copy = cluster.add(settings=node.settings)
    with node.frozen():
        for name in ("meta", "data", "wal", "hh"):
            shutil.copytree(node.root / name, copy.root / name)
    return copy


def record(node):
    return json.loads((node.root / "meta/disks.json").read_text())


def write_past(witness, *copies):
    """Write until ``witness`` knows that the originals have continued."""

    def knows():
        witness.write("m v=2 2", db="d")
        known = record(witness)["generations"]
        return all(known.get(one["uuid"], []) > [one["published"], one["step"]] for one in map(record, copies))

    wait_until(knows, "the copies are outdated", pause_s=0.2)


def rejection(copy):
    copy.log_path.unlink(missing_ok=True)
    assert copy.start(wait=False).wait_exit() == 12, copy.log
    assert "dsdbd detach" in copy.log
    assert '"ready"' not in copy.log
    return copy.log


def detach(node, *flags):
    done = run_dsdbd("detach", "-config", node.write_config(), *flags)
    return done.returncode, done.stdout + done.stderr


def test_generations_reach_peers_without_requests(cluster):
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d")

    def announcements():
        return [line for line in first.get("/metrics").body.splitlines() if b"/cluster/moved" in line]

    write_past(first, snapshot(cluster, second))
    before = announcements()
    for _ in range(2):
        write_past(first, snapshot(cluster, second))
    assert announcements() == before


def test_outdated_copies_are_rejected_and_current_directories_move(cluster):
    first, second, third = cluster.grow(3)
    data = cluster.add(join=[first.meta_address], settings=DATA_ONLY).start()
    first.rows("CREATE DATABASE d")
    assert first.write("m v=1 1", db="d", consistency="all").status == 204
    for node in (third, data):
        running = snapshot(cluster, node)
        write_past(first, running)
        node.kill()
        assert "outdated copy" in rejection(running)
        stopped = snapshot(cluster, node)
        node.start()
        write_past(first, stopped)
        idle = snapshot(cluster, node)
        node.stop()
        assert "outdated copy" in rejection(stopped)
        assert "outdated copy" in rejection(idle)
        node.start()
    wait_known(cluster)

    # Without a peer, a rejected copy stays rejected, and another copy waits.
    waiting, spare = snapshot(cluster, third), snapshot(cluster, third)
    write_past(first, waiting, spare)
    for node in (first, second, third, data):
        node.kill()
    assert "outdated copy" in rejection(idle)
    waiting.start(wait=False)
    wait_until(lambda: "must confirm" in waiting.log, "the copy waits")
    assert waiting.write("m v=9 9", db="d", consistency="any").status == 503
    first.start(wait=False)
    assert waiting.wait_exit() == 12
    second.start()
    data.start()

    # The directories of the crashed node move, and the directories that they leave behind are outdated.
    moved = snapshot(cluster, third).start()
    wait_known(cluster)
    write_past(first, third)
    moved.kill()
    assert "outdated copy" in rejection(third)

    spare.arguments = re.findall(r"-accept-lost-data=\d+", rejection(spare))[:1]
    spare.start()
    wait_known(cluster)
    wait_until(lambda: not record(spare)["old_metadata"], "the accepted copy votes")
    assert spare.rows("SELECT v FROM m", db="d", epoch="ns") == [[1, 1], [2, 2]]


def test_copy_cannot_form_a_majority_with_a_voter_that_was_down(cluster):
    first, lagging, third = cluster.grow(3)
    first.rows("CREATE DATABASE d")
    wait_until(lambda: record(third)["step"], "the node reports its steps")
    lagging.stop()
    copy = snapshot(cluster, third)
    wait_until(lambda: "error" not in str(first.query("CREATE DATABASE later")), "the database is created")
    write_past(first, copy)
    first.kill()
    third.kill()
    lagging.start(wait=False)
    copy.start(wait=False)
    wait_until(lambda: "-accept-lost-data" in copy.log, "the copy waits although a voter responds")
    assert copy.write("m v=9 9", db="d", consistency="any").status == 503
    first.start()
    assert copy.wait_exit() == 12
    assert "outdated copy" in rejection(copy)
    third.start()
    wait_known(cluster)
    assert ["later"] in lagging.rows("SHOW DATABASES")


@pytest.mark.parametrize("is_leader", [False, True], ids=["data node", "leader"])
def test_copy_is_rejected_when_a_witness_returns(cluster, is_leader):
    voter = cluster.add().start()
    lagging, other, node = (cluster.add(join=[voter.meta_address], settings=DATA_ONLY).start() for _ in range(3))
    voter.rows("CREATE DATABASE d")
    wait_until(lambda: record(node)["step"], "the node reports its steps")
    lagging.stop()
    copy = snapshot(cluster, node)
    witness = voter if is_leader else other
    write_past(witness, copy)
    for one in (voter, other, node):
        one.kill()
    # A block-level snapshot has the original's device and inode numbers, so the lagging member admits it.
    status = (copy.root / "meta").stat()
    (copy.root / "meta/disks.json").write_text(json.dumps(record(copy) | {"location": [status.st_dev, status.st_ino]}))
    lagging.start(wait=False)
    copy.start(wait=False)
    wait_until(lambda: serves_queries(copy), "the copy is admitted", 60)
    witness.start(wait=False)
    assert copy.wait_exit() == 12
    witness.kill()
    assert "outdated copy" in rejection(copy)


def test_diverged_metadata_is_reported_and_the_points_can_be_imported(cluster):
    current, lagging, restored = cluster.grow(3)

    def fill(node, name):
        wait_until(lambda: "error" not in str(node.query(f"CREATE DATABASE {name}")), "the database is created", 60)
        wait_until(lambda: node.write("m v=1 1", db=name, consistency="quorum").status == 204, "the write", 60)

    fill(current, "common")
    lagging.stop()
    copy = snapshot(cluster, restored)
    fill(current, "forgotten")
    with current.frozen():
        restored.kill()
        for name in ("meta", "data", "wal", "hh"):
            shutil.rmtree(restored.root / name)
            (copy.root / name).rename(restored.root / name)
        lagging.start(wait=False)
        restored.start()
        lagging.wait_ready()
        fill(lagging, "later")

    def is_reported():
        lagging.query("CREATE DATABASE next; DROP DATABASE next")
        return all(b"has diverged" in node.get("/health").body for node in (current, lagging))

    wait_until(is_reported, "both nodes report the divergence", 60, pause_s=0.5)
    for node in (current, lagging):
        assert "has diverged" in str(node.query("SELECT v FROM m", db="common"))
        assert node.get("/query", q="SELECT v FROM m", db="common", consistency="quorum").status == 503
    for node in cluster.running():
        node.stop()
    fresh = cluster.add().start()
    for node in (current, lagging):
        for path in (node.root, *node.root.glob("data/.set-aside")):
            run_cli("import", "-host", fresh.address, path).check_returncode()
    for name in ("common", "forgotten", "later"):
        assert fresh.rows("SELECT v FROM m", db=name, epoch="ns") == [[1, 1]]


@pytest.mark.parametrize("is_copied", [False, True], ids=["in place", "copied"])
def test_majority_moves_while_a_voter_is_lost(cluster, is_copied):
    nodes = cluster.grow(3)
    wait_until(lambda: all(record(node)["step"] for node in nodes), "the nodes report their steps")
    for node in nodes:
        node.stop()
    moved = [snapshot(cluster, node) if is_copied else node for node in nodes[:2]]
    for node in moved:
        node.http_port, node.meta_port = free_port(), free_port()
    for node in moved:
        node.join = [moved[0].meta_address]
        node.start(wait=False)
    for node in moved if is_copied else ():
        node.arguments = wait_until(lambda node=node: re.findall(r"-accept-lost-data=\d+", node.log)[:1], "the advice")
    for node in moved if is_copied else ():
        node.stop()
        node.start(wait=False)
    for node in moved:
        node.wait_ready()


def test_node_moves_while_another_member_has_lost_its_directories(cluster):
    voter = cluster.add().start()
    moved, emptied = (cluster.add(join=[voter.meta_address], settings=DATA_ONLY).start() for _ in range(2))
    wait_until(lambda: emptied.address in str(moved.rows("SHOW SERVERS")), "the node knows all members")
    for node in (moved, emptied):
        node.stop()
    for name in ("meta", "data", "wal", "hh"):
        shutil.rmtree(emptied.root / name)
    emptied.join = [f"{emptied.host}:{free_port()}"]
    emptied.start(wait=False)
    wait_until(lambda: "has empty directories" in str(voter.status()), "the empty node responds")
    moved.http_port, moved.meta_port = free_port(), free_port()
    moved.start()
    wait_until(lambda: moved.address in str(moved.rows("SHOW SERVERS")), "the address is registered")


def test_all_directories_move_through_a_node_without_a_vote(cluster):
    nodes = [*cluster.grow(3)]
    nodes.append(cluster.add(join=[nodes[0].meta_address], settings=DATA_ONLY).start())
    nodes[0].rows("CREATE DATABASE d")
    wait_until(lambda: all(record(node)["step"] for node in nodes), "the nodes report their steps")
    for node in nodes:
        node.stop()
    moved = [snapshot(cluster, node) for node in nodes]
    for node in moved:
        node.join = [moved[3].address]
        node.start(wait=False)
    for node in moved:
        node.wait_ready()
    wait_known(cluster)
    write_past(moved[0], nodes[2])
    moved[2].stop()
    nodes[2].join = [moved[0].meta_address]
    assert "outdated copy" in rejection(nodes[2])


def test_copies_of_all_nodes_stay_rejected_when_the_originals_stop(cluster):
    nodes = cluster.grow(2)
    copies = [snapshot(cluster, node) for node in nodes]
    for copy in copies:
        copy.join = [one.meta_address for one in copies]
        assert "is running" in rejection(copy)
    for node in nodes:
        node.kill()
    for copy in copies:
        assert "outdated copy" in rejection(copy)
    # Only one of the moved nodes knows the other's address.
    for node in nodes:
        node.http_port, node.meta_port, node.join = free_port(), free_port(), []
    nodes[0].join = [nodes[1].meta_address]
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()
    wait_known(cluster)


@pytest.mark.parametrize("source", [0, 1], ids=["voter", "data only"])
def test_detached_copy_is_independent(cluster, tmp_path, source):
    first = cluster.add().start()
    nodes = [first, cluster.add(join=[first.meta_address], settings=DATA_ONLY).start()]
    original, other = nodes[source], nodes[1 - source]
    for name, replicas in (("d", 2), ("split", 1)):
        first.rows(f"CREATE DATABASE {name} WITH REPLICATION {replicas} NAME p")
        lines = "\n".join(f"m,k={key} v=1 1" for key in range(20))
        assert first.write(lines, db=name, consistency="all").status == 204
    must_run("backup", "-host", first.address, tmp_path / "backups")
    original.rows(f"CREATE SUBSCRIPTION s ON d.p DESTINATIONS ALL 'http://{other.address}'")
    assert "only a stopped copy" in detach(first, "-yes")[1]
    first.stop()
    assert "may be the original" in detach(first, "-yes")[1]
    first.start()
    other.stop()
    assert original.write("m,k=hinted v=1 1", db="d", consistency="any").status == 204
    original.stop()

    copy = snapshot(cluster, original)
    copy.settings, copy.join = {}, [other.address]
    secret, identity = copy.root / "meta/cluster.secret", copy.root / "meta/node.json"
    secret.touch(0o600)
    secret.write_text("the original cluster's secret")
    before = identity.read_bytes()
    assert (detach(copy)[0], identity.read_bytes()) == (1, before)
    assert detach(copy, "-yes")[0] == 0
    identity.write_bytes(before)  # the state after a crash before the last step
    assert "interrupted" in rejection(copy)
    code, output = detach(copy, "-yes")
    assert (code, re.findall(r"shard \d+ of (\S+),", output)) == (0, ["split.p"]), output
    assert "already been detached" in detach(copy, "-yes")[1]
    assert "original" not in secret.read_text()

    with socket.create_server((other.host, other.http_port)) as production:
        copy.start()
        assert copy.write("m,k=staging v=1 1", db="d", consistency="all").status == 204
        assert copy.rows("SELECT count(v) FROM m", db="d")[0][1] == 22
        assert 0 < copy.rows("SELECT count(v) FROM m", db="split")[0][1] < 20
        assert "points are lost" in copy.get("/health").body.decode()
        assert copy.rows("SHOW SUBSCRIPTIONS") == []
        assert (
            "use another directory" in run("backup", "-host", copy.address, "-keep", "1", tmp_path / "backups").output
        )
        run_cli("import", "-host", copy.address, "-database", "split", other.root).check_returncode()
        assert copy.rows("SELECT count(v) FROM m", db="split")[0][1] == 20
        cluster.add(join=[copy.meta_address]).start()
        cluster.wait_servers(2)
        cluster.advance(3)
        assert copy.stop() == 0
        assert not select.select([production], [], [], 0)[0], "the copy contacted the original cluster"
