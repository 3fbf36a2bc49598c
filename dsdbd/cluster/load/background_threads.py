"""Threads with a low scheduler priority, for background work."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

_NICENESS = 5
"""The increment to the nice value of background threads. They still get a quarter of a CPU under load."""


def low_priority_executor(count: int, name: str) -> ThreadPoolExecutor:
    """Return an executor with ``count`` low-priority threads.

    Tasks should not hold locks that client requests wait for.
    """
    return ThreadPoolExecutor(count, thread_name_prefix=name, initializer=_lower_priority)


def _lower_priority() -> None:
    """Lower the priority of the current thread. Only Linux has per-thread priorities."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError):
            own = threading.get_native_id()
            os.setpriority(os.PRIO_PROCESS, own, os.getpriority(os.PRIO_PROCESS, own) + _NICENESS)
