"""Nodes change their name, address or port at a restart: individually, in sequence, and all at the same time."""

from __future__ import annotations

import asyncio
import shutil
from typing import TYPE_CHECKING

import msgspec
import pytest

from dsdbd.cluster.membership.advertised_addresses import advertise, misleading_names
from dsdbd.cluster.membership.renaming.start import take_address
from dsdbd.config import load_config
from dsdbd.errors import IdentityError
from dsdbd.meta.identity import Identity, Phase, load_identity, save_identity
from dsdbd.meta.raft.log.journal import Journal
from dsdbd.meta.raft.log.offline import read_stored, rename_voter
from dsdbd.system.tls.link_security import LinkSecurity
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import START_TIMEOUT_S, free_port, wait_until

if TYPE_CHECKING:
    from pathlib import Path


FORMER, NEW, NEWEST = "localhost:1", "b:8088", "c:8088"
IDENTITY = Identity("u" * 32, "c" * 32, FORMER, Phase.MEMBER, (FORMER,), 1, 2)


def stopped(meta_dir: Path, *voters: str) -> None:
    """Create the metadata directory of a stopped node that bootstrapped a cluster with these voters."""
    (meta_dir / "raft").mkdir(parents=True)
    journal = Journal(meta_dir / "raft" / "raft.journal", first_members=voters)
    journal.setCurrentTerm(3, voters[0])
    journal.add(b"\x01", 1, 3)
    journal.close()
    save_identity(meta_dir, IDENTITY)


def voters(meta_dir: Path) -> frozenset[str]:
    stored = read_stored(meta_dir / "raft")
    assert stored is not None
    return stored.voters


@pytest.mark.parametrize("crash_after", ["nothing", "the intent", "the vote"])
@pytest.mark.parametrize("then", [NEW, NEWEST, FORMER])
def test_node_starts_under_any_name_after_crash_during_rename(tmp_path: Path, crash_after: str, then: str) -> None:
    stopped(tmp_path, FORMER)
    if crash_after != "nothing":
        save_identity(tmp_path, msgspec.structs.replace(IDENTITY, tcp_addr=NEW, voters=(FORMER, NEW)))
    if crash_after == "the vote":
        rename_voter(tmp_path / "raft", NEW)
    for _ in range(2):
        found = load_identity(tmp_path)
        assert found is not None
        renamed = asyncio.run(take_address(found, then, tmp_path, LinkSecurity()))
        assert renamed == load_identity(tmp_path) == msgspec.structs.replace(IDENTITY, tcp_addr=then, voters=(then,))
        assert voters(tmp_path) == {then}


def test_voter_is_not_renamed_if_peers_may_run_older_version(tmp_path: Path) -> None:
    stopped(tmp_path, FORMER, "other:8088")
    with pytest.raises(IdentityError, match="older version"):
        asyncio.run(take_address(IDENTITY, NEW, tmp_path, LinkSecurity()))
    with pytest.raises(ValueError, match="only a sole voter can be renamed"):
        rename_voter(tmp_path / "raft", NEW)
    assert voters(tmp_path) == {FORMER, "other:8088"}
    assert load_identity(tmp_path) == IDENTITY


def test_voter_entry_of_another_node_is_not_taken_over(tmp_path: Path) -> None:
    """The journal of a removed node may hold a Raft configuration that does not include the node itself."""
    stopped(tmp_path, "other:8088")
    with pytest.raises(IdentityError):
        asyncio.run(take_address(IDENTITY, NEW, tmp_path, LinkSecurity()))
    assert voters(tmp_path) == {"other:8088"}


def test_loopback_api_is_advertised_under_node_host() -> None:
    environ = {"HOME": "/h", "DSDB_META_BIND_ADDRESS": "192.0.2.1:8088", "DSDB_HTTP_BIND_ADDRESS": "127.0.0.1:8086"}
    addresses, _ = advertise(load_config(None, environ), "box")
    assert (addresses.tcp, addresses.data_http) == ("192.0.2.1:8088", "192.0.2.1:8086")


