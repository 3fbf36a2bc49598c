"""Information about the local host: operating system, CPUs, memory, process limits and file systems."""

from __future__ import annotations

import contextlib
import ctypes
import os
import platform
import re
import resource
from pathlib import Path
from typing import Any, NamedTuple

from dsdbd.system.memory.memory_budget import available_memory
from dsdbd.system.process.control_group import usable_cpus

_MOUNTS = Path("/proc/self/mountinfo")

_OCTAL = re.compile(r"\\([0-7]{3})")
_CLOCK_ERROR = 5
"""The value that ``adjtimex`` returns if the clock is not synchronized."""
_TIMEX_BYTES = 512
"""A buffer size that exceeds any system's ``struct timex``. A zeroed struct makes the call read-only."""


class FileSystem(NamedTuple):
    """A file system's type, its device or server, and its mount point."""

    kind: str
    source: str
    mount_point: Path


def file_system(path: Path, mounts: Path = _MOUNTS) -> FileSystem:
    """Return the file system that contains an existing path. Raises OSError."""
    path = path.resolve()
    found = FileSystem("unknown", "unknown", Path("/"))
    for line in mounts.read_text(errors="surrogateescape").splitlines():
        before, _, after = line.partition(" - ")
        place = Path(_OCTAL.sub(lambda match: chr(int(match[1], 8)), before.split()[4]))
        # A later mount hides earlier mounts at the same mount point.
        if path.is_relative_to(place) and len(place.parts) >= len(found.mount_point.parts):
            kind, source = after.split()[:2]
            found = FileSystem(kind, source, place)
    return found


def is_clock_synchronized() -> bool | None:
    """Return whether a time service synchronizes the system clock, or None if that cannot be determined."""
    ask = getattr(ctypes.CDLL(None, use_errno=True), "adjtimex", None)
    state = -1 if ask is None else ask(ctypes.create_string_buffer(_TIMEX_BYTES))
    return None if state < 0 else state != _CLOCK_ERROR


def host_facts() -> dict[str, Any]:
    """Return diagnostic information about this host, excluding its name and addresses."""
    system = platform.uname()
    facts: dict[str, Any] = {
        "kernel": f"{system.system} {system.release} {system.machine}",
        "distribution": _distribution(),
        "libc": " ".join(platform.libc_ver()),
        "processors": {
            "machine": os.cpu_count(),
            "usable": usable_cpus(),
            "model": _first_value("/proc/cpuinfo", "model name"),
        },
        "memory_bytes": available_memory()[0],
        "memory": _memory(),
        "load": os.getloadavg(),
        "clock_is_kept": is_clock_synchronized(),
        "limits": {
            name.removeprefix("RLIMIT_").lower(): resource.getrlimit(getattr(resource, name))
            for name in ("RLIMIT_NOFILE", "RLIMIT_NPROC", "RLIMIT_AS", "RLIMIT_FSIZE", "RLIMIT_CORE")
        },
    }
    return facts


def _distribution() -> str:
    try:
        return platform.freedesktop_os_release()["PRETTY_NAME"]
    except OSError:
        return "unknown"


def _memory() -> dict[str, str]:
    names = ("MemTotal", "MemAvailable", "SwapTotal", "SwapFree", "Dirty")
    return {name: _first_value("/proc/meminfo", name) for name in names}


def _first_value(path: str, name: str) -> str:
    """Return the value on the first ``name: value`` line of a /proc file, or "unknown"."""
    with contextlib.suppress(OSError):
        for line in Path(path).read_text().splitlines():
            key, _, value = line.partition(":")
            if key.strip() == name:
                return value.strip()
    return "unknown"
