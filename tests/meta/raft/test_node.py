"""RaftNode: startup and startup failures, proposals, voters, snapshots and full disks."""

from __future__ import annotations

import asyncio
import errno
import socket
import threading
import time
from pathlib import Path

import pytest

from dsdbd import limits
from dsdbd.errors import BodyTooLarge, IdentityError, MetaRejected, StorageCorrupt, StorageFailed, StorageFull
from dsdbd.meta.raft import NotCommitted, RaftNode, RaftTimings
from dsdbd.meta.raft.faults import storage_error
from dsdbd.meta.raft.library import TCPNode
from dsdbd.meta.raft.log.disk_space import BALLAST_BYTES, BallastFile, DiskSpace
from dsdbd.meta.raft.node import ReportLimiter
from dsdbd.system.tls.link_security import LinkSecurity
from tests.meta.raft.harness import RUNNING, Member, eventually, free_address, leader_of
from tests.meta.raft.machines import POISON, MapMachine, set_command


def run(body, *arguments) -> None:
    async def with_cleanup() -> None:
        before = set(RUNNING)
        try:
            await body(*arguments)
        except BaseException:
            # A Raft thread that outlives a failed test uses the global random generator, which fails property tests.
            for member in RUNNING - before:
                await member.stop()
            raise

    threads = threading.active_count()
    asyncio.run(with_cleanup())
    # A pending name lookup may take a while to finish, but no thread may remain indefinitely.
    deadline_s = time.monotonic() + 30
    while threading.active_count() > threads + 1:
        assert time.monotonic() < deadline_s, f"a thread was left behind: {threading.enumerate()}"
        time.sleep(0.05)


async def trio(tmp_path: Path) -> list[Member]:
    members = [
        await Member((first := free_address("127.0.0.1")), tmp_path / "1", [first]).start(),
    ]
    for number in (2, 3):
        joiner = await Member(free_address(f"127.0.0.{number}"), tmp_path / str(number), [first]).start()
        members.append(joiner)
        await members[0].node.add_voter(joiner.address, 5)
        await eventually(lambda joiner=joiner: joiner.node.status().is_voter)
    return members


def test_single_node_becomes_leader_and_keeps_commands_across_restart(tmp_path):
    async def body() -> None:
        address = free_address()
        member = await Member(address, tmp_path, [address]).start()
        assert member.node.status().role == "leader"
        for number in range(20):
            await member.node.propose(set_command(f"r{number}", f"k{number}", number), 2)
        index = await member.node.barrier(2)
        assert index == member.node.status().applied_index
        term = member.node.status().term
        await member.stop()
        await member.stop()
        with pytest.raises(NotCommitted) as refused:
            await member.node.propose(b"x", 1)
        assert not refused.value.outcome_unknown
        # The bootstrap list differs after the restart; the stored voters take precedence.
        again = await Member(address, tmp_path, ["127.0.0.9:1"]).start()
        status = again.node.status()
        assert (status.role, status.voters, status.term) == ("leader", (address,), term + 1)
        assert len(again.machine.values) == 20
        assert again.fatal == []
        await again.stop()

    run(body)


def test_oversized_empty_and_failing_commands_raise_specific_errors(tmp_path):
    async def body() -> None:
        address = free_address()
        member = await Member(address, tmp_path, [address]).start()
        node = member.node
        with pytest.raises(BodyTooLarge):
            await node.propose(b"x" * (limits.MAX_COMMAND_BYTES + 1), 1)
        with pytest.raises(ValueError, match="barrier"):
            await node.propose(b"", 1)
        with pytest.raises(MetaRejected, match="poisoned"):
            await node.propose(POISON, 2)
        largest = set_command("r", "k", "x" * (limits.MAX_COMMAND_BYTES - 20))
        await node.propose(largest[: limits.MAX_COMMAND_BYTES], 2)
        await member.stop()

    run(body)