@pytest.mark.parametrize(
    ("host", "named"),
    [("influx1", True), ("127.0.0.1", False), ("localhost", False), ("192.0.2.1", False), ("", False)],
)
def test_host_name_that_resolves_to_loopback_is_reported(host: str, named: bool) -> None:
    environ = {"HOME": "/h", "DSDB_META_BIND_ADDRESS": f"{host}:8088"}
    said = misleading_names(load_config(None, environ), lambda one: one in ("influx1", "127.0.0.1", "localhost"))
    assert bool(said) is named
    assert all(host in sentence and "/etc/hosts" in sentence for sentence in said)


def move(daemon: Node) -> None:
    """Stop a node and restart it on different ports."""
    assert daemon.stop() == 0
    daemon.http_port, daemon.meta_port = free_port(), free_port()
    daemon.start()


def wait_known(cluster: InProcessCluster) -> None:
    """Wait until the registrations and the Raft configuration have every node's current address."""

    def agreed() -> bool:
        tables = [daemon.servers().values() for daemon in cluster.running()]
        registered = [{row[2] for rows in table for row in rows} for table in tables]
        identities = [load_identity(daemon.root / "meta") for daemon in cluster.running()]
        mine = [(daemon.address, Phase.MEMBER) for daemon in cluster.running()]
        return all(one == {address for address, _ in mine} for one in registered) and mine == [
            (one.tcp_addr, one.phase) for one in identities if one is not None
        ]

    wait_until(agreed, "the cluster knows all nodes by their new addresses", pause_s=0.1)


