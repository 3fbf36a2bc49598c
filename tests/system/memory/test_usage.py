"""Reuse and release of freed process memory."""

from __future__ import annotations

import ctypes
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow


@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "mallopt"), reason="the C library has no mallopt")
def test_freed_memory_is_reused_without_page_faults() -> None:
    program = """
import resource
from dsdbd.system.memory.usage import keep_freed_memory
keep_freed_memory(8 << 30)
for turn in range(20):
    if turn == 5:
        before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    parts = [bytes(3_000_000) + b"x" for _ in range(4)]
    del parts
print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
"""
    found = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert int(found.stdout) < 1_000, "each turn needs 3,000 pages"


@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "malloc_trim"), reason="the C library has no malloc_trim")
def test_fragmented_free_memory_is_returned_to_kernel() -> None:
    program = """
from pathlib import Path
from dsdbd.system.memory.usage import keep_freed_memory, return_freed_memory
def resident_pages():
    return int(Path("/proc/self/statm").read_text().split()[1])
keep_freed_memory(8 << 30)
parts = [b"x" * 100_000 for _ in range(2_000)]
del parts[:-1]
before = resident_pages()
return_freed_memory()
print(before - resident_pages())
"""
    found = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert int(found.stdout) > 40_000, "200 MB are 48,000 pages"
