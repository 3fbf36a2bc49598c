"""The Raft journal, vote and snapshot across crashes."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from dsdbd.meta.raft.log import offline
from dsdbd.meta.raft.log.journal import Journal
from dsdbd.meta.raft.log.snapshot import encode_snapshot
from dsdbd.system.disk.durable_files import write_atomic
from tests.meta.raft.log.test_snapshot import HEADER, Owner, store_in, take


def open_journal(root: Path) -> closing[Journal]:
    return closing(Journal(root / "raft.journal", first_members=["a:1"]))


def indexes(root: Path) -> list[int]:
    with open_journal(root) as journal:
        return [entry.log_index for entry in journal[:]]


def vote(root: Path) -> tuple[int, str | None]:
    with open_journal(root) as journal:
        return journal.getCurrentTerm(), journal.getVotedForNodeId()


def commit_index(root: Path) -> int:
    with open_journal(root) as journal:
        return journal.getRaftCommitIndex()


@pytest.fixture
def journal(disk) -> Iterator[Journal]:
    with open_journal(disk.root) as journal:
        for index in (1, 2, 3):
            journal.add(b"\x01", index, 0)
        journal.sync()
        yield journal
    disk.close()
    assert not [link for link in Path("/proc/self/fd").iterdir() if link.resolve().is_relative_to(disk.root)]


def test_each_change_is_durable_after_a_sync(disk, journal):
    journal.add(b"\x01", 4, 0)
    journal.setRaftCommitIndex(2)
    journal.onOneSecondTimer()
    disk.check(journal.sync, indexes, [1, 2, 3, 4])
    journal.deleteEntriesFrom(2)
    disk.check(journal.sync, indexes, [1, 2])
    journal.clear()
    assert len(journal) == journal.last.log_index == journal.last.term == 0 and journal.at(1) is None
    assert journal.getRaftCommitIndex() == 1
    disk.check(journal.close, indexes, [])
    assert journal.fsyncs == 4


def test_a_vote_is_durable_at_once(disk, journal):
    disk.check(lambda: journal.setCurrentTerm(1, None), vote, (0, None), (1, None))
    disk.check(lambda: journal.setCurrentTerm(1, "b:1"), vote, (1, None), (1, "b:1"))


def test_a_commit_index_and_an_unchanged_vote_need_no_sync(disk, journal):
    with disk.failing(errno.EIO):
        journal.setRaftCommitIndex(2)
        journal.onOneSecondTimer()
        size = journal.size_bytes
        journal.onOneSecondTimer()
        journal.setCurrentTerm(0, None)
        assert journal.size_bytes == size
        journal.setRaftCommitIndex(9)
        journal.close()
    assert commit_index(disk.root) == 3


def test_entries_that_a_killed_process_did_not_sync_are_synced_by_the_next(disk, journal):
    journal.add(b"\x01", 4, 0)
    journal.abandon()
    assert disk.recover(indexes, disk.image()) == [1, 2, 3]
    with open_journal(disk.root) as restarted:
        assert restarted.synced_bytes == 0
        disk.check(restarted.sync, indexes, [1, 2, 3, 4])


def test_a_torn_end_is_removed_durably_before_new_records_overwrite_it(disk, journal):
    whole = journal.path.read_bytes()
    journal.add(b"\x01", 4, 0)
    journal.abandon()
    write_atomic(journal.path, journal.path.read_bytes()[:-1])
    with open_journal(disk.root):
        assert disk.image() == (("raft.journal", whole),)


def test_a_short_write_leaves_no_partial_record(disk, journal):
    write = os.write
    with pytest.MonkeyPatch.context() as patch, pytest.raises(OSError, match="short write"):
        patch.setattr(os, "write", lambda descriptor, data: write(descriptor, data[:-1]))
        journal.add(b"\x01", 4, 0)
    journal.add(b"\x01", 4, 0)
    disk.check(journal.sync, indexes, [1, 2, 3, 4])


def test_compaction_is_atomic_and_later_entries_reach_the_new_file(disk, journal):
    for position in (0, 2):
        journal.deleteEntriesTo(position)
    journal.setRaftCommitIndex(3)
    disk.check(lambda: journal.deleteEntriesTo(1), indexes, [1, 2, 3], [2, 3])
    journal.onOneSecondTimer()
    assert journal.size_bytes == journal.synced_bytes == journal.path.stat().st_size
    assert journal.compactions == 1 and not journal.has_unsynced and disk.recover(commit_index, disk.image()) == 3
    journal.add(b"\x01", 4, 0)
    disk.check(journal.sync, indexes, [2, 3, 4])
    assert [journal.at(index) for index in range(1, 6)] == [None, *journal[:], None]
    assert [entry.log_index for entry in journal.after(2)] == [4, 3]


def test_a_failed_sync_is_never_retried(disk, journal):
    """A second sync would report success for pages that the kernel has dropped."""
    journal.setCurrentTerm(1, "a:1")
    with disk.failing(errno.EIO), pytest.raises(OSError, match="Input/output"):
        journal.setCurrentTerm(2, "b:1")
    for call in (journal.sync, journal.sync, lambda: journal.deleteEntriesTo(1)):
        with pytest.raises(OSError, match="Input/output"):
            call()
    journal.close()
    assert (journal.getCurrentTerm(), journal.getVotedForNodeId()) == (1, "a:1") == disk.recover(vote, disk.image())


def test_own_and_received_snapshots_are_atomic_and_durable(disk):
    def state(root: Path) -> bytes | None:
        stored = store_in(root, Owner()).read()
        return stored and stored[1]

    store = store_in(disk.root, Owner(b"own"))
    disk.check(lambda: take(store), state, None, b"own")
    received = (encode_snapshot(HEADER, b"received"), True, True)
    disk.check(lambda: store.setTransmissionData(received), state, b"own", b"received")


def test_offline_changes_are_atomic_and_the_backup_is_durable(disk, journal):
    def state(root: Path) -> tuple:
        stored = offline.read_stored(root)
        return stored and (*stored.voters, stored.snapshot, stored.last_index)

    journal.close()
    renamed = ("b:1", None, 5)
    disk.check(lambda: offline.rename_voter(disk.root, "b:1"), state, ("a:1", None, 3), renamed)
    disk.check(lambda: offline.back_up_log(disk.root, disk.root / "old"), lambda at: state(at / "old"), None, renamed)
    disk.check(lambda: offline.force_sole_voter(disk.root, "c:1", 9, b"state"), state, renamed, ("c:1", b"state", 9))
    assert state(disk.root / "old") == renamed


@pytest.mark.parametrize("first", ["close", "abandon", "_destroy"])
def test_a_journal_can_be_closed_again(disk, journal, first):
    getattr(journal, first)()
    with pytest.raises(OSError, match="Bad file descriptor"):
        journal.add(b"\x01", 4, 0)
    journal.close()
    journal.abandon()
    assert indexes(disk.root) == [1, 2, 3]
