"""Voters are chosen among reachable nodes, and follow ``[meta] enabled`` after a restart."""

from __future__ import annotations

import shutil

import msgspec
import pytest

from dsdbd.meta.identity import load_identity, save_identity
from dsdbd.meta.raft.log.journal import Journal
from dsdbd.meta.stored_metadata import CACHE_NAME
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.network import RAFT, Effect, Fault
from tests.inprocess.programs import run_dsdbd
from tests.live.daemons import free_port, wait_until
from tests.rules.cluster.test_bootstrap import no_traceback
from tests.rules.cluster.test_renaming import wait_known

pytestmark = pytest.mark.slow


def voters(daemon: Node) -> set[str]:
    """Return the addresses of the voters according to the cluster status."""
    return {node["tcp_addr"] for node in daemon.status()["nodes"] if node["votes"]}


def test_lost_voter_is_replaced_and_role_follows_setting(cluster: InProcessCluster) -> None:
    quick = {"meta": ['replace-voter-after = "1s"']}
    first = cluster.grow(3, settings=quick)[0]
    fourth = cluster.add(join=[first.meta_address], settings=quick).start()
    cluster.wait_servers(4)
    three = {daemon.address for daemon in cluster.daemons[:3]}
    assert voters(fourth) == three
    status = fourth.status()
    assert status["failures_tolerated"]["metadata"] == status["losses_borne"]["metadata"] == 1
    assert all(node["hint_bytes"] == node["kept_bytes"] for node in status["nodes"])
    fourth.rows("CREATE DATABASE d")

    lost = next(daemon for daemon in cluster.daemons[:3] if not daemon.is_leader())
    lost.kill()
    now = three - {lost.address} | {fourth.address}
    wait_until(lambda: voters(fourth) == now, "the node without a vote takes that of the lost one")
    lost.start()
    wait_until(lambda: ["d"] in lost.rows("SHOW DATABASES"), "the former voter follows")
    assert voters(lost) == now
    assert "directories" not in lost.log, "a member that only lost its vote must keep its data"
    assert "refused" not in [check["name"] for check in lost.get("/health").json["checks"]]
    lost.rows("CREATE DATABASE e")

    # The setting removes and restores the meta role, and with it the ability to vote.
    cluster.wait_servers(4)
    fourth.stop()
    fourth.settings = {"meta": ["enabled = false"]}
    fourth.start()
    wait_until(lambda: len(first.servers()["meta_nodes"]) == 3, "the cluster takes the role")
    wait_until(lambda: voters(first) == three, "another node has its vote")
    fourth.rows("CREATE DATABASE f")
    fourth.stop()
    fourth.settings = quick
    fourth.start()
    wait_until(lambda: len(first.servers()["meta_nodes"]) == 4, "it may vote again")
    no_traceback(cluster.daemons)


def test_learner_finds_unknown_leader(cluster: InProcessCluster) -> None:
    """A node crashed after it was offered a vote, and the voters changed before it returned."""
    first = cluster.grow(3)[0]
    fourth = cluster.add(join=[first.meta_address]).start()
    assert fourth.stop() == 0
    leader = cluster.leader()
    known = (next(daemon.address for daemon in cluster.running() if daemon is not leader),)
    meta_dir = fourth.root / "meta"
    save_identity(meta_dir, msgspec.structs.replace(load_identity(meta_dir), follows=False, voters=known))
    (meta_dir / "raft").mkdir()
    Journal(meta_dir / "raft" / "raft.journal", first_members=known).close()
    fourth.start()
    fourth.rows("CREATE DATABASE d")


def test_non_voter_reports_missing_leader_and_metadata(cluster: InProcessCluster) -> None:
    voter = cluster.add().start()
    follower = cluster.add(join=[voter.meta_address], settings={"meta": ["enabled = false"]}).start()
    voter.kill()

    def reports_no_leader() -> bool:
        try:
            return "leader" in [check["name"] for check in follower.get("/health").json["checks"]]
        except OSError:
            return False

    wait_until(reports_no_leader, "the node reports that it has no leader")
    assert follower.stop() == 0
    (follower.root / "meta" / CACHE_NAME).unlink()
    follower.start(wait=False)
    wait_until(reports_no_leader, "the restarted node reports that it has no leader")
    assert "no metadata yet" in follower.query("SHOW SERVERS")["error"]
    assert follower.get("/ready", **{"for": "query"}).status == 503
    voter.start()
    follower.wait_ready()
    assert len(follower.servers()["data_nodes"]) == 2


