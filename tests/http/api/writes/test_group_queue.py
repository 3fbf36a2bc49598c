"""Write requests are grouped by target, in order, and within the size limit."""

from __future__ import annotations

import asyncio
import random

import pytest

from dsdbd.http.api.writes.formats import Target
from dsdbd.http.api.writes.group_queue import GroupQueue
from tests.inprocess.cluster import run_simulated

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


def starts(arrivals_ms: list[int], shards: int, *, took_ms: int = 100, patience: int = 1) -> dict[int, list[int]]:
    """Return the groups of requests that arrive at the given times, by the simulated time of their start."""

    async def run() -> dict[int, list[int]]:
        loop, groups = asyncio.get_running_loop(), {}
        began_s = loop.time()

        async def store(_: Target, writes: list[int]) -> None:
            groups.setdefault(round((loop.time() - began_s) * 100) * 10, []).extend(writes)
            await asyncio.sleep(took_ms / 1000)

        queue: GroupQueue[int] = GroupQueue(store, 10, lambda _: shards, patience)
        for at_ms in arrivals_ms:
            loop.call_later(at_ms / 1000, queue.add, A, at_ms, 1)
        await asyncio.sleep(60)
        assert not queue._queues
        return groups

    return run_simulated(run())


def test_one_or_two_senders_never_pause() -> None:
    assert starts([0, 110, 220], 6) == {0: [0], 110: [110], 220: [220]}
    assert starts([0, 50, 110], 6) == {0: [0], 100: [50], 200: [110]}


def test_pause_ends_when_the_answered_senders_are_back() -> None:
    assert starts([0, 10, 20, 130], 6) == {0: [0], 130: [10, 20, 130]}


def test_pause_is_limited_by_the_previous_group_and_the_shards() -> None:
    assert starts([0, 10, 20], 6) == {0: [0], 200: [10, 20]}
    assert starts([0, 10, 20], 3) == {0: [0], 140: [10, 20]}
    assert starts([0, 10, 20], 1, took_ms=40) == {0: [0], 40: [10, 20]}


def test_pause_does_not_extend_the_longest_wait() -> None:
    assert starts([0, 10, 20], 6, took_ms=250) == {0: [0], 310: [10, 20]}
    assert starts([0, 10, 20], 6, took_ms=5_000) == {0: [0], 310: [10, 20]}


def test_patience_multiplies_the_longest_wait() -> None:
    assert starts([0, 10, 20], 6, took_ms=250, patience=4) == {0: [0], 500: [10, 20]}
    assert starts([0, 10, 20], 6, took_ms=5_000, patience=4) == {0: [0], 1_210: [10, 20]}


def test_queue_is_idle_again_after_an_unused_pause() -> None:
    assert starts([0, 10, 20, 130, 340], 6) == {0: [0], 130: [10, 20, 130], 340: [340]}


@pytest.mark.parametrize("seed", range(20))
def test_every_request_starts_once_and_within_the_longest_wait(seed: int) -> None:
    rng = random.Random(seed)
    shards, arrivals_ms = rng.randint(1, 6), sorted(rng.sample(range(0, 3_000, 10), rng.randint(5, 150)))
    groups = starts(arrivals_ms, shards, took_ms=rng.choice([10, 30, 200, 2_000]))
    assert [at_ms for group in groups.values() for at_ms in group] == arrivals_ms
    assert all(start_ms - group[0] <= 50 * shards + 10 for start_ms, group in groups.items())
