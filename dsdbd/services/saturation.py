"""Suggests the ``processes`` setting when the event loop limits a node while other cores are idle."""

from __future__ import annotations

import asyncio
import math
import os
import time
from collections import deque
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.cluster.health import NOTICE, Check
from dsdbd.config.processes import automatic_count, fitting_processes
from dsdbd.limits import MAX_PROCESSES
from dsdbd.system.clock import until_next_period_s
from dsdbd.system.process.control_group import usable_cpus

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode

_PERIOD_S, _PERIODS = 10.0, 3
_SHOWN_S = 600.0
_BUSY_LOOP, _BUSY_PROCESS = 0.6, 0.85
"""The cores that a saturated event loop and its process use at least. The loop shares the GIL with other threads."""
_MIN_SPARE_CORES = 0.5


class Sample(NamedTuple):
    """The accumulated CPU time of the event loop and of its process, and the idle time of the cores that it may use."""

    at_s: float
    loop_s: float
    process_s: float
    idle_s: float


def suggested_count(samples: Sequence[Sample], count: int, cpus: float, budget_bytes: int) -> int:
    """Return a better number of processes than ``count``, or 0. ``cpus`` and the budget are those of the service."""
    if len(samples) <= _PERIODS:
        return 0
    for before, after in pairwise(samples):
        _, loop, process, idle = (
            (new - old) / (after.at_s - before.at_s) for old, new in zip(before, after, strict=True)
        )
        # Existing siblings could use one idle core each, and a CPU quota may forbid the use of idle cores.
        spare = min(idle - (count - 1), cpus - count * process)
        if loop < _BUSY_LOOP or process < _BUSY_PROCESS or spare < _MIN_SPARE_CORES:
            return 0
    wanted = max(count + 1, automatic_count(cpus, budget_bytes, count))
    return wanted if wanted <= min(cpus, fitting_processes(budget_bytes), MAX_PROCESSES) else 0


def idle_s(stat: Path = Path("/proc/stat")) -> float:
    """Return the total idle time of the cores in this process's affinity mask, or 0 if it is unknown."""
    try:
        rows = [line.split() for line in stat.read_text().splitlines() if line.startswith("cpu")]
    except OSError:
        return 0.0
    names = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in names) / os.sysconf("SC_CLK_TCK")


class Saturation:
    """Watches the load of the event loop, and provides the notice for ``dsdb status``."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._samples: deque[Sample] = deque(maxlen=_PERIODS + 1)
        self._suggested, self._until_s = 0, -math.inf
        node.health.register(self._checks)

    async def run(self) -> None:
        """Sample the CPU times until cancelled."""
        while True:
            await asyncio.sleep(until_next_period_s(_PERIOD_S))
            self.record(Sample(time.monotonic(), time.thread_time(), time.process_time(), idle_s()), usable_cpus())

    def record(self, sample: Sample, cpus: float) -> None:
        """Add a sample, and renew the suggestion if all recent samples support it."""
        if self._samples and sample.at_s - self._samples[-1].at_s < _PERIOD_S / 2:
            return
        self._samples.append(sample)
        count = self._node.config.host_process.count
        if wanted := suggested_count(self._samples, count, cpus, self._node.memory.total_bytes * count):
            self._suggested, self._until_s = wanted, sample.at_s + _SHOWN_S

    def _checks(self) -> list[Check]:
        if time.monotonic() >= self._until_s:
            return []
        message = (
            "the event loop was recently saturated while other cores were idle; to use them, set "
            f"processes = {self._suggested} at the top of the configuration file and restart the service"
        )
        return [Check("processes", NOTICE, message)]
