"""Coalesces concurrent line protocol writes.

Request bodies that arrive while a write is in progress are grouped into the next write. They are parsed together, and
produce one batch and one WAL record per shard. If any line or point in the group is rejected, or the write fails, the
bodies are stored separately, so that each request gets its own result.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.coordinator.writes.consistency import client_error
from dsdbd.coordinator.writes.points_writer import CombinedWriteOutcome
from dsdbd.errors import DSDBError, OutcomeUnknown
from dsdbd.http.server.request_body import GZIP_MAGIC
from dsdbd.inputs.intake import INLINE_COMPILED_BYTES
from dsdbd.model.line_protocol.parser import parse_bodies
from dsdbd.model.timestamps import PRECISION_NS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.http.api.writes.formats import Target
    from dsdbd.http.server.request_stats import RequestStats
    from dsdbd.inputs.intake import Intake
    from dsdbd.model.line_protocol.parsed import Parsed

    Done = Callable[[BaseException | None], None]

log = structlog.get_logger("http")
_MAX_BODY_BYTES = 64 << 10
"""The maximum size of a write request body that may be combined with concurrent writes.

Larger bodies are parsed in parallel instead. Their batches still share WAL syncs and requests to other shard owners.
"""
_MAX_GROUP_BYTES = 512 << 10
_MAX_WAIT_S = 0.05
"""The maximum time that coalesced write requests wait for the previous group of requests to be stored.

