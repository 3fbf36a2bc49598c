"""Groups the write requests that arrive while an earlier write to the same target is in progress."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from dsdbd.http.api.writes.formats import Target

_Write = TypeVar("_Write")
_MAX_WAIT_S = 0.05
"""The maximum time that coalesced write requests wait for the previous group of requests to be stored.

The wait is limited because the shard owners for the previous group may be distant or slow.
"""


class _Queue(Generic[_Write]):
    """The write requests that are waiting to be coalesced, all with the same database and write options.

    The queue is bounded by the memory budget for request bodies.
    """

    __slots__ = ("current", "is_scheduled", "size_bytes", "timer", "writes")

    def __init__(self) -> None:
        self.writes: deque[tuple[_Write, int]] = deque()
        """The requests, each with its size in bytes."""
        self.size_bytes = 0
        self.is_scheduled = False
        """Whether ``current`` has yet to take its requests from the queue."""
        self.current: asyncio.Task[None] | None = None
        """The task that stores the most recent group of coalesced write requests.

        Storing two groups concurrently before they are full would halve their size and double the number of WAL syncs.
        """
        self.timer: asyncio.TimerHandle | None = None


class GroupQueue(Generic[_Write]):
    """Queues write requests by database and write options, and stores them in groups. Must be used on the event loop.

    Args:
        store: Stores a non-empty group of requests, and reports the result to each of them.
        max_bytes: The size that a group of several requests does not exceed.
    """

    def __init__(self, store: Callable[[Target, list[_Write]], Awaitable[None]], max_bytes: int) -> None:
        self._store = store
        self._max_bytes = max_bytes
        self._queues: dict[Target, _Queue[_Write]] = {}
        self._tasks: set[asyncio.Task[None] | None] = set()

    def add(self, target: Target, write: _Write, size_bytes: int) -> None:
        """Queue a write request. It is never stored before this method returns."""
        queue = self._queues.get(target)
        if queue is None:
            queue = self._queues[target] = _Queue()
        queue.writes.append((write, size_bytes))
        queue.size_bytes += size_bytes
        # A full group gains nothing by waiting, and is prepared while the previous group waits for the disk.
        if queue.current is None or (queue.size_bytes + size_bytes > self._max_bytes and not queue.is_scheduled):
            self._start(target, queue)
        elif queue.timer is None:
            queue.timer = asyncio.get_running_loop().call_later(_MAX_WAIT_S, self._start, target, queue)

    def _start(self, target: Target, queue: _Queue[_Write]) -> None:
        """Schedule the queued write requests to be stored after this event loop iteration, so that more can join."""
        queue.current = task = asyncio.get_running_loop().create_task(self._store_group(target, queue))
        queue.is_scheduled = True
        self._tasks.add(task)

    async def _store_group(self, target: Target, queue: _Queue[_Write]) -> None:
        if queue.timer is not None:
            queue.timer.cancel()
            queue.timer = None
        group: list[_Write] = []
        free_bytes = self._max_bytes
        while queue.writes and (not group or queue.writes[0][1] <= free_bytes):
            write, size_bytes = queue.writes.popleft()
            group.append(write)
            free_bytes -= size_bytes
        queue.size_bytes -= self._max_bytes - free_bytes
        queue.is_scheduled = False
        if queue.writes:
            self._start(target, queue)
        try:
            if group:
                await self._store(target, group)
        finally:
            task = asyncio.current_task()
            self._tasks.discard(task)
            if queue.current is task:
                if queue.writes:
                    self._start(target, queue)
                else:
                    # Clients can name any database and write options, so idle queues must not accumulate.
                    del self._queues[target]
