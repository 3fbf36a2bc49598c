"""Makes the functions of the ``time`` module use the scheduler's clock."""

from __future__ import annotations

import itertools
import time
from typing import TYPE_CHECKING

from pysyncobj import syncobj

from tests.inprocess.scheduler import Scheduler, current
from tests.inprocess.threads import replace_in_fibers

if TYPE_CHECKING:
    import pytest

_READING_S = 1e-6
"""The time that it takes a fiber to read a clock, so that no two readings are equal."""


class WallClock:
    """The time of day, which starts at the real time. The test reads it too, so its timestamps match the nodes'."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._real_ns = time.time_ns
        self.origin_ns = time.time_ns() - int(scheduler.now_s * 1e9)

    def now_ns(self) -> int:
        offset_s = 0.0
        if fiber := current():
            self._scheduler.now_s += _READING_S
            offset_s = getattr(fiber.process.host, "clock_offset_s", 0.0)
        elif not self._scheduler.thread.is_alive():  # a module has kept this function
            return self._real_ns()
        return self.origin_ns + int(self._scheduler.now_s * 1e9) + int(offset_s * 1e9)


def install(patch: pytest.MonkeyPatch, wall: WallClock) -> None:
    real_monotonic = time.monotonic

    def monotonic() -> float:
        fiber = current()
        if fiber is None:
            return real_monotonic()
        fiber.scheduler.now_s += _READING_S
        return fiber.scheduler.now_s

    patch.setattr(time, "time_ns", wall.now_ns)
    patch.setattr(time, "time", lambda: wall.now_ns() / 1e9)
    patch.setattr(time, "monotonic", monotonic)
    patch.setattr(syncobj, "monotonicTime", monotonic)
    replace_in_fibers(patch, time, "perf_counter", monotonic)
    replace_in_fibers(patch, time, "clock_gettime", lambda _: monotonic())
    # Some schedules are a multiple of the CPU time that a task took, and must not depend on the speed of the host.
    cpu_s = itertools.count(100.0, _READING_S)
    replace_in_fibers(patch, time, "thread_time", lambda: next(cpu_s))
    replace_in_fibers(patch, time, "sleep", lambda seconds: current().sleep(seconds))
