"""Replicates the batches of a write: sends them to the shard owners, counts the responses and writes hints.

A single node uses the same code path as a cluster. The common case, in which every owner acknowledges the first
attempt, runs in callbacks. Only retries and hints need tasks.
"""

from __future__ import annotations

import asyncio
import time
from functools import partial
from typing import TYPE_CHECKING

import msgspec
import structlog
from msgspec.structs import replace

from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.outcomes import ShardClosed
from dsdbd.coordinator.writes.consistency import (
    AckCount,
    Consistency,
    Verdict,
    combined_error,
    remote_hint_counts,
    required_acks,
    timeout_message,
    waits_for_all_owners,
)
from dsdbd.coordinator.writes.hint_writer import HintWriter
from dsdbd.coordinator.writes.local_writer import SLOW_STORE_S, LocalBatch, LocalWriter, Results
from dsdbd.coordinator.writes.remote_writer import RemoteWriter, ShardBatch
from dsdbd.coordinator.writes.replicated_batch import ReplicatedBatch
from dsdbd.errors import DSDBError, NotOwner, OutcomeUnknown, RequestError, ShardUnavailable, VersionBehind
from dsdbd.meta.state import lookups
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.model.point_sets import count_rows
from dsdbd.storage import Durability

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state import Shard
    from dsdbd.model.columns import Batch
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.storage import ShardKey

log = structlog.get_logger("write")
_MAX_OWNERS_TRIED = 3
"""The maximum number of successive owners to try for a batch if the shard keeps moving."""
_REPLACED = "downsampling began to replace the shard during the write; it is safe to retry"
_REFRESH_TIMEOUT_S = 2.0
_SLOW_OWNER_TIMEOUT_S = 2 * SLOW_STORE_S
"""How long a write that has enough acknowledgements waits for the remaining reachable owners.

This is longer than failure detection takes, and shorter than typical client timeouts.
"""


class WriteStats(msgspec.Struct):
    """Statistics for the writes that this node coordinates."""

    req: int = 0
    point_req: int = 0
    point_req_local: int = 0
    point_req_remote: int = 0
    write_ok: int = 0
    write_error: int = 0
    write_timeout: int = 0
    write_partial: int = 0

    def figures(self) -> dict[str, int]:
        """Return the counters under their InfluxDB 1.x names."""
        return {
            "pointReq": self.point_req,
            "pointReqLocal": self.point_req_local,
            "pointReqRemote": self.point_req_remote,
            "req": self.req,
            "writeError": self.write_error,
            "writeOk": self.write_ok,
            "writePartial": self.write_partial,
            "writeTimeout": self.write_timeout,
        }


class ShardWrite(msgspec.Struct):
    """The part of a write that belongs to one shard."""

    key: ShardKey
    shard: Shard
    batch: Batch
    encoded: bytes
    is_retained: bool = False
    """Whether the shard has raw points that downsampling keeps for UNDROP."""