def test_new_voter_does_not_mistake_the_removal_of_its_predecessor_for_its_own(cluster: InProcessCluster) -> None:
    leader, other, node = sorted(cluster.grow(3), key=lambda one: not one.is_leader())
    raft = leader.call(lambda services: services.node.metadata.raft)
    row = next(one for one in leader.status()["nodes"] if one["tcp_addr"] == node.address)
    node.kill()
    leader.rows(f"DROP META SERVER {row['meta_id']}")
    leader.rows(f"DROP DATA SERVER {row['data_id']}")
    wait_until(lambda: node.address not in raft.status().voters, "the vote is removed")
    for name in ("meta", "data", "wal", "hh"):
        shutil.rmtree(node.root / name, ignore_errors=True)

    def hides_promotion(request, _):
        return request.route == RAFT and node in request[:2] and node.address in raft.status().voters

    cluster.network.faults.append(fault := Fault(cluster.network, Effect.BLOCK, hides_promotion))
    with fault:
        node.join = [leader.meta_address]
        node.start(wait=False)
        wait_until(lambda: fault.hits, "the node is promoted")
        assert node.call(lambda services: services.node.metadata.raft.status().removed)
        cluster.advance(8)
    assert "vote given to another node" not in node.log
    cluster.barrier()
    other.kill()
    leader.rows("CREATE DATABASE d")


def test_voter_without_raft_is_not_counted_and_gets_its_vote_back(cluster: InProcessCluster) -> None:
    leader, other, node = sorted(cluster.grow(3), key=lambda one: not one.is_leader())
    node.call(lambda services: services.own_vote.give_up((leader.address, other.address), may_return=True))
    assert leader.status()["failures_tolerated"]["metadata"] == 0
    wait_until(lambda: leader.status()["failures_tolerated"]["metadata"] == 1, "the node votes again", 60, 0.5)
    other.kill()
    leader.rows("CREATE DATABASE d")


@pytest.mark.parametrize("then", ["restarts alone", "moves", "is recovered"])
def test_learner_with_an_empty_log_keeps_its_metadata(cluster: InProcessCluster, then: str) -> None:
    """A voter is killed after it has started a new Raft log, and before it has received any entry."""
    leader, other, node = sorted(cluster.grow(3), key=lambda one: not one.is_leader())
    leader.rows("CREATE DATABASE d WITH REPLICATION 3")
    assert leader.write("m v=1 1", db="d", consistency="all").status == 204
    known = (leader.address, other.address)
    fault = Fault(cluster.network, Effect.BLOCK, lambda request, _: node in request[:2])
    cluster.network.faults.append(fault)
    with fault:
        node.call(lambda services: services.own_vote.give_up(known, may_return=True))
        node.call(lambda services: services.own_vote.take(known, 0))
        node.kill()
    if then == "restarts alone":
        leader.kill()
        other.kill()
        node.start(wait=False)
        cluster.advance(5)
        assert ["d"] in node.rows("SHOW DATABASES")
        leader.start(wait=False)
        other.start()
    elif then == "moves":
        node.http_port, node.meta_port = free_port(), free_port()
        node.start()
        wait_known(cluster)
        wait_until(lambda: node.address in voters(leader), "the node votes at its new address", 60, 0.5)
    else:
        leader.kill()
        other.kill()
        done = run_dsdbd("recover", "-config", node.root / "dsdb.conf", "-yes")
        assert done.returncode == 0, done.stderr
        node.start()
    assert [row[1] for row in node.rows("SELECT v FROM m", db="d")] == [1]
    no_traceback(cluster.daemons)