def test_election_forwarding_leadership_transfer_and_quorum_loss(tmp_path):
    async def body() -> None:
        members = await trio(tmp_path)
        leader = await leader_of(members)
        followers = [member for member in members if member is not leader]
        answer = await followers[0].node.propose(set_command("r1", "k", 1), 2)
        assert await leader.node.propose(set_command("r1", "k", 1), 2) == answer, "the same request, the same answer"
        assert all([await member.node.barrier(2) for member in members])
        assert all(member.machine.values == {"k": [1, 1]} for member in members)
        status = leader.node.status()
        assert {peer.address for peer in status.peers} == {member.address for member in followers}
        assert all(peer.connected and peer.match_index for peer in status.peers)
        assert leader.node.learner_lag(followers[0].address) is None
        with pytest.raises(NotCommitted, match="NOT_LEADER"):
            await followers[0].node.remove_voter(leader.address, 1)
        with pytest.raises(NotCommitted, match="LEARNER_BEHIND"):
            await leader.node.add_voter(free_address(), 0.1)
        await leader.node.transfer_leadership(3)
        assert await leader_of(members) is not leader
        for follower in followers:
            await follower.stop()
        await eventually(lambda: not leader.node.status().has_quorum)
        await eventually(lambda: leader.node.status().leader is None)
        with pytest.raises(NotCommitted) as refused:
            await leader.node.propose(set_command("r2", "k", 2), 1)
        assert (refused.value.reason, refused.value.outcome_unknown) == ("MISSING_LEADER", False)
        await leader.stop()

    run(body)


def test_node_with_stale_directory_neither_votes_nor_campaigns(tmp_path):
    async def body() -> None:
        members = await trio(tmp_path)
        leader = await leader_of(members)
        old, other = (member for member in members if member is not leader)
        old.node._core.abstains = True
        await leader.node.propose(set_command("r1", "k", 1), 2)
        await leader.stop()
        await eventually(lambda: not other.node.status().has_quorum or other.node.status().leader is None)
        with pytest.raises(NotCommitted):
            await other.node.propose(set_command("r2", "k", 2), 2)
        old.node.vote_again()
        await leader_of([old, other])
        await old.stop()
        await other.stop()

    run(body)


def test_a_removed_node_learns_of_its_removal(tmp_path):
    async def body() -> None:
        members = await trio(tmp_path)
        first, second, third = members
        await first.node.remove_voter(third.address, 2)
        await first.node.remove_voter(third.address, 2)
        await eventually(lambda: third.node.status().removed)
        assert third.node.status().role == "learner"
        assert not third.node.status().is_voter
        await third.stop()
        await second.stop()
        await first.stop()

    run(body)


def test_a_node_removed_while_it_was_down_learns_of_it_from_the_leader(tmp_path):
    async def body() -> None:
        members = await trio(tmp_path)
        leader = await leader_of(members)
        away = max((member for member in members if member is not leader), key=lambda member: member.address)
        # A node that does not know its promotion is committed restarts as a learner and finds its removal in the Raft
        # log.
        await away.node.barrier(3)
        await away.stop()
        leader.node.reach(away.address)  # as when the node was admitted a moment ago
        await leader.node.remove_voter(away.address, 3)
        assert away.address not in leader.node._transport._reach_until_s
        again = await Member(away.address, tmp_path / str(members.index(away) + 1), [away.address]).start()
        await eventually(lambda: again.node.status().removed)
        assert not again.refused, "losing a vote is not a fault"
        await again.stop()
        for member in members:
            await member.stop()

    run(body)


def test_names_resolve_at_each_dial_and_ipv6_works(tmp_path):
    async def body() -> None:
        probe = socket.socket(socket.AF_INET6)
        try:
            probe.bind(("::1", 0))
            mine = f"[::1]:{probe.getsockname()[1]}"
        except OSError:
            pytest.skip("no IPv6 loopback")
        finally:
            probe.close()
        port = free_address().rsplit(":", 1)[1]
        founder_address = f"localhost:{port}"
        founder = await Member(founder_address, tmp_path / "1", [founder_address], listen=f"127.0.0.1:{port}").start()
        joiner = await Member(mine, tmp_path / "2", [founder_address, "no.such.host.invalid:8088"]).start()
        await eventually(lambda: founder.node.learner_lag(mine) == 0)
        assert joiner.node.status().role == "learner"
        await joiner.stop()
        await founder.stop()

    run(body)