class ReplicaWriter:
    """Replicates batches to shard owners. Each node has one instance, used on the event loop."""

    def __init__(
        self,
        node: LocalNode,
        clock: VersionClock,
        detector: FailureDetector,
        handoff: HintedHandoff,
        local: LocalWriter,
    ) -> None:
        self._node = node
        self._clock = clock
        self._local = local
        self._detector = detector
        self._handoff = handoff
        self._remote = RemoteWriter(node, detector, handoff)
        self._hints = HintWriter(node, detector, handoff)
        self.stats = WriteStats()
        self._background: set[asyncio.Task[None]] = set()
        self._in_flight: set[ReplicatedBatch] = set()
        """The write batches that some owner has not stored yet and has no hint for."""
        self._slow_owners: dict[int, int] = {}
        """Maps each shard owner that was too slow to acknowledge a write to its number of overdue batches."""

    async def store(
        self,
        parts: Sequence[ShardWrite],
        consistency: Consistency | None,
        *,
        is_new: bool,
        wait_ms: int = 0,
        durability: Durability = Durability.SYNCED,
    ) -> None:
        """Store each batch on every owner of its shard, and return as soon as enough owners have acknowledged.

        If ``waits_for_all_owners`` is true, this method also waits for the remaining owners, except slow ones, so that
        a query through any reachable node finds the points. An owner that fails while another owner has the batch gets
        a hint. Nodes that are receiving a shard transfer get the batch once the outcome is decided, and are not
        counted.

        ``is_new`` means that the version was just assigned, and may be raised if an owner has seen much newer versions.
        An owner may delay the first attempt by ``wait_ms``, to store it together with the batches of other writes.
        Raises Unavailable or RequestError if nothing was stored, and otherwise OutcomeUnknown.
        """
        loop = asyncio.get_running_loop()
        ready: asyncio.Future[None] = loop.create_future()
        owned = [part for part in parts if part.shard.owners]
        undecided = len(owned)

        def on_decided() -> None:
            nonlocal undecided
            undecided -= 1
            if not undecided and not ready.done():
                ready.set_result(None)

        writes = [self._start_write(part, consistency, on_decided, is_new=is_new) for part in owned]
        timeout_s = self._node.config.cluster.write_timeout_s
        if writes:
            self._send_to_owners(writes, wait_ms, durability)
            await self._wait(ready, writes, timeout_s)
        if len(writes) < len(parts) or any(write.count.verdict() is not Verdict.STORED for write in writes):
            # Storing the error in a local variable would create a reference cycle that keeps the batches in memory.
            raise _error_of(parts, writes, timeout_s)

    def _start_write(
        self, part: ShardWrite, consistency: Consistency | None, on_decided: Callable[[], None], *, is_new: bool
    ) -> ReplicatedBatch:
        key, shard, batch, encoded = part.key, part.shard, part.batch, part.encoded
        owners = len(shard.owners)
        takes_hints = shard.owners != (self._node.data_id,) or bool(shard.incoming)
        hints_count = consistency is Consistency.ANY and takes_hints and self._hints.is_durable()
        count = AckCount(owners, required_acks(consistency, owners), hints_count=hints_count)
        count.remote_hint_counts = remote_hint_counts(consistency, owners)
        decided = asyncio.get_running_loop().create_future()
        # Self-monitoring metrics are not counted as client writes.
        rows = 0 if key.database == self._node.config.monitor.store_database else count_rows(batch.points)
        write = ReplicatedBatch(
            key, batch, encoded, count, decided, set(shard.owners), is_new, on_decided, rows, takes_hints, owners
        )
        write.is_retained = part.is_retained
        if waits_for_all_owners(consistency):
            write.waiting_for = write.sent_to - self._slow_owners.keys()
        if self._detector.slowness.aside:
            self._skip_owners_set_aside(write)
        if shard.incoming:
            receivers = lookups.write_targets(shard)[owners:]
            write.receivers = [asyncio.create_task(self._store_at_receiver(node, write)) for node in receivers]
        self._in_flight.add(write)
        return write

    def _skip_owners_set_aside(self, write: ReplicatedBatch) -> None:
        """Stop waiting for the owners that are set aside, if the other owners can meet the consistency level."""
        aside = write.sent_to & self._detector.slowness.aside
        healthy = [owner for owner in write.sent_to - aside if not self._detector.is_down(owner)]
        # Read repair relies on every majority having an owner that the write has waited for.
        if len(healthy) >= write.count.required and 2 * len(aside) <= len(write.sent_to) and self._handoff.is_open:
            write.skipped = frozenset(aside)
            if write.waiting_for:
                write.waiting_for -= aside

    def _send_to_owners(self, writes: Sequence[ReplicatedBatch], wait_ms: int, durability: Durability) -> None:
        """Send each batch of a write to every owner of its shard for the first time, grouping the batches by owner."""
        by_owner: dict[int, list[tuple[ReplicatedBatch, ShardBatch]]] = {}
        for write in writes:
            pair = (
                write,
                ShardBatch(write.key.shard_id, write.encoded, write.is_new, write.is_retained, wait_ms, durability),
            )
            for owner in write.sent_to:
                by_owner.setdefault(owner, []).append(pair)
        for owner, pairs in by_owner.items():
            self._send(owner, pairs, partial(self._count_first_results, owner, pairs))

    async def _wait(self, ready: asyncio.Future[None], writes: Sequence[ReplicatedBatch], timeout_s: float) -> None:
        """Wait until the outcome of every batch is known, or until the timeout expires."""
        loop, slow_s = asyncio.get_running_loop(), min(_SLOW_OWNER_TIMEOUT_S, timeout_s / 2)
        if self._node.peers.delays_s:
            slow_s = min(slow_s + max(self._patience_s(owner) for one in writes for owner in one.sent_to), timeout_s)

        def on_timeout() -> None:
            if not ready.done():
                ready.set_result(None)

        def on_slow() -> None:
            timers.append(loop.call_later(timeout_s - slow_s, on_timeout))
            for write in writes:
                self._stop_waiting_for_slow(write)

        timers = [loop.call_later(slow_s, on_slow)]
        self._node.query_turns.begin_write()
        try:
            await ready
        finally:
            self._node.query_turns.end_write()
            for timer in timers:
                timer.cancel()
            for write in writes:
                write.client_waits = False

    def _patience_s(self, owner: int) -> float:
        """Return how much longer an owner may take because the link to it is slow.

        Without this, a coordinator with a slow network would declare all healthy owners to be behind.
        """
        peer = lookups.data_node(self._node.metadata.state, owner) if self._node.peers.delays_s else None
        return (
            0.0
            if peer is None or owner in self._detector.slowness.aside
            else self._node.peers.patience_s(peer.tcp_addr)
        )

    def _count_first_results(
        self, owner: int, pairs: Sequence[tuple[ReplicatedBatch, ShardBatch]], results: Results
    ) -> None:
        for (write, _), result in zip(pairs, results, strict=True):
            if result is None and not write.revision:
                write.version_checked.add(owner)
                write.confirm(owner)
                self._owner_responded(owner, write)
            else:
                self._run_in_background(self._store_and_count(owner, write, [result]))

    def may_miss_writes(self, owner: int) -> bool:
        """Return True if an owner may be missing an in-flight or acknowledged batch that has no hint yet."""
        # Part of the patience is left for this report to reach the owner before the write stops waiting.
        due_s = time.monotonic() - min(self._patience_s(owner) * 2 / 3, self._node.config.cluster.write_timeout_s / 2)
        late_s, stuck_s = due_s - SLOW_STORE_S, due_s - _SLOW_OWNER_TIMEOUT_S
        return owner in self._slow_owners or any(
            owner in write.missed_by
            or owner in write.skipped
            or (write.started_s < late_s and owner in (write.waiting_for or ()))
            # After a link heals, an acknowledged quorum write can wait seconds for its TCP retransmission.
            or (
                write.started_s < stuck_s
                and not write.client_waits
                and owner in write.sent_to
                and owner not in write.confirmed_by
            )
            for write in self._in_flight
        )

    def _stop_waiting_for_slow(self, write: ReplicatedBatch) -> None:
        """Mark the owners that have not responded as slow, and stop waiting for them.

        Later writes also do not wait for these owners until they respond to this write. The write is acknowledged as
        soon as enough other owners have the batch.
        """
        if write.waiting_for:
            write.slow, write.waiting_for = write.waiting_for, set()
            for owner in write.slow:
                self._slow_owners[owner] = self._slow_owners.get(owner, 0) + 1
            write.decide()

    def _owner_responded(self, owner: int, write: ReplicatedBatch) -> None:
        """Record that an owner has acknowledged or failed, and finish the write if it was the last one pending."""
        if write.waiting_for:
            write.waiting_for.discard(owner)
        if owner in write.skipped:
            write.skipped -= {owner}
        if owner in write.slow:
            write.slow.discard(owner)
            self._slow_owners[owner] -= 1
            if not self._slow_owners[owner]:
                del self._slow_owners[owner]
        write.decide()
        write.unanswered -= 1
        if write.unanswered:
            return
        if write.receivers or (write.takes_hints and (write.missed_by or write.refused_by)):
            self._run_in_background(self._write_hints(write))
        else:
            self._end(write)

    def _end(self, write: ReplicatedBatch) -> None:
        write.count.hints_written = True
        self._in_flight.discard(write)
        write.decide()

    async def finish(self) -> None:
        """Wait for replica writes that are still in progress after the client has received its response."""
        deadline_s = time.monotonic() + self._node.config.cluster.write_timeout_s
        # Poll, because an event would add overhead to every write only to speed up shutdown.
        while (self._in_flight or self._background) and time.monotonic() < deadline_s:  # noqa: ASYNC110 - see above
            await asyncio.sleep(0.005)

    def _run_in_background(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def _store_and_count(self, owner: int, write: ReplicatedBatch, first: Results) -> None:
        """Store a batch of points on an owner, or on the new owner if the shard has moved. Never raises.

        The response is counted toward the write's consistency level. ``first`` holds the result of the first attempt,
        or is empty if no attempt has been made.
        """
        count = write.count
        try:
            write.confirm(await self._store_at_owner(owner, write, first))
        except RequestError as error:
            # The owner would reject the batch on every retry, so a hint would be useless.
            write.refused_by.append(owner)
            count.refuse(ShardUnavailable(_REPLACED) if isinstance(error, ShardClosed) else error)
        except NotOwner as error:
            # The node may have stored the batch before it lost ownership, and the new owner may copy the batch from it.
            write.missed_by.append(owner)
            count.note_unknown(OutcomeUnknown(error.message))
        except PeerUnreachable as error:
            write.missed_by.append(owner)
            if error.sent:
                count.note_unknown(OutcomeUnknown(error.message))
            else:
                count.refuse(ShardUnavailable(error.message))
        except OutcomeUnknown as error:
            write.missed_by.append(owner)
            count.note_unknown(error)
        except DSDBError as error:
            write.missed_by.append(owner)
            count.refuse(error)
        except Exception as error:
            write.missed_by.append(owner)
            log.exception("internal error while storing at an owner", owner=owner, shard=write.key.shard_id)
            count.note_unknown(
                OutcomeUnknown(
                    f"the write to owner {owner} failed: {type(error).__name__}; see the daemon log for details"
                )
            )
        self._owner_responded(owner, write)

    async def _store_at_owner(self, owner: int, write: ReplicatedBatch, first: Results) -> int:
        """Store a batch on an owner, or on its successor if the shard has moved, and return that node's ID.

        Raises the error that the node returns. An owner reports a move only after the move is in the metadata, so
        refreshed metadata identifies the new owner. If any owner rejects the version, all owners receive the batch
        again with a higher version.
        """
        moves = 0
        while True:
            revision = 0 if first else write.revision
            check_version = write.is_new and owner not in write.version_checked
            try:
                if not first:
                    await self._store_at(owner, write, check_version=check_version)
                elif (result := first.pop()) is not None:
                    raise result
            except VersionBehind as error:
                if not check_version:
                    raise
                write.version_checked.add(owner)
                await self._raise_version(write, error.seen)
            except NotOwner:
                moves += 1
                successor = await self._new_owner(write, owner) if moves < _MAX_OWNERS_TRIED else None
                if successor is None:
                    raise
                owner, write.takes_hints = successor, True
            else:
                write.version_checked.add(owner)
                if revision == write.revision:
                    return owner
                write.count.older_version_stored = True

    async def _raise_version(self, write: ReplicatedBatch, seen: int) -> None:
        """Give a batch a write version above ``seen``, and resend it to the owners that have acknowledged it.

        ``seen`` is the newest version known to an owner that rejected the batch as too old. Once the client has its
        response, the version no longer changes, because later writes must remain newer. Raises Unavailable if this node
        cannot currently assign versions.
        """
        write.version_lock = write.version_lock or asyncio.Lock()
        async with write.version_lock:
            if not write.may_replace_version() or write.batch.version > seen:
                return
            self._clock.observe(seen)
            batch = replace(write.batch, version=await self._clock.next_reserved())
            encoded = await asyncio.to_thread(encode_batch, batch)
            if write.may_replace_version():
                ahead_s = (batch.version - write.batch.version) / 1e9
                log.info("write re-versioned: a replica has newer timestamps", ahead_s=ahead_s)
                for owner in write.replace_version(batch, encoded):
                    write.unanswered += 1
                    self._run_in_background(self._store_and_count(owner, write, []))

    async def _new_owner(self, write: ReplicatedBatch, former: int) -> int | None:
        """Return the node that should receive a batch after its shard has moved, or None.

        This is an owner, according to the newest metadata, that has not been sent the batch yet.
        """
        if former != self._node.data_id:
            await self._node.metadata.barrier(_REFRESH_TIMEOUT_S)
        place = self._node.shards.get(write.key.shard_id)
        if place is None:
            return None
        found = next((owner for owner in place.shard.owners if owner not in write.sent_to), None)
        if found is not None:
            write.sent_to.add(found)
        return found

    async def _store_at_receiver(self, node_id: int, write: ReplicatedBatch) -> None:
        """Send a batch to the target of a shard transfer, once an owner may have stored it. Never raises.

        The target recovers any batches that it misses when it compares its replica with an owner's.
        """
        await asyncio.wait({write.decided})
        if not write.count.confirmed and not write.count.unknown and not write.count.older_version_stored:
            return
        try:
            await self._store_at(node_id, write, check_version=False)
        except NotOwner:
            return
        except DSDBError:
            write.missed_by_receivers.append(node_id)

    async def _store_at(self, owner: int, write: ReplicatedBatch, *, check_version: bool) -> None:
        """Store a batch on one node, which may be local or remote.

        If ``check_version`` is true, a remote node raises VersionBehind for a version far below the newest that it has
        seen.
        """
        response: asyncio.Future[Results] = asyncio.get_running_loop().create_future()
        pair = write, ShardBatch(write.key.shard_id, write.encoded, check_version, write.is_retained)
        self._send(owner, [pair], lambda results: None if response.done() else response.set_result(results))
        (error,) = await response
        if error is not None:
            raise error

    def _send(
        self, owner: int, pairs: Sequence[tuple[ReplicatedBatch, ShardBatch]], done: Callable[[Results], None]
    ) -> None:
        """Pass batches to the local store or to another node, and call ``done`` after this method has returned."""
        rows = sum([write.rows for write, _ in pairs if owner not in write.version_checked])
        try:
            if owner == self._node.data_id:
                own = [
                    LocalBatch(one.key, one.batch, one.encoded, one.is_retained, sent.wait_ms, sent.durability)
                    for one, sent in pairs
                ]
                self._local.store(own, done)
                self.stats.point_req_local += rows
            else:
                can_wait = owner in self._detector.slowness.aside and all(owner in write.skipped for write, _ in pairs)
                self._remote.store(owner, [batch for _, batch in pairs], done, can_wait=can_wait)
                self.stats.point_req_remote += rows
        except DSDBError as error:
            results: Results = [error] * len(pairs)
            asyncio.get_running_loop().call_soon(done, results)

    async def _write_hints(self, write: ReplicatedBatch) -> None:
        """Write hints for the owners that may be missing the batch, and then for the targets of shard transfers.

        A crash before this method finishes leaves the replicas inconsistent. Owners come first because transfer targets
        wait for the write's outcome, which may depend on the owners' hints.
        """
        try:
            await self._hints.write_for_owners(write)
        finally:
            self._end(write)
        if write.receivers:
            await asyncio.wait(write.receivers)
            for node_id in write.missed_by_receivers:
                await self._hints.write(node_id, write)


def _error_of(parts: Sequence[ShardWrite], writes: Sequence[ReplicatedBatch], timeout_s: float) -> DSDBError:
    """Return the error for a write in which at least one shard was not acknowledged."""
    failures: list[DSDBError] = []
    for write in writes:
        shard_id, count = write.key.shard_id, write.count
        if count.verdict() is Verdict.PENDING:
            failures.append(OutcomeUnknown(timeout_message(shard_id, timeout_s, count.confirmed, count.required)))
        elif count.verdict() is not Verdict.STORED:
            failures.append(count.failure(shard_id))
    orphans = [part.key.shard_id for part in parts if not part.shard.owners]
    failures += [ShardUnavailable(f"shard {shard_id} has no owner; add a data node") for shard_id in orphans]
    return combined_error(failures, len(parts))
