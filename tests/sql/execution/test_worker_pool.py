"""A node whose memory budget has room for one SQL worker still serves a second user."""

import asyncio
import contextlib
import os

import pytest

from dsdbd.config import load_config
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.errors import Overloaded
from dsdbd.query.cancel import QueryCancelled
from dsdbd.sql import protocol
from dsdbd.sql.execution import worker_pool
from dsdbd.sql.execution.worker_pool import Owner, WorkerPool
from dsdbd.sql.interface import SqlError
from dsdbd.system.memory.memory_budget import MemoryBudget, Share
from dsdbd.system.memory.usage import private_memory_bytes
from dsdbd.system.process.query_job import Tenant


@contextlib.asynccontextmanager
async def small_pool(root, memory_timeout_s=60.0):
    """Yield a pool with one slot, and a list of sizes that count as used memory instead of the test process."""
    config, budget, used = load_config(None, {}, base=str(root)), MemoryBudget(512 << 20), []
    budget.track(Share.SQL, lambda: sum(used) - private_memory_bytes(os.getpid()))
    with contextlib.closing(WorkerPool(lambda: config, budget, memory_timeout_s=memory_timeout_s)) as pool:
        assert pool.slots.count == 1
        async with asyncio.timeout(60):
            yield pool, used


def request(pool, user, cancelled=None):
    return asyncio.create_task(pool.acquire(Owner(Tenant(user, "d"), "duckdb"), cancelled or Cancellation()))


def test_a_panel_gets_and_keeps_its_own_worker(tmp_path):
    async def scenario():
        async with small_pool(tmp_path) as (pool, _):
            report, queued = await request(pool, "analyst"), request(pool, "analyst")
            (panel := await request(pool, "viewer")).release()
            assert not queued.done()
            report.discard(None)
            report, refresh = await queued, await request(pool, "viewer")
            report.release()
            refresh.release()
            assert refresh.worker is panel.worker

    asyncio.run(scenario())


@pytest.mark.slow
def test_without_memory_a_panel_gets_the_next_free_worker(tmp_path):
    async def scenario():
        async with small_pool(tmp_path, memory_timeout_s=0) as (pool, used):
            report = await request(pool, "analyst")
            used.append(512 << 20)
            while not pool.budget.is_exhausted():
                await asyncio.sleep(0.01)
            waiting = request(pool, "viewer")
            await asyncio.sleep(0)
            assert report.has_waiters
            queued = request(pool, "analyst")
            report.release()
            (panel := await waiting).release()
            assert panel.worker is report.worker and not queued.done()
            (await queued).release()

    asyncio.run(scenario())


def test_a_burst_shares_a_running_worker_until_its_queue_lasts(tmp_path, monkeypatch):
    async def scenario():
        config = load_config(None, {}, base=str(tmp_path))
        with contextlib.closing(WorkerPool(lambda: config, MemoryBudget(64 << 30))) as pool:
            monkeypatch.setattr(worker_pool, "_START_S", 600)
            lease = first = await request(pool, "viewer")
            first.worker.wait_until_ready()
            for waiting in [request(pool, "viewer") for _ in range(8)]:
                await asyncio.sleep(0)
                lease.release()
                lease = await waiting
                assert lease.worker is first.worker
            waiting = request(pool, "viewer")
            await asyncio.sleep(0)
            assert not waiting.done()
            monkeypatch.setattr(worker_pool, "_START_S", 0)
            second = await waiting
            assert second.worker is not first.worker
            monkeypatch.setattr(worker_pool, "_START_S", 600)
            other = await request(pool, "analyst")  # Another user does not wait.
            for one in (lease, second, other):
                one.release()

    asyncio.run(asyncio.wait_for(scenario(), 60))


def test_a_statement_waits_for_memory(tmp_path):
    async def scenario():
        async with small_pool(tmp_path) as (pool, used):
            used.append(512 << 20)
            killed, waiting = request(pool, "analyst", cancelled := Cancellation()), request(pool, "viewer")
            await asyncio.sleep(0)
            cancelled.cancel("killed")
            with pytest.raises(QueryCancelled):
                await killed
            assert not waiting.done()
            used.clear()
            (await waiting).release()

    asyncio.run(scenario())


def test_the_wait_for_memory_ends(tmp_path):
    async def scenario():
        async with small_pool(tmp_path, memory_timeout_s=0.01) as (pool, used):
            used.append(512 << 20)
            with pytest.raises(Overloaded, match="an SQL worker process cannot be started"):
                await request(pool, "viewer")
            assert not pool.slots.held.total

    asyncio.run(scenario())


@pytest.mark.slow
def test_a_worker_that_exits_by_itself_is_not_reported_as_killed(tmp_path):
    async def scenario():
        async with small_pool(tmp_path) as (pool, _):
            lease = await request(pool, "analyst")
            lease.worker.wait_until_ready()
            lease.worker.send(protocol.RequestFailed())  # a message out of turn raises an uncaught exception
            with pytest.raises(SqlError, match="exit status 1"):
                lease.worker.receive()
            lease.discard(None)

    asyncio.run(scenario())
