"""Stores batches in local shards, on behalf of the local coordinator and remote coordinators."""

from __future__ import annotations

import asyncio
import itertools
import time
from concurrent.futures import Future
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.rpc.outcomes import SHARD_CLOSED, ShardClosed
from dsdbd.coordinator.writes.backpressure import wait_for_memory
from dsdbd.errors import DSDBError, OutcomeUnknown
from dsdbd.storage import Durability

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.model.columns import Batch
    from dsdbd.replication.repair.service import AntiEntropy
    from dsdbd.storage import ShardKey, Store

SLOW_STORE_S = 1.0
"""How long storing a batch may take before the owner marks its replica as possibly stale.

This diverts queries to other replicas before the write is acknowledged to any client.
"""
MAX_WAIT_MS = 50
"""The longest time that a batch waits for others to share its WAL sync."""
_MAX_WAITING_BYTES = 1 << 20
Results = list[BaseException | None]
"""The result for each batch of points sent to a shard owner: None if it was stored durably, or the error."""


class LocalBatch(msgspec.Struct):
    """A batch of points to write to a local shard, in both decoded and encoded form."""

    key: ShardKey
    batch: Batch
    encoded: bytes
    ignores_closing: bool = False
    """Whether the batch is a hint or is meant for retained raw points. A closed shard accepts only such batches."""
    wait_ms: int = 0
    """How long the batch may wait for others. Only a busy coordinator allows this."""
    durability: Durability = Durability.SYNCED


