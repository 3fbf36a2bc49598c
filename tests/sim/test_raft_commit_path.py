"""Tests of one Raft commit: order of syncs and messages, their number, and leadership on a full disk."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from dsdbd.meta.raft import codec
from dsdbd.meta.raft.log.records import RecordType
from tests.sim.cluster import SimCluster
from tests.sim.node import SimNode

ADDRESSES = [f"10.0.0.{number}:1" for number in (1, 2, 3)]


class Trio:
    """Three voters with an agreed leader, and a record of every message handed to a link."""

    def __init__(self, directory: Path) -> None:
        self.cluster = SimCluster(5, directory, node_count=3, duration_s=600.0)
        self.sent: list[tuple[str, str, dict]] = []
        carry = self.cluster.network.carry

        def record(link, data) -> None:
            self.sent.append((link.transport.self_address, link.peer, codec.decode(data)))
            carry(link, data)

        self.cluster.network.carry = record
        self.started_s = self.cluster.sim.now_s
        for address in ADDRESSES:
            SimNode(self.cluster, address, ADDRESSES)
        self.until(lambda: len({node.core.leader for node in self.nodes} - {None}) == 1 and self.leader is not None)
        self.until(lambda: all(node.core.raftLastApplied == self.leader.journal.last.log_index for node in self.nodes))

    @property
    def nodes(self) -> list[SimNode]:
        return list(self.cluster.nodes.values())

    @property
    def leader(self) -> SimNode:
        return self.cluster.leader()

    def until(self, condition: Callable[[], object]) -> None:
        self.cluster.run_until(condition, step_s=0.001)

    def commit_in_a_row(self, node: SimNode, count: int) -> None:
        """Propose ``count`` commands sequentially, waiting for each response as a single client would."""
        reasons: list[int] = []

        def done(_answer: object, reason: int) -> None:
            reasons.append(reason)
            if len(reasons) < count:
                self.cluster.sim.after(0.0002, propose)

        def propose() -> None:
            node.core.submit(f"{node.address} {len(reasons)}".encode(), done)
            node.kick()

        propose()
        self.until(lambda: len(reasons) == count)
        assert reasons == [0] * count


@pytest.fixture
def trio(tmp_path: Path, restored_clock_and_seed: None) -> Iterator[Trio]:
    trio = Trio(tmp_path / "cluster")
    yield trio
    for node in trio.nodes:
        node.crash(power_cut=False)


def test_simultaneous_startup_elects_leader_before_first_timeout(trio):
    assert trio.cluster.sim.now_s - trio.started_s < trio.leader.core.timings.election_timeout_s


def test_leader_sends_appends_before_sync_and_commits_after_it(trio, monkeypatch):
    leader = trio.leader
    seen: list[tuple[bool, bool]] = []

    def sync_file(descriptor: int) -> None:
        if descriptor != leader.journal._descriptor:
            return
        index = leader.journal.last.log_index
        appends = [message for sender, _, message in trio.sent if sender == leader.address and message.get("entries")]
        seen.append((any(m["entries"][-1][1] == index for m in appends), leader.core.raftCommitIndex < index))

    monkeypatch.setattr("os.fdatasync", sync_file)
    trio.commit_in_a_row(leader, 10)
    assert seen == [(True, True)] * 10


def test_leader_killed_before_sync_has_not_committed_entry(trio):
    leader = trio.leader
    leader.journal.appends_to_live = 1  # killed after the entry is written, when it would be synced
    index = leader.journal.last.log_index + 1
    answers: list[int] = []
    leader.core.submit(b"late", lambda _answer, reason: answers.append(reason))
    leader.kick()
    trio.until(lambda: not leader.alive)
    assert leader.core.raftCommitIndex < index
    assert answers == []
    # The followers have the entry, and the killed node gets it back from them.
    trio.until(lambda: len(trio.nodes) == 3 and all("late" in node.machine.counts for node in trio.nodes))
    assert trio.cluster.outcome.violations == []


def test_no_follower_acknowledges_an_entry_before_its_sync(trio):
    leader, carry, checked = trio.leader, trio.cluster.network.carry, []

    def check(link, data) -> None:
        message = codec.decode(data)
        if message["type"] == "next_node_idx" and message["success"]:
            journal = trio.cluster.nodes[link.transport.self_address].journal
            checked.append(journal.has_unsynced)
        carry(link, data)

    trio.cluster.network.carry = check
    trio.commit_in_a_row(leader, 10)
    assert len(checked) >= 20
    assert not any(checked)


def test_single_client_needs_one_append_per_commit_and_follower(trio):
    leader = trio.leader
    trio.sent.clear()
    trio.commit_in_a_row(leader, 100)
    appends = [peer for sender, peer, message in trio.sent if message["type"] == "append_entries"]
    assert len(appends) <= 2 * 100 * 1.1
    # After the last commit, there is no later append to carry the commit index.
    start_s = trio.cluster.sim.now_s
    trio.until(lambda: all(node.core.raftLastApplied == leader.journal.last.log_index for node in trio.nodes))
    assert trio.cluster.sim.now_s - start_s < 0.01


def test_follower_responds_to_client_immediately_after_commit(trio):
    follower = next(node for node in trio.nodes if node is not trio.leader)
    start_s = trio.cluster.sim.now_s
    trio.commit_in_a_row(follower, 50)
    # Four messages of 0.5 to 4 ms each, and the pause of 0.2 ms between two commands.
    assert (trio.cluster.sim.now_s - start_s) / 50 < 4 * 0.0025 + 0.0008


def test_follower_receives_missed_entries_before_next_heartbeat(trio):
    leader, carry = trio.leader, trio.cluster.network.carry
    follower, other = (node for node in trio.nodes if node is not leader)

    def lose_entries(link, data) -> None:
        if not codec.decode(data).get("entries"):
            carry(link, data)

    trio.cluster.network.carry = lose_entries
    leader.core.submit(b"lost on the way", lambda _answer, _reason: None)
    leader.kick()
    trio.until(lambda: leader.journal.last.command.endswith(b"way"))
    trio.cluster.network.carry = lambda link, data: link.peer == other.address or carry(link, data)
    start_s = trio.cluster.sim.now_s
    # With the other follower cut off, nothing commits until this follower has both entries.
    trio.commit_in_a_row(leader, 1)
    assert follower.journal.last == leader.journal.last
    assert trio.cluster.sim.now_s - start_s < leader.core.timings.append_period_s / 4


def test_leader_keeps_leadership_on_full_disk(trio):
    leader = trio.leader
    append = leader.journal._append

    def full(kind: RecordType, payload: bytes) -> None:
        if kind is RecordType.ENTRY:
            raise OSError(errno.ENOSPC, "No space left on device")
        append(kind, payload)

    leader.journal._append = full
    for _ in range(3):
        space = leader.core.disk_space
        space._free_bytes, space._checked_s = 1 << 40, trio.cluster.sim.now_s
        leader.core.submit(b"x", lambda _answer, _reason: None)
    elections = trio.cluster.outcome.elections
    trio.cluster.sim.run_until(trio.cluster.sim.now_s + 4)
    assert trio.leader is leader
    assert trio.cluster.outcome.elections == elections
    assert leader.core.fatal is None
    del leader.journal._append
    trio.commit_in_a_row(leader, 3)
