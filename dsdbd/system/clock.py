"""Wall and monotonic clocks. Pure modules take the time as an argument, which callers read from a Clock."""

from __future__ import annotations

import time
from typing import Protocol

_HALF_MS = 0.0005
_EARLY_S = 0.01


class Clock(Protocol):
    """A source of wall-clock and monotonic time."""

    def now_ns(self) -> int:
        """Return the wall-clock time in nanoseconds since the Unix epoch."""
        ...

    def monotonic_s(self) -> float:
        """Return the monotonic time in seconds."""
        ...


class SystemClock:
    """The host's clocks, with an optional correction to the wall clock."""

    correction_ns = 0
    """The correction that aligns an inaccurate host clock with the cluster's time, or 0 if none is needed."""

    def now_ns(self) -> int:
        """Return the corrected wall-clock time in nanoseconds since the Unix epoch."""
        return time.time_ns() + self.correction_ns

    def host_ns(self) -> int:
        """Return the host's uncorrected wall-clock time in nanoseconds."""
        return time.time_ns()

    def monotonic_s(self) -> float:
        """Return the monotonic time in seconds."""
        return time.monotonic()


def elapsed_s(clock_id: int | None = getattr(time, "CLOCK_BOOTTIME", None)) -> float:
    """Return the seconds on a monotonic clock that keeps running while the host is suspended.

    Without CLOCK_BOOTTIME, this falls back to ``time.monotonic``, which stops during suspension.
    """
    return time.monotonic() if clock_id is None else time.clock_gettime(clock_id)


def until_next_period_s(period_s: float) -> float:
    """Return the seconds until the monotonic clock reaches the next multiple of ``period_s``.

    Periodic tasks that sleep for this long wake up together. That reduces the wake-ups of an idle process, which cost
    more CPU time than most of the tasks.
    """
    # The event loop has millisecond resolution and may wake up one millisecond early.
    left_s = period_s - time.monotonic() % period_s + _HALF_MS
    return left_s if left_s > _EARLY_S else left_s + period_s
