"""Nodes join through any member, are killed while joining, are dropped, and rejoin."""

from __future__ import annotations

import shutil
import signal
import threading
import time
from typing import Any

import pytest

from dsdbd.cluster.membership.detection import failure_detector
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.network import RAFT
from tests.inprocess.programs import run_cli
from tests.live.daemons import DATA_ONLY, META_ONLY, free_port, wait_until
from tests.rules.cluster.test_bootstrap import no_traceback, start_and_freeze
from tests.rules.guarantees.statements import guarantee


def meta_id(cluster: InProcessCluster, daemon: Node) -> int:
    return next(row[0] for row in some(cluster).servers()["meta_nodes"] if row[2] == daemon.address)


def data_id(cluster: InProcessCluster, daemon: Node) -> int:
    return next(row[0] for row in some(cluster).servers()["data_nodes"] if row[2] == daemon.address)


def some(cluster: InProcessCluster) -> Node:
    return cluster.running()[0]


def error(document: Any) -> str:
    found = document.get("error") or document["results"][0].get("error", "")
    return str(found)


def empty(daemon: Node) -> None:
    for name in ("meta", "data", "wal", "hh"):
        shutil.rmtree(daemon.root / name, ignore_errors=True)


def numbers(daemon: Node) -> list[int]:
    return sorted(row[0] for rows in daemon.servers().values() for row in rows)


