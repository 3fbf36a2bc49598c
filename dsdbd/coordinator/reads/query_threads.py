"""QueryThreads: run pieces of queries, apart from the threads that parse and store points."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, ParamSpec, TypeVar

from dsdbd import query
from dsdbd.system.control_group import cpu_count
from dsdbd.system.query_memory import QueryMemory

if TYPE_CHECKING:
    from asyncio import Future
    from collections.abc import Callable

    from dsdbd.system.memory_budget import MemoryBudget

_Result = TypeVar("_Result")
_Args = ParamSpec("_Args")
_THREADS_PER_CPU, _MAX_THREADS = 4, 8
"""There are more threads than CPUs, because queries also wait for files."""


class QueryThreads:
    """The threads of one node."""

    def __init__(self, budget: MemoryBudget) -> None:
        self._threads = ThreadPoolExecutor(min(_THREADS_PER_CPU * cpu_count(), _MAX_THREADS), "query")
        self._memory = QueryMemory(budget)

    def run(self, function: Callable[_Args, _Result], *args: _Args.args, **kwargs: _Args.kwargs) -> Future[_Result]:
        """Call a function in one of the threads."""
        call = partial(query.within_text_limit, function, *args, **kwargs)
        return asyncio.get_running_loop().run_in_executor(self._threads, self._memory.run, call)
