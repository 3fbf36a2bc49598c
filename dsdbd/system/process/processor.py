"""Checks that the processor has the instructions that NumPy and Arrow use, before loading them raises SIGILL."""

from __future__ import annotations

import contextlib
import os
import sys
from pathlib import Path

_X86_64_V2 = {"pni": "SSE3", "ssse3": "SSSE3", "sse4_1": "SSE4.1", "sse4_2": "SSE4.2", "popcnt": "POPCNT"}
_LIBRARIES = frozenset({"duckdb", "numpy", "pyarrow"})


def processor_problem(cpuinfo: Path = Path("/proc/cpuinfo")) -> str:
    """Return why DSDB cannot run on this processor, or an empty string. Every 64-bit Arm processor is sufficient."""
    flags: list[str] = []
    if os.uname().machine == "x86_64":
        with contextlib.suppress(OSError), cpuinfo.open(errors="replace") as lines:
            flags = next((line.split() for line in lines if line.startswith("flags")), [])
    missing = [name for flag, name in _X86_64_V2.items() if flag not in flags]
    if not flags or not missing:
        return ""
    return (
        f"this processor lacks {', '.join(missing)}, but DSDB's libraries need an x86-64-v2 processor. In a virtual "
        'machine, change the processor type from "kvm64" or "qemu64" to "host" or "x86-64-v2-AES"'
    )


class _LibraryGuard:
    """An import hook that finds no module itself."""

    def find_spec(self, name: str, *_: object) -> None:
        """Exit if the processor cannot run the library."""
        if name in _LIBRARIES and (problem := processor_problem()):
            sys.exit(f"dsdb: {problem}")


def guard_libraries() -> None:
    """Make this process exit with an explanation if it imports a library that the processor cannot run."""
    sys.meta_path.insert(0, _LibraryGuard())
