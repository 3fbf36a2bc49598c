"""Coalesces concurrent line protocol writes, and concurrent Prometheus remote writes.

Requests that arrive while a write is in progress are grouped into the next write, which produces one batch and one WAL
record per shard. If any line or point in the group is rejected, or the write fails, the requests are stored separately,
so that each request gets its own result.

The line protocol bodies of a group are parsed together. A remote write is parsed on arrival, while the previous group
waits for the disk, and keeps its own parse errors. So is a large body of line protocol, which is combined only if it is
divided among so many shards that each receives little.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, TypeVar

import msgspec
import structlog

from dsdbd.coordinator.writes.consistency import client_error
from dsdbd.coordinator.writes.points_writer import CombinedWriteOutcome
from dsdbd.errors import DSDBError, OutcomeUnknown
from dsdbd.http.api.writes.group_queue import GroupQueue
from dsdbd.http.server.request_body import GZIP_MAGIC
from dsdbd.inputs.intake import INLINE_COMPILED_BYTES
from dsdbd.meta.state import lookups
from dsdbd.model.encoding.samples_codec import estimate_encoded_bytes
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.line_protocol.parser import parse_bodies
from dsdbd.model.samples import Samples
from dsdbd.model.timestamps import PRECISION_NS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.http.api.writes.formats import Target
    from dsdbd.http.server.request_stats import RequestStats
    from dsdbd.inputs.intake import Intake
    from dsdbd.model.columns import Points

    Done = Callable[[BaseException | None], None]
    Result = list[DroppedPoints] | Exception
    """The points that a write dropped, or its error."""
    _Joined = tuple[Sequence[Points], list[int]] | None
    """The points of a group and the row count of each request, or None if the requests cannot be combined."""

try:
    from dsdbd.model.compiled_samples import concat_samples, samples_of_tables
except ImportError:
    concat_samples, samples_of_tables = Samples.concat, Samples.of_tables

log = structlog.get_logger("http")
_MAX_BODY_BYTES = 64 << 10
"""The maximum size of a write request body that may be parsed together with concurrent writes.

Larger bodies are parsed in parallel instead.
"""
_MAX_GROUP_BYTES = 512 << 10
"""The maximum size of a group, per shard."""
_MAX_SHARE_BYTES = _MAX_GROUP_BYTES // 3
"""The size per shard above which a large body is stored by itself, because its fixed costs are small."""
_LARGE_PATIENCE = 4
"""The factor by which large bodies may wait longer for their group, because the previous group also takes longer."""
_MIN_SERIES_BYTES = _MAX_GROUP_BYTES // 2_048
"""The minimum size that a remote write's series counts for, which limits a group to about 2,000 series.

