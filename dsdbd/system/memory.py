"""Measures the memory of the host and of processes, and tunes the allocator."""

from __future__ import annotations

import ctypes
import os
from pathlib import Path

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
"""Parameters of ``mallopt`` in the C library."""
_KEPT_BYTES = 64 << 20
_LARGE_BYTES = 8 << 20


def keep_freed_memory() -> None:
    """Have the C library keep some megabytes that were freed.

    Each write body and its columns need a few. The kernel would take them back, and clear every page for the next body.
    """
    change = getattr(ctypes.CDLL(None), "mallopt", None)  # some C libraries have none
    if change is not None:
        change(_M_TRIM_THRESHOLD, _KEPT_BYTES)
        change(_M_MMAP_THRESHOLD, _LARGE_BYTES)


def return_freed_memory() -> None:
    """Give all memory that was freed back to the system; for now and then, after questions over much data.

    By itself the C library keeps for ever what lies between parts in use. It takes less than a millisecond.
    """
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)


def physical_memory_bytes() -> int:
    """Return the memory of the host."""
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def private_memory_bytes(pid: int) -> int:
    """Return the resident memory of a process without mapped files, or 0 if the system does not report it."""
    try:
        _, resident, shared, *_ = Path(f"/proc/{pid}/statm").read_bytes().split()
    except (OSError, ValueError):
        return 0
    return (int(resident) - int(shared)) * os.sysconf("SC_PAGE_SIZE")
