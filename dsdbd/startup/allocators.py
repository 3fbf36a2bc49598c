"""Configures allocators and library thread pools for the memory budget and the CPU quota, before the libraries load."""

from __future__ import annotations

import os

from dsdbd.system.memory import usage
from dsdbd.system.memory.memory_budget import MemoryBudget
from dsdbd.system.process.control_group import cpu_count

_SMALL_BUDGET_BYTES = 4 << 30
"""The memory budget below which the system allocator is used.

Arrow's allocator is faster, but retains memory per thread.
"""


def configure(max_memory_bytes: int) -> None:
    """Prepare the process for running a node. Environment variables set by the operator take precedence."""
    budget_bytes = MemoryBudget(max_memory_bytes).total_bytes
    usage.keep_freed_memory(budget_bytes)
    if budget_bytes < _SMALL_BUDGET_BYTES:
        os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
        usage.limit_arenas(cpu_count())
    # Arrow and OpenBLAS would start a thread for each CPU of the host.
    os.environ.setdefault("OMP_NUM_THREADS", str(cpu_count()))
