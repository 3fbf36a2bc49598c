"""Decides where each step of a query runs: on the event loop if it is small, otherwise in a query thread."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, ParamSpec, TypeVar

from dsdbd import query
from dsdbd.cluster.load.fair_slots import FairSlots
from dsdbd.limits import SMALL_QUERY_VALUES
from dsdbd.storage.nonblocking import WouldBlock, nonblocking
from dsdbd.system.memory.query_memory import QueryMemory
from dsdbd.system.process.control_group import cpu_count
from dsdbd.system.process.query_job import Tenant, current_job

if TYPE_CHECKING:
    from asyncio import Future
    from collections.abc import Callable

    from dsdbd.cluster.load.query_scheduler import QueryScheduler
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.system.memory.memory_budget import MemoryBudget

_Result = TypeVar("_Result")
_Args = ParamSpec("_Args")
_THREADS_PER_CPU, _MAX_THREADS = 4, 8
"""The number of query threads per CPU, and the overall maximum.

Threads outnumber CPUs because queries also wait for disk I/O.
"""
_WAITS_IN_PLACE = 8
"""The number of steps for which a query keeps its place among the queries of its tenant.

Reports thus finish and free their results before further reports begin, but long exports do not block the queue.
"""
_HANDOVER_ITERATIONS = 6
"""The iterations of the event loop in which a query can queue its next step before its thread is given away."""


class QueryThreads:
    """The query thread pool of a node. Must be used on the event loop."""

    def __init__(self, budget: MemoryBudget, scheduler: QueryScheduler) -> None:
        count = min(_THREADS_PER_CPU * cpu_count(), _MAX_THREADS)
        self._slots = FairSlots(count, spare=count)
        self._threads = ThreadPoolExecutor(2 * count, "query")
        self.memory = QueryMemory(budget)
        self.slice_bytes = self.memory.slice_bytes
        self.max_result_bytes = self.memory.max_result_bytes
        self.budget = budget
        self._scheduler = scheduler

    def run(self, function: Callable[_Args, _Result], *args: _Args.args, **kwargs: _Args.kwargs) -> Future[_Result]:
        """Run a function in a query thread, when it is the turn of the current task's user and database."""
        call = partial(query.within_text_limit, function, *args, **kwargs)
        if self._slots.try_acquire(current_job.get().tenant):
            return self._start(call)
        return asyncio.ensure_future(self._run_later(call))

    async def _run_later(self, call: Callable[[], _Result]) -> _Result:
        job = current_job.get()
        job.waits += 1
        await self._slots.acquire(job.tenant, since_s=job.started_s if job.waits <= _WAITS_IN_PLACE else None)
        return await self._start(call)

    def _start(self, call: Callable[[], _Result]) -> Future[_Result]:
        """Start a call that has a slot. It keeps the slot until it returns, even if its result is cancelled."""
        job = current_job.get()

        def finish(work: Future[_Result]) -> None:
            if not work.cancelled():
                work.exception()  # Nothing else retrieves the error of a cancelled query.
            self._release(job.tenant, _HANDOVER_ITERATIONS)
            self._scheduler.note_work(job, -1)

        self._scheduler.note_work(job, 1)
        work = asyncio.get_running_loop().run_in_executor(self._threads, self.memory.run, call, job)
        work.add_done_callback(finish)
        return asyncio.shield(work)

    def _release(self, tenant: Tenant, iterations: int) -> None:
        if iterations and self._slots.has_waiting:
            asyncio.get_running_loop().call_soon(self._release, tenant, iterations - 1)
        else:
            self._slots.release(tenant)

    async def step(self, call: Callable[[], _Result], cancelled: Cancellation, *, may_be_small: bool) -> _Result:
        """Run an idempotent step of a query and return its result. Raises QueryCancelled or the step's own errors.

        Switching to a thread costs as much as a small query, so if ``may_be_small`` is true, the step first runs on the
        event loop. It is restarted in a thread if it needs to read a file, wait for a lock or process many values.
        """
        cancelled.check()
        if may_be_small:
            points = cancelled.points.used
            try:
                with nonblocking(SMALL_QUERY_VALUES):
                    return query.within_text_limit(call)
            except WouldBlock:
                cancelled.points.used = points
        return await cancelled.guard(self.run(call))

    async def wait_for_turn(self, cancelled: Cancellation) -> None:
        """Wait until a query may start or continue, so that queries do not delay writes. Raises QueryCancelled."""
        if (turn := self._scheduler.turns.request()) is not None:
            await cancelled.guard(turn)
