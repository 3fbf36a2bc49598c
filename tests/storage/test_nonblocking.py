"""Nonblocking reads return in-memory rows, and raise immediately if they would have to wait."""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanRequest
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.nonblocking import (
    TemporarilyBlocked,
    WouldBlock,
    check_may_read,
    check_may_scan,
    check_may_wait,
    locked,
    nonblocking,
)
from dsdbd.storage.reading.shard_scan import SHARD_COST
from dsdbd.storage.shard.shard import Shard
from tests.storage.storage_model import as_points, eventually, make_batch, make_shard, rows_of, whole

SECOND = 10**9
MANY = 12_000


def read(shard: Shard, low: int = 0, high: int = 10 * SECOND) -> list[tuple]:
    pieces = whole(shard).scan(
        ScanRequest(measurement="m", predicate=EVERY_SERIES, min_ns=low, max_ns=high, fields=("f",))
    )
    return [row for piece in pieces for row in rows_of(as_points(piece))]


def insert(shard: Shard, version: int, times: range) -> None:
    batch = make_batch(version, [("a", second * SECOND, {"f": float(second)}) for second in times])
    shard.check_types(batch)
    shard.insert(batch, 1, 0.0)


def test_reads_outside_of_nonblocking_are_not_restricted() -> None:
    check_may_scan(1 << 60)
    check_may_wait()
    check_may_read()
    with nonblocking(10):
        check_may_scan(10)
        with pytest.raises(WouldBlock):
            check_may_scan(1)
    check_may_scan(1)


def test_slow_work_is_rejected_inside_nonblocking() -> None:
    with nonblocking(10):
        with pytest.raises(WouldBlock):
            check_may_wait()
        with pytest.raises(TemporarilyBlocked):
            check_may_read()


def test_nonblocking_read_does_not_wait_for_held_lock() -> None:
    lock, held, done = threading.RLock(), threading.Event(), threading.Event()

    def hold() -> None:
        with lock:
            held.set()
            done.wait(60)

    thread = threading.Thread(target=hold)
    thread.start()
    try:
        assert held.wait(60)
        with nonblocking(1), pytest.raises(TemporarilyBlocked), locked(lock):
            pass
    finally:
        done.set()
        thread.join()
    with nonblocking(1), locked(lock):
        pass


def test_few_unsorted_rows_are_sorted_without_blocking(tmp_path: Path) -> None:
    shard = make_shard(tmp_path / "shard", pytest.fail)
    for version in range(1, 40):
        insert(shard, version, range(version, version + 2))
        try:
            with nonblocking(1_000):
                found = read(shard, high=100 * SECOND)
        except TemporarilyBlocked:
            found = read(shard, high=100 * SECOND)  # merges the sorted blocks
        assert [row[1] // SECOND for row in found] == list(range(1, version + 2))


def test_many_unsorted_rows_block(tmp_path: Path) -> None:
    shard = make_shard(tmp_path / "shard", pytest.fail)
    insert(shard, 1, range(MANY))
    with nonblocking(1_000), pytest.raises(TemporarilyBlocked):
        read(shard)
    expected = read(shard)
    with nonblocking(10_000):
        assert read(shard) == expected
    assert len(expected) == 11


def test_unsorted_rows_outside_time_range_do_not_block(tmp_path: Path) -> None:
    shard = make_shard(tmp_path / "shard", pytest.fail)
    insert(shard, 1, range(5))
    shard.flush()
    expected = read(shard)
    insert(shard, 2, range(100, 100 + MANY))
    with nonblocking(1_000):
        assert read(shard) == expected
        with pytest.raises(TemporarilyBlocked):
            read(shard, high=102 * SECOND)
    assert len(read(shard, high=102 * SECOND)) == 8


def test_reading_a_file_raises_would_block(tmp_path: Path) -> None:
    shard = make_shard(tmp_path / "shard", pytest.fail)
    insert(shard, 1, range(5))
    shard.flush()
    with nonblocking(1_000), pytest.raises(WouldBlock):
        read(shard)
    shard.state.number_all_series()
    with nonblocking(1_000), pytest.raises(TemporarilyBlocked):
        read(shard)
    expected = read(shard)
    with nonblocking(1_000):
        assert read(shard) == expected
    with nonblocking(5), pytest.raises(WouldBlock):
        read(shard)


def test_a_summary_does_not_wait(tmp_path: Path) -> None:
    shard = make_shard(tmp_path / "shard", pytest.fail)
    with nonblocking(SHARD_COST), pytest.raises(TemporarilyBlocked):
        whole(shard).summary("m")
    insert(shard, 1, range(5))
    shard.load()
    with nonblocking(2 * SHARD_COST):
        fields, tags, (extent,), _ = whole(shard).summary("m")
        assert whole(shard).summary("other") == ({}, frozenset(), (), {})
    assert (fields, tags) == ({"f": FieldType.FLOAT}, {"host", "zone"})
    assert (extent.rows, extent.min_ns, extent.max_ns) == (5, 0, 4 * SECOND)


@pytest.mark.parametrize("cause", ["compaction", "delete", "last reader", "last reader on the event loop"])
def test_stalled_file_deletion_blocks_no_reader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cause: str) -> None:
    shard = make_shard(tmp_path / "shard", pytest.fail)
    for version in (1, 2):
        insert(shard, version, range(5))
        shard.flush()
    state, stalled, healed, unlink = shard.state, threading.Event(), threading.Event(), Path.unlink
    segments = state.segments()
    paths = [segment.path for segment in segments]
    assert len(paths) == 2

    def stall(path: Path, missing_ok: bool = False) -> None:
        if path in paths:
            stalled.set()
            healed.wait()
        unlink(path, missing_ok)

    def remove() -> None:
        if cause == "delete":
            shard.delete(Tombstone("m", None, 0, 10 * SECOND, 3))
        elif cause == "compaction":
            shard.merge(full=True)
        else:
            state.pin(segments)
            shard.merge(full=True)
            with nonblocking(1) if "event loop" in cause else contextlib.nullcontext():
                state.unpin(segments)

    monkeypatch.setattr(Path, "unlink", stall)
    with ThreadPoolExecutor(2) as threads:
        try:
            removal = threads.submit(remove)
            assert stalled.wait(30)
            assert len(threads.submit(read, shard).result(30)) == (0 if cause == "delete" else 5)
            assert threads.submit(state.generations.withdrawn).result(30) == set(paths)
            if "event loop" in cause:
                removal.result(30)
        finally:
            healed.set()
        removal.result()
    eventually(lambda: not state.generations.withdrawn())
    assert not any(path.exists() for path in paths)
