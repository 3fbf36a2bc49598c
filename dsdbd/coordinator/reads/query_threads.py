"""Decides where each step of a query runs: on the event loop if it is small, otherwise in a query thread."""

from __future__ import annotations

import asyncio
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

    from dsdbd.cluster.load.query_turns import QueryTurns
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.system.memory.memory_budget import MemoryBudget

_Result = TypeVar("_Result")
_Args = ParamSpec("_Args")
_THREADS_PER_CPU, _MAX_THREADS = 4, 8
"""The number of query threads per CPU, and the overall maximum.

Threads outnumber CPUs because queries also wait for disk I/O.
"""


class QueryThreads:
    """The query thread pool of a node. Must be used on the event loop."""

    def __init__(self, budget: MemoryBudget, turns: QueryTurns) -> None:
        self._threads = ThreadPoolExecutor(min(_THREADS_PER_CPU * cpu_count(), _MAX_THREADS), "query")
        self._memory = QueryMemory(budget)
        self.slice_bytes = self._memory.slice_bytes
        self.max_result_bytes = self._memory.max_result_bytes
        self.budget = budget
        self._turns = turns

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
        """Wait until a query may start or continue, so that queries do not delay writes. Raises QueryCancelled."""
        if (turn := self._turns.request()) is not None:
            await cancelled.guard(turn)
