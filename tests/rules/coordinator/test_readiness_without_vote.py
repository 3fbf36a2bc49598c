"""The readiness of a non-voter depends on the voters."""

from __future__ import annotations

import signal

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow


def send(number: signal.Signals, *nodes: Node) -> None:
    for node in nodes:
        assert node.process is not None
        node.process.send_signal(number)


def test_no_election_is_expected_while_all_voters_hang(cluster: InProcessCluster) -> None:
    voters = cluster.grow(2)
    # With three of five nodes reachable, a follower does not consider itself partitioned.
    followers = [cluster.add(join=[voters[0].meta_address], settings={"meta": ["enabled = false"]}) for _ in range(3)]
    for follower in followers:
        follower.start()
    follower = followers[0]
    wait_until(lambda: follower.metric("dsdb_peer_up") == 4, "the follower knows all nodes", pause_s=0.5)

    def leader_check() -> list[str]:
        checks = follower.get("/health").json["checks"]
        both_down = sum(check["name"] == "peers" for check in checks) >= 2
        return [check["status"] for check in checks if check["name"] == "leader" and both_down]

    send(signal.SIGSTOP, *voters)
    try:
        assert wait_until(leader_check, "the follower has lost the leader", pause_s=0.5) == ["fail"]
        assert follower.get("/ready").status == 503
    finally:
        send(signal.SIGCONT, *voters)
    follower.wait_ready()

    # The remaining voter may still consider itself the leader, but it has no majority.
    leader = cluster.leader()
    other = next(voter for voter in voters if voter is not leader)
    send(signal.SIGSTOP, other)
    try:
        wait_until(lambda: not follower.metric("dsdb_leader_known"), "the follower has lost the leader", pause_s=0.5)
    finally:
        send(signal.SIGCONT, other)
    wait_until(lambda: follower.metric("dsdb_leader_known"), "the follower knows the new leader", pause_s=0.5)
