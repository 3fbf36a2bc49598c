"""Decodes writes from clients and agents, and stores the points."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.coordinator.writes.backpressure import check_cardinality, wait_for_memory
from dsdbd.coordinator.writes.points_writer import CombinedWriteOutcome
from dsdbd.meta.commands import CreateDatabase
from dsdbd.model.line_protocol.parser import IS_COMPILED
from dsdbd.model.memo import SERIES_MEMOS
from dsdbd.storage import Durability
from dsdbd.system.memory.memory_budget import Share
from dsdbd.system.process.control_group import cpu_count

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.writes.consistency import Consistency
    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.coordinator.writes.points_writer import PointsWriter
    from dsdbd.model.columns import Points
    from dsdbd.model.line_protocol.parsed import Parsed

INLINE_BYTES = 4 << 10
"""The maximum size of a body that is decoded on the event loop.

Decoding such a body takes under a millisecond and avoids a handoff to a thread.
"""
INLINE_COMPILED_BYTES = 64 << 10 if IS_COMPILED else INLINE_BYTES
"""The maximum size of a body that a compiled parser decodes on the event loop.

Bodies that arrive together and are decoded on the event loop can share a WAL sync.
"""
_MEMO_FRACTION = 0.03
"""The fraction of the cache memory budget that is reserved for caching parsed series and series hashes."""
_THREADS = max(2, cpu_count())
"""The number of decoder threads. More threads than cores would only contend for the GIL."""


class Destination(NamedTuple):
    """The database, retention policy and consistency level of a write.

    An empty ``policy`` means the database's default retention policy. If ``consistency`` is None, the retention
    policy's consistency level applies.
    """

    database: str
    policy: str
    consistency: Consistency | None


class Intake:
    """The common write path for all protocols. Call ``decode`` and then ``store``, on the event loop."""

    def __init__(self, node: LocalNode, writer: PointsWriter) -> None:
        self._node = node
        self._writer = writer
        SERIES_MEMOS.max_bytes = node.memory.limit_bytes(Share.CACHES, _MEMO_FRACTION)
        node.memory.track(Share.CACHES, lambda: SERIES_MEMOS.size_bytes)
        node.memory.on_pressure(SERIES_MEMOS.clear)
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="dsdb-parse")

    def has_database(self, name: str) -> bool:
        """Return True if the database exists."""
        return name in self._node.metadata.state.databases

    async def ensure_database(self, name: str) -> None:
        """Create a listener's database if it does not exist. Raises DSDBError."""
        if not self.has_database(name):
            meta = self._node.config.meta
            await self._node.metadata.propose(
                CreateDatabase(name, None, meta.retention_autocreate, meta.retention_autocreate_max_replicas)
            )

    async def decode(self, read: Callable[[], Parsed], size_bytes: int, inline_bytes: int = INLINE_BYTES) -> Parsed:
        """Call ``read`` to decode a body, in a thread if the body exceeds ``inline_bytes``. Raises DSDBError."""
        if size_bytes <= inline_bytes:
            return self.decode_inline(read)
        await wait_for_memory(self._node)
        return await asyncio.get_running_loop().run_in_executor(self._threads, self.decode_inline, read)

    def decode_inline(self, read: Callable[[], Parsed]) -> Parsed:
        """Call ``read`` to decode a body in the current thread. Raises DSDBError."""
        parsed = read()
        if parsed.rows:
            check_cardinality(self._node.memory, parsed.points)
        return parsed

    async def store(
        self, parsed: Parsed, destination: Destination, sender: str, *, can_retry: bool = False
    ) -> list[DroppedPoints]:
        """Store the points, wait until they are durable on enough shard owners, and return any dropped points.

        ``sender`` is the user, or the address or listener if there is no user. ``can_retry`` is as for
        ``PointsWriter.write``. Raises DSDBError if nothing is stored or the outcome is unknown.
        """
        if not parsed.rows:
            return []
        database, policy, level = destination
        dropped = await self._writer.write(
            database=database,
            policy=policy,
            points=parsed.points,
            consistency=level,
            keep_whole=parsed.keep_whole,
            mixed_types=parsed.mixed_types,
            stores_rest=parsed.stores_rest,
            can_retry=can_retry,
            durability=Durability.WRITTEN,
        )
        self._writer.recent.senders.add(sender, parsed.rows)
        return dropped

    async def store_together(
        self, points: Sequence[Points], destination: Destination, requests: Sequence[tuple[str, int]]
    ) -> CombinedWriteOutcome:
        """Store the points of several requests as one write; see ``PointsWriter.store_together``.

        ``requests`` holds the sender and the row count of each request.
        """
        database, policy, level = destination
        result = await self._writer.store_together(
            database=database, policy=policy, points=points, consistency=level, requests=len(requests)
        )
        if result is CombinedWriteOutcome.STORED:
            counts = self._writer.recent.senders.now
            for sender, rows in requests:
                counts[sender] += rows
        return result
