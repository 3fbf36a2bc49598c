"""Coalesces concurrent line protocol writes.

Request bodies that arrive while a write is in progress are grouped into the next write. They are parsed together, and
produce one batch and one WAL record per shard. If any line or point in the group is rejected, or the write fails, the
bodies are stored separately, so that each request gets its own result.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.coordinator.writes.points_writer import CombinedWriteOutcome
from dsdbd.errors import OutcomeUnknown
from dsdbd.http.api.writes.group_queue import GroupQueue, after_unknown_outcome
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
        self._queue: GroupQueue[_Write] = GroupQueue(self._store_group, _MAX_GROUP_BYTES)

    @staticmethod
    def accepts(body: bytes) -> bool:
        """Return True if a write request's body can be passed to ``add`` and stored together with other requests."""
        return 0 < len(body) <= _MAX_BODY_BYTES and body[0] not in _SPECIAL_STARTS

    def add(self, target: Target, body: bytes, sender: str, done: Done) -> None:
        """Queue a request body for writing.

        ``done`` is called with None on success or with the error on failure, but never before this method returns.
        """
        self._queue.add(target, _Write(body, self._now_ns(), sender, done), len(body))

    async def store(self, target: Target, body: bytes, sender: str) -> None:
        """Queue a body with ``add``, wait until it is stored, and raise the error if the write fails."""
        result: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
        self.add(target, body, sender, lambda error: None if result.done() else result.set_result(error))
        if (error := await result) is not None:
            raise error

    async def _store_group(self, target: Target, group: list[_Write]) -> None:
        if len(group) == 1:
            await self._store_separately(target, group[0], CombinedWriteOutcome.NOT_STORED)
        elif (result := await self._store_together(target, group)) is not CombinedWriteOutcome.STORED:
            await asyncio.gather(*(self._store_separately(target, write, result) for write in group))

    async def _store_together(self, target: Target, group: list[_Write]) -> CombinedWriteOutcome:
        """Store a group of write requests as one write.

        If the result is ``STORED``, every request's callback has been called.
        """
        unit_ns = PRECISION_NS[target.precision]
        rows: list[int] = []

        def read() -> Parsed:
            bodies = [(write.body, write.now_ns - write.now_ns % unit_ns) for write in group]
            return parse_bodies(bodies, unit_ns=unit_ns, rows=rows)

        try:
            parsed = await self._intake.decode(read, sum([len(write.body) for write in group]), INLINE_COMPILED_BYTES)
        except Exception:  # the bodies are retried separately, and each reports its own error
            return CombinedWriteOutcome.NOT_STORED
        if parsed.error_count or parsed.conflict_count or not parsed.rows:
            return CombinedWriteOutcome.NOT_STORED
        error = None
        try:
            senders = [(write.sender, count) for write, count in zip(group, rows, strict=True)]
            result = await self._intake.store_together(parsed.points, target.destination, senders)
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
            write.done(after_unknown_outcome(error) if before is CombinedWriteOutcome.MAYBE_STORED else error)
        else:
            write.done(None)