class LocalWriter:
    """Writes batches to this node's replicas. Must be used on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, repair: AntiEntropy) -> None:
        self._node = node
        self._storage = storage
        self._repair = repair
        self._tasks: set[asyncio.Task[None]] = set()
        self._waiting: list[tuple[Sequence[LocalBatch], Callable[[Results], None]]] = []
        self._waiting_bytes = 0
        self._timer: asyncio.TimerHandle | None = None
        self._due_s = 0.0
        self.opened_shards: set[int] = set()
        """The local shards that have accepted a batch since startup."""
        self.written_s: dict[int, float] = {}
        """The monotonic time of the last write to each local shard since startup."""

    def store(self, batches: Sequence[LocalBatch], done: Callable[[Results], None]) -> None:
        """Durably store one or more batches, and call ``done`` with the results after this method has returned.

        A batch fails with NotOwner if this node ceases to be an owner during the write, because a previous owner's
        replica can be removed before the new owner has copied the batch. Raises Unavailable if storage is not open.

        In a large cluster, each coordinator sends only a few points. Batches that may wait are therefore collected, and
        stored together when the first of them is due or a batch arrives that may not wait.
        """
        if not (batches[0].wait_ms or self._waiting):
            self._store_now(batches, done)
            return
        self._storage.require()
        wait_ms = min([one.wait_ms for one in batches])
        self._waiting.append((batches, done))
        self._waiting_bytes += sum([len(one.encoded) for one in batches])
        if wait_ms <= 0 or self._waiting_bytes > _MAX_WAITING_BYTES:
            self._store_waiting()
            return
        loop, wait_s = asyncio.get_running_loop(), min(wait_ms, MAX_WAIT_MS) / 1000
        if self._timer is None or loop.time() + wait_s < self._due_s:
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._due_s = loop.call_later(wait_s, self._store_waiting), loop.time() + wait_s

    def _store_waiting(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        waiting, self._waiting, self._waiting_bytes, self._timer = self._waiting, [], 0, None
        batches = [one for own, _ in waiting for one in own]

        def report(results: Results) -> None:
            start = 0
            for own, done in waiting:
                done(results[start : start + len(own)])
                start += len(own)

        try:
            self._store_now(batches, report)
        except DSDBError as error:
            failed: Results = [error.with_traceback(None)] * len(batches)
            asyncio.get_running_loop().call_soon(report, failed)

    def _store_now(self, batches: Sequence[LocalBatch], done: Callable[[Results], None]) -> None:
        store, loop = self._storage.require(), asyncio.get_running_loop()
        shard_ids = [one.key.shard_id for one in batches]
        if batches[0].durability is not Durability.EXPENDABLE:
            self._node.idleness.wake()
        slow = loop.call_later(SLOW_STORE_S, self._suspect, *shard_ids)

        def wait(futures: list[Future[None]]) -> None:
            finished = itertools.count(1)

            def on_logged(_: object) -> None:
                # This runs on the WAL thread. The event loop can be closed during shutdown.
                if next(finished) == len(futures) and not loop.is_closed():
                    loop.call_soon_threadsafe(finish, futures)

            self._node.query_turns.begin_write()
            for future in futures:
                future.add_done_callback(on_logged)

        def finish(futures: list[Future[None]]) -> None:
            slow.cancel()
            self._node.query_turns.end_write()
            results = list(map(self._result, batches, futures))
            # Break the reference cycle: the futures refer to this callback, and through it to the points.
            futures.clear()
            done(results)

        if self.opened_shards.issuperset(shard_ids) and store.has_room() and not self._node.memory.is_exhausted():
            wait([self._submit(store, one, is_admitted=True) for one in batches])
        else:
            task = loop.create_task(self._submit_later(store, batches, wait))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _submit_later(
        self, store: Store, batches: Sequence[LocalBatch], wait: Callable[[list[Future[None]]], None]
    ) -> None:
        """Submit batches of points to local storage after waiting for memory and opening any unopened shards.

        Shards are opened in a thread, because that can read their files.
        """
        try:
            await wait_for_memory(self._node, store.is_catching_up)
            is_admitted = store.has_room()
            closed = [one.key for one in batches if one.key.shard_id not in self.opened_shards]
            closed = [key for key in closed if not self._is_former_owner(key.shard_id)]
            failures = await asyncio.to_thread(store.open_shards, closed) if closed else {}
            self.opened_shards.update(key.shard_id for key in closed if key not in failures)
        except Exception as error:  # every batch needs a result
            failures, is_admitted = {one.key: error for one in batches}, False
        wait(
            [
                _failed(failures[one.key]) if one.key in failures else self._submit(store, one, is_admitted=is_admitted)
                for one in batches
            ]
        )

    def _submit(self, store: Store, one: LocalBatch, *, is_admitted: bool) -> Future[None]:
        if self._is_former_owner(one.key.shard_id):
            return _failed(self._node.shards.not_owner(one.key.shard_id))
        if self._is_closed(one):
            return _failed(ShardClosed(SHARD_CLOSED))
        self.written_s[one.key.shard_id] = time.monotonic()
        self._repair.crashed_coordinators.note_write(one.key.shard_id)
        try:
            return store.submit(one.key, one.batch, one.encoded, is_admitted=is_admitted, durability=one.durability)
        except Exception as error:  # every batch needs a result
            return _failed(error)

    def _result(self, one: LocalBatch, stored: Future[None]) -> BaseException | None:
        shard_id = one.key.shard_id
        if self._is_former_owner(shard_id):
            return self._node.shards.not_owner(shard_id)
        error = stored.exception()
        if error is not None:
            # Other owners may have the batch, and only the coordinator knows that this replica is missing it.
            self._suspect(shard_id)
        elif self._is_closed(one):
            return OutcomeUnknown(f"downsampling of shard {shard_id} started during the write")
        return error

    def _is_closed(self, one: LocalBatch) -> bool:
        if one.ignores_closing or one.key.shard_id not in self._node.shards.closed():
            return False
        # ALTER MEASUREMENT also rewrites the raw points that UNDROP can restore.
        databases = self._node.metadata.state.databases.values()
        return all(change.version != one.batch.version for owner in databases for change in owner.schema_changes)

    def _suspect(self, *shard_ids: int) -> None:
        """Mark local replicas as possibly stale, except for shards that have no other replica."""
        for shard_id in shard_ids:
            place = self._node.shards.get(shard_id)
            if place is None or place.shard.owners != (self._node.data_id,):
                self._repair.suspect_after_failed_write(shard_id)

    def _is_former_owner(self, shard_id: int) -> bool:
        """Return whether all replicas of a live shard are on other nodes, according to the newest metadata."""
        return shard_id in self._node.shards.elsewhere()


def _failed(error: BaseException) -> Future[None]:
    future: Future[None] = Future()
    future.set_exception(error)
    return future
