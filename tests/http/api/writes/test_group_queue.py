"""Write requests are grouped by target, in order, and within the size limit."""

from __future__ import annotations

import asyncio

import pytest

from dsdbd.http.api.writes.formats import Target
from dsdbd.http.api.writes.group_queue import GroupQueue

A, B = Target("a", "", "ns", None), Target("b", "", "ns", None)


def test_groups_respect_target_order_and_size() -> None:
    async def run() -> list[tuple[str, list[int]]]:
        groups: asyncio.Queue[tuple[str, list[int]]] = asyncio.Queue()

        async def store(target: Target, sizes: list[int]) -> None:
            await groups.put((target.database, sizes))

        queue: GroupQueue[int] = GroupQueue(store, 10)
        for target, size in [(A, 4), (B, 1), (A, 6), (A, 1), (A, 20), (B, 2), (A, 3)]:
            queue.add(target, size, size)
        assert groups.empty()
        return [await asyncio.wait_for(groups.get(), 20) for _ in range(5)]

    found = sorted(asyncio.run(run()), key=lambda group: group[0])
    assert found == [("a", [4, 6]), ("a", [1]), ("a", [20]), ("a", [3]), ("b", [1, 2])]


def test_stalled_group_does_not_block_the_next_group() -> None:
    async def run() -> list[int]:
        groups: asyncio.Queue[list[int]] = asyncio.Queue()

        async def store(_: Target, writes: list[int]) -> None:
            await groups.put(writes)
            await asyncio.Event().wait()

        queue: GroupQueue[int] = GroupQueue(store, 10)
        queue.add(A, 1, 1)
        assert await groups.get() == [1]
        queue.add(A, 2, 1)
        queue.add(A, 3, 1)
        return await asyncio.wait_for(groups.get(), 20)

    assert asyncio.run(run()) == [2, 3]


def test_only_a_full_group_starts_without_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.http.api.writes.group_queue._MAX_WAIT_S", 3_600)

    async def run() -> list[list[int]]:
        groups: list[list[int]] = []

        async def store(_: Target, writes: list[int]) -> None:
            groups.append(writes)
            await asyncio.Event().wait()

        queue: GroupQueue[int] = GroupQueue(store, 10)
        for write in range(7):
            queue.add(A, write, 3)
            await asyncio.sleep(0)
        return list(groups)

    assert asyncio.run(run()) == [[0], [1, 2, 3], [4, 5, 6]]
