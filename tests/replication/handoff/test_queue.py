"""The hint queue of one owner is ordered, durable and bounded, and never loses a hint silently."""

from __future__ import annotations

import os
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.errors import DiskFull
from dsdbd.replication.handoff.queue import HandoffQueue, QueueFull
from dsdbd.storage import Record, RecordKind, ShardKey
from dsdbd.storage.wal.format import encode_record
from dsdbd.system.disk.free_space import Disks
from tests.durability.test_wal import with_bad_second_page
from tests.helpers.examples import examples

KEYS = (ShardKey("db", "autogen", 1), ShardKey("db", "other", 2))


def record(number: int, size: int = 50) -> Record:
    return Record(RecordKind.WRITE, KEYS[number % 2], b"%010d" % number + bytes(size))


def number_of(hint: Record) -> int:
    return int(bytes(hint.payload[:10]))


def open_queue(directory: Path, size: int = 1 << 20) -> HandoffQueue:
    return HandoffQueue(directory, max_size_bytes=size, segment_bytes=500)


def drain(queue: HandoffQueue, at_most: int = 10**6) -> list[int]:
    found: list[int] = []
    while len(found) < at_most and (records := queue.next(1)):
        (position, hint) = records[0]
        found.append(number_of(hint))
        queue.delivered(position)
    queue.save()
    return found


steps = st.lists(
    st.one_of(
        st.tuples(st.just("append"), st.integers(1, 9)),
        st.tuples(st.just("deliver"), st.integers(1, 9)),
        st.just(("reopen", 0)),
        st.just(("crash", 0)),
    ),
    max_size=25,
)


@settings(deadline=None, max_examples=examples(100))
@given(steps)
def test_every_hint_is_delivered_in_order_across_restarts(tmp_path_factory: pytest.TempPathFactory, todo: list) -> None:
    directory = tmp_path_factory.mktemp("queue")
    queue = open_queue(directory)
    waiting: list[int] = []
    number = 0
    for step, count in todo:
        if step == "append":
            queue.append([record(number + n) for n in range(count)])
            waiting += range(number, number + count)
            number += count
        elif step == "deliver":
            assert drain(queue, count) == waiting[:count]
            del waiting[:count]
        elif step == "reopen":
            queue.close()
            queue = open_queue(directory)
        else:
            # The kernel closes the descriptor of a killed process. The cursor on disk is from the last save.
            queue._log.close()
            queue = open_queue(directory)
        assert queue.empty == (queue.size_bytes == 0)
    assert drain(queue) == waiting
    assert queue.empty and not list(directory.glob("*.wal")) and queue.lost_shards == set()
    queue.close()


def test_full_queue_rejects_hints_records_shards_and_recovers(tmp_path: Path) -> None:
    queue = open_queue(tmp_path, 2_000)
    for number in range(8):
        queue.append([record(number)])
    with pytest.raises(QueueFull, match="2000 bytes"):
        queue.append([record(9, 1_500)])
    assert queue.lost_shards == {KEYS[1]} and queue.size_bytes <= 2_000
    assert drain(queue) == list(range(8))
    queue.append([record(10, 1_500)])
    assert drain(queue) == [10]
    queue.close()


def test_torn_and_corrupt_records_are_skipped(tmp_path: Path) -> None:
    queue = open_queue(tmp_path)
    for number in range(10):
        queue.append([record(number)])
    queue.close()
    first, *_, last = sorted(tmp_path.glob("*.wal"))
    os.truncate(last, last.stat().st_size - 3)
    with first.open("r+b") as file:
        file.seek(60)
        file.write(b"\xff")
    queue = open_queue(tmp_path)
    found = drain(queue)
    assert found == [1, 2, 3, *range(4, 9)] or found == list(range(1, 9))
    assert queue.lost_shards, "the damaged file's shards need repair"
    assert [path.name for path in (tmp_path / "corrupt").iterdir()] == [first.name]
    queue.close()


