"""Slows down periodic checks while their results cannot change, because wake-ups are most of an idle node's work."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable

from dsdbd.system.clock import until_next_period_s

_AWAKE_S = 12.0
"""How long checks keep their normal period after a change, so that work with several steps proceeds at full speed."""


class Dormancy:
    """Paces a group of periodic checks. Use it on the event loop.

    The group is dormant if ``applies`` returns True and ``wake`` has not been called recently. Its checks then run only
    every ``period_s``, which covers conditions that depend on the time alone.
    """

    def __init__(self, applies: Callable[[], bool], period_s: float) -> None:
        self._applies = applies
        self._period_s = period_s
        self._woken_s = time.monotonic()
        self._woken: asyncio.Event | None = None

    @property
    def is_dormant(self) -> bool:
        """Whether the checks are slowed down. Thread-safe."""
        return time.monotonic() - self._woken_s > _AWAKE_S and self._applies()

    def wake(self) -> None:
        """Run the dormant checks now, and return to their normal periods."""
        self._woken_s = time.monotonic()
        if self._woken is not None:
            self._woken.set()
            self._woken = None

    async def pause(self, period_s: float) -> None:
        """Wait for the next run of a check whose normal period is ``period_s``."""
        await (self.doze() if self.is_dormant else asyncio.sleep(until_next_period_s(period_s)))

    async def doze(self) -> None:
        """Wait for the next run of a dormant check."""
        woken = self._woken = self._woken or asyncio.Event()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(until_next_period_s(self._period_s)):
                await woken.wait()
