"""Coordinates client writes: registers fields, creates shard groups, splits by shard and sends to the owners.

A point is acknowledged when as many owners as its consistency level requires have stored it durably. Every owner
receives the same encoded batch, so nothing is parsed twice.
"""

from __future__ import annotations

import asyncio
import enum
import math
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple, cast

import msgspec

from dsdbd import limits
from dsdbd.cluster.membership.detection.closed_nodes import closed_nodes
from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.shard_map import key_of, shard_key
from dsdbd.coordinator.clock_agreement import clock_problem
from dsdbd.coordinator.metadata_propagation import PropagatedShards
from dsdbd.coordinator.writes.consistency import Consistency
from dsdbd.coordinator.writes.field_types import DropCause, DroppedPoints, has_mixed_types
from dsdbd.coordinator.writes.late_points import Admitted, LatePoints, are_late, has_summaries
from dsdbd.coordinator.writes.local_writer import MAX_WAIT_MS, LocalBatch
from dsdbd.coordinator.writes.metadata_floor import MetadataFloor
from dsdbd.coordinator.writes.offload import run_or_offload
from dsdbd.coordinator.writes.recent_points import RecentPoints
from dsdbd.coordinator.writes.remote_writer import ShardBatch
from dsdbd.coordinator.writes.replica_writer import ShardWrite
from dsdbd.coordinator.writes.series_admission import SeriesAdmission
from dsdbd.coordinator.writes.shard_mapper import (
    group_positions,
    have_first_types,
    is_covered,
    split_by_shard,
    uncovered_times,
)
from dsdbd.errors import DSDBError, NotFound, OutcomeUnknown, RequestError, Unavailable, VersionBehind
from dsdbd.meta.commands import CreateShardGroups
from dsdbd.meta.state import lookups
from dsdbd.model.columns import Points
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.model.point_sets import (
    batch_of,
    count_parts,
    count_rows,
    drop_before,
    drop_by_time,
    has_few_columns,
    is_small,
)
from dsdbd.storage import Durability
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.partitioning.advisor import PartitionAdvisor
    from dsdbd.coordinator.writes.field_types import FieldTypes, SentPoint
    from dsdbd.coordinator.writes.local_writer import LocalWriter, Results
    from dsdbd.coordinator.writes.replica_writer import ReplicaWriter
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.meta.state.meta_state import RetentionPolicy
    from dsdbd.model.field_type import MixedTypes
    from dsdbd.model.line_protocol.parsed import KeepWhole
    from dsdbd.replication.handoff.service import HintedHandoff

Forward = Callable[[str, str, "Sequence[Points]"], None]
"""A callback that receives the database, the retention policy and the points of a stored write."""
EXPIRED_REASON = "points beyond retention policy"
_REFUSED_REASON = "nothing was stored, because other points of the request were rejected"
_SEPARATE_RETRY_DEADLINE_S = 1.0
"""The time limit for retrying client write requests one by one after storing them as one write has failed."""
_MAX_INLINE_DECODE_BYTES = 32 << 10
_MIN_BUSY_REQUESTS, _WAIT_LEVEL = 3, 11
"""The number of requests in a combined write, and the feature level, from which owners may delay its batches."""
_WAIT_PER_SHARD = 0.1
"""That delay for each shard after the first, as a fraction of the time that the previous combined write took."""
_MAX_WAIT_SHARDS = 6


class CombinedWriteOutcome(enum.Enum):
    """The outcome of storing the points of several requests as one write."""

    STORED = enum.auto()
    NOT_STORED = enum.auto()
    MAYBE_STORED = enum.auto()


class _Kind(enum.Enum):
    """The origin of a write's points, which determines the rules that apply to them."""

    SINGLE = enum.auto()
    """The new points of one request."""
    ALL_OR_NOTHING = enum.auto()
    """The new points of one request. If any point is dropped, nothing is stored and no field is registered."""
    COMBINED = enum.auto()
    """The new points of several requests. Nothing is stored if any point is dropped."""
    RESTORED = enum.auto()
    """Rows that already have versions, and whose fields already have their storage keys."""