def test_expired_hints_are_dropped_and_their_shards_recorded(tmp_path: Path) -> None:
    queue = open_queue(tmp_path)
    queue.append([record(0), record(1)])
    queue.close()
    (old,) = tmp_path.glob("*.wal")
    os.utime(old, (0, time.time() - 100))
    queue = open_queue(tmp_path)
    queue.append([record(2)])
    assert queue.oldest_s() > 90
    assert (queue.expire(200), queue.expire(50)) == (0, 1)
    assert queue.lost_shards == set(KEYS) and drain(queue) == [2]
    queue.close()


def test_queue_age_is_age_of_oldest_hint(tmp_path: Path) -> None:
    queue = open_queue(tmp_path)
    assert queue.oldest_s() == 0
    queue.append([record(0)])
    (path,) = tmp_path.glob("*.wal")
    os.utime(path, (0, time.time() + 100))  # simulate a later append
    assert queue.oldest_s() > 0
    queue.close()
    os.utime(path, (0, time.time() - 100))
    queue = open_queue(tmp_path)
    queue.append([record(1)])
    assert queue.oldest_s() > 90
    (position, _), *_ = queue.next(1)
    queue.delivered(position)
    queue.save()
    assert not queue.empty and 0 < queue.oldest_s() < 90
    assert drain(queue) == [1] and queue.oldest_s() == 0
    queue.close()


def test_unreadable_file_expires(tmp_path: Path) -> None:
    queue = open_queue(tmp_path)
    for number in range(10):
        queue.append([record(number)])
    first, *rest = sorted(tmp_path.glob("*.wal"))
    first.unlink()
    first.symlink_to("/proc/self/mem")  # reading at offset 0 always fails with EIO
    with pytest.raises(OSError, match="Input/output error"):
        queue.next(1)
    assert queue.expire(-1) == len(rest) + 1
    assert queue.empty and len(queue.unreadable) == 1 and queue.lost_shards == set(KEYS)
    queue.append([record(10)])
    assert drain(queue) == [10]
    queue.close()


@pytest.mark.parametrize(("age_s", "files"), [(3_600.0, 1), (0.0, 3)])
def test_hint_file_is_rotated_by_age(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, age_s: float, files: int) -> None:
    monkeypatch.setattr("dsdbd.replication.handoff.queue.FILE_AGE_S", age_s)
    queue = HandoffQueue(tmp_path, max_size_bytes=1 << 20)
    for number in range(3):
        queue.append([record(number)])
    assert len(list(tmp_path.glob("*.wal"))) == files
    assert drain(queue) == [0, 1, 2]
    queue.close()


def test_rejected_hints_are_quarantined_up_to_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.replication.handoff.queue.MAX_QUARANTINE_BYTES", 250)
    queue = open_queue(tmp_path)
    for number in range(5):
        queue.quarantine(record(number))
    assert queue.quarantined == 5 and queue.lost_shards == set(KEYS)
    assert (tmp_path / "aside.wal").stat().st_size <= 250
    assert queue.empty and drain(queue) == []
    queue.close()


def test_corrupt_files_are_quarantined_within_size_and_age_limits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dsdbd.replication.handoff.queue.MAX_HANDOFF_CORRUPT_BYTES", 1_000)
    queue, corrupt = open_queue(tmp_path), tmp_path / "corrupt"

    def quarantined_on_disk() -> int:
        return sum(path.stat().st_size for path in corrupt.iterdir())

    for number in range(10):
        queue.append([record(number, 300)])
        assert not queue.empty
        newest = max(tmp_path.glob("0*.wal")).name
        queue.quarantine_oldest_file()
        assert (corrupt / newest).exists(), "the newest is kept"
        assert 0 < quarantined_on_disk() <= 1_000
        assert queue.quarantined_bytes == quarantined_on_disk()
    assert len(list(corrupt.iterdir())) == 2
    queue.quarantine(record(1))
    kept_bytes = quarantined_on_disk() + (tmp_path / "aside.wal").stat().st_size
    assert queue.quarantined_bytes == kept_bytes
    queue.close()
    again = open_queue(tmp_path)
    assert again.quarantined_bytes == kept_bytes, "it is known after a start as well"
    again.expire(3_600.0)
    assert again.quarantined_bytes == kept_bytes
    for path in (*corrupt.iterdir(), tmp_path / "aside.wal"):
        os.utime(path, (time.time() - 7_200, time.time() - 7_200))
    again.expire(3_600.0)
    assert again.quarantined_bytes == 0 and not list(corrupt.iterdir()) and not (tmp_path / "aside.wal").exists()
    again.close()


