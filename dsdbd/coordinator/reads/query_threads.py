"""Decides where each step of a query runs: on the event loop if it is small, otherwise in a query thread."""

from __future__ import annotations

import asyncio
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, ParamSpec, TypeVar

from dsdbd import query
from dsdbd.limits import SMALL_QUERY_VALUES
from dsdbd.storage.nonblocking import WouldBlock, nonblocking
from dsdbd.system.memory.query_memory import QueryMemory
from dsdbd.system.process.control_group import cpu_count

if TYPE_CHECKING:
    from asyncio import Future
    from collections.abc import Callable

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.system.memory.memory_budget import MemoryBudget

_Result = TypeVar("_Result")
_Args = ParamSpec("_Args")
_THREADS_PER_CPU, _MAX_THREADS = 4, 8
"""The number of query threads per CPU, and the overall maximum.

Threads outnumber CPUs because queries also wait for disk I/O.
"""
_QUERIES_PER_ITERATION = 4


class QueryThreads:
    """The query thread pool of a node. Must be used on the event loop."""

    def __init__(self, budget: MemoryBudget) -> None:
        self._threads = ThreadPoolExecutor(min(_THREADS_PER_CPU * cpu_count(), _MAX_THREADS), "query")
        self._memory = QueryMemory(budget)
        self.slice_bytes = self._memory.slice_bytes
        self._started = 0
        self._waiting: deque[Future[None]] = deque()

    def run(self, function: Callable[_Args, _Result], *args: _Args.args, **kwargs: _Args.kwargs) -> Future[_Result]:
        """Run a function in a query thread."""
        call = partial(query.within_text_limit, function, *args, **kwargs)
        return asyncio.get_running_loop().run_in_executor(self._threads, self._memory.run, call)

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
        """Limit the queries started per event loop iteration, so that a burst of queries does not delay writes."""
        loop = asyncio.get_running_loop()
        if self._started >= _QUERIES_PER_ITERATION:
            self._waiting.append(turn := loop.create_future())
            await cancelled.guard(turn)
            return
        if not self._started:
            loop.call_soon(self._next_iteration)
        self._started += 1

    def _next_iteration(self) -> None:
        self._started = 0
        while self._waiting and self._started < _QUERIES_PER_ITERATION:
            if not (turn := self._waiting.popleft()).done():
                turn.set_result(None)
                self._started += 1
        if self._started:
            asyncio.get_running_loop().call_soon(self._next_iteration)
