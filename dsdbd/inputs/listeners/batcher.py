"""Holds what a listener receives until a batch is full or old enough, then decodes and writes it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple, Protocol

import structlog

from dsdbd.cluster.load.backoff import Backoff
from dsdbd.errors import DSDBError, RequestError
from dsdbd.inputs.intake import Destination
from dsdbd.inputs.listeners.refusal_log import RefusalLog
from dsdbd.inputs.message import Decoder, Message
from dsdbd.limits import MAX_WRITE_BODY_BYTES

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.inputs.intake import Intake
    from dsdbd.model.line_protocol.parsed import Parsed

log = structlog.get_logger("input")
_BACKOFF = Backoff(0.1, 5.0)
_NAMES = (
    "batchesTx",
    "batchesTxFail",
    "bytesRx",
    "connsActive",
    "connsHandled",
    "pointsDropped",
    "pointsParseFail",
    "pointsRx",
    "pointsTx",
)
"""Names of InfluxDB 1.x, but for ``pointsDropped``: points that could be read, and were not stored."""


class Source(Protocol):
    """Where messages come from: a connection, or a socket for datagrams."""

    def pause(self) -> None:
        """Receive nothing for now."""

    def resume(self) -> None:
        """Receive again."""

    def close(self) -> None:
        """Receive nothing any more, and be removed from the batcher."""


class BatchLimits(NamedTuple):
    """``points`` that are written at once, and the time after which fewer are; ``pending``: batches that may wait."""

    points: int
    pending: int
    timeout_s: float


def count_lines(data: bytes) -> int:
    """The points in lines of text, each of which holds one."""
    return data.count(b"\n") + 1


class Batcher:
    """The way from one listener to the points. Use it on the event loop.

    One batch is decoded and written at a time; what arrives meanwhile is the next one, so that batches grow with the
    load, though none gets larger than a body of ``/write`` may be. When too much waits, the sources pause: a connection
    then slows its sender down, and datagrams wait in the buffer of the socket. A batch that cannot be written now is
    written again; nobody else has its points.
    """

    def __init__(
        self,
        node: LocalNode,
        intake: Intake,
        name: str,
        destination: Destination,
        limits: BatchLimits,
        decode: Decoder,
        count_points: Callable[[bytes], int] = count_lines,
    ) -> None:
        """``name``: of the listener, for the log and ``dsdb top``."""
        self.counters = dict.fromkeys(_NAMES, 0)
        self._node = node
        self._intake = intake
        self._name = name
        self._destination = destination
        self._limits = limits
        self._decode = decode
        self._count_points = count_points
        self._refusals = RefusalLog(name)
        self._waiting: list[Message] = []
        self._points = 0
        self._bytes = 0
        self._due = asyncio.Event()
        self._closing = False
        self._no_sources = asyncio.Event()
        self._no_sources.set()
        self._timer: asyncio.TimerHandle | None = None
        self._sources: set[Source] = set()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begin to write; until then messages wait."""
        self._task = asyncio.get_running_loop().create_task(self._run(), name=f"input {self._name}")

    async def stop(self, timeout_s: float) -> None:
        """Close the sources, and write what has arrived, for so long at most."""
        for source in list(self._sources):
            source.close()
        if self._task is not None:
            try:
                async with asyncio.timeout(timeout_s):
                    await self._no_sources.wait()
                    self._closing = True
                    self._due.set()
                    await asyncio.shield(self._task)
            except TimeoutError:
                log.error("stopped before received points were stored", listener=self._name)
                self._task.cancel()
                await asyncio.gather(self._task, return_exceptions=True)
        self._refusals.close()

    def add_source(self, source: Source) -> None:
        """Slow this source down, too, from now on."""
        self._sources.add(source)
        self._no_sources.clear()
        if self._is_full:
            source.pause()

    def remove_source(self, source: Source) -> None:
        """It has ended."""
        self._sources.discard(source)
        if not self._sources:
            self._no_sources.set()

    def add(self, data: bytes) -> None:
        """Take a message."""
        self.counters["bytesRx"] += len(data)
        was_full = self._is_full
        self._waiting.append(Message(data, self._node.clock.now_ns()))
        self._points += self._count_points(data)
        self._bytes += len(data)
        if self._points >= self._limits.points or self._bytes >= MAX_WRITE_BODY_BYTES:
            self._due.set()
        elif self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(self._limits.timeout_s, self._due.set)
        if self._is_full and not was_full:
            for source in self._sources:
                source.pause()

    def refuse(self, count: int, example: str) -> None:
        """Count what a source received and gave up, because it cannot be a message."""
        self.counters["pointsParseFail"] += count
        self._refusals.add(count, example)

    @property
    def sources(self) -> int:
        """How many sources there are."""
        return len(self._sources)

    @property
    def _is_full(self) -> bool:
        return self._points >= self._limits.points * self._limits.pending or self._bytes >= MAX_WRITE_BODY_BYTES

    async def _run(self) -> None:
        while self._waiting or not self._closing:
            await self._due.wait()
            if not self._closing:
                self._due.clear()
            if self._timer is not None:
                self._timer.cancel()
                self._timer = None
            messages, was_full = self._waiting, self._is_full
            self._waiting, self._points, self._bytes = [], 0, 0
            if was_full:
                for source in self._sources:
                    source.resume()
            if messages:
                await self._write(messages)

    async def _write(self, messages: list[Message]) -> None:
        """Store a batch; try again as long as that may help."""
        decoded: Parsed | None = None
        failures = 0
        while True:
            try:
                await self._intake.ensure_database(self._destination.database)
                if decoded is None:
                    decoded = await self._decode_batch(messages)
                dropped = await self._intake.store(decoded, self._destination, self._name)
            except DSDBError as error:
                self.counters["batchesTxFail"] += 1
                if isinstance(error, RequestError) and self._intake.has_database(self._destination.database):
                    self._drop(0 if decoded is None else decoded.rows, error.message)
                    return
                failures += 1
                if failures == 1:
                    log.warning("received points cannot be stored yet", listener=self._name, reason=error.message)
                await asyncio.sleep(_BACKOFF.pause_s(failures))
            except Exception:
                log.exception("internal error, received points lost", listener=self._name)
                self._drop(0 if decoded is None else decoded.rows, "internal error")
                return
            else:
                lost = self._refusals.add_dropped(dropped)
                self.counters["batchesTx"] += 1
                self.counters["pointsTx"] += decoded.rows - lost
                self.counters["pointsDropped"] += lost
                return

    async def _decode_batch(self, messages: list[Message]) -> Parsed:
        size_bytes = sum(len(message.data) for message in messages)
        decoded = await self._intake.decode(lambda: self._decode(messages), size_bytes)
        refused = self._refusals.add_unreadable(decoded)
        self.counters["pointsRx"] += decoded.rows + refused
        self.counters["pointsParseFail"] += refused
        return decoded

    def _drop(self, rows: int, reason: str) -> None:
        self.counters["pointsDropped"] += rows
        self._refusals.add(rows, reason)