def test_files_with_corrupt_records_count_toward_quarantine_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dsdbd.replication.handoff.queue.MAX_HANDOFF_CORRUPT_BYTES", 1_000)
    queue = open_queue(tmp_path)
    for round_number in range(6):
        for number in range(3):
            queue.append([record(number, 100)])
        path = min(tmp_path.glob("0*.wal"))
        data = bytearray(path.read_bytes())
        data[len(data) // 4] ^= 0xFF
        path.write_bytes(data)
        queue.close()
        queue = open_queue(tmp_path)
        assert len(drain(queue)) < 3, round_number
        assert 0 < queue.quarantined_bytes <= 1_000
        assert sum(one.stat().st_size for one in (tmp_path / "corrupt").iterdir()) == queue.quarantined_bytes
    queue.close()


def test_batch_has_the_consecutive_hints_that_fit(tmp_path: Path) -> None:
    queue = open_queue(tmp_path)
    queue.append([record(0, 0), record(1, 10), record(2, 20), record(3, 0)])
    for max_bytes, count in ((1, 1), (29, 1), (30, 2), (59, 2), (70, 4)):
        assert [number_of(hint) for _, hint in queue.next(max_bytes)] == list(range(count))
    first, second = (position for position, _ in queue.next(30))
    queue.delivered(second)
    queue.delivered(first)
    queue.close()
    queue = open_queue(tmp_path)
    assert drain(queue) == [2, 3]
    queue.close()


def test_queue_and_quarantine_can_be_filled_exactly(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    size = len(b"".join(encode_record(record(0))))
    monkeypatch.setattr("dsdbd.replication.handoff.queue.MAX_QUARANTINE_BYTES", size)
    queue = open_queue(tmp_path, size)
    queue.append([record(0)])
    with pytest.raises(QueueFull):
        queue.append([record(0)])
    for _ in range(2):
        queue.quarantine(record(0))
        assert queue.quarantined_bytes == size
    queue.close()


@pytest.mark.parametrize(("max_size_bytes", "file_bytes"), [(3_000, 1_024), (20_000, 5_000)])
def test_small_queue_has_small_files(tmp_path: Path, max_size_bytes: int, file_bytes: int) -> None:
    """Space is freed only when a whole file has been delivered."""
    queue = HandoffQueue(tmp_path, max_size_bytes=max_size_bytes)
    while len(files := sorted(tmp_path.glob("*.wal"))) < 2:
        queue.append([record(0, 100)])
    assert files[0].stat().st_size == pytest.approx(file_bytes, abs=200)
    queue.delivered((int(files[1].stem), 0))
    queue.save()
    assert list(tmp_path.glob("*.wal")) == files[1:]
    queue.close()


def test_unreadable_file_does_not_block_later_hints(tmp_path: Path) -> None:
    queue = open_queue(tmp_path)
    queue.quarantine_oldest_file()
    for number in range(2):
        queue.append([record(number, 600)])
    queue.quarantine_oldest_file()
    assert drain(queue) == [1] and queue.unreadable == [f"{tmp_path}/corrupt/00000001.wal cannot be read"]
    queue.close()


def test_full_disk_rejects_points_but_not_deletes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        os, "statvfs", lambda _: os.statvfs_result((4096, 4096, 10**6, 1, 1, 10**6, 10**6, 10**6, 0, 255))
    )
    disks = Disks({"hh": tmp_path}, 1 << 20)
    disks.refresh()
    queue, delete = (
        HandoffQueue(tmp_path, max_size_bytes=1 << 20, disks=disks),
        Record(RecordKind.DELETE, KEYS[0], b"7"),
    )
    with pytest.raises(DiskFull):
        queue.append([delete, record(1)])
    queue.append([delete])
    assert queue.lost_shards == set(KEYS) and drain(queue) == [7]
    queue.close()


@pytest.mark.parametrize(("later_s", "files"), [(-1, 2), (0, 1), (3_599, 1), (3_600, 2)])
def test_file_is_used_for_an_hour_unless_the_clock_goes_back(tmp_path, monkeypatch, later_s, files) -> None:
    with closing(open_queue(tmp_path)) as queue:
        for age_s in (0, later_s):
            monkeypatch.setattr(time, "time", lambda age_s=age_s: 10_000.0 + age_s)
            queue.append([record(0)])
            assert queue.oldest_s() == max(age_s, 0)
        assert len(list(tmp_path.glob("*.wal"))) == files


def test_files_expire_only_above_the_age_and_size_limits(tmp_path, monkeypatch) -> None:
    with closing(open_queue(tmp_path)) as queue:
        queue.append([record(0)])
        monkeypatch.setattr("dsdbd.replication.handoff.queue.MAX_HANDOFF_CORRUPT_BYTES", queue.size_bytes)
        queue.quarantine_oldest_file()
        queue.quarantine(record(1))
        queue.append([record(2)])
        for path in tmp_path.rglob("*.wal"):
            os.utime(path, (900, 900))
        monkeypatch.setattr(time, "time", lambda: 1_000.0)
        for max_age_s, left in ((100, 3), (99, 0)):
            queue.expire(max_age_s)
            assert len(list(tmp_path.rglob("*.wal"))) == left


def test_file_is_read_again_only_after_it_has_grown(tmp_path, monkeypatch) -> None:
    pread, offsets = os.pread, []
    monkeypatch.setattr(os, "pread", lambda fd, size, at: offsets.append(at) or pread(fd, size, at))
    with closing(open_queue(tmp_path)) as queue:
        for size, hints in ((0, 1), (600, 2), (0, 2)):  # the last hint starts another file
            queue.append([record(0, size)])
            assert len(queue.next(1_000)) == len(queue.next(1_000)) == hints == offsets.count(0)


@pytest.mark.parametrize("is_newest", [False, True])
def test_damaged_last_hint_is_a_torn_write_only_in_the_newest_file(tmp_path, is_newest) -> None:
    with closing(open_queue(tmp_path)) as queue:
        queue.append([record(0), record(2, 600)])
        queue.append([record(4), record(6, 600)])
        path = sorted(tmp_path.glob("*.wal"))[is_newest]
        path.write_bytes(path.read_bytes()[:-1] + b"x")
        assert drain(queue) == ([0, 2, 4] if is_newest else [0, 4, 6])
        assert queue.lost_shards == (set() if is_newest else {KEYS[0]})


def test_hints_before_a_bad_sector_are_delivered_and_their_shards_repaired(tmp_path, monkeypatch) -> None:
    with closing(open_queue(tmp_path)) as queue:
        queue.append([record(0), record(2, 5_000)])
        with_bad_second_page(monkeypatch)
        assert drain(queue) == [0] and queue.lost_shards == {KEYS[0]}


def test_closed_queue_holds_no_file_open(tmp_path) -> None:
    with closing(open_queue(tmp_path)) as queue:
        queue.append([record(0)])
    assert not [link for link in Path("/proc/self/fd").iterdir() if link.resolve().is_relative_to(tmp_path)]


def test_delivered_hints_are_not_kept_in_memory(tmp_path) -> None:
    with closing(open_queue(tmp_path)) as queue:
        queue.append([record(0)])
        payload = weakref.ref(queue.next(1)[0][1].payload)
        assert drain(queue) == [0] and payload() is None


def test_delivery_is_recorded_during_a_stalled_sync(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The event loop records deliveries, so it would otherwise stop with the disk."""
    stalled, healed = threading.Event(), threading.Event()
    with closing(open_queue(tmp_path)) as queue, ThreadPoolExecutor(2) as threads:
        queue.append([record(0)])
        ((position, _),) = queue.next(1)
        monkeypatch.setattr(os, "fdatasync", lambda _: (stalled.set(), healed.wait()))
        try:
            appended = threads.submit(queue.append, [record(1)])
            assert stalled.wait(30)
            threads.submit(queue.delivered, position).result(30)
        finally:
            healed.set()
        appended.result()
        assert drain(queue) == [1]
