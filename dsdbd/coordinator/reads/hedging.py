"""Hedged reads: asks other replicas as well if an owner's response is late, and uses whichever arrives first.

A read is late relative to recent reads of its kind, and a budget limits the hedges that do not help. Large queries and
a generally overloaded cluster therefore cause little additional work.
"""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine

_Result = TypeVar("_Result")
_MIN_DELAY_S = 0.2
_LATE_FACTOR = 4.0
"""How many times longer than usual, or than another replica, a late owner takes."""
_SMOOTHING = 0.2
_MAX_BUDGET = 4.0
_BUDGET_PER_READ = 0.05
_AVOID_S = 10.0
"""How long reads avoid an owner after another replica has responded much faster."""


class Hedging:
    """Decides when to ask a second replica, and remembers the owners that were late. Use it on the event loop."""

    def __init__(self) -> None:
        self._usual_s: dict[str, float] = {}
        self._late_until_s: dict[int, float] = {}
        self._budget = _MAX_BUDGET
        self.counters = {"sent": 0, "won": 0}

    def was_late(self, owner: int) -> bool:
        """Return True if another replica has recently served the same read much faster than this owner."""
        return owner in self._late_until_s and time.monotonic() < self._late_until_s[owner]

    async def read(
        self,
        owner: int,
        kind: str,
        first: Awaitable[_Result],
        second: Callable[[], Coroutine[Any, Any, list[_Result]] | None],
    ) -> list[_Result]:
        """Return the response of ``owner`` or, if they arrive earlier, the responses of the other replicas.

        ``second`` returns the read from the other replicas, or None if there are none. Its errors are ignored.
        """
        loop, began_s = asyncio.get_running_loop(), time.monotonic()
        hedge: asyncio.Task[list[_Result]] | None = None
        hedged_s = 0.0

        def on_late() -> None:
            nonlocal hedge, hedged_s
            if (self._budget >= 1 or self.was_late(owner)) and (reading := second()) is not None:
                self._budget -= 1
                self.counters["sent"] += 1
                hedge, hedged_s = loop.create_task(reading), time.monotonic()
                hedge.add_done_callback(on_done)

        def on_done(task: asyncio.Task[Any]) -> None:
            if not task.cancelled() and task.exception() is None and is_waiting:
                limit.reschedule(loop.time())

        self._budget = min(self._budget + _BUDGET_PER_READ, _MAX_BUDGET)
        timer = loop.call_later(max(_MIN_DELAY_S, _LATE_FACTOR * self._usual_s.get(kind, 0.0)), on_late)
        is_waiting = True
        try:
            # The timeout interrupts the first read, which therefore needs no task of its own.
            async with asyncio.timeout(None) as limit:
                responses = [await first]
        except TimeoutError:
            if hedge is None or not limit.expired():
                raise
            self._note_win(owner, time.monotonic() - began_s, time.monotonic() - hedged_s)
            responses, began_s = hedge.result(), hedged_s
        finally:
            is_waiting = False
            timer.cancel()
            if hedge is not None:
                hedge.cancel()
        usual_s = self._usual_s.get(kind, 0.0)
        self._usual_s[kind] = usual_s + _SMOOTHING * (time.monotonic() - began_s - usual_s)
        return responses

    def _note_win(self, owner: int, waited_s: float, hedge_s: float) -> None:
        self.counters["won"] += 1
        if waited_s >= _LATE_FACTOR * hedge_s:
            self._late_until_s[owner] = time.monotonic() + _AVOID_S
            self._budget += 1