def test_corrupt_or_missing_journal_prevents_startup(tmp_path):
    async def body() -> None:
        address = free_address()
        member = await Member(address, tmp_path, [address]).start()
        for number in range(5):
            await member.node.propose(set_command(f"r{number}", "k", number), 2)
        await member.stop()
        journal = tmp_path / "raft.journal"
        sound = journal.read_bytes()
        journal.write_bytes(sound[:40] + bytes([sound[40] ^ 1]) + sound[41:])
        with pytest.raises(StorageCorrupt, match="is corrupt"):
            await Member(address, tmp_path, [address]).start()
        journal.unlink()
        (tmp_path / "raft.snap").write_bytes(b"x")
        with pytest.raises(StorageCorrupt, match="journal in the same directory is missing"):
            await Member(address, tmp_path, [address]).start()
        journal.write_bytes(sound)
        with pytest.raises(StorageCorrupt, match="snapshot"):
            await Member(address, tmp_path, [address]).start()
        (tmp_path / "raft.snap").unlink()
        again = await Member(address, tmp_path, [address]).start()
        assert again.machine.values == {"k": [4, 5]}
        with pytest.raises(IdentityError, match="another process"):
            await Member(address, tmp_path, [address]).start()
        await again.stop()

    run(body)


def test_a_snapshot_replaces_the_log_and_survives_a_restart(tmp_path):
    async def body() -> None:
        address = free_address()
        member = await Member(address, tmp_path, [address]).start()
        for number in range(60):
            await member.node.propose(set_command(f"r{number}", f"k{number}", number), 2)
        long = member.node.status().journal_bytes
        member.node.loop.call_soon_threadsafe(member.node._core.forceLogCompaction)
        await eventually(lambda: member.node.status().snapshot_index > 50 and member.node.status().journal_bytes < long)
        await member.node.propose(set_command("late", "late", 1), 2)
        await member.stop()
        again = await Member(address, tmp_path, [address]).start()
        assert len(again.machine.values) == 61
        await again.stop()

    run(body)


def test_failed_sync_reports_one_fatal_error(tmp_path, monkeypatch):
    async def body() -> None:
        address = free_address()
        member = await Member(address, tmp_path, [address]).start()

        def broken(_descriptor: int) -> None:
            raise OSError(errno.EIO, "Input/output error")

        monkeypatch.setattr("os.fdatasync", broken)
        with pytest.raises(NotCommitted) as refused:
            await member.node.propose(set_command("r", "k", 1), 3)
        assert refused.value.outcome_unknown
        await eventually(lambda: member.fatal)
        assert len(member.fatal) == 1
        assert isinstance(member.fatal[0], StorageFailed)
        assert "Input/output" in str(member.fatal[0])
        assert not member.node.status().has_quorum
        await member.stop()

    run(body)


def test_full_disk_rejects_commands_and_recovers(tmp_path):
    async def body() -> None:
        address = free_address()
        member = await Member(address, tmp_path, [address]).start()
        free = 0
        member.node._core.disk_space = DiskSpace(lambda: free)
        with pytest.raises(NotCommitted) as refused:
            await member.node.propose(set_command("r", "k", 1), 2)
        assert (refused.value.reason, refused.value.outcome_unknown) == ("DISK_FULL", False)
        assert member.node.status().role == "leader"
        free = 1 << 30

        async def accepted() -> bool:
            try:
                await member.node.propose(set_command("r", "k", 1), 2)
            except NotCommitted:
                return False
            return True

        await eventually(accepted)
        assert member.fatal == []
        await member.stop()

    run(body)


