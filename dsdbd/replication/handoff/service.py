"""Hinted handoff: a coordinator queues on disk the writes and deletes that an owner missed, and replays them later.

Hints are never lost silently. If a hint cannot be stored or delivered, its shard and owner are recorded in
``lost.json``, reported in ``/health`` and the statistics, and repaired by ``repair.lost_hints``.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import shutil
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, ParamSpec, TypeVar

import msgspec
import structlog

from dsdbd import limits
from dsdbd.cluster.clocks.agreed_time import TOLERANCE_NS
from dsdbd.cluster.health import NOTICE, WARN, Check
from dsdbd.cluster.load.backoff import Backoff
from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.decoding import decode_json
from dsdbd.errors import CorruptData, DSDBError, MembershipRejected, OutcomeUnknown, RequestError, Unavailable
from dsdbd.meta.state import lookups
from dsdbd.replication.handoff.coalesce import MergedHints, merge_hints
from dsdbd.replication.handoff.messages import encode_delete_hint
from dsdbd.replication.handoff.queue import HandoffQueue
from dsdbd.storage import Record, RecordKind, ShardKey
from dsdbd.system.disk import durable_files
from dsdbd.system.memory.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.meta_state import Shard
    from dsdbd.storage.wal.log import Position

log = structlog.get_logger("handoff")
_Args = ParamSpec("_Args")
_Result = TypeVar("_Result")
_LOST_FILE = "lost.json"
_SEND_BYTES = 4 << 20
"""The maximum number of bytes to read from a hint queue at a time."""
_BARRIER_TIMEOUT_S = 5.0
_MAX_FAILURES_BEFORE_QUARANTINE = 10
"""The number of consecutive failures after which a rejected hint or an unreadable queue file is quarantined."""
_TIME_CHECKS, _TIME_CHECK_INTERVAL_S = 100, 0.1
"""How many times, and at what interval, hinted handoff checks at startup that the node clocks agree.

If the clocks still disagree after the last check, hint delivery starts anyway.
"""
_POLL_S = 0.5
"""How often hint delivery, while backing off after a failure, checks whether the target node is reachable again."""
_MAX_CONCURRENT = 256
"""The maximum number of hints in flight to an owner. Sending them one by one would cost a WAL sync per hint."""
_COUNTED = ("kept", "delivered", "refused", "dropped", "expired", "lostShards", "bytes", "oldestSeconds", "asideBytes")


class _Target(msgspec.Struct):
    """The hinted handoff state for one target node: its queue, writers awaiting a sync, and delivery progress."""

    owner: int
    queue: HandoffQueue
    waiting: list[tuple[Record, asyncio.Future[None]]] = msgspec.field(default_factory=list)
    flushing: bool = False
    woken: asyncio.Event = msgspec.field(default_factory=asyncio.Event)
    """Set when the target node has just responded to another request, so that hint delivery retries immediately."""
    concurrent: int = 1
    """The number of hints to send concurrently. Starts at one and doubles each time all hints are accepted."""
    read_failures: int = 0
    """The number of consecutive I/O errors while reading the oldest queue file."""
    refusals: int = 0
    """The number of consecutive times that a hint was rejected with an error that may be the owner's fault."""


