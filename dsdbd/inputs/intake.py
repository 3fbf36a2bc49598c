"""Decodes what clients and agents send, and stores the points."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.coordinator.writes.backpressure import check_cardinality, wait_for_memory
from dsdbd.coordinator.writes.consistency import timeout_message
from dsdbd.errors import OutcomeUnknown
from dsdbd.meta.commands import CreateDatabase
from dsdbd.model.line_protocol.parser import IS_COMPILED
from dsdbd.model.memo import SERIES_MEMOS
from dsdbd.system.control_group import cpu_count
from dsdbd.system.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.writes.consistency import Consistency
    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.coordinator.writes.points_writer import PointsWriter, Stored
    from dsdbd.model.columns import Points
    from dsdbd.model.line_protocol.parsed import Parsed

INLINE_BYTES = 4 << 10
"""Bodies up to this size are decoded on the event loop: in less than a millisecond, without a change of threads."""
INLINE_COMPILED_BYTES = 64 << 10 if IS_COMPILED else INLINE_BYTES
"""The same for those that a compiled reader decodes. Bodies that arrive together then share a sync."""
_MEMO_FRACTION = 0.03
"""The part of the memory for caches that holds the decoded names of listeners, and the hashes of series keys."""
_THREADS = max(2, cpu_count())
"""Threads that decode; more of them than cores would only compete for the interpreter."""


class Destination(NamedTuple):
    """Where points go. ``policy``: empty for the database's default; ``consistency``: None for that of the policy."""

    database: str
    policy: str
    consistency: Consistency | None


class Decoded(NamedTuple):
    """Points that were read; ``stored`` where this node's log has them already, and only the sync is missing."""

    parsed: Parsed
    stored: Stored | None


class Intake:
    """Takes the points of every protocol; use it on the event loop. ``decode``, then ``store``."""

    def __init__(self, node: LocalNode, writer: PointsWriter) -> None:
        self._node = node
        self._writer = writer
        SERIES_MEMOS.max_bytes = node.memory.limit_bytes(Share.CACHES, _MEMO_FRACTION)
        node.memory.track(Share.CACHES, lambda: SERIES_MEMOS.size_bytes)
        node.memory.on_pressure(SERIES_MEMOS.clear)
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="dsdb-parse")

    def has_database(self, name: str) -> bool:
        """Whether there is such a database."""
        return name in self._node.metadata.state.databases

    async def ensure_database(self, name: str) -> None:
        """Make the database of a listener if it is missing. Raises DSDBError."""
        if not self.has_database(name):
            meta = self._node.config.meta
            await self._node.metadata.propose(
                CreateDatabase(name, None, meta.retention_autocreate, meta.retention_autocreate_max_replicas)
            )

    async def decode(
        self,
        read: Callable[[int], Parsed],
        size_bytes: int,
        destination: Destination,
        inline_bytes: int = INLINE_BYTES,
    ) -> Decoded:
        """Call ``read`` with the present time, in a thread where it has more than ``inline_bytes`` to read.

        The same thread appends the points to the queue of the log, where no other node has to do with them.
        """
        if size_bytes > inline_bytes:
            await wait_for_memory(self._node)
        now_ns = self._node.clock.now_ns()
        version = self._writer.version()

        def work(*, in_thread: bool) -> Decoded:
            parsed = read(now_ns)
            if not parsed.rows:
                return Decoded(parsed, None)
            check_cardinality(self._node.memory, parsed.points)
            return Decoded(parsed, self.store_locally(parsed, destination, version, now_ns, in_thread=in_thread))

        if size_bytes <= inline_bytes:
            return work(in_thread=False)
        return await asyncio.get_running_loop().run_in_executor(self._threads, lambda: work(in_thread=True))

    async def store(self, decoded: Decoded, destination: Destination, sender: str) -> list[DroppedPoints]:
        """Return when enough owners have the points on stable storage; the points that were dropped, and why.

        ``sender``: the user, or the address or listener where there is none. Raises DSDBError where nothing is stored,
        or may be.
        """
        parsed, stored = decoded
        if not parsed.rows:
            return []
        dropped: list[DroppedPoints] = []
        if stored is not None:
            await self._wait_stored(stored, destination.database, parsed.points)
        else:
            dropped = await self._writer.write(
                database=destination.database,
                policy=destination.policy,
                points=parsed.points,
                consistency=destination.consistency,
            )
        self._writer.recent.senders.add(sender, parsed.rows)
        return dropped

    def store_locally(
        self, parsed: Parsed, destination: Destination, version: int, now_ns: int, *, in_thread: bool
    ) -> Stored | None:
        """Append points to this node's log; None where other nodes own some of their shards."""
        return self._writer.store_locally(
            database=destination.database,
            policy=destination.policy,
            points=parsed.points,
            version=version,
            now_ns=now_ns,
            in_thread=in_thread,
        )

    def when_stored(self, stored: Stored, done: Callable[[BaseException | None], None]) -> None:
        """Call ``done`` on the event loop when every batch is durable and visible, with the error of one that is not.

        After the time-out it gets OutcomeUnknown.
        """
        loop = asyncio.get_running_loop()
        timeout_s = self._node.config.cluster.write_timeout_s
        left = len(stored)

        def finish(error: BaseException | None) -> None:
            nonlocal left
            left = 0
            timer.cancel()
            done(error)

        def count_down() -> None:
            nonlocal left
            left -= 1
            if left == 0:
                finish(self._writer.error_of(stored))

        def on_logged(_: object) -> None:
            # Runs on the thread of the log; the event loop may be closed while the daemon stops.
            if not loop.is_closed():
                loop.call_soon_threadsafe(count_down)

        timer = loop.call_later(timeout_s, lambda: finish(OutcomeUnknown(timeout_message(stored[0][0], timeout_s))))
        for _, future in stored:
            future.add_done_callback(on_logged)

    async def _wait_stored(self, stored: Stored, database: str, points: Sequence[Points]) -> None:
        """Wait until every batch is durable and visible; raises the error of one that is not."""
        outcome: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
        self.when_stored(stored, lambda error: None if outcome.done() else outcome.set_result(error))
        error = await outcome
        self._writer.count_stored(1, database, points, error)
        if error is not None:
            raise error