The wait is limited because the shard owners for the previous group may be distant or slow.
"""
_SPECIAL_STARTS = frozenset(b"{ \t\n\r\x0b\x0c" + GZIP_MAGIC[:1])
"""The first bytes that can indicate a JSON or gzip body, which only the regular write handler recognizes."""


class _Write(msgspec.Struct):
    body: bytes
    now_ns: int
    """The timestamp for lines that have none.

    The same timestamp is used if a combined write fails and this request's body is retried separately.
    """
    sender: str
    done: Done


class _Queue:
    """The write requests that are waiting to be coalesced, all with the same database and write options.

    The queue is bounded by the memory budget for request bodies.
    """

    __slots__ = ("current", "timer", "writes")

    def __init__(self) -> None:
        self.writes: deque[_Write] = deque()
        self.current: asyncio.Task[None] | None = None
        """The task that stores the most recent group of coalesced write requests.

        Storing two groups concurrently would halve their size and double the number of WAL syncs.
        """
        self.timer: asyncio.TimerHandle | None = None


class WriteCoalescer:
    """Combines concurrent write requests that have the same database and write options into one write.

    Must be used on the event loop.
    """

    def __init__(
        self,
        node: LocalNode,
        intake: Intake,
        stats: RequestStats,
        store_alone: Callable[[bytes, Target, str, int], Awaitable[None]],
    ) -> None:
        """Create a coalescer.

        ``store_alone(body, target, sender, now_ns)`` stores a single body and raises on failure.
        """
        self._now_ns = node.clock.now_ns
        self._intake = intake
        self._stats = stats
        self._store_alone = store_alone
        self._queues: dict[Target, _Queue] = {}
        self._tasks: set[asyncio.Task[None] | None] = set()

    @staticmethod
    def accepts(body: bytes) -> bool:
        """Return True if a write request's body can be passed to ``add`` and stored together with other requests."""
        return 0 < len(body) <= _MAX_BODY_BYTES and body[0] not in _SPECIAL_STARTS

    def add(self, target: Target, body: bytes, sender: str, done: Done) -> None:
        """Queue a request body for writing.

        ``done`` is called with None on success or with the error on failure, but never before this method returns.
        """
        queue = self._queues.get(target)
        if queue is None:
            queue = self._queues[target] = _Queue()
        queue.writes.append(_Write(body, self._now_ns(), sender, done))
        if queue.current is None:
            self._start(target, queue)
        elif queue.timer is None:
            queue.timer = asyncio.get_running_loop().call_later(_MAX_WAIT_S, self._start, target, queue)

    async def store(self, target: Target, body: bytes, sender: str) -> None:
        """Queue a body with ``add``, wait until it is stored, and raise the error if the write fails."""
        result: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
        self.add(target, body, sender, lambda error: None if result.done() else result.set_result(error))
        if (error := await result) is not None:
            raise error

    def _start(self, target: Target, queue: _Queue) -> None:
        """Schedule the queued write requests to be stored after this event loop iteration, so that more can join."""
        queue.current = task = asyncio.get_running_loop().create_task(self._store_group(target, queue))
        self._tasks.add(task)

    async def _store_group(self, target: Target, queue: _Queue) -> None:
        if queue.timer is not None:
            queue.timer.cancel()
            queue.timer = None
        group, size_bytes = [], 0
        while queue.writes and size_bytes < _MAX_GROUP_BYTES:
            group.append(queue.writes.popleft())
            size_bytes += len(group[-1].body)
        if queue.writes:
            self._start(target, queue)
        try:
            if len(group) == 1:
                await self._store_separately(target, group[0], CombinedWriteOutcome.NOT_STORED)
            elif (
                group
                and (result := await self._store_together(target, group, size_bytes)) is not CombinedWriteOutcome.STORED
            ):
                await asyncio.gather(*(self._store_separately(target, write, result) for write in group))
        finally:
            task = asyncio.current_task()
            self._tasks.discard(task)
            if queue.current is task:
                if queue.writes:
                    self._start(target, queue)
                else:
                    # Clients can name any database and write options, so idle queues must not accumulate.
                    del self._queues[target]

    async def _store_together(self, target: Target, group: list[_Write], size_bytes: int) -> CombinedWriteOutcome:
        """Store a group of write requests as one write.

        If the result is ``STORED``, every request's callback has been called.
        """
        unit_ns = PRECISION_NS[target.precision]
        rows: list[int] = []

        def read() -> Parsed:
            bodies = [(write.body, write.now_ns - write.now_ns % unit_ns) for write in group]
            return parse_bodies(bodies, unit_ns=unit_ns, rows=rows)

        try:
            parsed = await self._intake.decode(read, size_bytes, INLINE_COMPILED_BYTES)
        except Exception:  # the bodies are retried separately, and each reports its own error
            return CombinedWriteOutcome.NOT_STORED
        if parsed.error_count or parsed.conflict_count or not parsed.rows:
            return CombinedWriteOutcome.NOT_STORED
        error = None
        try:
            senders = [(write.sender, count) for write, count in zip(group, rows, strict=True)]
            result = await self._intake.store_together(parsed, target.destination, senders)
            if result is not CombinedWriteOutcome.STORED:
                return result
            self._stats.count_points(parsed.rows)
        except OutcomeUnknown as raised:
            error = raised
            self._stats.count_points(0, failed=parsed.rows)
        except Exception:
            log.exception("internal error in a request", method="POST", path="/write")
            return CombinedWriteOutcome.MAYBE_STORED
        for write in group:
            write.done(error)
        return CombinedWriteOutcome.STORED

    async def _store_separately(self, target: Target, write: _Write, before: CombinedWriteOutcome) -> None:
        try:
            await self._store_alone(write.body, target, write.sender, write.now_ns)
        except Exception as error:  # the client gets a response in every case
            write.done(_after_unknown_outcome(error) if before is CombinedWriteOutcome.MAYBE_STORED else error)
        else:
            write.done(None)


def _after_unknown_outcome(error: Exception) -> Exception:
    """Return the error for a request that was retried separately after a combined write had an unknown outcome.

    A server error becomes OutcomeUnknown, because the combined write may have succeeded.
    """
    if not isinstance(error, DSDBError) or isinstance(error, OutcomeUnknown) or client_error(error).http_status < 500:
        return error
    return OutcomeUnknown(f"{error.message}; an earlier attempt may have stored the points, and it is safe to retry")
