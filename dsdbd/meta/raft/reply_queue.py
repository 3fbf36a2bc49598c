"""Delivers command results from the Raft thread to callers on other event loops."""

from __future__ import annotations

import asyncio
from typing import Any


class ReplyQueue:
    """Collects the results of one tick, and wakes each event loop once for all of them.

    They are sent after the tick, when the node's status (its applied index) agrees with them.
    """

    def __init__(self) -> None:
        self._ready: dict[asyncio.AbstractEventLoop, list[tuple[asyncio.Future[Any], Any]]] = {}

    def put(self, loop: asyncio.AbstractEventLoop, future: asyncio.Future[Any], value: object) -> None:
        """Set the result of ``future``, which belongs to ``loop``, at the next ``flush``."""
        self._ready.setdefault(loop, []).append((future, value))

    def flush(self) -> None:
        """Deliver all queued results to their event loops."""
        if not self._ready:
            return
        ready, self._ready = self._ready, {}
        for loop, answers in ready.items():
            if not loop.is_closed():
                loop.call_soon_threadsafe(self._settle_all, answers)

    @staticmethod
    def _settle_all(answers: list[tuple[asyncio.Future[Any], Any]]) -> None:
        for future, value in answers:
            if not future.done():
                future.set_result(value)