class _Write(msgspec.Struct, frozen=True):
    """The description of a write. ``newest_version`` is the highest version of restored rows."""

    kind: _Kind
    database: str
    policy: str
    points: Sequence[Points]
    consistency: Consistency | None
    newest_version: int = 0
    keep_whole: KeepWhole | None = None
    mixed_types: MixedTypes | None = None
    can_retry: bool = False
    requests: int = 1
    durability: Durability = Durability.SYNCED


class _Admission(NamedTuple):
    """The points of a write that can be stored, with the updated retention policy, and those that are dropped."""

    policy: RetentionPolicy
    points: Sequence[Points]
    dropped: list[DroppedPoints]
    late: Admitted | None = None


_NEW_KINDS = (_Kind.SINGLE, _Kind.ALL_OR_NOTHING, _Kind.COMBINED)


class PointsWriter:
    """Coordinates writes. Each node has one instance."""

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
        partitions: PartitionAdvisor,
        late: LatePoints,
        forward: Forward | None,
    ) -> None:
        """Initialize the writer.

        ``forward`` is called, from any thread, with the points stored in a retention policy that has subscriptions.
        """
        self._node = node
        self._storage = storage
        self.clock = clock
        self._detector = detector
        self._handoff = handoff
        self._local = local
        self.replicas = replicas
        self._field_types = field_types
        self.partitions = partitions
        self.late = late
        self._forward = forward
        self.stats = replicas.stats
        self._started_s = time.monotonic()
        self._combined_s = 0.0
        """The time that the latest combined write took."""
        self.recent = RecentPoints()
        self.in_flight: set[asyncio.Future[None]] = set()
        """One future for each write in progress, which completes when the write succeeds or fails."""
        self.metadata_floor = MetadataFloor(node)
        self._propagated = PropagatedShards(node, detector)
        self._live_shards: Mapping[int, object] = {}
        self.admission = SeriesAdmission(node, storage, detector)

    async def write(
        self,
        *,
        database: str,
        policy: str,
        points: Sequence[Points],
        consistency: Consistency | None,
        keep_whole: KeepWhole | None = None,
        mixed_types: MixedTypes | None = None,
        stores_rest: bool = True,
        can_retry: bool = False,
        durability: Durability = Durability.SYNCED,
    ) -> list[DroppedPoints]:
        """Store points, and return any points that were dropped, with the reasons.

        If ``consistency`` is None, the retention policy's consistency level applies, if it has one. Without
        ``stores_rest``, either all points are stored or all are dropped. Raises NotFound, RequestError, Unavailable
        (nothing was stored) or OutcomeUnknown. A copy lists in ``mixed_types`` the types that may share a shard group.

        If the sender ``can_retry``, no point is dropped because of metadata that may be outdated: the write fails with
        Unavailable instead. A listener cannot afford this, because it would lose all datagrams in the meantime.

        ``durability`` is the least that the caller accepts. Code that afterwards removes a source of the points, or
        records that they are stored, must keep the default.
        """
        kind = _Kind.SINGLE if stores_rest else _Kind.ALL_OR_NOTHING
        write = _Write(
            kind, database, policy, points, consistency, 0, keep_whole, mixed_types, can_retry, 1, durability
        )
        if database == self._node.config.monitor.store_database:
            # Internal metrics are not counted in the client write statistics.
            return await self._write(write)
        self.stats.req += 1
        self.stats.point_req += count_rows(points)
        try:
            dropped = await self._write(write)
        except OutcomeUnknown:
            self.stats.write_timeout += 1
            raise
        except DSDBError:
            self.stats.write_error += 1
            raise
        if dropped:
            self.admission.count_rejected(dropped)
            if not stores_rest:
                self.stats.write_error += 1
                return dropped
            self.stats.write_partial += 1
        self.stats.write_ok += 1
        self.recent.add(database, points)
        return dropped

    async def restore(
        self, *, database: str, policy: str, points: Sequence[Points], consistency: Consistency | None
    ) -> list[DroppedPoints]:
        """Store rows from a backup with their original versions. The result and errors are the same as for ``write``.

        Newer rows and deletes take precedence over the restored rows. The rows are not forwarded to subscriptions.
        """
        newest = max((part.newest_version(0) for part in points), default=0)
        # Subsequent writes must have higher versions than the restored rows.
        self.clock.observe(newest)
        return await self._write(_Write(_Kind.RESTORED, database, policy, points, consistency, newest))

    def idle_s(self, shard_id: int) -> float:
        """Return the seconds since the last write to a local shard, or since startup if there has been none."""
        return time.monotonic() - self._local.written_s.get(shard_id, self._started_s)

    def owes(self, uuid: str) -> bool | None:
        """Return True if a node may be missing writes that this node coordinated, or None if hinted handoff is off."""
        if not self._handoff.is_open:
            return None
        owner = next((node.id for node in self._node.metadata.state.data_nodes if node.uuid == uuid), None)
        return owner is not None and (self.replicas.may_miss_writes(owner) or self._handoff.may_miss_points(owner))

    async def store_together(
        self,
        *,
        database: str,
        policy: str,
        points: Sequence[Points],
        consistency: Consistency | None,
        requests: int,
    ) -> CombinedWriteOutcome:
        """Store the points of several requests as one write.

        If any point is not stored, the caller must retry each request separately, because the error may affect only
        some of them. Raises OutcomeUnknown if there is no time left for those retries.
        """
        began_s, error = time.monotonic(), None
        write = _Write(
            _Kind.COMBINED, database, policy, points, consistency, requests=requests, durability=Durability.WRITTEN
        )
        try:
            if await self._write(write):
                return CombinedWriteOutcome.NOT_STORED
            self._combined_s = time.monotonic() - began_s
        except DSDBError as raised:
            if time.monotonic() - began_s < _SEPARATE_RETRY_DEADLINE_S:
                return (
                    CombinedWriteOutcome.MAYBE_STORED
                    if isinstance(raised, OutcomeUnknown)
                    else CombinedWriteOutcome.NOT_STORED
                )
            error = raised.message
        if database != self._node.config.monitor.store_database:
            self.stats.req += requests
            self.stats.point_req += count_rows(points)
            if error is None:
                self.stats.write_ok += requests
                self.recent.add(database, points)
            else:
                self.stats.write_timeout += requests
        if error is not None:
            raise OutcomeUnknown(error)
        return CombinedWriteOutcome.STORED

    async def finish(self) -> None:
        """Wait for replica writes that are still in progress after the client has received its response."""
        await self.replicas.finish()
        await self.clock.close()

    async def _write(self, write: _Write) -> list[DroppedPoints]:
        """Run all steps of a write, and return the points that were dropped."""
        database, consistency, is_new = write.database, write.consistency, write.kind in _NEW_KINDS
        if self._node.metadata.state.index < self.metadata_floor.min_index:
            await self.metadata_floor.catch_up()
        finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.in_flight.add(finished)
        try:
            policy, points, dropped, late = await self._admit_confirmed(write, finished)
            if consistency is None and policy.consistency is not None:
                consistency = Consistency(policy.consistency)
            if dropped and write.kind is _Kind.ALL_OR_NOTHING:
                return await self._refuse(write, policy, dropped)
            if dropped and write.keep_whole is not None:
                rows = count_rows(points)
                points, stored = await run_or_offload(count_rows(write.points), write.keep_whole, points)
                count = dropped[-1].count + rows - count_rows(points)
                dropped[-1] = msgspec.structs.replace(dropped[-1], count=count, stored=stored)
            if not points or (dropped and write.kind is _Kind.COMBINED):
                return dropped
            durability = self._durability(write.durability, consistency)
            if durability is Durability.EXPENDABLE:
                version = self.clock.next_unreserved()
            else:
                version = await self.clock.next_reserved() if is_new else write.newest_version
            if is_small(points):
                parts = self._split(database, policy, points, version)
            else:
                parts = await asyncio.to_thread(self._split, database, policy, points, version)
            shard_ids = [part.key.shard_id for part in parts]
            if policy.pending_end is not None:
                parts += await asyncio.to_thread(self._split_for_successor, database, policy, points, version)
            if late is not None and late.retained_points:
                parts += await asyncio.to_thread(self._split_for_retained, database, late, version)
            wait_ms = self._wait_ms(write, len(parts))
            storing = self.replicas.store(parts, consistency, is_new=is_new, wait_ms=wait_ms, durability=durability)
            if self._propagated.has_all(shard_ids):
                await storing
            else:
                error, _ = await asyncio.gather(storing, self._propagated.propagate(shard_ids), return_exceptions=True)
                if error is not None:
                    raise error
        finally:
            self.in_flight.discard(finished)
            finished.set_result(None)
        if is_new and policy.subscriptions and self._forward is not None:
            self._forward(database, policy.name, points)
        return dropped

    def _durability(self, least: Durability, consistency: Consistency | None) -> Durability:
        """Return the durability of a write. At ``quorum`` and ``all``, the client has asked for stable storage."""
        node = self._node
        if least is Durability.EXPENDABLE and node.is_alone:
            return least
        if not (least and node.config.data.wal_sync_interval_s) or node.metadata.state.feature_level < _WAIT_LEVEL:
            return Durability.SYNCED
        return Durability.SYNCED if consistency in (Consistency.QUORUM, Consistency.ALL) else Durability.WRITTEN

    def _wait_ms(self, write: _Write, shards: int) -> int:
        """Return how long the owners may delay a write. Only the small batches of a busy coordinator are worth it."""
        if write.requests < _MIN_BUSY_REQUESTS or self._node.metadata.state.feature_level < _WAIT_LEVEL:
            return 0
        share = _WAIT_PER_SHARD * (min(shards, _MAX_WAIT_SHARDS) - 1) if is_small(write.points) else 0
        return min(int(self._combined_s * share * 1000), MAX_WAIT_MS)

    # --- preparing the metadata

    async def _admit_confirmed(self, write: _Write, finished: asyncio.Future[None]) -> _Admission:
        """Return the result of ``_admit``. If anything is rejected, make sure that the latest metadata agrees."""
        metadata = self._node.metadata
        index = metadata.state.index
        try:
            admission = await self._admit(write, finished)
        except RequestError as error:
            await metadata.confirm(error.message)
            if metadata.state.index == index:
                raise
        else:
            if not (admission.dropped and write.can_retry):
                return admission
            try:
                await metadata.confirm(admission.dropped[0].reason)
            except Unavailable:
                await self._refuse(write, admission.policy, [])
                raise
            if metadata.state.index == index:
                return admission
        return await self._admit(write, finished)

    async def _admit(self, write: _Write, finished: asyncio.Future[None]) -> _Admission:
        """Prepare the metadata for a write, and decide which of its points are stored."""
        policy = self._policy(write.database, write.policy)
        policy, points, dropped, is_copy = await self._storable(write, policy, finished)
        if not points or not (is_copy or are_late(points, policy)):
            return _Admission(policy, points, dropped)
        is_restore, is_refused = write.kind not in _NEW_KINDS, bool(dropped) and write.kind is _Kind.ALL_OR_NOTHING
        late = await self.late.admit(write.database, policy, points, is_restore=is_restore, is_trial=is_refused)
        return _Admission(late.policy, late.points, [*dropped, *late.dropped], late)

    async def _storable(
        self, write: _Write, policy: RetentionPolicy, finished: asyncio.Future[None]
    ) -> tuple[RetentionPolicy, Sequence[Points], list[DroppedPoints], bool]:
        """Create shard groups and fields.

        Returns the updated policy, the points to store, the dropped points, and whether the points contain summaries.
        """
        database, points, is_new = write.database, self._sendable(write.points), write.kind in _NEW_KINDS
        dropped: list[DroppedPoints] = []
        is_quick = bool(points) and has_few_columns(points)
        is_ready = is_quick and self._is_covered(points, policy, self._node.clock.now_ns())
        if not is_ready:
            if write.kind is _Kind.COMBINED and await has_mixed_types(points):
                # Reject the write before registering anything: a field's first type must be registered by the write
                # that stores it, because other writes wait for that write.
                return policy, [], [DroppedPoints("a field has conflicting types", count_rows(points))], False
            points, dropped = self._drop_expired(policy, points)
            policy = await self._ensure_shard_groups(database, policy, points)
        if is_new:
            # Check this before registering new fields, so that rejected points leave nothing in the metadata.
            points, rejected = await self.admission.filter(database, policy, points)
            dropped += rejected
        if is_new and not is_ready:
            points, rejected = await self.admission.filter_new_fields(database, policy, points)
            dropped += rejected
        if not is_ready and write.kind is _Kind.ALL_OR_NOTHING:
            # Run the remaining checks before any field is registered.
            dropped += await self._trial(write, policy, points, finished)
            if dropped:
                return policy, [], dropped, False
        if not is_ready:
            points, conflicting = await self._field_types.settle(
                database, policy, points, finished, is_copy=not is_new, mixed=write.mixed_types
            )
            dropped += conflicting
        # The states of summaries are never registered, so a write that is ready has none.
        return (
            policy,
            points,
            dropped,
            not is_ready and await run_or_offload(count_parts(points), has_summaries, points),
        )

    async def _trial(
        self, write: _Write, policy: RetentionPolicy, points: Sequence[Points], finished: asyncio.Future[None]
    ) -> list[DroppedPoints]:
        """Return the points that would be dropped for their field types or because they collide with summaries."""
        database = write.database
        points, dropped = await self._field_types.check(database, policy, points, finished, write.mixed_types)
        if points and (are_late(points, policy) or await run_or_offload(count_parts(points), has_summaries, points)):
            dropped += (await self.late.admit(database, policy, points, is_restore=False, is_trial=True)).dropped
        return dropped

    async def _refuse(
        self, write: _Write, policy: RetentionPolicy, dropped: list[DroppedPoints]
    ) -> list[DroppedPoints]:
        """Release the series of a write that stores nothing, and return ``dropped`` with an entry for the rest."""
        groups = policy.shard_groups
        covered, _ = await run_or_offload(
            count_rows(write.points), drop_by_time, write.points, lambda times: group_positions(times, groups) < 0
        )
        await self.admission.release(policy, covered)
        rest = count_rows(write.points) - sum(one.count for one in dropped)
        return [*dropped, DroppedPoints(_REFUSED_REASON, rest)] if rest else dropped

    def _is_covered(self, points: Sequence[Points], policy: RetentionPolicy, now_ns: int) -> bool:
        """Return True if all rows have registered field types and existing shard groups, and none has expired."""
        return have_first_types(points, policy) and is_covered(points, policy, now_ns)

    @property
    def _is_upgraded(self) -> bool:
        """True if every node can decode compressed write batches and the ``Samples`` encoding, unlike version 0.1.0."""
        return self._node.metadata.state.feature_level >= 1

    def _sendable(self, points: Sequence[Points]) -> Sequence[Points]:
        return points if self._is_upgraded else list(points)

    def _policy(self, database: str, policy_name: str) -> RetentionPolicy:
        state = self._node.metadata.state
        if database not in state.databases:
            raise NotFound(f'database not found: "{database}"')
        return lookups.policy(state, database, policy_name)

    def _drop_expired(
        self, policy: RetentionPolicy, points: Sequence[Points]
    ) -> tuple[Sequence[Points], list[DroppedPoints]]:
        if (oldest_ns := lookups.oldest_writable_ns(policy, self._node.clock.now_ns())) is None:
            return points, []
        remaining, count = drop_before(points, oldest_ns)
        if count and clock_problem(self._node, self._detector, self.clock):
            # The clock may be wrong, and clients discard points that are rejected as too old. Store the points;
            # retention removes them later if they have really expired.
            return points, []

        reason = EXPIRED_REASON
        if count and policy.size_limit is not None and oldest_ns <= (policy.size_limit.expired_before_ns or -math.inf):
            reason += f" (MAX SIZE has deleted the points before {time_text(oldest_ns)})"

        def explain(point: SentPoint) -> str:
            return reason if point.time_ns < oldest_ns else ""

        return remaining, [DroppedPoints(reason, count, cause=DropCause.EXPIRED, explain=explain)] if count else []

    async def _ensure_shard_groups(
        self, database: str, policy: RetentionPolicy, points: Sequence[Points]
    ) -> RetentionPolicy:
        """Create any missing shard groups for the points, and return the updated retention policy.

        More than one round may be needed if adjacent groups with a different duration split an interval.
        """
        for _ in range(3):
            most = lookups.max_new_groups(policy.shard_count)
            times = await run_or_offload(count_rows(points), uncovered_times, points, policy, most + 1)
            if not times:
                return policy
            wanted = lookups.missing_groups(policy, times)
            if len(wanted) > most:
                raise RequestError(
                    f"partial write: nothing was stored because the points require more than {most} new shard "
                    "groups; sort the points by time and send them in several requests, or use a retention "
                    f"policy with a longer shard duration{' or fewer shards' if policy.shard_count else ''}"
                )
            if not self._node.metadata.state.data_nodes:
                raise Unavailable("no data node has joined the cluster yet; start one")
            command = CreateShardGroups(database, policy.name, wanted, closed_nodes(self._node, self._detector))
            command = await self.partitions.complete(command, points)
            for start in range(0, len(wanted), limits.MAX_SHARD_GROUPS_PER_COMMAND):
                batch = wanted[start : start + limits.MAX_SHARD_GROUPS_PER_COMMAND]
                await self._node.metadata.propose(msgspec.structs.replace(command, times_ns=batch))
            policy = self._policy(database, policy.name)
        raise Unavailable("shard groups for the points could not be created; check that a data node is registered")

    # --- storing at the owners

    def _split(
        self, database: str, policy: RetentionPolicy, points: Sequence[Points], version: int
    ) -> list[ShardWrite]:
        """Split the points of a write by shard, and return an encoded batch for each shard.

        The new local series of a large write are assigned IDs here, before the write timeout starts. A small write is
        split on the event loop, so it leaves that work to the WAL thread.
        """
        store = None if is_small(points) else self._storage.opened
        own, is_upgraded = self._node.data_id, self._is_upgraded
        parts = []
        for shard, own_points in split_by_shard(points, policy.shard_groups, may_join=is_upgraded):
            key, batch = shard_key(database, policy, shard.id), batch_of(version, own_points)
            if store is not None and own in shard.owners:
                store.number_series(key, batch.points)
            parts.append(ShardWrite(key, shard, batch, encode_batch(batch, may_pack=is_upgraded)))
        return parts

    def _split_for_successor(
        self, database: str, policy: RetentionPolicy, points: Sequence[Points], version: int
    ) -> list[ShardWrite]:
        """Return the batches for the successor of a shard group that is being ended, unless it has been discarded."""
        group = None if policy.pending_end is None else policy.pending_end.successor
        if group is None or all(self._node.shards.get(shard.id) is None for shard in group.shards):
            return []
        later, _ = drop_by_time(points, lambda time_ns: (time_ns < group.start_ns) | (time_ns >= group.end_ns))
        return self._split(database, msgspec.structs.replace(policy, shard_groups=(group,)), later, version)

    def _split_for_retained(self, database: str, late: Admitted, version: int) -> list[ShardWrite]:
        """Return the batches for the raw points that downsampling keeps for UNDROP."""
        policy = msgspec.structs.replace(late.policy, shard_groups=late.retained_groups)
        parts = self._split(database, policy, late.retained_points, version)
        return [msgspec.structs.replace(part, is_retained=True) for part in parts]

    async def receive(
        self,
        shard_id: int,
        encoded: bytes,
        metadata_index: int,
        floor: int = 0,
        hint: int | None = None,
        *,
        is_replay: bool = False,
    ) -> None:
        """Store one batch of points that another coordinator sent, and raise the error if that fails.

        If ``hint`` is set, it is the ID of an owner that missed the batch. This node then stores a hint for that owner
        instead of storing the points. ``is_replay`` means that hinted handoff is delivering the batch.
        """
        if hint is None:
            results = await self.receive_all(
                [ShardBatch(shard_id, encoded, True)], metadata_index, floor, are_hints=is_replay
            )
            if results[0] is not None:
                # Storing the error in a local variable would create a reference cycle that keeps the batch in memory.
                raise cast("BaseException", results.pop())
            return
        await self._catch_up(metadata_index)
        key = key_of(self._place(shard_id))
        version = (await asyncio.to_thread(decode_batch, encoded)).version
        self.clock.observe(version)
        if not self._handoff.is_open:
            raise Unavailable("this node does not store hints")
        await self._handoff.add_hint(hint, key, encoded)
        await self.clock.keep(version)

    async def receive_all(
        self, batches: Sequence[ShardBatch], metadata_index: int, floor: int, *, are_hints: bool = False
    ) -> Results:
        """Store the batches of points that another coordinator sent to this node, and return the result of each.

        ``floor`` is the lowest write version accepted for a batch that has ``check_version`` set. An older batch fails
        with VersionBehind, and the replica is not marked as suspect, because the sender retries. A batch fails with
        NotOwner if this node neither owns its shard nor is the target of a transfer of that shard.

        Raises ShardUnavailable if this node's metadata does not reach the sender's ``metadata_index`` in time.
        """
        await self._catch_up(metadata_index)
        if sum([len(one.encoded) for one in batches]) <= _MAX_INLINE_DECODE_BYTES:
            decoded = self._decode_all(batches, floor, are_hints)
        else:
            decoded = await asyncio.to_thread(self._decode_all, batches, floor, are_hints)
        accepted = [one for one in decoded if isinstance(one, LocalBatch)]
        stored: Results = []
        if accepted:
            newest = max([one.batch.version for one in accepted])
            self.clock.observe(newest)
            response: asyncio.Future[Results] = asyncio.get_running_loop().create_future()
            self._local.store(accepted, lambda results: None if response.done() else response.set_result(results))
            stored = await response
            await self.clock.keep(newest)
        results = iter(stored)
        return [next(results) if isinstance(one, LocalBatch) else one for one in decoded]

    async def _catch_up(self, metadata_index: int) -> None:
        node = self._node
        self._storage.require()
        if node.metadata.state.index < metadata_index:
            await reach_index(node, metadata_index, node.config.cluster.shard_writer_timeout_s / 2)
        self._forget_dropped_shards()

    def _place(self, shard_id: int) -> ShardPlace:
        place = self._node.shards.get(shard_id)
        if place is None:
            index = self._node.metadata.state.index
            raise Unavailable(f"shard {shard_id} is not in this node's metadata (index {index})")
        return place

    def _decode_all(self, batches: Sequence[ShardBatch], floor: int, are_hints: bool) -> list[LocalBatch | DSDBError]:
        """Validate and decode batches, and assign IDs to their new series. Thread-safe."""
        node, store = self._node, self._storage.require()
        decoded: list[LocalBatch | DSDBError] = []
        for one in batches:
            try:
                place = self._place(one.shard_id)
                if node.data_id not in lookups.write_targets(place.shard):
                    raise node.shards.not_owner(one.shard_id)
                key, batch = key_of(place), decode_batch(one.encoded)
                if one.check_version and batch.version < floor:
                    behind_s, seen = (self.clock.last - batch.version) / 1e9, self.clock.last
                    raise VersionBehind(
                        f"the write's version is too old: data node {node.data_id} has already seen write "
                        f"versions that are {behind_s:.1f}s newer",
                        seen,
                    )
                store.number_series(key, batch.points)
                decoded.append(
                    LocalBatch(key, batch, one.encoded, are_hints or one.is_retained, one.wait_ms, one.durability)
                )
            except DSDBError as error:
                decoded.append(error.with_traceback(None))
        return decoded

    def _forget_dropped_shards(self) -> None:
        live = self._node.shards.all()
        if live is not self._live_shards:
            self._live_shards = live
            self._local.opened_shards &= live.keys()
            self._local.written_s = {one: at_s for one, at_s in self._local.written_s.items() if one in live}
            self._propagated.retain(live.keys())