A larger group would take in the requests of all connections, and leave none to parse while it waits for the disk.
"""
_MAX_SHARDS = 8
"""The number of shards up to which groups grow. A larger group would block the event loop for too long."""
_MAX_SAMPLES = 4_096
"""The number of points per shard above which a remote write is stored by itself, because its fixed costs are small."""
_SPECIAL_STARTS = frozenset(b"{ \t\n\r\x0b\x0c" + GZIP_MAGIC[:1])
"""The first bytes that can indicate a JSON or gzip body, which only the regular write handler recognizes."""


class _Lines(msgspec.Struct):
    body: bytes
    now_ns: int
    """The timestamp for lines that have none.

    The same timestamp is used if a combined write fails and this request's body is retried separately.
    """
    sender: str
    done: Done

    def finish(self, result: Result) -> None:
        """Report the result. For line protocol, dropped points have already been converted to an error."""
        self.done(result if isinstance(result, Exception) else None)


class _Points(msgspec.Struct):
    parsed: Parsed
    sender: str
    finish: Callable[[Result], None]


_Request = TypeVar("_Request", bound=_Lines | _Points)


class WriteCoalescer:
    """Combines concurrent write requests that have the same database and write options into one write.

    Must be used on the event loop.
    """

    def __init__(
        self,
        node: LocalNode,
        intake: Intake,
        stats: RequestStats,
        store_lines: Callable[[bytes, Target, str, int], Awaitable[None]],
        store_parsed: Callable[[Parsed, Target, str], Awaitable[list[DroppedPoints]]],
    ) -> None:
        """Create a coalescer.

        ``store_lines(body, target, sender, now_ns)`` and ``store_parsed(parsed, target, sender)`` store a single
        request, count its points in ``stats``, and raise on failure.
        """
        self._metadata = node.metadata
        self._now_ns = node.clock.now_ns
        self._intake = intake
        self._stats = stats
        self._store_lines = store_lines
        self._store_parsed = store_parsed
        store_texts = partial(self._store_group, self._join_lines)
        store_points = partial(self._store_group, _join_points)
        self._lines = GroupQueue[_Lines](store_texts, _MAX_GROUP_BYTES, self._shards_of)
        self._samples = GroupQueue[_Points](store_points, _MAX_GROUP_BYTES, self._shards_of)
        self._large = GroupQueue[_Points](store_points, _MAX_GROUP_BYTES, self._shards_of, _LARGE_PATIENCE)

    def _shards_of(self, target: Target) -> int:
        """Return the number of shards in the target's newest shard group, up to ``_MAX_SHARDS``."""
        policy = lookups.find_policy(self._metadata.state, target.database, target.policy or None)
        return min(len(policy.shard_groups[-1].shards), _MAX_SHARDS) if policy and policy.shard_groups else 1

    @staticmethod
    def accepts(body: bytes) -> bool:
        """Return True if a write request's body can be passed to ``add`` and stored together with other requests."""
        return 0 < len(body) <= _MAX_BODY_BYTES and body[0] not in _SPECIAL_STARTS

    def add(self, target: Target, body: bytes, sender: str, done: Done) -> None:
        """Queue a request body for writing.

        ``done`` is called with None on success or with the error on failure, but never before this method returns.
        """
        self._lines.add(target, _Lines(body, self._now_ns(), sender, done), len(body))

    async def store(self, target: Target, body: bytes, sender: str) -> None:
        """Queue a body with ``add``, wait until it is stored, and raise the error if the write fails."""
        result: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
        self.add(target, body, sender, lambda error: None if result.done() else result.set_result(error))
        if (error := await result) is not None:
            raise error

    def add_samples(self, parsed: Parsed, target: Target, sender: str, finish: Callable[[Result], None]) -> None:
        """Queue samples for writing, and call ``finish`` with the result after this method has returned."""
        samples = parsed.points
        if not parsed.rows:
            asyncio.get_running_loop().call_soon(finish, [])
            return
        assert type(samples) is Samples, "remote writes are parsed into samples"
        size_bytes = max(estimate_encoded_bytes(samples), _MIN_SERIES_BYTES * len(samples.keys))
        self._samples.add(target, _Points(parsed, sender, finish), size_bytes)

    async def store_samples(self, parsed: Parsed, target: Target, sender: str) -> list[DroppedPoints]:
        """Store samples. The result and the errors are the same as for ``Intake.store``."""
        if parsed.rows > _MAX_SAMPLES * self._shards_of(target):
            return await self._store_parsed(parsed, target, sender)
        return await _result_of(partial(self.add_samples, parsed, target, sender))

    async def store_large(self, parsed: Parsed, target: Target, sender: str, size_bytes: int) -> list[DroppedPoints]:
        """Store the points of a line protocol body that is too large for ``add``, as ``Intake.store`` does."""
        shards = self._shards_of(target)
        is_divided = shards > 1 and size_bytes <= _MAX_SHARE_BYTES * shards
        if not (is_divided and parsed.rows and parsed.is_complete) or target.declares_types:
            return await self._store_parsed(parsed, target, sender)
        return await _result_of(lambda finish: self._large.add(target, _Points(parsed, sender, finish), size_bytes))

    async def _store_group(
        self, join: Callable[[Target, list[_Request]], Awaitable[_Joined]], target: Target, group: list[_Request]
    ) -> None:
        """Store requests as one write if possible, and otherwise separately. Every request gets a result."""
        if len(group) == 1:
            await self._store_separately(target, group[0], CombinedWriteOutcome.NOT_STORED)
            return
        outcome = CombinedWriteOutcome.NOT_STORED
        rows: list[int] = []
        try:
            if (joined := await join(target, group)) is not None:
                points, rows = joined
                senders = [(request.sender, count) for request, count in zip(group, rows, strict=True)]
                outcome = await self._intake.store_together(points, target.destination, senders)
        except OutcomeUnknown as error:  # No time is left for separate writes.
            self._stats.count_points(0, failed=sum(rows))
            for request in group:
                request.finish(OutcomeUnknown(error.message))
            return
        except Exception:
            if isinstance(group[0], _Lines):
                log.exception("internal error in a request", method="POST", path="/write")
            else:
                log.exception("internal error in a combined write", database=target.database)
            outcome = CombinedWriteOutcome.MAYBE_STORED
        if outcome is CombinedWriteOutcome.STORED:
            self._stats.count_points(sum(rows))
            for request in group:
                request.finish([])
        else:
            await asyncio.gather(*(self._store_separately(target, request, outcome) for request in group))

    async def _store_separately(self, target: Target, request: _Lines | _Points, before: CombinedWriteOutcome) -> None:
        dropped: list[DroppedPoints] = []
        try:
            if isinstance(request, _Lines):
                await self._store_lines(request.body, target, request.sender, request.now_ns)
            else:
                dropped = await self._store_parsed(request.parsed, target, request.sender)
        except Exception as error:  # the client gets a response in every case
            request.finish(_after_unknown_outcome(error) if before is CombinedWriteOutcome.MAYBE_STORED else error)
        else:
            request.finish(dropped)

    async def _join_lines(self, target: Target, group: list[_Lines]) -> _Joined:
        if target.declares_types:
            return None  # Each declaration applies only to its own request.
        unit_ns = PRECISION_NS[target.precision]
        rows: list[int] = []

        def read() -> Parsed:
            bodies = [(lines.body, lines.now_ns - lines.now_ns % unit_ns) for lines in group]
            return parse_bodies(bodies, unit_ns=unit_ns, rows=rows)

        try:
            parsed = await self._intake.decode(read, sum([len(lines.body) for lines in group]), INLINE_COMPILED_BYTES)
        except Exception:  # the bodies are retried separately, and each reports its own error
            return None
        if not parsed.is_complete or not parsed.rows:
            return None
        return parsed.points, rows


async def _result_of(add: Callable[[Callable[[Result], None]], None]) -> list[DroppedPoints]:
    """Queue a request by calling ``add`` with a callback, and return the request's result or raise its error."""
    future: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
    add(lambda result: None if future.done() else future.set_result(result))
    if isinstance(result := await future, Exception):
        raise result
    return result


async def _join_points(_target: Target, group: list[_Points]) -> _Joined:
    parts, rows = [one.parsed.points for one in group], [one.parsed.rows for one in group]
    samples = [part for part in parts if type(part) is Samples]
    if not samples:
        return [table for part in parts for table in part], rows
    if len(samples) < len(parts):
        samples = await asyncio.to_thread(
            lambda: [part if type(part) is Samples else samples_of_tables(part) for part in parts]
        )
    return concat_samples(samples), rows


def _after_unknown_outcome(error: Exception) -> Exception:
    """Return the error for a request that was retried separately after a combined write had an unknown outcome.

    A server error becomes OutcomeUnknown, because the combined write may have succeeded.
    """
    if not isinstance(error, DSDBError) or isinstance(error, OutcomeUnknown) or client_error(error).http_status < 500:
        return error
    return OutcomeUnknown(f"{error.message}; an earlier attempt may have stored the points, and it is safe to retry")