def test_nearly_full_disk_accepts_drops_but_not_creates():
    free = limits.MIN_METADATA_FREE_BYTES

    def taken() -> list[bool]:
        space = DiskSpace(lambda: free, lambda command: command == b"create")
        return [space.admits(command) for command in (b"create", b"drop", b"")]

    assert taken() == [True, True, True]
    free -= 1
    assert taken() == [False, True, True]
    free = limits.MIN_RAFT_FREE_BYTES - 1
    assert taken() == [False, False, False]


def test_the_ballast_file_makes_space_for_drops_on_a_full_disk(tmp_path):
    others, spare = 0, tmp_path / "raft.spare"

    def free() -> int:
        return (64 << 20) - others - (spare.stat().st_size if spare.exists() else 0)

    def takes(command: bytes) -> bool:
        return DiskSpace(free, lambda command: command == b"create", BallastFile(spare)).admits(command)

    assert takes(b"create") and spare.exists()
    others = (64 << 20) - BALLAST_BYTES
    assert free() == 0
    assert not takes(b"create") and takes(b"drop") and not spare.exists()
    others = 0
    assert takes(b"create") and spare.exists()


def test_storage_errors_include_remedy():
    full = storage_error("x", OSError(errno.ENOSPC, "No space"))
    assert isinstance(full, StorageFull)
    assert "free up space" in str(full)
    assert "check the disk" in str(storage_error("x", OSError(errno.EIO, "broken")))


def test_rejection_reports_are_rate_limited():
    limiter = ReportLimiter()
    assert [limiter.allow("a", now) for now in (0.0, 1.0, 59.0, 61.0)] == [True, False, False, True]
    assert sum(limiter.allow(number, 62.0) for number in range(1000)) < 300


@pytest.mark.parametrize("address", ["nowhere", "a:b", ":8088", "host:0", "host:70000", "x\ny:1"])
def test_addresses_are_checked_before_anything_starts(address, tmp_path):
    options = {
        "machine": MapMachine(),
        "security": LinkSecurity(),
        "cluster_id": "c",
        "on_fatal": print,
        "data_dir": tmp_path,
    }
    with pytest.raises(ValueError, match="address"):
        RaftNode(self_address=address, bootstrap=["a:1"], **options)
    with pytest.raises(ValueError, match="no voter"):
        RaftNode(self_address="a:1", bootstrap=[], **options)
    with pytest.raises(ValueError, match="lease"):
        RaftNode(self_address="a:1", bootstrap=["a:1"], timings=RaftTimings(leader_lease_s=2), **options)
    assert list(tmp_path.iterdir()) == []


def test_a_node_does_not_dial_its_previous_address(tmp_path):
    async def body() -> None:
        address, previous, foreign = (free_address(f"127.0.0.{number}") for number in (3, 2, 1))
        voters = [address, previous, foreign]
        moved = Member(address, tmp_path / "moved", voters, locate=lambda one: address if one == previous else one)
        await moved.start()
        # The foreign node's rejection proves that a round of dialing ran while the first node was listening.
        other = await Member(foreign, tmp_path / "other", [foreign], cluster_id="f" * 32).start()
        await eventually(lambda: foreign in dict(moved.refused))
        await moved.stop()
        await other.stop()
        assert {peer for peer, _ in moved.refused} == {foreign}

    run(body)


def test_a_rejection_from_a_former_voter_address_is_not_reported(tmp_path):
    async def body() -> None:
        address, former = (free_address(f"127.0.0.{number}") for number in (2, 1))

        def remove_while_dialing(one):
            if one == former:
                member.node._transport.dropNode(TCPNode(former))
            return one

        other = await Member(former, tmp_path / "other", [former], cluster_id="f" * 32).start()
        member = Member(address, tmp_path / "member", [address, former], locate=remove_while_dialing)
        await member.start()
        await eventually(lambda: other.refused and not member.node._connections.in_handshake)
        await member.stop()
        await other.stop()
        assert not member.refused

    run(body)