@pytest.mark.slow
def test_fourth_and_fifth_nodes_join_through_followers(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    followers = [daemon for daemon in cluster.daemons if not daemon.is_leader()]
    fourth = cluster.add(join=[followers[0].meta_address]).start()
    cluster.add(join=[fourth.meta_address]).start()
    cluster.wait_servers(5)
    assert numbers(fourth) == list(range(1, 11))
    no_traceback(cluster.daemons)


@pytest.mark.slow
def test_joining_while_the_leader_is_killed(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    leader = cluster.leader()
    others = [daemon for daemon in cluster.daemons if daemon is not leader]
    newcomer = cluster.add(join=[leader.meta_address, *(daemon.meta_address for daemon in others)])
    start_and_freeze(newcomer)
    leader.kill()
    newcomer.process.send_signal(signal.SIGCONT)
    newcomer.wait_ready()
    leader.start()
    cluster.wait_servers(4)
    ids = numbers(newcomer)
    assert len(set(ids)) == 8, ids
    no_traceback(cluster.daemons)


@pytest.mark.slow
@pytest.mark.parametrize("syncs", [0, 2, 4, 6])
def test_node_killed_while_joining_gets_one_pair_of_ids(cluster: InProcessCluster, syncs: int) -> None:
    cluster.grow(3)
    joiner = cluster.add(join=[cluster.daemons[1].meta_address])
    start_and_freeze(joiner, syncs)
    joiner.kill()
    # A node that died while joining does not block the cluster.
    cluster.daemons[0].rows("CREATE DATABASE meanwhile")
    joiner.start()
    cluster.wait_servers(4)
    assert numbers(joiner) == list(range(1, 9))
    no_traceback(cluster.daemons)


@pytest.mark.slow
def test_dead_joiner_does_not_block_another_join(cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.cluster.membership.voters.CATCH_UP_S", 3600.0)
    # With two members, a majority remains even if the joining node becomes a voter before it is killed.
    first = cluster.grow(2)[0]
    dead = cluster.add(join=[first.meta_address])
    with cluster.network.block(dead, None, RAFT), cluster.network.block(None, dead, RAFT):
        dead.start(wait=False)
        cluster.advance(0.5)
        assert '"joining"' in (dead.root / "meta" / "node.json").read_text()
        dead.kill()
    # The leader keeps waiting for the dead node to connect; other joins must not queue behind that wait.
    other = cluster.add(join=[first.meta_address]).start()
    assert other.get("/ready").status == 200


@pytest.mark.slow
def test_joiner_keeps_waiting_if_listed_node_has_no_cluster(cluster: InProcessCluster) -> None:
    """A listed node that has no cluster yet is not a foreign cluster, so the half-joined node keeps waiting."""
    first = cluster.add().start()
    waits = cluster.add(join=[f"127.0.0.1:{free_port()}"])
    waits.start(wait=False)
    wait_until(lambda: "waiting for" in waits.log, "the other node waits")
    joiner = cluster.add(join=[first.meta_address, waits.meta_address])
    start_and_freeze(joiner)
    joiner.kill()
    first.kill()
    before = len(joiner.log)
    joiner.start(wait=False)
    reason = f"{waits.meta_address} is not a member yet"
    wait_until(lambda: reason in joiner.log[before:], "it contacted the node without a cluster", 30)
    first.start(wait=False)
    joiner.wait_ready()
    assert numbers(joiner) == [1, 2, 3, 4]
    assert "Traceback" not in joiner.log


@pytest.mark.slow
def test_concurrent_joins_through_different_members(cluster: InProcessCluster) -> None:
    cluster.grow(2)
    newcomers = [cluster.add(join=[daemon.meta_address]) for daemon in cluster.daemons[:2]]
    for daemon in newcomers:
        daemon.start(wait=False)
    for daemon in newcomers:
        daemon.wait_ready()
    cluster.wait_servers(4)
    assert numbers(newcomers[0]) == list(range(1, 9))


@pytest.mark.slow
def test_dropping_both_roles_removes_follower_permanently(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    leader = cluster.leader()
    gone = next(daemon for daemon in cluster.daemons if daemon is not leader)
    ids = meta_id(cluster, gone), data_id(cluster, gone)
    leader.rows(f"DROP META SERVER {ids[0]}")
    assert ids[0] not in numbers(leader)
    leader.rows(f"DROP DATA SERVER {ids[1]}")
    assert gone.wait_exit() == 13
    assert "removed from the cluster" in gone.log.strip().splitlines()[-1]
    # It cannot rejoin, even with -join still set and after repeated restarts.
    gone.process = None
    gone.join = [leader.meta_address]
    for _ in range(2):
        gone.start(wait=False)
        assert gone.wait_exit() == 13
        gone.process = None
    cluster.wait_servers(2)
    empty(gone)
    gone.start()
    cluster.wait_servers(3)
    assert not set(ids) & set(numbers(gone))
    no_traceback(cluster.daemons)


@pytest.mark.slow
def test_node_dropped_while_down_exits_on_restart(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    leader = cluster.leader()
    gone, other = (daemon for daemon in cluster.daemons if daemon is not leader)
    ids = meta_id(cluster, gone), data_id(cluster, gone)
    gone.kill()
    # Use the other follower, which responds only after it has applied the change itself.
    other.rows(f"DROP META SERVER {ids[0]}")
    assert ids[0] not in numbers(other)
    other.rows(f"DROP DATA SERVER {ids[1]}")
    assert ids[1] not in numbers(other)
    gone.start(wait=False)
    assert gone.wait_exit() == 13
    assert "Traceback" not in gone.log


@pytest.mark.slow
def test_leader_can_be_dropped(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    leader = cluster.leader()
    others = [daemon for daemon in cluster.daemons if daemon is not leader]
    leader.rows(f"DROP META SERVER {meta_id(cluster, leader)}")
    new = wait_until(lambda: next((d for d in others if d.is_leader()), None), "a new leader")
    assert len(new.servers()["meta_nodes"]) == 2
    # It continues as a data node: it serves requests, forwards metadata changes, and restarts in that role.
    wait_until(lambda: "meta role removed" in leader.log, "the dropped leader continues as a data node")
    leader.rows("CREATE DATABASE after")
    assert leader.write("cpu value=1 1", db="after", consistency="all").status == 204
    assert new.rows("SELECT * FROM cpu", db="after")
    assert leader.stop() == 0
    leader.start()
    assert leader.rows("SELECT * FROM cpu", db="after")
    leader.rows("CREATE DATABASE after2")
    no_traceback(cluster.daemons)


@pytest.mark.slow
def test_node_continues_as_meta_node_after_losing_data_role(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    node = cluster.daemons[2]
    node.rows(f"DROP DATA SERVER {data_id(cluster, node)}")
    wait_until(lambda: "data role removed" in node.log, "the node notices")
    assert len(node.servers()["data_nodes"]) == 2
    node.rows("CREATE DATABASE d")
    assert node.write("cpu value=1 1", db="d", consistency="all").status == 204
    assert node.rows("SELECT * FROM cpu", db="d") == [["1970-01-01T00:00:00.000000001Z", 1]]
    assert node.stop() == 0
    # The role can now be disabled in the configuration.
    node.settings = META_ONLY
    node.start()
    wait_until(lambda: node.rows("SELECT * FROM cpu", db="d"), "it serves queries")
    no_traceback(cluster.daemons)


@guarantee("remove the last replica of a shard", "The error message explains why")
def test_invalid_drops_are_rejected(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    assert "final node" in error(first.query("DROP META SERVER 1"))
    assert error(first.query("DROP DATA SERVER 2"))
    assert "node not found: no meta node has the ID 99" in error(first.query("DROP META SERVER 99"))
    assert "node not found: no meta node has the ID 2" in error(first.query("DROP META SERVER 2"))
    assert "node not found: no node has the ID 99" in error(first.query("DROP SERVER 99"))
    second = cluster.add(join=[first.meta_address]).start()
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    for day in range(6):
        assert first.write(f"cpu value=1 {day * 8 * 86400}", db="d", precision="s").status == 204
    document = first.query(f"DROP DATA SERVER {data_id(cluster, second)}")
    assert "shard not replicated: " in error(document)
    assert any(char.isdigit() for char in error(document).split("shard not replicated: ")[1])
    assert f"dsdb node remove {data_id(cluster, second)}" in error(document)
    assert len(first.servers()["data_nodes"]) == 2
    gone = data_id(cluster, second)
    first.rows(f"DROP SERVER {gone} FORCE")
    assert len(first.servers()["data_nodes"]) == 1
    assert first.write("cpu value=2 691200", db="d", precision="s").status == 204


@guarantee("leave the voters without a majority", "The error message explains why")
def test_dropping_voter_needed_for_quorum_is_rejected(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.grow(3)
    leader = cluster.leader()
    dead, alive = (daemon for daemon in cluster.daemons if daemon is not leader)
    dead.kill()
    leader.wait_down(dead)
    needed, lost = meta_id(cluster, alive), meta_id(cluster, dead)

    def refused() -> str:
        return error(leader.query(f"DROP META SERVER {needed}"))

    message = refused()
    assert dead.address in message, message
    assert message.endswith("Start the unreachable nodes first.")
    monkeypatch.setattr(failure_detector, "LONG_OUTAGE_S", 0.0)
    assert "FORCE" in refused()
    assert "FORCE" in error(leader.query(f"DROP META SERVER {meta_id(cluster, leader)}"))
    assert len(leader.servers()["meta_nodes"]) == 3
    # The dead voter can be dropped; after that, one of the two live voters can also be dropped.
    leader.rows(f"DROP META SERVER {lost}")
    leader.rows(f"DROP META SERVER {needed}")
    assert [row[2] for row in leader.servers()["meta_nodes"]] == [leader.address]
    leader.rows("CREATE DATABASE d")
    no_traceback(cluster.daemons)


def test_concurrent_drops_preserve_quorum(cluster: InProcessCluster) -> None:
    """Each of the three removals is allowed individually, but together they would leave one of two voters down."""
    cluster.grow(5)
    leader = cluster.leader()
    wait_until(lambda: sum(node["votes"] for node in leader.status()["nodes"]) == 5, "five voters")
    dead, *others = (daemon for daemon in cluster.daemons if daemon is not leader)
    statements = [f"DROP META SERVER {meta_id(cluster, daemon)}" for daemon in others]
    dead.kill()
    leader.wait_down(dead)
    results = [str(document) for document in cluster.map(leader.query, statements)]
    # All three are safe if the leader demoted the dead node between two of them.
    rejected = sum("would lose the metadata quorum" in result for result in results)
    dead_votes = any(node["votes"] for node in leader.status()["nodes"] if node["tcp_addr"] == dead.address)
    assert rejected == 1 or (rejected == 0 and not dead_votes), results
    leader.rows("CREATE DATABASE d")


@pytest.fixture
def mixed(cluster: InProcessCluster) -> list[Node]:
    """A meta-only, a hybrid and a data-only node."""
    hybrid = cluster.add().start()
    meta = cluster.add(join=[hybrid.meta_address], settings=META_ONLY)
    data = cluster.add(join=[hybrid.meta_address], settings=DATA_ONLY)
    for daemon in (meta, data):
        daemon.start(wait=False)
    for daemon in (meta, data):
        daemon.wait_ready()
    cluster.wait_servers(2)
    return [meta, hybrid, data]


@pytest.mark.slow
def test_nodes_with_one_role(cluster: InProcessCluster, mixed: list[Node]) -> None:
    meta, hybrid, data = mixed
    data.rows("CREATE DATABASE d WITH REPLICATION 2")
    status = data.status()
    assert min(status["term"], status["commit_index"]) > 0, "a non-voter reports the values of the voters"
    for position, daemon in enumerate(mixed):
        wait_until(lambda daemon=daemon: ["d"] in daemon.rows("SHOW DATABASES"), "the database is everywhere")
        assert (
            daemon.write(f"cpu,n={position} value={position} {position + 1}", db="d", consistency="all").status == 204
        )
    for daemon in mixed:
        assert len(daemon.rows("SELECT * FROM cpu", db="d")) == 3
    meta.rows("CREATE RETENTION POLICY r ON d DURATION 30d REPLICATION 1")
    assert any(row[0] == "r" for row in data.rows("SHOW RETENTION POLICIES ON d")) or wait_until(
        lambda: any(row[0] == "r" for row in data.rows("SHOW RETENTION POLICIES ON d")), "the policy arrives"
    )
    for daemon in mixed:
        assert daemon.stop() == 0
    # With no meta node running, the data node starts from its cached metadata and serves its local data.
    data.start(wait=False)
    wait_until(lambda: answers(data, "/ready", **{"for": "query"}), "it is ready for queries")
    assert len(data.rows("SELECT * FROM cpu", db="d")) == 3
    assert data.get("/ready").status == 503
    refused = data.query("CREATE DATABASE e", timeout_s=30)
    assert error(refused)
    for daemon in (meta, hybrid):
        daemon.start(wait=False)
    for daemon in mixed:
        daemon.wait_ready()
    data.rows("CREATE DATABASE e")
    no_traceback(cluster.daemons)


def answers(daemon: Node, path: str, **params: str) -> bool:
    try:
        return daemon.get(path, **params).status == 200
    except OSError:
        return False


@pytest.mark.slow
def test_nodes_with_one_role_are_dropped(cluster: InProcessCluster, mixed: list[Node]) -> None:
    meta, hybrid, data = mixed
    hybrid.rows(f"DROP META SERVER {meta_id(cluster, meta)}")
    assert meta.wait_exit() == 13
    hybrid.rows(f"DROP SERVER {data_id(cluster, data)}")
    assert data.wait_exit() == 13
    no_traceback(cluster.daemons)


@pytest.mark.slow
def test_stopping_does_not_wait_for_long_polls(cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    for timeout in (
        "dsdbd.cluster.metadata_follower.LONG_POLL_S",
        "dsdbd.http.internal.metadata.LONG_POLL_S",
        "dsdbd.http.network._STOP_TIMEOUT_S",
        "dsdbd.node._STOP_TIMEOUT_S",
    ):
        monkeypatch.setattr(timeout, 3600.0)
    hybrid = cluster.add().start()
    for settings in META_ONLY, DATA_ONLY, DATA_ONLY:
        cluster.add(join=[hybrid.meta_address], settings=settings).start()
    _, meta, data, last = cluster.daemons
    # Stop a node that is polling, the nodes that are being polled, and a node that has nobody left to poll.
    for daemon in data, meta, hybrid, last:
        assert daemon.stop() == 0
    no_traceback(cluster.daemons)


@pytest.mark.slow
def test_changes_reach_all_nodes_during_membership_changes(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    made: list[str] = []
    stop = threading.Event()

    def work() -> None:
        number = 0
        while not stop.is_set():
            name = f"d{number}"
            number += 1
            if not error({"results": [{}], **cluster.daemons[0].query(f"CREATE DATABASE {name}", timeout_s=30)}):
                made.append(name)
            time.sleep(0.02)

    worker = cluster.background(work)
    try:
        fourth = cluster.add(join=[cluster.daemons[1].meta_address]).start()
        victim = cluster.daemons[2]
        cluster.daemons[1].rows(f"DROP META SERVER {meta_id(cluster, victim)}")
        cluster.daemons[1].rows(f"DROP DATA SERVER {data_id(cluster, victim)}")
        assert victim.wait_exit() == 13
    finally:
        stop.set()
        worker.result()
    assert made
    for daemon in cluster.running():
        wait_until(
            lambda daemon=daemon: {row[0] for row in daemon.rows("SHOW DATABASES")} >= set(made),
            "the node has every database",
        )
    assert fourth in cluster.running()


@guarantee("add, replace and remove nodes while clients write points with any timestamp")
def test_nodes_are_added_replaced_and_removed_during_writes_with_any_timestamp(cluster: InProcessCluster) -> None:
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    origins_ns, written, stop = [time.time_ns(), MIN_TIME_NS], [], threading.Event()

    def write() -> None:
        while not stop.is_set():
            points = [[origin_ns + number, number] for number, origin_ns in enumerate(origins_ns * 4, len(written))]
            response = first.write("\n".join(f"m,host={v % 7} v={v} {at}" for at, v in points), db="d")
            assert response.status == 204, response
            written.extend(points)
            time.sleep(0.1)

    def change(command: str, new_origin_ns: int, *nodes: Node) -> None:
        """Run a command while points arrive in the existing shard groups and in a new one."""
        before = len(written)
        origins_ns.append(new_origin_ns)
        done = run_cli("node", command, *(node.address for node in nodes), "-host", first.address)
        assert done.returncode == 0 and len(written) > before, done

    writer = cluster.background(write)
    third = cluster.add(join=[first.meta_address]).start()
    change("add", MAX_TIME_NS - 10**6, third)
    fourth = cluster.add(join=[first.meta_address]).start()
    change("replace", 0, second, fourth)
    change("remove", 4 * 10**18, third)
    stop.set()
    writer.result()
    assert second.wait_exit() == third.wait_exit() == 13
    for node in (first, fourth):
        assert node.rows("SELECT v FROM m", db="d", epoch="ns") == sorted(written)
