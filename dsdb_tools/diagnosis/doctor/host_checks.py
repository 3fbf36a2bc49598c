"""Checks the host's CPUs, memory, open file limit, clock and compiled modules against a node's requirements."""

from __future__ import annotations

import contextlib
import math
import resource
from typing import TYPE_CHECKING

from dsdb_tools.diagnosis.doctor.findings import Finding, Urgency, judged
from dsdb_tools.diagnosis.local_config import is_of_service
from dsdbd.diagnostics.host import is_clock_synchronized
from dsdbd.limits import MIN_MEMORY_BYTES
from dsdbd.system.memory.memory_budget import MemoryBudget
from dsdbd.system.process.compiled_modules import compiled_modules
from dsdbd.system.process.control_group import usable_cpus

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.config import Config

_MIN_OPEN_FILES = 4096
"""The recommended open file limit. A quarter is reserved for segment files, and the rest for connections."""


def host_findings(config: Config | None, pid: int | None) -> Iterator[Finding]:
    """Check this host against a node's requirements, and yield the results.

    ``pid`` is the process ID of the running node, whose resource limits are checked, or None.
    """
    count = usable_cpus()
    yield judged(
        "processors",
        f"{count:g}",
        "at least 1, preferably 2",
        "give the container or host at least one full CPU: otherwise requests wait while the node compacts files",
        urgency=Urgency.WARN if count < 1 else None,
    )
    if config is not None:
        yield _memory(config)
    files = _open_files(config, pid)
    yield judged(
        "open files",
        f"{files:.0f} allowed" + ("" if pid is None else f" for the node, process {pid}"),
        f"at least {_MIN_OPEN_FILES}",
        "raise the limit: LimitNOFILE= for the service, `ulimit -n` in a shell, or --ulimit nofile= for a container",
        urgency=Urgency.WARN if files < _MIN_OPEN_FILES else None,
    )
    for purpose, is_there in compiled_modules().items():
        yield judged(
            f"compiled {purpose}",
            "there" if is_there else "missing",
            "there",
            "install a C++ compiler and the Python headers, then reinstall DSDB: without this module it is many "
            "times slower",
            urgency=None if is_there else Urgency.WARN,
        )
    is_kept = is_clock_synchronized()
    yield judged(
        "clock",
        {True: "synchronized by a time service", False: "not synchronized", None: "status unknown"}[is_kept],
        "synchronized by a time service",
        "run chrony or systemd-timesyncd on the host, not in the container: points without a timestamp use this clock",
        urgency=Urgency.WARN if is_kept is False else None,
    )


def _memory(config: Config) -> Finding:
    budget = MemoryBudget(config.data.max_memory_bytes)
    return judged(
        "memory",
        f"{budget.total_bytes >> 20} MiB ({budget.source})",
        f"at least {MIN_MEMORY_BYTES >> 20} MiB",
        "give the node more memory; otherwise it rejects many requests and the kernel may kill it",
        urgency=Urgency.WARN if budget.total_bytes < MIN_MEMORY_BYTES else None,
    )


def _open_files(config: Config | None, pid: int | None) -> float:
    """Return the node's limit on open files.

    If the node is not running, use this process's soft limit, or its hard limit if the node runs as a service.
    """
    limit, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if pid is not None and hasattr(resource, "prlimit"):
        with contextlib.suppress(PermissionError):  # access may be denied even to root in a container
            limit, most = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    if pid is None and is_of_service(config):
        limit = most
    return math.inf if limit == resource.RLIM_INFINITY else limit
