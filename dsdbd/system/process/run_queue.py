"""Tells whether more threads are ready to run than the host has CPUs."""

from __future__ import annotations

import os
from pathlib import Path

_LOAD = Path("/proc/loadavg")


def are_cpus_busy(load: Path = _LOAD) -> bool:
    """Return True if another process would have to wait for a CPU right now. Return False if that is unknown."""
    try:
        runnable = int(load.read_text().split()[3].partition("/")[0])
    except (OSError, ValueError, IndexError):
        return False
    return runnable > (os.cpu_count() or 1)  # The count includes the calling thread.
