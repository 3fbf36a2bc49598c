"""Groups the write requests that arrive while an earlier write to the same target is in progress.

Each shard that a group reaches costs its owners a request and a WAL sync, however few points it receives. A group
therefore grows with the number of shards: it may be larger and wait longer, and a busy coordinator pauses between
groups.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from dsdbd.http.api.writes.formats import Target

_Write = TypeVar("_Write")
_MAX_WAIT_S = 0.05
"""The maximum time, per shard, that write requests wait for their group to start.

The wait is limited because the shard owners for the previous group may be distant or slow.
"""
_MIN_BUSY_WRITES = 3
"""The number of concurrent requests to a target from which the coordinator pauses between groups."""
_PAUSE_PER_SHARD = 0.2
"""The longest pause for each shard after the first, as a fraction of the time that the previous group took."""


class _Queue(Generic[_Write]):
    """The write requests that are waiting to be coalesced, all with the same database and write options.

    The queue is bounded by the memory budget for request bodies.
    """

    __slots__ = ("awaited", "current", "due_s", "is_scheduled", "shards", "size_bytes", "storing", "timer", "writes")

    def __init__(self) -> None:
        self.shards = 1
        """The target's number of shards, which is looked up only when requests overlap."""
        self.writes: deque[tuple[_Write, int]] = deque()
        """The requests, each with its size in bytes."""
        self.size_bytes = 0
        self.storing = 0
        """The number of requests in the groups that are being stored."""
        self.awaited = 0
        """The number of queued requests that ends a pause."""
        self.is_scheduled = False
        """Whether ``current`` has yet to take its requests from the queue."""
        self.current: asyncio.Task[None] | None = None
        """The task that stores the most recent group of coalesced write requests, or None during a pause.

        Storing two groups concurrently before they are full would halve their size and double the number of WAL syncs.
        """
        self.timer: asyncio.TimerHandle | None = None
        self.due_s = 0.0
        """The time of the event loop at which ``timer`` starts the next group."""


class GroupQueue(Generic[_Write]):
    """Queues write requests by database and write options, and stores them in groups. Must be used on the event loop.

    Args:
        store: Stores a non-empty group of requests, and reports the result to each of them.
        max_bytes: The size, per shard, that a group of several requests does not exceed.
        shards_of: Returns the number of shards among which a group is divided.
        patience: The factor by which requests may wait longer than small writes.
    """

    def __init__(
        self,
        store: Callable[[Target, list[_Write]], Awaitable[None]],
        max_bytes: int,
        shards_of: Callable[[Target], int] = lambda _: 1,
        patience: int = 1,
    ) -> None:
        self._store = store
        self._max_bytes = max_bytes
        self._shards_of = shards_of
        self._patience = patience
        self._queues: dict[Target, _Queue[_Write]] = {}
        self._tasks: set[asyncio.Task[None] | None] = set()

    def add(self, target: Target, write: _Write, size_bytes: int) -> None:
        """Queue a write request. It is never stored before this method returns."""
        queue = self._queues.get(target)
        if queue is None:
            queue = self._queues[target] = _Queue()
        elif len(queue.writes) <= 1:
            queue.shards = self._shards_of(target)
        queue.writes.append((write, size_bytes))
        queue.size_bytes += size_bytes
        if queue.is_scheduled:
            return
        # A full group gains nothing by waiting, and is prepared while the previous group waits for the disk.
        is_full = queue.size_bytes + size_bytes > self._max_bytes * queue.shards
        if is_full or (queue.current is None and len(queue.writes) >= queue.awaited):
            self._start(target, queue)
        elif queue.timer is None:
            self._start_within(target, queue, _MAX_WAIT_S * self._patience * queue.shards)

    def _start_within(self, target: Target, queue: _Queue[_Write], delay_s: float) -> None:
        loop = asyncio.get_running_loop()
        due_s = loop.time() + delay_s
        if queue.timer is not None:
            if queue.due_s <= due_s:
                return
            queue.timer.cancel()
        queue.timer, queue.due_s = loop.call_later(delay_s, self._start, target, queue), due_s

    def _start(self, target: Target, queue: _Queue[_Write]) -> None:
        """Schedule the queued write requests to be stored after this event loop iteration, so that more can join."""
        if queue.timer is not None:
            queue.timer.cancel()
            queue.timer = None
        queue.current = task = asyncio.get_running_loop().create_task(self._store_group(target, queue))
        queue.is_scheduled = True
        self._tasks.add(task)

    async def _store_group(self, target: Target, queue: _Queue[_Write]) -> None:
        group: list[_Write] = []
        free_bytes = max_bytes = self._max_bytes * queue.shards
        while queue.writes and (not group or queue.writes[0][1] <= free_bytes):
            write, size_bytes = queue.writes.popleft()
            group.append(write)
            free_bytes -= size_bytes
        queue.size_bytes -= max_bytes - free_bytes
        queue.is_scheduled = False
        if queue.writes:
            self._start(target, queue)
        queue.storing += len(group)
        began_s = time.monotonic()
        try:
            if group:
                await self._store(target, group)
        finally:
            task = asyncio.current_task()
            self._tasks.discard(task)
            queue.storing -= len(group)
            if queue.current is task:
                self._continue(target, queue, len(group), time.monotonic() - began_s)

    def _continue(self, target: Target, queue: _Queue[_Write], answered: int, took_s: float) -> None:
        """Start the next group, or pause until as many requests have arrived as were just answered."""
        queue.current, queue.awaited = None, answered + len(queue.writes)
        if queue.shards > 1 and answered and queue.awaited + queue.storing >= _MIN_BUSY_WRITES:
            pause_s = took_s * _PAUSE_PER_SHARD * (queue.shards - 1)
            self._start_within(target, queue, min(pause_s, _MAX_WAIT_S * self._patience * queue.shards))
        elif queue.writes:
            self._start(target, queue)
        else:
            # Clients can name any database and write options, so idle queues must not accumulate.
            del self._queues[target]
