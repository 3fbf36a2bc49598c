"""Coalesces concurrent Prometheus remote writes, which are parsed into ``Samples`` with only float fields.

Each request is parsed on arrival, while the previous group waits for the disk, and keeps its own parse errors. The
samples of a group produce one batch and one WAL record per shard. If any point in the group is rejected, or the write
fails, the requests are stored separately, so that each request gets its own result.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.coordinator.writes.points_writer import CombinedWriteOutcome
from dsdbd.errors import OutcomeUnknown
from dsdbd.http.api.writes.group_queue import GroupQueue, after_unknown_outcome
from dsdbd.model.encoding.samples_codec import estimate_encoded_bytes
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.samples import Samples

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.http.api.writes.formats import Target
    from dsdbd.inputs.intake import Intake

    Result = list[DroppedPoints] | Exception
    """The points that a write dropped, or its error."""

try:
    from dsdbd.model.compiled_samples import concat_samples
except ImportError:
    concat_samples = Samples.concat

log = structlog.get_logger("http")
_MAX_GROUP_BYTES = 400 << 10
"""The maximum estimated size of a group's encoded samples, which is enough for about 2,000 samples.

A larger group would take in the requests of all connections, and leave none to parse while it waits for the disk.
"""
_MAX_ROWS = 4_096
"""The number of points above which ``store`` does not coalesce a request, because its fixed costs are negligible."""


class _Write(msgspec.Struct):
    parsed: Parsed
    samples: Samples
    sender: str
    finish: Callable[[Result], None]


class SampleCoalescer:
    """Combines the samples of concurrent requests that have the same database and write options into one write.

    Must be used on the event loop.
    """

    def __init__(self, intake: Intake) -> None:
        self._intake = intake
        self._queue: GroupQueue[_Write] = GroupQueue(self._store_group, _MAX_GROUP_BYTES)

    def add(self, parsed: Parsed, target: Target, sender: str, finish: Callable[[Result], None]) -> None:
        """Queue float samples for writing, and call ``finish`` with the result after this method has returned."""
        samples = parsed.points
        if not parsed.rows:
            asyncio.get_running_loop().call_soon(finish, [])
            return
        assert type(samples) is Samples, "remote writes are parsed into samples"
        self._queue.add(target, _Write(parsed, samples, sender, finish), estimate_encoded_bytes(samples))

    async def store(self, parsed: Parsed, target: Target, sender: str) -> list[DroppedPoints]:
        """Store float samples. The result and the errors are the same as for ``Intake.store``."""
        if parsed.rows > _MAX_ROWS:
            return await self._intake.store(parsed, target.destination, sender)
        finished: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        self.add(parsed, target, sender, lambda result: None if finished.done() else finished.set_result(result))
        if isinstance(result := await finished, Exception):
            raise result
        return result

    async def _store_group(self, target: Target, group: list[_Write]) -> None:
        if len(group) == 1:
            await self._store_separately(target, group[0], CombinedWriteOutcome.NOT_STORED)
        elif (outcome := await self._store_together(target, group)) is not CombinedWriteOutcome.STORED:
            await asyncio.gather(*(self._store_separately(target, write, outcome) for write in group))

    async def _store_together(self, target: Target, group: list[_Write]) -> CombinedWriteOutcome:
        """Store a group of requests as one write. If the result is ``STORED``, every request has been finished."""
        senders = [(write.sender, write.parsed.rows) for write in group]
        try:
            samples = concat_samples([write.samples for write in group])
            outcome = await self._intake.store_together(samples, target.destination, senders)
        except OutcomeUnknown as error:
            for write in group:
                write.finish(OutcomeUnknown(error.message))
            return CombinedWriteOutcome.STORED
        except Exception:
            log.exception("internal error in a combined write", database=target.database)
            return CombinedWriteOutcome.MAYBE_STORED
        if outcome is CombinedWriteOutcome.STORED:
            for write in group:
                write.finish([])
        return outcome

    async def _store_separately(self, target: Target, write: _Write, before: CombinedWriteOutcome) -> None:
        try:
            dropped = await self._intake.store(write.parsed, target.destination, write.sender)
        except Exception as error:  # the client gets a response in every case
            write.finish(after_unknown_outcome(error) if before is CombinedWriteOutcome.MAYBE_STORED else error)
        else:
            write.finish(dropped)
