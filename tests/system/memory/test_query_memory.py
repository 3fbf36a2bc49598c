"""The largest query fails when memory runs out."""

import asyncio
import time

import pytest

from dsdbd.errors import Overloaded
from dsdbd.system.memory import query_memory
from dsdbd.system.memory.memory_budget import MemoryBudget, Share
from dsdbd.system.process.query_job import QueryJob, Tenant, checkpoint
from tests.inprocess.cluster import run_simulated


def failures(queries, free_percent):
    """Start overlapping queries, each a user and a percentage of the budget. Return the positions that fail."""
    budget = MemoryBudget()
    memory, percent = query_memory.QueryMemory(budget), budget.total_bytes // 100
    used_bytes = (80 - free_percent) * percent - budget.measured_bytes()
    budget.track(Share.SQL, lambda: used_bytes)

    def query(size):
        query_memory.reserve(size * percent // 3)
        for _ in range(10):
            time.sleep(0.1)
            checkpoint()

    async def start(position, user, size):
        await asyncio.sleep(position / 10)
        try:
            await asyncio.to_thread(memory.run, lambda: query(size), QueryJob(Tenant(user)))
        except Overloaded:
            return True
        return False

    async def scenario():
        return await asyncio.gather(*(start(at, *one) for at, one in enumerate(queries)))

    failed = run_simulated(scenario())
    assert budget.used_bytes(Share.QUERIES) == 0
    return [at for at, has_failed in enumerate(failed) if has_failed]


@pytest.mark.parametrize("sizes", [(24, 12, 10), (12, 24, 10), (10, 12, 24)])
def test_only_the_largest_query_fails(sizes):
    assert failures(zip("abc", sizes, strict=True), 41) == [sizes.index(24)]


def test_the_reports_of_one_user_wait_for_each_other():
    assert failures([("a", 26), ("a", 25), ("a", 24)], 41) == []
