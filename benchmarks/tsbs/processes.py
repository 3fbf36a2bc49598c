"""Measures the resource usage of a server: CPU time, memory and disk space. Linux only."""

from __future__ import annotations

import contextlib
import os
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True)
class Usage:
    """The CPU time, resident memory and peak memory of a process and its children."""

    cpu_s: float
    rss_bytes: int
    peak_rss_bytes: int


def process_family(pid: int) -> list[int]:
    """Return the PIDs of a process and all its descendants."""
    found = [pid]
    for one in found:
        try:
            for task in Path(f"/proc/{one}/task").iterdir():
                found += [int(child) for child in (task / "children").read_text().split()]
        except OSError:
            continue  # the process has exited
    return found


def cpu_clock_s(pid: int) -> float:
    """Return a process's own CPU time, without the 10 ms steps of /proc. Raise OSError if the process has exited."""
    return time.clock_gettime(~pid << 3 | 2)  # the ID that clock_getcpuclockid(3) returns


def usage(pid: int) -> Usage:
    """Return the resource usage of a process and its descendants. Raise OSError if the process has exited."""
    cpu_s, rss_kb, peak_kb = 0.0, 0, 0
    for one in process_family(pid):
        try:
            fields = Path(f"/proc/{one}/stat").read_text().rpartition(")")[2].split()
            status = Path(f"/proc/{one}/status").read_text()
            own_s = cpu_clock_s(one)
        except OSError:
            if one == pid:
                raise
            continue
        cpu_s += own_s + (int(fields[13]) + int(fields[14])) / _TICKS_PER_S  # with the children that have exited
        values = dict(line.split(":", 1) for line in status.splitlines())
        rss_kb += int(values["VmRSS"].split()[0])
        peak_kb += int(values["VmHWM"].split()[0])
    return Usage(cpu_s, rss_kb * 1024, peak_kb * 1024)


def _stats(directory: Path) -> Iterator[tuple[str, os.stat_result]]:
    for place, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(OSError):  # the file may have been deleted
                path = Path(place) / name
                yield str(path), path.stat()


def files(directory: Path) -> dict[str, int]:
    """Return the size in bytes of every file below a directory, keyed by path."""
    return {name: stat.st_size for name, stat in _stats(directory)}


def disk_bytes(directory: Path) -> int:
    """Return the disk space allocated to all files below a directory. Sparse files count less than their length."""
    return sum(stat.st_blocks * 512 for _, stat in _stats(directory))
