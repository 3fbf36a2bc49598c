"""Configures allocators and library thread pools for the memory budget and the CPU quota, before the libraries load."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING

from dsdbd.config import load_config
from dsdbd.errors import ConfigError
from dsdbd.system import memory
from dsdbd.system.control_group import cpu_count
from dsdbd.system.memory_budget import MemoryBudget

if TYPE_CHECKING:
    from dsdbd.startup.command_line import Invocation

_SMALL_BUDGET_BYTES = 4 << 30
"""Arrow's own allocator is faster, but each thread retains freed memory that no other thread can release."""


def configure(invocation: Invocation) -> None:
    """Prepare the process for running a node. Variables that the operator has set take precedence."""
    configured_bytes, path = 0, invocation.config_path
    with contextlib.suppress(ConfigError, OSError):  # reported when the node reads its configuration
        if path is None or path.is_file():  # a pipe can be read only once
            configured_bytes = load_config(path, os.environ, invocation.flags).data.max_memory_bytes
    budget_bytes = MemoryBudget(configured_bytes).total_bytes
    memory.keep_freed_memory(budget_bytes)
    if budget_bytes < _SMALL_BUDGET_BYTES:
        os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
        memory.limit_arenas(cpu_count())
    # Arrow and OpenBLAS would start a thread for each CPU of the host.
    os.environ.setdefault("OMP_NUM_THREADS", str(cpu_count()))
