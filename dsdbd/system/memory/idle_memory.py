"""Returns memory to the operating system while the node is idle."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import mmap
import time
from pathlib import Path

import pyarrow as pa

from dsdbd.system.memory.usage import return_freed_memory
from dsdbd.system.process.dormancy import Dormancy

_CHECK_S, _REPEAT_S = 5.0, 60.0
_MIN_GROWTH_BYTES = 4 << 20


async def shrink_when_idle(idleness: Dormancy) -> None:
    """Release unused memory when the node is idle and has grown, as after a flush; runs until cancelled."""
    due_s, shrunk_bytes = 0.0, 0
    while True:
        await idleness.pause(_CHECK_S)
        if idleness.is_dormant and time.monotonic() >= due_s and _resident_bytes() > shrunk_bytes + _MIN_GROWTH_BYTES:
            due_s = time.monotonic() + _REPEAT_S
            # While a library is being loaded, its future data segment briefly looks like a read-only mapping.
            earlier = await asyncio.to_thread(_library_ranges)
            await asyncio.sleep(_CHECK_S)
            await asyncio.to_thread(_shrink, earlier)
            await asyncio.sleep(2 * _CHECK_S)  # The periodic work maps the pages that it needs again.
            shrunk_bytes = _resident_bytes()


def _resident_bytes() -> int:
    try:
        return int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE
    except OSError:
        return 0


def _shrink(earlier: set[str]) -> None:
    """Return freed memory, and unmap the code and constants of libraries, most of which only their loading touched.

    Those pages stay in the page cache, so using one again costs no disk read. The kernel reclaims unmapped pages first,
    whereas it protects mapped code.
    """
    pa.default_memory_pool().release_unused()
    return_freed_memory()
    libc = ctypes.CDLL(None)
    for addresses in earlier & _library_ranges():
        start, end = (int(address, 16) for address in addresses.split("-"))
        libc.madvise(ctypes.c_void_p(start), ctypes.c_size_t(end - start), mmap.MADV_DONTNEED)


def _library_ranges() -> set[str]:
    """Return the read-only mappings of shared libraries that have no modified pages, such as relocated pointers."""
    found: set[str] = set()
    addresses, is_clean = "", False
    with contextlib.suppress(OSError), Path("/proc/self/smaps").open(errors="replace") as lines:
        for words in map(str.split, lines):
            if not words[0].endswith(":"):
                addresses, name = words[0], words[-1]
                is_clean = words[1] in ("r--p", "r-xp") and (name.endswith(".so") or ".so." in name)
            elif words[0] in ("Anonymous:", "Swap:"):
                is_clean &= words[1] == "0"
            elif words[0] == "VmFlags:" and is_clean:
                found.add(addresses)
    return found
