"""The memory budget: its source, its shares, and its reaction to the real memory of the process."""

from __future__ import annotations

import asyncio
import mmap
import os

import pytest
from msgspec.structs import replace

from dsdbd.coordinator.writes.backpressure import wait_for_memory
from dsdbd.errors import Overloaded, RequestError
from dsdbd.system.memory import query_memory
from dsdbd.system.memory.memory_budget import PROGRAM_BYTES, MemoryBudget, Share, available_memory
from dsdbd.system.memory.usage import private_memory_bytes, return_freed_memory
from tests.helpers.lone_node import lone_node, state_of
from tests.live.daemons import wait_until


def half_used_budget():
    return_freed_memory()
    return MemoryBudget(max(2 * private_memory_bytes(os.getpid()), 256 << 20))


def fill(budget, share):
    """Allocate memory until the process uses this share of the budget."""
    size_bytes = int(budget.total_bytes * share) - budget.measured_bytes()
    return mmap.mmap(-1, size_bytes, mmap.MAP_PRIVATE | mmap.MAP_POPULATE)


def test_the_setting_applies_unless_it_exceeds_the_available_memory():
    assert (MemoryBudget(300 << 20).total_bytes, MemoryBudget(300 << 20).source) == (300 << 20, "[data] max-memory")
    for configured_bytes in (0, 1 << 50):
        budget = MemoryBudget(configured_bytes)
        assert (budget.total_bytes, budget.source) == available_memory()


def test_shares_sum_to_budget():
    assert sum(map(MemoryBudget(512 << 20).limit_bytes, Share)) == pytest.approx((512 << 20) - PROGRAM_BYTES, abs=10)


@pytest.mark.slow
def test_consumers_release_memory_before_the_budget_is_exhausted():
    budget = half_used_budget()
    cache = fill(budget, 0.9)
    budget.on_pressure(cache.close)
    assert not budget.is_exhausted()
    assert cache.closed and budget.releases == 1 and not budget.problems()


@pytest.mark.slow
def test_writes_wait_for_memory_and_are_then_rejected(tmp_path):
    async def scenario():
        node = lone_node(tmp_path, state_of())
        node.memory = half_used_budget()
        patient = replace(node.config.cluster, write_timeout_s=60.0, shard_writer_timeout_s=60.0)
        with fill(node.memory, 0.9):
            node.config = replace(node.config, cluster=replace(patient, write_timeout_s=0.1))
            with pytest.raises(Overloaded, match=r"the points were not stored.*\[data\] max-memory.*retry later"):
                await wait_for_memory(node)
            assert "is exhausted" in node.memory.problems()[0]
            node.config = replace(node.config, cluster=patient)
            waiting = asyncio.create_task(wait_for_memory(node))
            await asyncio.sleep(0)
            assert not waiting.done()
        await waiting
        assert node.memory.rejections == 1

    asyncio.run(scenario())


@pytest.mark.slow
def test_queries_are_rejected_by_size():
    budget = half_used_budget()
    memory = query_memory.QueryMemory(budget)

    def reserve(size_bytes):
        return memory.run(lambda: (query_memory.reserve(size_bytes), budget.used_bytes(Share.QUERIES))[1])

    with pytest.raises(RequestError, match="the query needs more than"):
        reserve(budget.total_bytes)
    with fill(budget, 0.9):
        assert reserve(1_000) == 0
        with pytest.raises(Overloaded, match="the query was cancelled"):
            reserve(1 << 20)
    wait_until(lambda: not budget.is_exhausted(), "the budget has room")
    assert reserve(1 << 20) > 1 << 20
    assert budget.used_bytes(Share.QUERIES) == 0


@pytest.mark.slow
def test_a_large_query_is_told_to_retry_only_if_other_work_holds_memory():
    budget = half_used_budget()
    memory, size_bytes = query_memory.QueryMemory(budget), budget.limit_bytes(Share.QUERIES, 0.5)
    with fill(budget, 0.75):
        with pytest.raises(RequestError, match=r"the query needs more than .*max-memory"):
            memory.run(lambda: query_memory.reserve(size_bytes))
        budget.track(Share.COMPACTION, lambda: 2 * size_bytes)
        with pytest.raises(Overloaded):
            memory.run(lambda: query_memory.reserve(size_bytes))
