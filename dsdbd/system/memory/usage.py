"""Measures the memory of the host and of processes, and tunes the allocator."""

from __future__ import annotations

import ctypes
import os
import re
from pathlib import Path

_MEMINFO = Path("/proc/meminfo")
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -3, -8
"""The parameter IDs for ``mallopt``, which tunes the C library's memory allocator."""
_MAX_RETAINED_BYTES = 64 << 20
_RETAINED_DIVISOR = 32
_MAX_ARENAS = 4


def keep_freed_memory(budget_bytes: int) -> None:
    """Make the C library retain some freed memory, in proportion to the memory budget.

    Each write needs a few megabytes. Without this setting, the memory would be returned to the kernel, which would zero
    every page again for the next write.
    """
    retained_bytes = min(budget_bytes // _RETAINED_DIVISOR, _MAX_RETAINED_BYTES)
    _set_allocator_option(_M_TRIM_THRESHOLD, retained_bytes)
    _set_allocator_option(_M_MMAP_THRESHOLD, retained_bytes // 8)


def limit_arenas(cpus: int) -> None:
    """Make threads share a few heaps, so that they reuse each other's freed memory."""
    _set_allocator_option(_M_ARENA_MAX, min(cpus, _MAX_ARENAS))


def _set_allocator_option(option: int, value: int) -> None:
    change = getattr(ctypes.CDLL(None), "mallopt", None)  # not available in every C library
    if change is not None:
        change(option, value)


def return_freed_memory() -> None:
    """Return all freed memory to the operating system. Call this occasionally, after large queries.

    Otherwise, the C library never releases free memory that lies between live allocations. The call takes less than a
    millisecond.
    """
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)


def physical_memory_bytes(meminfo: Path = _MEMINFO) -> int:
    """Return the physical memory of the host or of the system container, in bytes.

    The cgroup that limits an LXC container is invisible inside it. The limit appears only in ``/proc/meminfo``.
    """
    host_bytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min(host_bytes, reported_bytes("MemTotal", meminfo) or host_bytes)


def reported_bytes(name: str, meminfo: Path = _MEMINFO) -> int | None:
    """Return an amount from ``/proc/meminfo``, or None if the system does not report it."""
    try:
        found = re.search(rf"^{name}:\s*(\d+) kB$", meminfo.read_text(), re.MULTILINE)
    except (OSError, ValueError):
        return None
    return int(found[1]) << 10 if found else None


def private_memory_bytes(pid: int) -> int:
    """Return a process's resident memory excluding mapped files, or 0 if the system does not report it."""
    try:
        descriptor = os.open(f"/proc/{pid}/statm", os.O_RDONLY)  # Each system call lets another thread take the GIL.
        try:
            _, resident, shared, *_ = os.read(descriptor, 256).split()
        finally:
            os.close(descriptor)
    except (OSError, ValueError):
        return 0
    return (int(resident) - int(shared)) * os.sysconf("SC_PAGE_SIZE")
