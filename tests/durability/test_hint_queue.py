"""A hint survives any crash from its acknowledgement until its delivery."""

from __future__ import annotations

import errno
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from dsdbd.errors import DiskFull
from dsdbd.replication.handoff.queue import HandoffQueue
from tests.durability.test_wal import records


def open_queue(root: Path) -> closing[HandoffQueue]:
    """Open a queue that starts a new file for each append."""
    return closing(HandoffQueue(root / "hh/2", max_size_bytes=1 << 20, segment_bytes=1))


def deliver(queue: HandoffQueue) -> str:
    hints = queue.next(1)
    for position, _ in hints:
        queue.delivered(position)
    queue.save()
    return b"".join(record.payload for _, record in hints).decode()


def undelivered(root: Path) -> str:
    """Return the queued hints, after checking that the stored cursor does not skip a new one."""
    with open_queue(root) as queue:
        queue.append(records("."))
        found = "".join(iter(partial(deliver, queue), ""))
        assert found.endswith(".") and not queue.lost_shards
        return found[:-1]


def test_hints_are_durable_until_they_are_delivered(disk):
    with open_queue(disk.root) as queue:
        disk.check(partial(queue.append, records("ab")), undelivered, "", "ab")
        disk.check(partial(queue.append, records("c")), undelivered, "ab", "abc")
        for left in ("abc", "bc", "c"):
            disk.check(partial(deliver, queue), undelivered, left, left[1:])
            assert queue.empty == (left == "c")


@pytest.mark.parametrize(("code", "error"), [(errno.EIO, OSError), (errno.ENOSPC, DiskFull)])
def test_a_hint_is_not_acknowledged_if_its_sync_fails(disk, code, error):
    with open_queue(disk.root) as queue:
        with disk.failing(code), pytest.raises(error):
            queue.append(records("x"))
        assert queue.empty
        disk.check(partial(queue.append, records("a")), undelivered, "", "a")


def test_a_rejected_hint_leaves_nothing_between_the_acknowledged_hints(disk):
    with closing(HandoffQueue(disk.root / "hh/2", max_size_bytes=1 << 20)) as queue:
        queue.append(records("a"))
        with disk.failing(errno.EIO), pytest.raises(OSError):
            queue.append(records("xyz"))
        queue.append(records("b"))
    assert undelivered(disk.root) == "ab"
