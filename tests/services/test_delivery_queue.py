"""Subscription queues preserve order, drop the oldest writes first, and count every dropped write."""

from __future__ import annotations

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.services.delivery_queue import AcceptedWrite, DeliveryQueue, datagrams, request_bodies


def a_write(rows: int, first: int = 0) -> AcceptedWrite:
    times = np.arange(first, first + rows, dtype=np.int64)
    values = Column(FieldType.INTEGER, times)
    return AcceptedWrite([Points("m", [b"m,host=a"], np.zeros(rows, np.int32), times, {"v": values})])


WRITES = st.lists(st.integers(1, 50).map(a_write), max_size=30)


@given(WRITES, st.integers(1, 8), st.integers(0, 5000))
def test_queue_keeps_newest_writes_within_limits(writes: list[AcceptedWrite], most: int, most_bytes: int) -> None:
    queue = DeliveryQueue(most, most_bytes)
    dropped_writes = dropped_points = 0
    for write in writes:
        dropped = queue.push(write)
        dropped_writes += dropped.writes
        dropped_points += dropped.points
        assert len(queue) <= most
        assert queue.held_bytes <= most_bytes
    left = queue.take(10**9)
    assert left == writes[len(writes) - len(left) :]
    assert dropped_writes == len(writes) - len(left)
    assert dropped_points == sum(write.rows for write in writes[: len(writes) - len(left)])
    queue.done(left)
    assert queue.held_bytes == 0


@given(WRITES, st.integers(1, 5000))
def test_writes_are_dequeued_in_order_within_size_limit(writes: list[AcceptedWrite], most_bytes: int) -> None:
    queue = DeliveryQueue(1000, 10**9)
    for write in writes:
        queue.push(write)
    taken: list[AcceptedWrite] = []
    while piece := queue.take(most_bytes):
        assert len(piece) == 1 or sum(write.size_bytes for write in piece) <= most_bytes
        taken += piece
    assert taken == writes
    assert queue.held_bytes == sum(write.size_bytes for write in writes), "they are on their way"


def test_in_flight_writes_count_toward_byte_limit() -> None:
    write = a_write(10)
    queue = DeliveryQueue(10, write.size_bytes)
    queue.push(write)
    taken = queue.take(10**9)
    assert queue.push(a_write(1)).writes == 1, "there is no room before the first one is done"
    queue.done(taken)
    assert queue.push(a_write(1)).writes == 0


@given(st.lists(st.integers(1, 40), min_size=1, max_size=8), st.integers(1, 200))
def test_datagrams_contain_whole_lines_within_size_limit(rows: list[int], most_bytes: int) -> None:
    writes = [a_write(count, 1000 * number) for number, count in enumerate(rows)]
    found = datagrams(writes, most_bytes)
    assert b"".join(found) == request_bodies(writes)
    for datagram in found:
        assert datagram.endswith(b"\n")
        assert len(datagram) <= most_bytes or datagram.count(b"\n") == 1


def test_large_write_is_formatted_in_chunks() -> None:
    pieces = a_write(12_000).lines()
    assert [len(piece) for piece in pieces] == [5000, 5000, 2000]


def test_body_is_never_mistaken_for_json() -> None:
    parsed = parse_lines(b"{m v=1 5", precision="ns", default_time_ns=0)
    assert request_bodies([AcceptedWrite(parsed.points)]) == b"#\n{m v=1 5\n"