class HintedHandoff:
    """Stores and delivers this node's hints for all owners that missed writes. Must be used on the event loop."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        self._config = node.config.hinted_handoff
        self._backoff = Backoff(self._config.retry_interval_s, self._config.retry_max_interval_s)
        self._targets: dict[int, _Target] = {}
        self._lost_hints: dict[int, dict[ShardKey, int]] = {}
        self._lost_count = 0
        self._changed = asyncio.Event()
        self._threads = ThreadPoolExecutor(1, thread_name_prefix="dsdb-handoff")
        self._held = ByteBudget(limits.MAX_HANDOFF_BYTES_HELD, "writes waiting to be appended to hint queues")
        self._held.fit_into(node.memory, Share.REQUESTS)
        self.counters = dict.fromkeys(_COUNTED, 0)
        self.is_open = False
        """True if this node stores hints. False before ``open`` is called, and if hinted handoff is disabled."""
        detector.on_serving.append(self.wake)
        node.health.register(self._checks)

    async def open(self) -> None:
        """Open the hint queues that exist on disk. Raises OSError."""
        await self._run_in_thread(self._load)
        self._update_gauges()
        self._node.statistics.register("handoff", self.counters)
        self.is_open = True

    def _load(self) -> None:
        directory = self._config.dir
        durable_files.make_dirs(directory)
        for path in sorted(directory.iterdir()):
            if path.is_dir() and path.name.isdecimal():
                self._target(int(path.name))
        try:
            stored = decode_json((directory / _LOST_FILE).read_bytes(), dict[int, list[ShardKey]])
        except FileNotFoundError:
            return
        except (OSError, msgspec.MsgspecError) as error:
            log.warning("list of lost hints is unreadable", reason=str(error))
            return
        self._lost_hints = {owner: dict.fromkeys(keys, 0) for owner, keys in stored.items()}

    async def add_hint(self, owner: int, key: ShardKey, encoded: bytes, *, kind: RecordKind = RecordKind.WRITE) -> None:
        """Durably store a write or a delete as a hint for an owner.

        Concurrent hints share one sync. If the hint cannot be stored, the shard is marked for repair and Unavailable is
        raised.
        """
        record = Record(kind, key, encoded)
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        try:
            with self._held.held() as hold:
                hold.grow(len(encoded))
                target = self._targets.get(owner)
                if target is None:
                    target = await self._run_in_thread(self._target, owner)
                target.waiting.append((record, done))
                if not target.flushing:
                    target.flushing = True
                    await self._flush(target)
                await done
        except (Unavailable, OSError) as error:
            self.note_lost_hints(owner, [key])
            if isinstance(error, OSError):
                raise Unavailable(f"cannot store a hint for data node {owner}: {error.strerror}") from error
            raise
        self.counters["kept"] += 1
        self._changed.set()

    async def _flush(self, target: _Target) -> None:
        """Append waiting hints to the queue in batches, until no more are waiting."""
        try:
            while target.waiting:
                group, target.waiting = target.waiting, []
                try:
                    await self._run_in_thread(target.queue.append, [record for record, _ in group])
                except (DSDBError, OSError) as error:
                    for _, done in group:
                        if not done.done():
                            done.set_exception(error)
                            done.exception()
                else:
                    for _, done in group:
                        if not done.done():
                            done.set_result(None)
        finally:
            target.flushing = False
            self._update_gauges()

    def note_lost_hints(self, owner: int, keys: Collection[ShardKey]) -> None:
        """Mark shards for repair because an owner is missing writes for which no hints exist."""
        known = self._lost_hints.setdefault(owner, {})
        fresh = [key for key in keys if key not in known]
        self._lost_count += 1
        known.update(dict.fromkeys(keys, self._lost_count))
        if fresh:
            shards = [key.shard_id for key in fresh]
            log.warning("replica is missing points and no hint exists", owner=owner, shards=shards)
            self._threads.submit(self._save_lost)
        self._update_gauges()

    def lost_hints(self) -> dict[int, dict[ShardKey, int]]:
        """Return, for each node, the shards that need repair because hints for that node were lost.

        Each shard has a sequence number that increases on every loss, so that a loss during a repair can be detected.
        """
        return {owner: dict(keys) for owner, keys in self._lost_hints.items() if keys}

    def mark_repaired(self, owner: int, keys: Mapping[ShardKey, int]) -> None:
        """Record that an owner's shards were repaired after hints for them were lost.

        ``keys`` is the owner's entry from a call to ``lost_hints`` before the repair. A shard for which more hints were
        lost during the repair still needs another repair.
        """
        known = self._lost_hints.get(owner, {})
        done = [key for key, number in keys.items() if known.get(key) == number]
        for key in done:
            del known[key]
        if done:
            # If the node crashes before this is saved, the repair is simply repeated.
            self._threads.submit(self._save_lost)
        self._update_gauges()

    def _save_lost(self) -> None:
        stored = {str(owner): sorted(keys, key=_shard_id) for owner, keys in list(self._lost_hints.items()) if keys}
        try:
            durable_files.write_atomic(self._config.dir / _LOST_FILE, msgspec.json.encode(stored))
        except OSError as error:
            # The list of lost hints will not survive a crash, but anti-entropy repair still finds the differences.
            log.warning("cannot write the list of lost hints", reason=error.strerror)

    def queued_bytes(self, owner: int) -> int:
        """Return the size of the queue files that contain undelivered hints for an owner."""
        target = self._targets.get(owner)
        return 0 if target is None else target.queue.size_bytes

    def queued(self) -> dict[int, int]:
        """Return the hint queue size in bytes for each data node that has undelivered hints on this node."""
        return {owner: one.queue.size_bytes for owner, one in self._targets.items() if not one.queue.empty}

    def owed_nodes(self) -> list[int]:
        """Return the data nodes for which hints are queued or were lost."""
        return [owner for owner in {*self._targets, *self._lost_hints} if self.may_miss_points(owner)]

    def wake(self, owner: int) -> None:
        """Retry delivery immediately, because the owner has just responded to a request."""
        target = self._targets.get(owner)
        if target is not None:
            target.woken.set()

    def may_miss_points(self, owner: int, shard_id: int | None = None) -> bool:
        """Return True if an owner may be missing points, because hints for it are queued or were lost.

        Lost hints count only if they were for ``shard_id`` (None for any shard). Thread-safe.
        """
        target = self._targets.get(owner)
        if target is not None and not target.queue.empty:
            return True
        # Copy the keys atomically, because the event loop may add entries concurrently.
        lost = tuple(self._lost_hints.get(owner, ()))
        return bool(lost) and any(shard_id in (None, key.shard_id) for key in lost)

    def _checks(self) -> list[Check]:
        """Report queued hints and shards that need repair. Both are expected for a node that is paused."""
        found = []
        for owner, target in sorted(self._targets.items()):
            if not target.queue.empty:
                size = target.queue.size_bytes
                found.append(
                    (
                        owner,
                        (
                            f"{size} bytes of hints are queued for data node {owner} and will be delivered when it is "
                            "available"
                        ),
                    )
                )
        for owner, keys in sorted(self._lost_hints.items()):
            if keys:
                shards = ", ".join(str(key.shard_id) for key in sorted(keys, key=_shard_id)[:10])
                found.append(
                    (
                        owner,
                        (
                            f"data node {owner} is missing writes for shards {shards} and has no hints for them; "
                            "anti-entropy will repair the shards"
                        ),
                    )
                )
        paused = self._node.paused_nodes()
        return [Check("handoff", NOTICE if owner in paused else WARN, message) for owner, message in found]

    # --- delivery

    async def run(self) -> None:
        """Deliver hints and discard expired hints, until cancelled."""
        async with asyncio.TaskGroup() as group:
            # An expired hint must not be delivered, because a tombstone that masks its points may already be purged.
            for _ in range(_TIME_CHECKS):
                if self._detector.clocks.agreed_time() is not None:
                    break
                await asyncio.sleep(_TIME_CHECK_INTERVAL_S)
            await self._expire_if_clock_agrees()
            group.create_task(self._expire_regularly())
            senders: dict[int, asyncio.Task[None]] = {}
            while True:
                for owner, target in list(self._targets.items()):
                    busy = senders.get(owner)
                    if not target.queue.empty and (busy is None or busy.done()):
                        senders[owner] = group.create_task(self._deliver(target))
                self._changed.clear()
                await self._changed.wait()

    async def _deliver(self, target: _Target) -> None:
        """Deliver a queue's hints, retrying with backoff, until the queue is empty."""
        failures = 0
        while not target.queue.empty:
            try:
                # Refresh the metadata first, so that stale metadata after a restart cannot make a hint look obsolete.
                await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
                delivered = await self._deliver_batch(target)
                if lookups.data_node(self._node.metadata.state, target.owner) is None and target.queue.empty:
                    await self._run_in_thread(self._remove, target)
                    return
            except (DSDBError, OSError) as error:
                failures += 1
                pause_s = self._backoff.pause_s(failures)
                log.info("hints wait for their owner", owner=target.owner, reason=str(error), pause_s=pause_s)
                await self._wait_for_retry(target, pause_s)
                continue
            failures = 0
            rate = self._config.retry_rate_limit_bytes
            if rate:
                await asyncio.sleep(delivered / rate)
        self._update_gauges()
        log.info("hint queue drained", owner=target.owner)

    async def _deliver_batch(self, target: _Target) -> int:
        """Deliver the oldest hints and return their size in bytes. Raises the first delivery error."""
        records = await self._next(target)
        size = sum(len(record.payload) for _, record in records)
        try:
            while records:
                del records[: await self._send_group(target, records)]
        finally:
            await self._run_in_thread(target.queue.save)
            self._update_gauges()
        return size

    async def _send_group(self, target: _Target, records: Sequence[tuple[Position, Record]]) -> int:
        """Deliver the first hints in ``records`` concurrently, and return how many were completed.

        Raises the first error. Hints that follow a failed hint are resent with it, which is harmless if they were
        already stored.
        """
        group = records[: target.concurrent]
        hints = await self._run_in_thread(merge_hints, [record for _, record in group], target.concurrent)
        results = await asyncio.gather(*(self._deliver_hint(target, one) for one in hints), return_exceptions=True)
        found = {at: (one, result) for one, result in zip(hints, results, strict=True) for at in one.places}
        for at, (position, record) in enumerate(group[: len(found)]):
            hint, error = found[at]
            if error is not None:
                target.concurrent = 1
                if len(hint.places) > 1 and _is_record_error(error):
                    # Resend the hints individually to find out which one is rejected.
                    return at
                await self._quarantine_rejected(target, record, error)
            target.refusals = 0
            target.queue.delivered(position)
        target.concurrent = min(2 * target.concurrent, _MAX_CONCURRENT)
        return len(found)

    async def _deliver_hint(self, target: _Target, hint: MergedHints) -> None:
        place = self._node.shards.get(hint.record.key.shard_id)
        if place is None:
            # The shard was dropped permanently.
            self.counters["dropped"] += len(hint.places)
            return
        if target.owner in lookups.write_targets(place.shard):
            await self._send(hint.record, target.owner)
        elif place.shard.owners:
            await self._send_elsewhere(hint.record, place.shard)
        else:
            return
        self.counters["delivered"] += len(hint.places)

    async def _quarantine_rejected(self, target: _Target, record: Record, error: BaseException) -> None:
        """Quarantine a permanently rejected hint so that it does not block the queue; otherwise re-raise the error."""
        if not isinstance(error, DSDBError) or not _is_record_error(error):
            raise error
        target.refusals += 1
        if not isinstance(error, RequestError | CorruptData) and target.refusals < _MAX_FAILURES_BEFORE_QUARANTINE:
            raise error
        log.error(
            "hint quarantined: the owner refuses it",
            owner=target.owner,
            shard=record.key.shard_id,
            reason=error.message,
        )
        await self._run_in_thread(target.queue.quarantine, record)
        self.counters["refused"] += 1
        self.note_lost_hints(target.owner, [record.key])

    async def _next(self, target: _Target) -> list[tuple[Position, Record]]:
        """Return the oldest hints in a queue. Raises OSError, and quarantines a file after repeated I/O errors."""
        try:
            records = await self._run_in_thread(target.queue.next, _SEND_BYTES)
        except OSError as error:
            target.read_failures += error.errno == errno.EIO
            if target.read_failures >= _MAX_FAILURES_BEFORE_QUARANTINE:
                # The file's shards are unknown, so rely on anti-entropy, which compares all shards.
                await self._run_in_thread(target.queue.quarantine_oldest_file)
                target.read_failures = 0
                self._log_unreadable(target)
            raise
        target.read_failures = 0
        return records

    def _log_unreadable(self, target: _Target) -> None:
        reasons, target.queue.unreadable = target.queue.unreadable, []
        if reasons:
            log.error("unreadable hints dropped", owner=target.owner, reasons=reasons)

    async def _send_elsewhere(self, record: Record, shard: Shard) -> None:
        """Deliver a hint to any current owner of a shard that has moved, because the hint may be the only copy.

        If no owner accepts the hint, the last owner's error is raised.
        """
        for owner in shard.owners:
            try:
                await self._send(record, owner)
            except DSDBError:
                if owner == shard.owners[-1]:
                    raise
            else:
                return

    async def _send(self, record: Record, owner: int) -> None:
        node, key = self._node, record.key
        peer = lookups.registered_node(node.metadata.state, owner)
        path = f"/internal/shards/{key.shard_id}?index={node.metadata.state.index}&replay=1"
        body = bytes(record.payload)
        if record.kind is RecordKind.DELETE:
            path, body = "/internal/delete", encode_delete_hint(key, body, node.metadata.state.index)
        await node.peers.call(peer.tcp_addr, "POST", path, body, timeout_s=node.config.cluster.shard_writer_timeout_s)

    async def _wait_for_retry(self, target: _Target, pause_s: float) -> None:
        """Wait for the backoff delay, or until the owner is reachable again."""
        target.woken.clear()
        left_s = pause_s
        while left_s > 0:
            turn_s = min(left_s, _POLL_S)
            # Update the gauges while waiting, so that the reported age of the oldest hint stays current.
            self._update_gauges()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(turn_s):
                    await target.woken.wait()
            left_s -= turn_s
            if target.woken.is_set() or not self._detector.is_down(target.owner):
                return

    # --- queue access, on the dedicated I/O thread

    async def _run_in_thread(
        self, function: Callable[_Args, _Result], *args: _Args.args, **kwargs: _Args.kwargs
    ) -> _Result:
        return await asyncio.get_running_loop().run_in_executor(self._threads, partial(function, *args, **kwargs))

    def _directory(self, owner: int) -> Path:
        return self._config.dir / str(owner)

    def _target(self, owner: int) -> _Target:
        if owner not in self._targets:
            queue = HandoffQueue(
                self._directory(owner), max_size_bytes=self._config.max_size_bytes, disks=self._node.disks
            )
            self._targets[owner] = _Target(owner, queue)
        return self._targets[owner]

    def _remove(self, target: _Target) -> None:
        """Delete the hint queue of a removed node, whose shards now have other owners."""
        del self._targets[target.owner]
        self._lost_hints.pop(target.owner, None)
        target.queue.close()
        shutil.rmtree(self._directory(target.owner))
        self._save_lost()
        log.info("hint queue of a removed node deleted", owner=target.owner)

    async def _expire_regularly(self) -> None:
        while True:
            await asyncio.sleep(self._config.purge_interval_s)
            await self._expire_if_clock_agrees()

    async def _expire_if_clock_agrees(self) -> None:
        """Discard expired hints, but only if the local clock, which timestamps the files, agrees with the cluster."""
        agreed = self._detector.clocks.agreed_time()
        if agreed is not None and abs(agreed.now_ns - self._node.clock.host_ns()) <= TOLERANCE_NS:
            await self._expire()

    async def _expire(self) -> None:
        """Discard expired hints. A disk error in one queue does not affect the other queues."""
        for target in list(self._targets.values()):
            queue = target.queue
            try:
                self.counters["expired"] += await self._run_in_thread(queue.expire, self._config.max_age_s)
            except (DSDBError, OSError) as error:
                log.warning("cannot drop expired hints", owner=target.owner, reason=str(error))
            if queue.lost_shards:
                lost, queue.lost_shards = queue.lost_shards, set()
                self.note_lost_hints(target.owner, list(lost))
            self._log_unreadable(target)
        self._update_gauges()

    def _update_gauges(self) -> None:
        queues = [target.queue for target in list(self._targets.values())]
        self.counters["bytes"] = sum(queue.size_bytes for queue in queues)
        self.counters["asideBytes"] = sum(queue.quarantined_bytes for queue in queues)
        self.counters["oldestSeconds"] = int(max((queue.oldest_s() for queue in queues), default=0.0))
        self.counters["lostShards"] = sum(len(keys) for keys in list(self._lost_hints.values()))

    async def close(self) -> None:
        """Persist the delivery position of each queue, and close the queues."""
        for target in self._targets.values():
            try:
                await self._run_in_thread(target.queue.close)
            except OSError as error:
                log.warning("hint queue not closed cleanly", owner=target.owner, reason=error.strerror)
        self._threads.shutdown(wait=False)


def _is_record_error(error: BaseException) -> bool:
    """Return True if an error concerns the hint itself, rather than the network or the owner's current state."""
    return isinstance(error, DSDBError) and not isinstance(error, Unavailable | OutcomeUnknown | MembershipRejected)


def _shard_id(key: ShardKey) -> int:
    return key.shard_id
