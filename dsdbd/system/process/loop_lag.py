"""Measures how late the event loop wakes up, which shows how long it was blocked."""

from __future__ import annotations

import asyncio
import itertools
import math
from collections import deque

from dsdbd.system.clock import until_next_period_s
from dsdbd.system.process.dormancy import Dormancy

_SLEEP_S = 0.2
_SLEEPS_PER_PERIOD = 50
_RECENT_SLEEPS = 4


class LoopLag:
    """Tracks event loop lag; ``longest_s`` is the longest delay in the last 10 to 20 seconds."""

    def __init__(self) -> None:
        self.longest_s = 0.0
        self._recent_s = deque([0.0], _RECENT_SLEEPS)
        self._due_s = math.inf

    def recent_s(self) -> float:
        """Return the longest delay of the last few wake-ups, including one that is overdue."""
        return max(0.0, *self._recent_s, asyncio.get_running_loop().time() - self._due_s)

    async def watch(self, idleness: Dormancy) -> None:
        """Measure the event loop's lag until cancelled, except while the node is idle."""
        loop = asyncio.get_running_loop()
        longest_s = previous_s = 0.0
        for count in itertools.count():
            while idleness.is_dormant:
                self._due_s, self.longest_s, longest_s, previous_s = math.inf, 0.0, 0.0, 0.0
                await idleness.doze()
            pause_s = until_next_period_s(_SLEEP_S)
            self._due_s = loop.time() + pause_s
            await asyncio.sleep(pause_s)
            self._recent_s.append(loop.time() - self._due_s)
            longest_s = max(longest_s, self._recent_s[-1])
            self.longest_s = max(longest_s, previous_s)
            if count % _SLEEPS_PER_PERIOD == 0:
                longest_s, previous_s = 0.0, longest_s
