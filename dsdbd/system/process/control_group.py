"""Reads the memory limit and the CPU quota of this process from its control groups (cgroup v1 and v2)."""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

_MEMBERSHIP = Path("/proc/self/cgroup")
_MOUNT = Path("/sys/fs/cgroup")
_sharing_processes = 1
_MEMORY_FILES = ("memory.max", "memory.high", "memory.limit_in_bytes")
"""The cgroup files that hold memory limits.

``memory.high`` is included because above it, the kernel throttles a process until it is unusable.
"""


def memory_limit_bytes(membership: Path = _MEMBERSHIP, mount: Path = _MOUNT) -> int | None:
    """Return the lowest memory limit of the process's cgroup and its ancestors, or None if there is no limit."""
    limits = []
    for directory in _directories("memory", membership, mount):
        for name in _MEMORY_FILES:
            with contextlib.suppress(OSError, ValueError):  # cgroup v2 writes "max" for no limit
                limits.append(int((directory / name).read_text()))
    return min(limits, default=None)


def usable_cpus(membership: Path = _MEMBERSHIP, mount: Path = _MOUNT) -> float:
    """Return the number of CPUs available to the process, which may be fractional under a CPU quota."""
    cpus = float(len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1)
    for directory in _directories("cpu", membership, mount):
        for names in (("cpu.max",), ("cpu.cfs_quota_us", "cpu.cfs_period_us")):
            with contextlib.suppress(OSError, ValueError):
                quota_us, period_us = (int(word) for name in names for word in (directory / name).read_text().split())
                if quota_us > 0:  # cgroup v1 writes -1 for no quota
                    cpus = min(cpus, quota_us / period_us)
    return cpus


def cpu_count() -> int:
    """Return the number of threads that can run in parallel. This value is used to size thread pools."""
    return math.ceil(usable_cpus() / _sharing_processes)


def share_cpus(processes: int) -> None:
    """Make ``cpu_count`` return the share of one of ``processes`` processes. Call this before importing the node."""
    global _sharing_processes
    _sharing_processes = processes


def _directories(controller: str, membership: Path, mount: Path) -> Iterator[Path]:
    """Yield the directories of the process's cgroup and its ancestors, in each hierarchy for the controller.

    In a container, the process's own cgroup may be mounted as the root of the hierarchy, in which case the other
    directories do not exist.
    """
    try:
        lines = membership.read_text(errors="surrogateescape").splitlines()
    except OSError:
        return
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if controllers and controller not in controllers.split(","):
            continue
        root = mount / controller if controllers else mount
        group = PurePosixPath(path.lstrip("/"))
        yield from (root / part for part in (group, *group.parents))
