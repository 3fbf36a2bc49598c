"""Limits the number of running statements, and serves waiting clients round-robin."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Hashable

    from dsdbd.coordinator.reads.cancellation import Cancellation


class Slots:
    """A semaphore with one queue per client, so that a client with many statements cannot starve the other clients."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._queues: dict[Hashable, deque[asyncio.Future[None]]] = {}
        """The waiting statements of each client. The first client in the dictionary is served next."""

    @property
    def has_waiting(self) -> bool:
        """Whether any statement is waiting."""
        return bool(self._queues)

    async def acquire(self, client: Hashable, cancelled: Cancellation) -> None:
        """Wait for a slot. Raises QueryCancelled."""
        if self._free:
            self._free -= 1
            return
        turn = asyncio.get_running_loop().create_future()
        self._queues.setdefault(client, deque()).append(turn)
        try:
            await cancelled.guard(turn)
            cancelled.check()
        except BaseException:
            if not turn.cancelled():
                self.release()  # the wait was cancelled just as the slot was granted
            elif turn in (queue := self._queues.get(client, deque())):
                queue.remove(turn)
                if not queue:
                    del self._queues[client]
            raise

    def release(self) -> None:
        """Pass a slot to the next client, or free it."""
        while self._queues:
            client = next(iter(self._queues))
            queue = self._queues.pop(client)
            turn = queue.popleft()
            if queue:
                self._queues[client] = queue
            if not turn.cancelled():
                turn.set_result(None)
                return
        self._free += 1
