"""Raft nodes with stale membership: a joiner whose vote was rolled back, a node that was removed while it was down."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from dsdbd.meta.raft.library import TCPNode
from dsdbd.meta.raft.log.membership import Change
from tests.sim.cluster import SimCluster
from tests.sim.node import SimNode

VOTERS = [f"10.0.0.{number}:1" for number in (2, 3, 4)]
SMALL = "10.0.0.1:1"
"""The lowest address. The voter with the higher address dials, so this node waits for its peers."""


def ignore(_answer: object, _reason: int) -> None:
    pass


@pytest.fixture
def cluster(tmp_path: Path, restored_clock_and_seed: None) -> Iterator[SimCluster]:
    cluster = SimCluster(11, tmp_path / "cluster", node_count=4, duration_s=600.0)
    yield cluster
    for node in list(cluster.nodes.values()):
        node.crash(power_cut=False)


def command(cluster: SimCluster, node: SimNode) -> None:
    """Commit a command."""
    answers: list[int] = []
    cluster.outcome.commands += 1
    node.core.submit(f"c{cluster.outcome.commands}".encode(), lambda _answer, reason: answers.append(reason))
    node.kick()
    cluster.run_until(lambda: answers)
    assert answers == [0]


def change(node: SimNode, operation: str) -> None:
    node.core.change_members(Change(operation, SMALL), ignore)
    node.kick()


def lead(cluster: SimCluster) -> SimNode:
    def agreed() -> bool:
        leader = cluster.leader()
        return leader is not None and all(cluster.nodes[voter].core.leader == leader.address for voter in VOTERS)

    cluster.run_until(agreed)
    leader = cluster.leader()
    assert leader is not None
    return leader


def test_a_joiner_whose_vote_was_rolled_back_is_admitted_by_the_next_leader(cluster):
    for address in VOTERS:
        SimNode(cluster, address, VOTERS)
    leader = lead(cluster)
    command(cluster, leader)
    joiner = SimNode(cluster, SMALL, VOTERS)
    cluster.run_until(lambda: SMALL in leader.transport.learners and joiner.journal.last == leader.journal.last)
    others = [address for address in VOTERS if address != leader.address]
    for address in others:
        cluster.network.cut_for(address, leader.address, 4.0)
        cluster.network.cut_for(address, SMALL, 8.0)
    change(leader, "add")
    cluster.run_until(lambda: joiner.core.is_voter)
    assert not joiner.core.vote_is_certain()
    # Kill the leader, the only voter with the membership entry. The remaining voters elect a leader without it.
    leader.crash(power_cut=False)
    cluster.run_until(lambda: any(cluster.nodes[address].core.is_leader for address in others))
    successor = next(cluster.nodes[address] for address in others if cluster.nodes[address].core.is_leader)
    command(cluster, successor)
    SimNode(cluster, leader.address, VOTERS)
    cluster.sim.run_until(cluster.sim.now_s + 10)
    successor = lead(cluster)
    assert set(successor.core.voters) == set(VOTERS)
    # The joiner has reverted to a learner and can be promoted again.
    assert not joiner.core.is_voter
    assert joiner.journal.last == successor.journal.last
    change(successor, "add")
    cluster.run_until(joiner.core.vote_is_certain)
    assert SMALL in successor.core.voters
    assert joiner.core.leader == successor.address


def test_a_learner_forgets_a_leader_that_has_stepped_down(cluster):
    for address in VOTERS:
        SimNode(cluster, address, VOTERS)
    leader = lead(cluster)
    learner = SimNode(cluster, SMALL, VOTERS)
    cluster.run_until(lambda: learner.core.leader == leader.address)
    for address in set(VOTERS) - {leader.address}:
        cluster.nodes[address].crash(power_cut=False)
    cluster.run_until(lambda: learner.core.leader is None)
    assert TCPNode(leader.address) in learner.transport.links


def removed_while_down(cluster):
    """Create a four-node cluster, remove SMALL while it is down, and return the leader."""
    for address in [SMALL, *VOTERS]:
        SimNode(cluster, address, [SMALL, *VOTERS])
    leader = lead(cluster)
    if leader.address == SMALL:
        leader.core.transferLeadership(None, None)
        cluster.run_until(lambda: cluster.nodes[SMALL].core.leader not in (None, SMALL))
        leader = lead(cluster)
    cluster.nodes[SMALL].crash(power_cut=False)
    change(leader, "rem")
    cluster.run_until(lambda: all(SMALL not in cluster.nodes[voter].core.voters for voter in VOTERS))
    return leader


def test_a_node_removed_while_it_was_down_learns_of_it(cluster):
    leader = removed_while_down(cluster)
    command(cluster, leader)
    again = SimNode(cluster, SMALL, [SMALL])
    cluster.run_until(lambda: again.core.removed)
    assert lead(cluster) is leader


def test_a_new_leader_closes_the_links_of_provisional_peers(cluster):
    leader = removed_while_down(cluster)
    cluster.network.cut_for(SMALL, leader.address, 60.0)
    again = SimNode(cluster, SMALL, [SMALL])
    followers = [cluster.nodes[voter] for voter in VOTERS if voter != leader.address]
    # The node claims to be a voter, so followers accept its links. Only a leader can notify it of its removal.
    cluster.run_until(lambda: all(TCPNode(SMALL) in node.transport.links for node in followers))
    assert not again.core.removed
    leader.core.transferLeadership(None, None)
    cluster.run_until(lambda: again.core.removed)
    assert lead(cluster) is not leader


def test_a_node_removed_while_it_was_down_learns_of_it_from_a_snapshot(cluster):
    for address in VOTERS:
        SimNode(cluster, address, VOTERS)
    leader = lead(cluster)
    joiner = SimNode(cluster, SMALL, VOTERS)
    cluster.run_until(lambda: SMALL in leader.transport.learners)
    cluster.run_until(
        lambda: leader.core.match_index(leader.transport.learners[SMALL]) == leader.journal.last.log_index
    )
    change(leader, "add")
    cluster.run_until(lambda: joiner.journal.last.log_index > 2 and not leader.core.has_open_change())
    # The joiner is killed before the commit of its promotion is durable, so it restarts as an unconfirmed voter.
    joiner.crash(power_cut=False)
    change(leader, "rem")
    cluster.run_until(lambda: not leader.core.has_open_change() and SMALL not in leader.core.voters)
    for _ in range(5):
        command(cluster, leader)
    for voter in VOTERS:
        cluster.nodes[voter].core.forceLogCompaction()
    cluster.run_until(lambda: leader.journal[0].log_index > joiner.journal.last.log_index)
    again = SimNode(cluster, SMALL, VOTERS)
    assert again.core.is_voter
    assert not again.core.vote_is_certain()
    cluster.run_until(lambda: again.core.store.index > 0)
    assert again.core.removed
    # Promoting the node again clears its removed state.
    cluster.run_until(lambda: SMALL in leader.transport.learners)
    change(leader, "add")
    cluster.run_until(again.core.vote_is_certain)
    assert not again.core.removed


@pytest.mark.slow
def test_simulation_stops_all_faults_before_recovery_period(tmp_path, monkeypatch, restored_clock_and_seed):
    cluster = SimCluster(3, tmp_path / "cluster", node_count=3, duration_s=20.0, faults=("spike",))
    monkeypatch.setattr(cluster, "_fault", lambda: None)
    cluster.sim.at(
        cluster.faults_end_s - 0.1, lambda: setattr(cluster.nodes[VOTERS[0]].journal, "appends_to_live", 10**6)
    )
    spikes: list[float] = []
    cluster.sim.at(cluster.faults_end_s - 0.1, lambda: spikes.append(cluster.network.spike_s))
    cluster.sim.at(cluster.faults_end_s + 0.1, lambda: spikes.append(cluster.network.spike_s))
    lives: list[object] = []
    cluster.sim.at(cluster.faults_end_s + 0.1, lambda: lives.append(cluster.nodes[VOTERS[0]].journal.appends_to_live))
    assert cluster.run().violations == []
    assert spikes == [0.3, 0.0]
    assert lives == [None]
