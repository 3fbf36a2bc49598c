"""Group commit syncs a group, applies it and acknowledges it, in this order. The loop runs in the test's thread."""

from __future__ import annotations

import errno

import pytest

from dsdbd.errors import ShardUnavailable
from dsdbd.storage import StoreSettings
from dsdbd.storage.wal.group_commit import GroupCommit, PendingRecord
from dsdbd.storage.wal.log import LogWriter
from tests.durability.test_wal import records, replayed
from tests.helpers.disk import Disk
from tests.storage.storage_model import make_batch

BATCH = make_batch(1, [("a", 1, {"f": 1.0})])


class Commits:
    """A commit loop with groups of two records of one letter each. It rejects the letter x."""

    def __init__(self, disk: Disk, **settings: int) -> None:
        self.disk = disk
        self.events: list[str] = []
        self.log = LogWriter(disk.root, 0, 1 << 20)
        self.loop = GroupCommit(
            self.log,
            StoreSettings(group_max_bytes=2, **settings),
            accept=lambda group: [pending for pending in group if pending.record.payload != b"x"],
            apply=self.apply,
            after_group=lambda: self.events.append("end"),
            on_roll=lambda error: self.events.append("roll failed" if error else "rolled"),
            report=lambda message: self.events.append("reported"),
            on_failure=lambda error: self.events.append("fatal"),
        )
        self.loop.open()

    def apply(self, pending: PendingRecord, sequence: int, end: int) -> None:
        assert pending.record.payload != b"!" and self.loop.committing.locked()
        assert dict(self.disk.image())[f"{sequence:08d}.wal"][:end].endswith(pending.record.payload)
        self.events.append(f"{pending.record.payload.decode()} applied")

    def submit(self, letter: str, head_bytes: int = 0, batch=BATCH) -> PendingRecord | None:
        def finished(done) -> None:
            if not done.cancelled():
                self.events.append(f"{letter} {type(done.exception()).__name__ if done.exception() else 'done'}")

        pending = PendingRecord(*records(letter), batch)
        pending.done.add_done_callback(finished)
        return pending if self.loop.submit(pending, head_bytes) else None

    def run(self, letters: str) -> str:
        assert all(self.submit(letter) for letter in letters)
        self.loop.close()
        self.loop.run()
        self.log.close()
        assert self.loop.queue_bytes == 0
        return ", ".join(self.events)


def test_a_group_is_synced_once_then_applied_then_acknowledged(disk):
    commits = Commits(disk)
    commits.log.roll()
    disk.before_sync = lambda path: commits.events.append("sync")
    assert commits.run("abc") == "sync, a applied, b applied, a done, b done, end, sync, c applied, c done, end"
    assert (commits.loop.groups, commits.loop.disk_full, commits.loop.failed) == (2, 0, False)
    with pytest.raises(ShardUnavailable, match="not open"):
        commits.submit("d")


def test_cancelled_and_rejected_records_are_not_written(disk):
    commits = Commits(disk)
    commits.submit("a").done.cancel()
    assert commits.run("xxb") == "b applied, b done, end"
    assert replayed(disk.root) == "b"


def test_a_failed_sync_fails_the_group_the_queue_and_later_records(disk):
    commits = Commits(disk)
    commits.log.roll()
    with disk.failing(errno.EIO):
        assert commits.run("abc") == "reported, a OutcomeUnknown, b OutcomeUnknown, c OutcomeUnknown, fatal"
    commits.loop.open()
    with pytest.raises(ShardUnavailable, match=r"the WAL failed: .*Input/output"):
        commits.submit("d")
    assert commits.loop.failed


def test_an_internal_error_leaves_no_writer_waiting(disk):
    assert Commits(disk).run("!bc") == "reported, ! OutcomeUnknown, b OutcomeUnknown, c OutcomeUnknown, fatal"


def test_a_full_disk_is_not_fatal(disk):
    commits = Commits(disk)
    commits.loop.roll_log()
    with disk.failing(errno.ENOSPC):
        assert commits.run("abc") == "roll failed, a DiskFull, b DiskFull, c DiskFull"
    assert (commits.loop.groups, commits.loop.disk_full, commits.loop.failed) == (0, 2, False)


def test_a_requested_rotation_happens_once(disk):
    commits = Commits(disk)
    commits.log.append(records("a"))
    commits.loop.roll_log()
    assert commits.run("bcd").count("rolled") == 1 and commits.log.sequence == 2


@pytest.mark.parametrize(
    ("settings", "head_bytes", "accepted"),
    [
        ({"queue_max_bytes": 3}, 0, 3),
        ({"queue_max_bytes": 0}, 0, 1),
        ({"head_hard_bytes": 10}, 9, 2),
        ({"head_hard_bytes": 1}, 0, 5),
    ],
)
def test_limits_reject_writes_but_not_deletes(disk, settings, head_bytes, accepted):
    commits = Commits(disk, **settings)
    assert sum(commits.submit("a", head_bytes) is not None for _ in range(5)) == accepted == commits.loop.queue_bytes
    assert commits.submit("d", head_bytes, batch=None)