@pytest.mark.slow
def test_sole_voter_changes_address_and_peers_follow(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    assert first.write("m v=1i 1", db="d").status == 204
    numbers = first.servers()["data_nodes"][0][0]
    move(first)
    assert first.rows("SELECT v FROM m", db="d")
    second = cluster.add(join=[first.meta_address], settings={"meta": ["enabled = false"]}).start()
    wait_known(cluster)
    assert first.servers()["data_nodes"][0][:3] == [numbers, first.address, first.address]
    move(first)
    wait_known(cluster)
    second.kill()
    move(first)
    second.http_port, second.join = free_port(), [first.meta_address]
    second.start()
    wait_known(cluster)
    second.rows("CREATE DATABASE e")


@pytest.mark.slow
def test_vote_moves_as_soon_as_the_address_is_registered(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dsdbd.cluster.membership.renaming.member._FIRST_PAUSE_S", 3600.0)
    nodes = cluster.grow(3)
    move(next(node for node in nodes if node is not cluster.leader()))
    wait_known(cluster)


def test_each_of_two_voters_changes_address(cluster: InProcessCluster) -> None:
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d WITH REPLICATION 2")
    numbers = [row[0] for row in first.servers()["data_nodes"]]
    leader = cluster.leader()
    move(leader)
    assert leader.write("m v=1 1", db="d", consistency="all").status == 204
    wait_known(cluster)
    other = second if leader is first else first
    move(other)
    # If the node is killed after giving up its old vote, it resumes and becomes a voter at the new address.
    wait_until(
        lambda: (found := load_identity(other.root / "meta")) is not None and found.tcp_addr == other.address,
        "it gives up its former vote",
        pause_s=0.002,
    )
    other.kill()
    other.start()
    wait_known(cluster)
    assert other.write("m v=2 2", db="d", consistency="all").status == 204
    assert len(first.rows("SELECT v FROM m", db="d")) == 2
    assert [row[0] for row in first.servers()["data_nodes"]] == numbers


@pytest.mark.slow
@pytest.mark.parametrize("stopped_after", ["the announcement", "announcing its other port", "the start", "the move"])
def test_node_returns_to_its_previous_address(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch, stopped_after: str
) -> None:
    monkeypatch.setattr("dsdbd.cluster.rpc.client._MOVED_S", 3600.0)  # The redirects must not simply expire.
    monkeypatch.setattr("dsdbd.cluster.membership.bootstrap._HELLO_TIMEOUT_S", 3600.0)
    nodes = cluster.grow(3)
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 3")
    wait_until(lambda: all(node.call(lambda own: len(own.marks.others)) == 2 for node in nodes), "all are probed")
    moved, ports = nodes[2], (nodes[2].http_port, nodes[2].meta_port)
    if "announc" in stopped_after:
        moved.kill()
        meta_dir = moved.root / "meta"
        address = moved.meta_address if "other port" in stopped_after else f"{moved.host}:{free_port()}"
        asyncio.run(take_address(load_identity(meta_dir), address, meta_dir, LinkSecurity()))
    else:
        move(moved)
        if stopped_after == "the move":
            wait_known(cluster)
        moved.kill()
    moved.http_port, moved.meta_port = ports
    moved.start()
    wait_known(cluster)
    for node in nodes:
        wait_until(lambda node=node: node.write("m v=1 1", db="d", consistency="all").status == 204, "all are reached")
        wait_until(lambda node=node: node.get("/health").json["status"] == "pass", "the node is healthy")


@pytest.mark.slow
def test_node_remains_member_during_address_change(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    witness = cluster.add(join=[nodes[0].meta_address], settings={"meta": ["enabled = false"]}).start()
    nodes[0].join = [witness.address]
    for daemon in nodes:
        daemon.kill()
    moved = nodes[0]
    moved.http_port, moved.meta_port = free_port(), free_port()
    moved.start(wait=False)
    wait_until(lambda: moved.log.count('"ready"') == 2, "the node has restarted", START_TIMEOUT_S)
    # The vote cannot move before the other nodes run, so the probes below span the whole change.
    for daemon in nodes[1:]:
        daemon.start(wait=False)

    def has_moved() -> bool:
        assert "membership" not in [check["name"] for check in moved.get("/health").json["checks"]]
        return "node address changed" in moved.log

    wait_until(has_moved, "the vote has moved", START_TIMEOUT_S, pause_s=0.02)


@pytest.mark.slow
def test_all_nodes_change_address_simultaneously(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    nodes[0].rows("CREATE DATABASE d")
    for daemon in nodes:
        daemon.kill()
        daemon.http_port, daemon.meta_port = free_port(), free_port()
    for daemon in nodes:
        daemon.join = [other.meta_address for other in nodes]
        daemon.start(wait=False)
    for daemon in nodes:
        daemon.wait_ready()
    wait_known(cluster)
    nodes[0].rows("CREATE DATABASE e")

    # A copied directory is rejected while the original node runs, and so is another member's address.
    copy = cluster.add()
    with nodes[1].frozen():
        shutil.copytree(nodes[1].root / "meta", copy.root / "meta")
    copy.start(wait=False)
    assert copy.wait_exit() == 12
    assert "give it separate directories" in copy.log
    assert nodes[1].stop() == 0
    nodes[2].kill()
    former, nodes[1].http_port = nodes[1].http_port, nodes[2].http_port
    nodes[1].start(wait=False)
    assert nodes[1].wait_exit() == 12
    assert "cannot swap addresses" in nodes[1].log
    nodes[1].http_port = former

    # A copy that starts first becomes the node. It keeps the old voter address, which is needed for a quorum.
    shutil.rmtree(copy.root)
    shutil.copytree(nodes[1].root, copy.root)
    copy.start()
    copy.rows("CREATE DATABASE f")
    wait_until(
        lambda: "is needed for a quorum: only 1 of the 2" in copy.get("/health").body.decode(), "the reason is named"
    )
    nodes[1].start(wait=False)
    assert nodes[1].wait_exit() == 12
    assert "a second node with the same identity" in nodes[1].log
    nodes[2].start()
    wait_known(cluster)


@pytest.mark.slow
def test_member_becomes_data_node_when_data_role_is_enabled(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    member = cluster.add(join=[first.meta_address], settings={"data": ["enabled = false"]}).start()
    assert len(first.servers()["data_nodes"]) == 1
    assert member.stop() == 0
    member.settings = {}
    member.start()
    cluster.wait_servers(2)
