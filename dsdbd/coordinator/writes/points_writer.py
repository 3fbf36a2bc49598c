"""Writes points for clients: register new fields, create shard groups, split by shard, store at the owners.

A point is acknowledged when the owners that its consistency level asks for have it on stable storage. The encoded batch
is the same for every owner; nothing is parsed twice.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import TYPE_CHECKING

import numpy as np
import structlog
from msgspec import structs

from dsdbd import limits
from dsdbd.cluster.membership.closed_nodes import closed_nodes
from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.shard_map import key_of, shard_key
from dsdbd.coordinator.clock_agreement import clock_problem
from dsdbd.coordinator.metadata_propagation import PropagatedShards
from dsdbd.coordinator.writes.checked_fields import CheckedFields
from dsdbd.coordinator.writes.consistency import Consistency, only_owner_failure
from dsdbd.coordinator.writes.field_types import DroppedPoints, filter_rows
from dsdbd.coordinator.writes.offload import run_or_offload
from dsdbd.coordinator.writes.recent_points import RecentPoints
from dsdbd.coordinator.writes.series_admission import SeriesAdmission
from dsdbd.coordinator.writes.shard_mapper import is_covered, split_by_shard, uncovered_times
from dsdbd.errors import DSDBError, NotFound, OutcomeUnknown, PartialWrite, RequestError, Unavailable, VersionBehind
from dsdbd.meta.commands import CreateShardGroups
from dsdbd.meta.state import lookups
from dsdbd.model.columns import Batch, Points
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.model.samples import Samples, count_rows
from dsdbd.storage import ShardKey

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.failure_detector import FailureDetector
    from dsdbd.coordinator.writes.field_types import FieldTypes
    from dsdbd.coordinator.writes.local_writer import LocalWriter
    from dsdbd.coordinator.writes.replica_writer import ReplicaWriter
    from dsdbd.meta.state.meta_state import RetentionPolicy, Shard
    from dsdbd.replication.handoff.service import HintedHandoff

log = structlog.get_logger("write")
Forward = Callable[[str, str, "Sequence[Points]"], None]
"""Takes database, policy and points."""
Stored = list[tuple[int, Future[None]]]
"""Shard ids with the futures of their batches, which are done when the points are durable and visible."""
EXPIRED_REASON = "points beyond retention policy"
_LATE_S = 1.0
"""Requests whose common write failed later than this are not stored one by one: their clients have waited enough."""
_DENSE_TABLES = 16
"""Rows of so few measurements are checked and divided column by column: ``_DENSE_ROWS`` of them take as long as a row
of many measurements."""
_DENSE_ROWS = 100
_ROW_BYTES = 50
"""Least size of an encoded row, to tell a small batch from its bytes."""


class PointsWriter:
    """The coordinator of writes; one per node.

    ``write`` takes every write. ``store_locally`` is a shortcut for shards that only this node owns.
    """

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        clock: VersionClock,
        detector: FailureDetector,
        handoff: HintedHandoff,
        local: LocalWriter,
        replicas: ReplicaWriter,
        field_types: FieldTypes,
        forward: Forward | None,
    ) -> None:
        """``forward``: is told, from any thread, of points that were stored where the policy has subscriptions."""
        self._node = node
        self._storage = storage
        self.clock = clock
        self._detector = detector
        self._handoff = handoff
        self._local = local
        self._replicas = replicas
        self._field_types = field_types
        self._forward = forward
        self.stats = replicas.stats
        self.recent = RecentPoints()
        self._propagated = PropagatedShards(node, detector)
        self._live_shards: Mapping[int, object] = {}
        self._checked = CheckedFields()
        self.admission = SeriesAdmission(node, storage, detector)

    async def write(
        self, *, database: str, policy: str, points: Sequence[Points], consistency: Consistency | None
    ) -> list[DroppedPoints]:
        """Store points; returns those that were dropped and why, where the rest is stored.

        ``consistency``: None where the client named no level; then that of the policy holds, if it has one.

        Raises NotFound, RequestError, Unavailable (nothing stored) or OutcomeUnknown.
        """
        if database == self._node.config.monitor.store_database:
            # The figures that nodes store about themselves are no work for clients.
            return await self._write(database, policy, points, consistency)
        self.stats.req += 1
        self.stats.point_req += count_rows(points)
        try:
            dropped = await self._write(database, policy, points, consistency)
        except OutcomeUnknown:
            self.stats.write_timeout += 1
            raise
        except DSDBError:
            self.stats.write_error += 1
            raise
        self.stats.write_ok += 1
        self.recent.add(database, points)
        if dropped:
            self.stats.write_partial += 1
            self.admission.count_rejected(dropped)
        return dropped

    async def restore(
        self, *, database: str, policy: str, points: Sequence[Points], consistency: Consistency | None
    ) -> list[DroppedPoints]:
        """Store rows of a backup, each with the version it had; returns and raises as ``write`` does.

        A newer row or deletion wins against them. Subscriptions do not get them.
        """
        newest = max((part.newest_version(0) for part in points), default=0)
        # A write that follows must win against them.
        self.clock.observe(newest)
        return await self._write(database, policy, points, consistency, newest, has_keys=True)

    async def rewrite(self, *, database: str, policy: str, points: Sequence[Points], version: int) -> None:
        """Store points that were read with all owners, as if they had been written earlier: later writes win.

        Raises PartialWrite where one cannot be stored, and as ``write`` does. Subscriptions do not get them.
        """
        dated = [structs.replace(part, versions=np.full(len(part), version, dtype=np.int64)) for part in points]
        dropped = await self._write(database, policy, dated, Consistency.ALL, version, keep_expired=True)
        if dropped:
            raise PartialWrite(f"partial write: {dropped[0].reason} dropped={sum(drop.count for drop in dropped)}")

    def version(self) -> int:
        """The version of a write that begins now, for ``store_locally``; call it on the event loop."""
        return self.clock.next()

    def owes(self, uuid: str) -> bool | None:
        """Whether a node may miss writes that this one coordinated; None where this one writes no hints."""
        if not self._handoff.is_open:
            return None
        owner = next((node.id for node in self._node.metadata.state.data_nodes if node.uuid == uuid), None)
        return owner is not None and (self._replicas.may_miss_writes(owner) or self._handoff.may_miss_points(owner))

    def store_locally(
        self, *, database: str, policy: str, points: Sequence[Points], version: int, now_ns: int, in_thread: bool
    ) -> Stored | None:
        """Hand points to this node's own log at once, on the event loop or in a thread.

        None, and nothing is stored, where ``write`` has to take them: for a policy, a field or a time that the metadata
        does not cover, a shard with other owners, storage that is still opening, files that would be read on the event
        loop, the first version after a pause, series that must be admitted first, and a lack of memory.
        """
        node = self._node
        store = self._storage.opened
        try:
            found = lookups.policy(node.metadata.state, database, policy)
        except NotFound:
            return None
        if store is None or not self.clock.is_reserved(version) or _is_replicated(found):
            return None
        if not store.has_room() or node.memory.is_exhausted():
            return None
        points = self._sendable(points)
        if self.admission.is_restricting or not self._is_covered(points, found, now_ns):
            return None
        by_shard = split_by_shard(points, found.shard_groups, may_join=self._is_upgraded)
        for shard, _ in by_shard:
            if shard.owners != (node.data_id,) or shard.incoming or store.index.must_reload(shard.id):
                return None
            if shard.id not in self._propagated or (not in_thread and shard.id not in self._local.opened_shards):
                return None
        stored: Stored = []
        for shard, parts in by_shard:
            batch, key = Batch(version, parts), shard_key(database, found, shard.id)
            try:
                store.number_series(key, parts)
                future = store.submit(key, batch, self._encode(batch), is_admitted=True)
            except DSDBError as error:
                future = Future()
                future.set_exception(error)
            stored.append((shard.id, future))
            if found.subscriptions and self._forward is not None:
                future.add_done_callback(partial(_forward, self._forward, database, found.name, parts))
        return stored

    async def store_together(
        self,
        *,
        database: str,
        policy: str,
        points: Sequence[Points],
        consistency: Consistency | None,
        requests: int,
    ) -> bool:
        """Store the points of several requests at their owners as one write; whether all of them are stored.

        Where they are not, each request has to be stored alone: an error may concern only some of them. Raises
        OutcomeUnknown where that was found too late to try again.
        """
        began_s = time.monotonic()
        try:
            if await self._write(database, policy, points, consistency, is_all_or_nothing=True):
                return False
        except DSDBError as error:
            if time.monotonic() - began_s < _LATE_S:
                return False
            self.stats.req += requests
            self.stats.point_req += count_rows(points)
            self.stats.write_timeout += requests
            raise OutcomeUnknown(error.message) from error
        self.stats.req += requests
        self.stats.point_req += count_rows(points)
        self.stats.write_ok += requests
        self.recent.add(database, points)
        return True

    def count_stored(self, requests: int, database: str, points: Sequence[Points], error: BaseException | None) -> None:
        """Add requests that ``store_locally`` took to the statistics; call it on the event loop."""
        rows = count_rows(points)
        self.stats.req += requests
        self.stats.point_req += rows
        self.stats.point_req_local += rows
        if error is None:
            self.stats.write_ok += requests
            self.recent.add(database, points)
        elif isinstance(error, OutcomeUnknown):
            self.stats.write_timeout += requests
        else:
            self.stats.write_error += requests

    def error_of(self, stored: Stored) -> BaseException | None:
        """The error for the client when every future of ``store_locally`` is done; None when all points are stored.

        Points in a shard that was moved away meanwhile may be removed before its new owner has taken them over. Call it
        on the event loop.
        """
        failures: list[BaseException] = []
        for shard_id, future in stored:
            error = future.exception()
            if error is None and self._local.is_former_owner(shard_id):
                error = OutcomeUnknown(self._node.shards.not_owner(shard_id).message)
            if error is not None:
                failures.append(only_owner_failure(error, shard_id))
        return _combined_error(failures, len(stored)) if failures else None

    async def finish(self) -> None:
        """Wait for the owners that are still storing although the client has its answer."""
        await self._replicas.finish()
        await self.clock.close()

    async def _write(
        self,
        database: str,
        policy_name: str,
        points: Sequence[Points],
        consistency: Consistency | None,
        newest_version: int | None = None,
        *,
        has_keys: bool = False,
        keep_expired: bool = False,
        is_all_or_nothing: bool = False,
    ) -> list[DroppedPoints]:
        """The whole path of a write in order; returns the points that were dropped.

        ``newest_version``: the greatest version of the rows, where each has its own; None where the write gets one.
        ``has_keys``: the values have the keys under which they are stored, as in a backup. ``keep_expired``: store
        points that the retention policy is about to delete, too. ``is_all_or_nothing``: store nothing if a point is
        dropped, because the caller sends the points again, and those without a timestamp would then be stored twice.
        """
        policy = self._policy(database, policy_name)
        if consistency is None and policy.consistency is not None:
            consistency = Consistency(policy.consistency)
        points = self._sendable(points)
        is_dense = type(points) is not Samples and 0 < len(points) <= _DENSE_TABLES
        policy, points, dropped = await self._storable(
            database,
            policy,
            points,
            is_dense,
            is_new=newest_version is None,
            is_copy=has_keys,
            keep_expired=keep_expired,
        )
        if not points or (dropped and is_all_or_nothing):
            return dropped
        rows = count_rows(points) // (_DENSE_ROWS if is_dense else 1)
        by_shard = await run_or_offload(rows, split_by_shard, points, policy.shard_groups, may_join=self._is_upgraded)
        version = await self.clock.next_reserved() if newest_version is None else newest_version
        outcomes = await asyncio.gather(
            *(
                self._store_shard(
                    shard_key(database, policy, shard.id),
                    shard,
                    _batch(version, parts),
                    consistency,
                    is_new=newest_version is None,
                )
                for shard, parts in by_shard
            ),
            self._propagated.propagate([shard.id for shard, _ in by_shard]),
            return_exceptions=True,
        )
        failures = [outcome for outcome in outcomes if isinstance(outcome, BaseException)]
        if failures:
            raise _combined_error(failures, len(by_shard))
        if newest_version is None and policy.subscriptions and self._forward is not None:
            self._forward(database, policy.name, points)
        return dropped

    # --- preparing the metadata

    async def _storable(
        self,
        database: str,
        policy: RetentionPolicy,
        points: Sequence[Points],
        is_dense: bool,
        *,
        is_new: bool,
        is_copy: bool,
        keep_expired: bool,
    ) -> tuple[RetentionPolicy, Sequence[Points], list[DroppedPoints]]:
        """Create shard groups and fields. Return the updated policy, the points to store, and the dropped points."""
        dropped: list[DroppedPoints] = []
        is_quick = is_dense or type(points) is Samples
        is_ready = is_quick and self._is_covered(points, policy, self._node.clock.now_ns())
        if not is_ready:
            if not keep_expired:
                points, dropped = self._drop_expired(policy, points)
            policy = await self._ensure_shard_groups(database, policy, points)
        if is_new:
            # Before new fields are registered, so that rejected points leave nothing in the metadata.
            points, rejected = await self.admission.filter(database, policy, points)
            dropped += rejected
        if is_new and not is_ready:
            points, rejected = await self.admission.filter_new_fields(database, policy, points)
            dropped += rejected
        if not is_ready:
            points, conflicting = await self._field_types.settle(database, policy, points, is_copy=is_copy)
            dropped += conflicting
        return policy, points, dropped

    def _is_covered(self, points: Sequence[Points], policy: RetentionPolicy, now_ns: int) -> bool:
        """Whether the metadata covers every row as it is: field types, shard groups and retention."""
        return self._checked.have_first_types(points, policy) and is_covered(points, policy, now_ns)

    @property
    def _is_upgraded(self) -> bool:
        """Whether every node of the cluster reads samples and packed batches, which the first release does not."""
        return self._node.metadata.state.feature_level >= 1

    def _sendable(self, points: Sequence[Points]) -> Sequence[Points]:
        return points if self._is_upgraded or type(points) is not Samples else list(points)

    def _encode(self, batch: Batch) -> bytes:
        return encode_batch(batch, may_pack=self._is_upgraded)

    def _policy(self, database: str, policy_name: str) -> RetentionPolicy:
        state = self._node.metadata.state
        if database not in state.databases:
            raise NotFound(f'database not found: "{database}"')
        return lookups.policy(state, database, policy_name)

    def _drop_expired(
        self, policy: RetentionPolicy, points: Sequence[Points]
    ) -> tuple[Sequence[Points], list[DroppedPoints]]:
        if policy.duration_ns == 0:
            return points, []
        oldest_ns = self._node.clock.now_ns() - policy.duration_ns
        remaining: Sequence[Points]
        if type(points) is Samples:
            remaining = points.without(points.time_ns < oldest_ns)
            count = points.rows - remaining.rows
        else:
            remaining, count = filter_rows(points, [part.time_ns >= oldest_ns for part in points])
        if count and clock_problem(self._node, self._detector, self.clock):
            # A client drops points that are refused as too old. Stored, retention removes them if they are.
            return points, []
        return remaining, [DroppedPoints(EXPIRED_REASON, count)] if count else []

    async def _ensure_shard_groups(
        self, database: str, policy: RetentionPolicy, points: Sequence[Points]
    ) -> RetentionPolicy:
        """The policy with a shard group for every time; groups that are missing are created in one command.

        Neighbours of another duration may cut an interval in pieces, hence the second round.
        """
        for _ in range(3):
            most = limits.MAX_SHARD_GROUPS_PER_WRITE
            times = await run_or_offload(count_rows(points), uncovered_times, points, policy, most + 1)
            if not times:
                return policy
            wanted = lookups.missing_groups(policy, times)
            if len(wanted) > most:
                raise RequestError(
                    f"partial write: nothing is stored, the points fall into more than {most} new shard groups; "
                    "sort them by time and send them in several requests, or use a policy with longer shard groups"
                )
            if not self._node.metadata.state.data_nodes:
                raise Unavailable("no data node has joined the cluster yet; start one")
            await self._node.metadata.propose(
                CreateShardGroups(database, policy.name, wanted, closed_nodes(self._node, self._detector))
            )
            policy = self._policy(database, policy.name)
        raise Unavailable("shard groups for the points could not be created; is a data node registered?")

    # --- storing at the owners

    async def receive(
        self, shard_id: int, encoded: bytes, metadata_index: int, floor: int = 0, hint: int | None = None
    ) -> None:
        """Store a batch that another coordinator sent to this node as an owner; durable on return.

        ``hint``: the owner that missed the batch; this node then writes a hint for it and does not store the points.
        ``floor``: the lowest version the batch may have; 0 for a batch that keeps the version it had before. Raises
        VersionBehind where it is lower: nothing is stored then, and the replica is not suspect, as the sender sends the
        batch again.

        The sender's metadata may be newer than ours: its index says how far to wait. Raises ShardUnavailable where that
        takes too long, and NotOwner where this node neither owns nor receives the shard: then the sender's metadata are
        the older.
        """
        node = self._node
        self._storage.require()
        await reach_index(node, metadata_index, node.config.cluster.shard_writer_timeout_s / 2)
        self._forget_dropped_shards()
        place = node.shards.get(shard_id)
        if place is None:
            raise Unavailable(f"shard {shard_id} is not in this node's metadata (index {node.metadata.state.index})")
        if hint is None and node.data_id not in lookups.write_targets(place.shard):
            raise node.shards.not_owner(shard_id)
        key = key_of(place)
        batch = await run_or_offload(len(encoded) // _ROW_BYTES, self._decode, encoded, key if hint is None else None)
        if batch.version < floor:
            behind_s, seen = (self.clock.last - batch.version) / 1e9, self.clock.last
            raise VersionBehind(f"data node {node.data_id} has seen versions newer by {behind_s:.1f}s", seen)
        self.clock.observe(batch.version)
        if hint is None:
            await self._local.store(key, batch, encoded)
        elif self._handoff.is_open:
            await self._handoff.add_hint(hint, key, encoded)
        else:
            raise Unavailable("this node keeps no hints")
        await self.clock.keep(batch.version)

    def _forget_dropped_shards(self) -> None:
        live = self._node.shards.all()
        if live is not self._live_shards:
            self._live_shards = live
            self._local.opened_shards &= live.keys()
            self._propagated.retain(live.keys())

    async def _store_shard(
        self, key: ShardKey, shard: Shard, batch: Batch, consistency: Consistency | None, *, is_new: bool
    ) -> None:
        encoded = await run_or_offload(count_rows(batch.points), self._prepare, key, shard, batch)
        await self._replicas.store(key, shard, batch, encoded, consistency, is_new=is_new)

    def _prepare(self, key: ShardKey, shard: Shard, batch: Batch) -> bytes:
        """Encode a batch; where this node stores it, too, its new series get their numbers before the time-out runs."""
        store = self._storage.opened
        if store is not None and self._node.data_id in shard.owners:
            store.number_series(key, batch.points)
        return self._encode(batch)

    def _decode(self, encoded: bytes, key: ShardKey | None) -> Batch:
        """Decode a batch and number its new series; ``key``: the shard in which this node stores it."""
        batch = decode_batch(encoded)
        if key is not None:
            self._storage.require().number_series(key, batch.points)
        return batch


def _is_replicated(policy: RetentionPolicy) -> bool:
    """Whether the newest shards have several owners each; then those of most writes do."""
    newest = policy.shard_groups[-1].shards if policy.shard_groups else ()
    return bool(newest) and all(len(shard.owners) > 1 for shard in newest)


def _batch(version: int, parts: Sequence[Points]) -> Batch:
    """The batch of one shard; rows that have versions of their own keep them."""
    if type(parts) is Samples:
        return Batch(version, parts)
    return Batch(max(part.newest_version(version) for part in parts), tuple(parts))


def _forward(forward: Forward, database: str, policy: str, points: Sequence[Points], stored: Future[None]) -> None:
    """Pass on points to subscriptions once their batch is stored; called on the thread of the log."""
    if not stored.cancelled() and stored.exception() is None:
        forward(database, policy, points)


def _combined_error(failures: Sequence[BaseException], shards: int) -> BaseException:
    """One error for several shards: unknown as soon as a shard was stored or may have been."""
    first = failures[0]
    if shards == 1 or (len(failures) == shards and all(_stored_nothing(failure) for failure in failures)):
        return first
    if isinstance(first, DSDBError):
        return OutcomeUnknown(
            f"write not confirmed: {len(failures)} of {shards} shards failed, writing the points again is harmless: "
            f"{first.message}"
        )
    return first


def _stored_nothing(failure: BaseException) -> bool:
    return isinstance(failure, Unavailable | RequestError)
