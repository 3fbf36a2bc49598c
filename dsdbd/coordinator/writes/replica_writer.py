"""Stores one batch at every owner of its shard: sends it, counts the answers, answers the client, writes hints."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import msgspec
import structlog
from msgspec.structs import replace

from dsdbd import limits
from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.coordinator.writes.consistency import (
    AckCount,
    Consistency,
    Verdict,
    only_owner_failure,
    remote_hint_counts,
    required_acks,
    timeout_message,
    waits_for_all_owners,
)
from dsdbd.coordinator.writes.hint_writer import HintWriter
from dsdbd.coordinator.writes.local_writer import SLOW_STORE_S, LocalWriter
from dsdbd.coordinator.writes.replicated_batch import ReplicatedBatch
from dsdbd.errors import DSDBError, NotOwner, OutcomeUnknown, RequestError, ShardUnavailable, Unavailable, VersionBehind
from dsdbd.meta.state import lookups
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.model.samples import count_rows
from dsdbd.system.memory_budget import Share

if TYPE_CHECKING:
    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.failure_detector import FailureDetector
    from dsdbd.meta.state import Shard
    from dsdbd.model.columns import Batch
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.storage import ShardKey

log = structlog.get_logger("write")
_MAX_OWNERS_TRIED = 3
"""Owners that a batch is offered to one after another, while the shard moves on from each."""
_REFRESH_TIMEOUT_S = 2.0
_SLOW_OWNER_TIMEOUT_S = 2 * SLOW_STORE_S
"""How long a write that has enough confirmations waits for the other owners that are up. Longer than it takes to find
that a node is down, and shorter than the time-outs of clients."""


class WriteStats(msgspec.Struct):
    """Counters of this node as a coordinator."""

    req: int = 0
    point_req: int = 0
    point_req_local: int = 0
    point_req_remote: int = 0
    write_ok: int = 0
    write_error: int = 0
    write_timeout: int = 0
    write_partial: int = 0

    def figures(self) -> dict[str, int]:
        """The counters with the names of InfluxDB 1.x."""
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


class ReplicaWriter:
    """Stores batches at the owners of shards; one per node, used on the event loop."""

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
        self._handoff = handoff
        self._local = local
        self._hints = HintWriter(node, detector, handoff)
        self.stats = WriteStats()
        self._background: set[asyncio.Task[None]] = set()
        self._in_flight_bytes = ByteBudget(limits.MAX_REPLICATION_BYTES_HELD, "points on their way to other owners")
        self._in_flight_bytes.fit_into(node.memory, Share.REQUESTS)
        self._in_flight: set[ReplicatedBatch] = set()
        """Batches that some owner misses and has no hint for yet."""
        self._slow_owners: dict[int, int] = {}
        """Owners that a write stopped waiting for, each with the number of batches it still has to answer."""

    async def store(
        self,
        key: ShardKey,
        shard: Shard,
        batch: Batch,
        encoded: bytes,
        consistency: Consistency | None,
        *,
        is_new: bool,
    ) -> None:
        """Store one batch at every owner; returns as soon as enough of them have confirmed.

        Where ``waits_for_all_owners`` says so the others have answered, too, except slow ones: a query through any node
        that is up finds the points.

        ``is_new``: its version was given for it just now; it gets another one where an owner has seen far newer ones.
        An owner that fails while another one has the batch gets it later, from its hint queue. Nodes that are receiving
        a copy of the shard get the batch once the outcome is decided, and are not counted. Raises Unavailable or
        RequestError (nothing stored), OutcomeUnknown.
        """
        if self._node.data_id is not None and shard.owners == (self._node.data_id,) and not shard.incoming:
            try:
                await self._store_at_only_owner(key, batch, encoded)
            except NotOwner:
                # The shard moved on while the batch was on its way to the log.
                place = self._node.shards.get(key.shard_id)
                if place is None:
                    raise
                shard = place.shard
            else:
                return
        if not shard.owners:
            raise ShardUnavailable(f"shard {key.shard_id} has no owner; add a data node")
        hints_count = consistency is Consistency.ANY and self._hints.is_durable()
        count = AckCount(len(shard.owners), required_acks(consistency, len(shard.owners)), hints_count=hints_count)
        count.remote_hint_counts = remote_hint_counts(consistency, len(shard.owners))
        writers = lookups.write_targets(shard)
        decided = asyncio.get_running_loop().create_future()
        write = ReplicatedBatch(key, batch, encoded, count, decided, set(shard.owners), is_new)
        if waits_for_all_owners(consistency):
            write.waiting_for = set(shard.owners) - self._slow_owners.keys()
        write.tasks += [asyncio.create_task(self._store_and_count(owner, write)) for owner in shard.owners]
        receivers = [asyncio.create_task(self._store_at_receiver(node, write)) for node in writers[len(shard.owners) :]]
        self._in_flight.add(write)
        self._run_in_background(asyncio.create_task(self._finish_write(write, receivers)))
        await self._wait_for_outcome(write)

    async def _wait_for_outcome(self, write: ReplicatedBatch) -> None:
        """Return when the write is confirmed; raises what the client is told otherwise."""
        count = write.count
        timeout_s = self._node.config.cluster.write_timeout_s
        slow_timer = asyncio.get_running_loop().call_later(
            min(_SLOW_OWNER_TIMEOUT_S, timeout_s / 2), self._stop_waiting_for_slow, write
        )
        try:
            await asyncio.wait_for(asyncio.shield(write.decided), timeout_s)
        except TimeoutError:
            # The last answer may have come while this task waited for its turn.
            if count.verdict() is Verdict.PENDING:
                raise OutcomeUnknown(
                    timeout_message(write.key.shard_id, timeout_s, count.confirmed, count.required)
                ) from None
        finally:
            slow_timer.cancel()
            write.client_waits = False
        if count.verdict() is not Verdict.STORED:
            raise count.failure(write.key.shard_id)

    def may_miss_writes(self, owner: int) -> bool:
        """Whether an owner may miss a batch that is stored, for the client or soon, and that has no hint yet."""
        late_s = time.monotonic() - SLOW_STORE_S
        return owner in self._slow_owners or any(
            owner in write.missed_by or (write.started_s < late_s and owner in (write.waiting_for or ()))
            for write in self._in_flight
        )

    def _stop_waiting_for_slow(self, write: ReplicatedBatch) -> None:
        """Stop waiting for the owners that have not answered, also in later writes until they have answered this one.

        The client is told as soon as enough others have the batch.
        """
        if write.waiting_for:
            write.slow, write.waiting_for = write.waiting_for, set()
            for owner in write.slow:
                self._slow_owners[owner] = self._slow_owners.get(owner, 0) + 1
            write.decide()

    def _owner_answered(self, owner: int, write: ReplicatedBatch) -> None:
        """An owner has confirmed or failed: no write waits for it any more."""
        if write.waiting_for:
            write.waiting_for.discard(owner)
        if owner in write.slow:
            write.slow.discard(owner)
            self._slow_owners[owner] -= 1
            if not self._slow_owners[owner]:
                del self._slow_owners[owner]
        write.decide()

    async def finish(self) -> None:
        """Wait for the owners that are still storing although the client has its answer."""
        if self._background:
            await asyncio.wait(self._background, timeout=self._node.config.cluster.write_timeout_s)

    def _run_in_background(self, task: asyncio.Task[None]) -> None:
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def _store_at_only_owner(self, key: ShardKey, batch: Batch, encoded: bytes) -> None:
        """Store at the only owner, this node: no answers have to be counted."""
        timeout_s = self._node.config.cluster.write_timeout_s
        try:
            self._local.require_open_storage()
            self.stats.point_req_local += self._client_rows(key, batch)
            await asyncio.wait_for(self._local.store(key, batch, encoded), timeout_s)
        except TimeoutError:
            raise OutcomeUnknown(timeout_message(key.shard_id, timeout_s)) from None
        except NotOwner:
            raise
        except DSDBError as error:
            raise only_owner_failure(error, key.shard_id) from None

    async def _store_and_count(self, owner: int, write: ReplicatedBatch) -> None:
        """Store at one owner, or at its successor, and count the answer; raises nothing."""
        count = write.count
        try:
            write.confirm(await self._store_at_owner(owner, write))
        except RequestError as error:
            # It would refuse the batch again and again, so that a hint would be of no use.
            write.refused_by.append(owner)
            count.refuse(error)
        except NotOwner as error:
            # It may have stored the batch before it learned that it is no owner, and an owner may copy it from there.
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
            count.note_unknown(OutcomeUnknown(f"owner {owner} failed: {type(error).__name__}; its log has the details"))
        self._owner_answered(owner, write)

    async def _store_at_owner(self, owner: int, write: ReplicatedBatch) -> int:
        """Store at an owner, or at its successor where the shard has moved; returns the id of that node.

        Raises what that node answers. An owner that hands on a shard knows of the move no later than the metadata do,
        so that newer metadata name the new owner. An owner that refuses the version, or takes it while others refuse
        it, gets the batch again with a higher one.
        """
        moves = 0
        while True:
            revision, check_version = write.revision, write.is_new and owner not in write.version_checked
            try:
                await self._store_at(owner, write, check_version=check_version)
            except VersionBehind as error:
                if not check_version:
                    raise
                write.version_checked.add(owner)
                await self._raise_version(write, error.seen)
            except NotOwner:
                moves += 1
                successor = await self._new_owner(write) if moves < _MAX_OWNERS_TRIED else None
                if successor is None:
                    raise
                owner = successor
            else:
                write.version_checked.add(owner)
                if revision == write.revision:
                    return owner
                write.count.older_version_stored = True

    async def _raise_version(self, write: ReplicatedBatch, seen: int) -> None:
        """Give the batch a version above the newest that an owner has seen, and store it so at all owners.

        Once the client has its answer the batch keeps its version: later writes must stay newer. Then enough owners
        have taken it, or none could confirm it. Raises Unavailable where this node may give no version.
        """
        async with write.version_lock:
            if not write.may_replace_version() or write.batch.version > seen:
                return
            self._clock.observe(seen)
            batch = replace(write.batch, version=await self._clock.next_reserved())
            encoded = await asyncio.to_thread(encode_batch, batch)
            if write.may_replace_version():
                ahead_s = (batch.version - write.batch.version) / 1e9
                log.info("write re-versioned: a replica has newer timestamps", ahead_s=ahead_s)
                resend_to = write.replace_version(batch, encoded)
                write.tasks += [asyncio.create_task(self._store_and_count(owner, write)) for owner in resend_to]

    async def _new_owner(self, write: ReplicatedBatch) -> int | None:
        """An owner in the newest metadata that the batch was not sent to yet; None where there is no other."""
        await self._node.metadata.barrier(_REFRESH_TIMEOUT_S)
        place = self._node.shards.get(write.key.shard_id)
        if place is None:
            return None
        found = next((owner for owner in place.shard.owners if owner not in write.sent_to), None)
        if found is not None:
            write.sent_to.add(found)
        return found

    async def _store_at_receiver(self, node_id: int, write: ReplicatedBatch) -> None:
        """Store at a node that is receiving a copy of the shard, once an owner may have the batch; raises nothing.

        Batches that it misses are found when it compares its copy with that of an owner.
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
        """Store at one node, this one or another.

        ``check_version``: another node is to refuse a version that is far below the newest it has seen (VersionBehind).
        """
        node = self._node
        rows = self._client_rows(write.key, write.batch) if owner not in write.version_checked else 0
        if owner == node.data_id:
            self._local.require_open_storage()
            self.stats.point_req_local += rows
            await self._local.store(write.key, write.batch, write.encoded)
            return
        peer = lookups.data_node(node.metadata.state, owner)
        if peer is None:
            raise Unavailable(f"data node {owner} is not registered")
        self.stats.point_req_remote += rows
        path = f"/internal/shards/{write.key.shard_id}?index={node.metadata.state.index}"
        with self._in_flight_bytes.held() as hold:
            hold.grow(len(write.encoded))
            await node.peers.call(
                peer.tcp_addr,
                "POST",
                path + "&new=1" if check_version else path,
                write.encoded,
                timeout_s=node.config.cluster.shard_writer_timeout_s,
                digest=write.digest,
            )
        self._handoff.wake(owner)

    def _client_rows(self, key: ShardKey, batch: Batch) -> int:
        """How many rows of a batch count as points of clients: none that nodes store about themselves."""
        return 0 if key.database == self._node.config.monitor.store_database else count_rows(batch.points)

    async def _finish_write(self, write: ReplicatedBatch, receivers: list[asyncio.Task[None]]) -> None:
        """When every owner has answered or failed, write hints for those that may miss the batch; then for receivers.

        A crash before the end of this leaves replicas that differ. The receivers wait for the decision, which may wait
        for the hints of the owners.
        """
        try:
            waited_for = 0
            while waited_for < len(write.tasks):
                waited_for = len(write.tasks)
                await asyncio.wait(write.tasks)
            await self._hints.write_for_owners(write)
        finally:
            write.count.hints_written = True
            self._in_flight.discard(write)
            write.decide()
        if receivers:
            await asyncio.wait(receivers)
            for node_id in write.missed_by_receivers:
                await self._hints.write(node_id, write)
