"""Buffers the data that a listener receives until a batch is full or times out, then decodes and writes it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple, Protocol

import structlog

from dsdbd.cluster.load.backoff import Backoff
from dsdbd.errors import DSDBError, RequestError
from dsdbd.inputs.intake import Destination
from dsdbd.inputs.listeners.rejection_log import RejectionLog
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
"""InfluxDB 1.x's statistic names, plus ``pointsDropped`` for points that were parsed but not stored."""


class Source(Protocol):
    """A connection or datagram socket from which a listener receives data."""

    def pause(self) -> None:
        """Stop receiving until ``resume`` is called."""

    def resume(self) -> None:
        """Resume receiving after ``pause``."""

    def close(self) -> None:
        """Stop receiving permanently, and unregister from the batcher."""


class BatchLimits(NamedTuple):
    """A listener's batching settings.

    A batch is written when it has ``points`` points or after ``timeout_s``. At most ``pending`` batches may be queued.
    """

    points: int
    pending: int
    timeout_s: float


def count_lines(data: bytes) -> int:
    """Estimate the number of points in text that has one point per line."""
    return data.count(b"\n") + 1


class Batcher:
    """Batches, decodes and writes the messages of one listener. Must be used on the event loop.

    One batch is decoded and written at a time. Data that arrives in the meantime forms the next batch, so batches grow
    with the load, up to the maximum size of a ``/write`` body. If too much data is queued, the sources are paused: a
    connection then applies backpressure to its sender, and datagrams wait in the socket's buffer. A batch that fails
    temporarily is retried, because the sender will not resend its points.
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
        """Create the batcher. ``name`` identifies the listener in the log and in ``dsdb top``."""
        self.counters = dict.fromkeys(_NAMES, 0)
        self._node = node
        self._intake = intake
        self._name = name
        self._destination = destination
        self._limits = limits
        self._decode = decode
        self._count_points = count_points
        self._rejections = RejectionLog(name)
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
        """Start the task that writes batches. Until it starts, messages are queued but not written."""
        self._task = asyncio.get_running_loop().create_task(self._run(), name=f"input {self._name}")

    async def stop(self, timeout_s: float) -> None:
        """Close the listener's connections and sockets, and write the queued data within ``timeout_s`` seconds."""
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
        self._rejections.close()

    def add_source(self, source: Source) -> None:
        """Register a connection or datagram socket, so that it is paused whenever the listener's queue is full."""
        self._sources.add(source)
        self._no_sources.clear()
        if self._is_full:
            source.pause()

    def remove_source(self, source: Source) -> None:
        """Unregister a connection or datagram socket that has been closed."""
        self._sources.discard(source)
        if not self._sources:
            self._no_sources.set()

    def add(self, data: bytes) -> None:
        """Queue received data, and pause the listener's connections and sockets if the queue becomes full."""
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
        """Count and log input that a connection or socket discarded because it is not a valid message."""
        self.counters["pointsParseFail"] += count
        self._rejections.add(count, example)

    @property
    def sources(self) -> int:
        """The number of the listener's open connections and datagram sockets."""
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
        """Decode and store a batch, retrying with backoff unless the error is permanent."""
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
                lost = self._rejections.add_dropped(dropped)
                self.counters["batchesTx"] += 1
                self.counters["pointsTx"] += decoded.rows - lost
                self.counters["pointsDropped"] += lost
                return

    async def _decode_batch(self, messages: list[Message]) -> Parsed:
        size_bytes = sum(len(message.data) for message in messages)
        decoded = await self._intake.decode(lambda: self._decode(messages), size_bytes)
        refused = self._rejections.add_unreadable(decoded)
        self.counters["pointsRx"] += decoded.rows + refused
        self.counters["pointsParseFail"] += refused
        return decoded

    def _drop(self, rows: int, reason: str) -> None:
        self.counters["pointsDropped"] += rows
        self._rejections.add(rows, reason)
