"""Sends batches to remote shard owners, combining the batches queued for each owner into one request."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec

from dsdbd import limits
from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.cluster.rpc import signing
from dsdbd.cluster.rpc.client import error_from_body
from dsdbd.cluster.rpc.outcomes import batch_errors
from dsdbd.errors import DSDBError, OutcomeUnknown, Overloaded, Unavailable
from dsdbd.meta.state import lookups
from dsdbd.storage import Durability
from dsdbd.system.memory.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.writes.local_writer import Results
    from dsdbd.replication.handoff.service import HintedHandoff

BATCHES_PATH = "/internal/shards/batches"
"""The endpoint that stores several batches on an owner. The request body is a list of ``ShardBatch``.

The response is empty if all batches are stored. Otherwise it is a list with the JSON error of each batch, which is
empty for a batch that is stored.
"""
_MAX_REQUEST_BYTES = 4 << 20
"""The maximum size of a request that combines batches. A larger batch is sent in its own request."""
_MAX_WAIT_S = 0.01
"""The maximum time that queued batches wait for the previous request to the same owner.

The limit prevents a distant or slow owner from capping throughput.
"""
_SLOW_WAIT_S = 0.25
"""The same limit if the owner or the link to it is known to be slow, so that the connections are not exhausted."""
_MAX_ASIDE_REQUESTS = 10
_MAX_ASIDE_SHARE = 0.125
"""The requests in flight, and the share of the buffer, above which an owner that is set aside gets hints."""
_encode = msgspec.msgpack.Encoder().encode


class ShardBatch(msgspec.Struct, array_like=True, frozen=True, dict=True, omit_defaults=True):
    """An encoded batch of points for one shard, as sent to an owner.

    If ``check_version`` is true, the owner must reject the batch if its write version is far below the newest version
    that the owner has seen. ``is_retained`` means that the coordinator knows that downsampling has replaced the shard.
    For up to ``wait_ms``, the owner may wait for other batches to share the WAL sync.
    """

    shard_id: int
    encoded: bytes
    check_version: bool
    is_retained: bool = False
    wait_ms: int = 0
    durability: Durability = Durability.SYNCED

    def digest(self) -> str:
        """Return the SHA-256 digest of the encoded batch, which is computed once and reused for all owners."""
        known: dict[str, str] = vars(self)
        if not known:
            known["sha256"] = signing.digest_of(self.encoded)
        return known["sha256"]


class _Waiting(msgspec.Struct):
    batches: Sequence[ShardBatch]
    size_bytes: int
    done: Callable[[Results], None]


class _OwnerQueue:
    """The batches queued for one owner, and the number of in-flight requests to that owner."""

    __slots__ = ("held_bytes", "in_flight", "size_bytes", "timer", "waiting")

    def __init__(self) -> None:
        self.waiting: list[_Waiting] = []
        self.size_bytes = self.in_flight = 0
        self.held_bytes = 0
        """The size of the queued batches and of those in flight."""
        self.timer: asyncio.TimerHandle | None = None


class RemoteWriter:
    """Writes batches to replicas on other nodes. Must be used on the event loop."""

    def __init__(self, node: LocalNode, detector: FailureDetector, handoff: HintedHandoff) -> None:
        self._node = node
        self._detector = detector
        self._handoff = handoff
        self._queues: dict[int, _OwnerQueue] = {}
        self._tasks: set[asyncio.Task[None] | None] = set()
        self._bytes = ByteBudget(limits.MAX_REPLICATION_BYTES_HELD, "points in flight to other owners")
        self._bytes.fit_into(node.memory, Share.REQUESTS)

    def store(
        self, owner: int, batches: Sequence[ShardBatch], done: Callable[[Results], None], *, can_wait: bool = False
    ) -> None:
        """Send one or more batches to an owner, and call ``done`` with the results after this method has returned.

        ``can_wait`` means that no client waits for this owner. Raises Overloaded if too many bytes are in flight.
        """
        size_bytes = sum([len(one.encoded) for one in batches])
        queue = self._queues.get(owner)
        if can_wait and queue is not None and self._is_backlogged(queue):
            raise Overloaded(f"data node {owner} is slow, and has not stored the earlier points yet")
        self._bytes.take(size_bytes, 0)
        if queue is None:
            queue = self._queues[owner] = _OwnerQueue()
        queue.waiting.append(_Waiting(batches, size_bytes, done))
        queue.size_bytes += size_bytes
        queue.held_bytes += size_bytes
        if not queue.in_flight or queue.size_bytes >= _MAX_REQUEST_BYTES:
            self._flush(owner, queue)
        elif queue.timer is None:
            wait_s = _SLOW_WAIT_S if self._is_paced(owner, queue) else _MAX_WAIT_S
            queue.timer = asyncio.get_running_loop().call_later(wait_s, self._flush, owner, queue)

    def _is_paced(self, owner: int, queue: _OwnerQueue) -> bool:
        return queue.in_flight > 1 and (
            self._detector.slowness.is_slow(owner) or self._detector.slowness.round_trip_s(owner) >= _SLOW_WAIT_S
        )

    def _is_backlogged(self, queue: _OwnerQueue) -> bool:
        return queue.in_flight >= _MAX_ASIDE_REQUESTS or queue.held_bytes > _MAX_ASIDE_SHARE * self._bytes.limit_bytes

    def _flush(self, owner: int, queue: _OwnerQueue) -> None:
        if queue.timer is not None:
            queue.timer.cancel()
        waiting, queue.waiting, queue.size_bytes, queue.timer = queue.waiting, [], 0, None
        queue.in_flight += 1
        self._tasks.add(asyncio.get_running_loop().create_task(self._send(owner, queue, waiting)))

    async def _send(self, owner: int, queue: _OwnerQueue, waiting: list[_Waiting]) -> None:
        batches = [batch for one in waiting for batch in one.batches]
        size_bytes = sum([one.size_bytes for one in waiting])
        try:
            if len(batches) > 1 and not self._detector.accepts_batch_lists(owner):
                groups = [[batch] for batch in batches]
            else:
                groups = [batches] if size_bytes <= _MAX_REQUEST_BYTES else _limited(batches)
            if len(groups) == 1:
                results = await self._request(owner, batches)
            else:
                responses = await asyncio.gather(*(self._request(owner, group) for group in groups))
                results = [result for response in responses for result in response]
        finally:
            self._bytes.give_back(size_bytes)
            queue.in_flight -= 1
            queue.held_bytes -= size_bytes
            self._tasks.discard(asyncio.current_task())
        if queue.waiting and not self._is_paced(owner, queue):
            self._flush(owner, queue)
        elif not queue.in_flight:
            del self._queues[owner]
        if None in results:
            self._handoff.wake(owner)
        start = 0
        for one in waiting:
            one.done(results[start : start + len(one.batches)])
            start += len(one.batches)

    async def _request(self, owner: int, batches: list[ShardBatch]) -> Results:
        """Send batches in one request. If the request fails, its error is the result for every batch."""
        node = self._node
        state = node.metadata.state
        peer = lookups.data_node(state, owner)
        if peer is None:
            return [Unavailable(f"data node {owner} is not registered")] * len(batches)
        if len(batches) == 1 and not (batches[0].is_retained or batches[0].wait_ms or batches[0].durability):
            (only,) = batches
            path = f"/internal/shards/{only.shard_id}?index={state.index}{'&new=1' if only.check_version else ''}"
            body, digest = only.encoded, only.digest()
        else:
            path, body, digest = f"{BATCHES_PATH}?index={state.index}", _encode(batches), ""
        timeout_s = node.config.cluster.shard_writer_timeout_s
        try:
            response = await node.peers.call(peer.tcp_addr, "POST", path, body, timeout_s=timeout_s, digest=digest)
            return _results_of(response, len(batches), peer.tcp_addr)
        except DSDBError as error:
            # The traceback refers to the batches, and would keep them in memory with the error.
            return [error.with_traceback(None)] * len(batches)
        except Exception as error:  # every batch needs a result
            return [error] * len(batches)


def _limited(batches: list[ShardBatch]) -> list[list[ShardBatch]]:
    """Split batches into groups of at most ``_MAX_REQUEST_BYTES``. A larger batch forms a group by itself."""
    groups: list[list[ShardBatch]] = []
    free_bytes = -1
    for batch in batches:
        if len(batch.encoded) > free_bytes:
            groups.append([])
            free_bytes = _MAX_REQUEST_BYTES
        groups[-1].append(batch)
        free_bytes -= len(batch.encoded)
    return groups


def _results_of(response: bytes, count: int, address: str) -> Results:
    errors = batch_errors(response, count)
    if len(errors) != count:
        raise OutcomeUnknown(f"{address} returned {len(errors)} results for {count} batches")
    return [None if error is None else error_from_body(500, error, address) for error in errors]
