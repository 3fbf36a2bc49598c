"""Executes DELETE, DROP SERIES and DROP MEASUREMENT on every owner of the affected shards.

A tombstone masks all points with an older version, whenever they arrive, so replicas converge regardless of the order
in which they receive writes and deletes. A delete succeeds when as many owners of each shard as its consistency level
requires have applied it, and hints are stored for the remaining owners. Without a level, it needs a majority or all of
the reachable owners, because the delete and its hints could otherwise be lost with a single host.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd import query
from dsdbd.cluster.load.batched import in_groups
from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.cluster.shard_map import key_of
from dsdbd.coordinator.clock_agreement import clock_problem
from dsdbd.coordinator.continuous.pruning import record_pruning
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.writes.consistency import Consistency, parse_consistency, required_acks
from dsdbd.coordinator.writes.delete_targets import DeleteTargets
from dsdbd.coordinator.writes.downsampled_deletes import after_deleting, delete_despite_downsampling
from dsdbd.coordinator.writes.in_flight import InFlight
from dsdbd.coordinator.writes.twin_deletes import with_twins
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, NoLeader, NotOwner, OutcomeUnknown, RequestError, ShardUnavailable, Unavailable
from dsdbd.influxql import ast
from dsdbd.influxql.where import split_by_time
from dsdbd.limits import MAX_TOMBSTONE_BYTES
from dsdbd.meta.commands import DropMeasurementSchema
from dsdbd.meta.refusals import named_shards
from dsdbd.meta.state import lookups
from dsdbd.replication.handoff.messages import DeleteRequest
from dsdbd.storage import RecordKind, ShardKey
from dsdbd.storage.blocks.tombstone import Tombstone, decode_tombstones, encode_tombstones

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Collection, Mapping, Sequence

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.coordinator.writes.field_types import FieldTypes
    from dsdbd.coordinator.writes.known_series import KnownSeries
    from dsdbd.meta.state.meta_state import MetaState, RetentionPolicy
    from dsdbd.query import Deletion
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.service import AntiEntropy

log = structlog.get_logger("write")
_BARRIER_TIMEOUT_S = 5.0
_MAX_CONCURRENT_HINTS = 256
_MAX_DELETE_THREADS = 4
"""The number of threads that apply a delete. Each shard syncs a separate file, and each thread syncs the WAL once."""
_MAX_ROUNDS = 3
"""The maximum number of times that a delete is sent while its shards keep moving to other nodes."""
_RETRY_DELAY_S = 0.1
"""The delay before retrying a failed request to a reachable owner.

Requests can fail for a short time after this node has stalled.
"""
_OBSERVE_TIMEOUT_S = 2.0
"""The timeout for exchanging write versions, which order writes and deletes, with another node.

It applies to fetching the node's latest version before a delete, and to sending the delete's version to non-owners.
"""


class Deleter:
    """Deletes points on behalf of clients and other coordinators. Each node has one instance."""

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        clock: VersionClock,
        detector: FailureDetector,
        handoff: HintedHandoff,
        repair: AntiEntropy,
        reader: SelectExecutor,
        field_types: FieldTypes,
        known_series: KnownSeries,
    ) -> None:
        self._node = node
        self._storage = storage
        self._clock = clock
        self._detector = detector
        self._handoff = handoff
        self._repair = repair
        self._reader = reader
        self._field_types = field_types
        self._known_series = known_series
        self.in_flight = InFlight()
        """The deletes and UNDROP statements that this node coordinates, which must not overlap a schema change."""

    async def delete(
        self,
        database: str,
        statement: ast.Delete | ast.DropSeries,
        now_ns: int,
        *,
        policy: str | None = None,
        level: Consistency | None = None,
        cancelled: Cancellation | None = None,
    ) -> None:
        """Execute DELETE or DROP SERIES.

        On return, the points are deleted on reachable owners, and other owners will delete them when they recover.
        ``policy`` is the retention policy to delete from: empty for the default, or None for all of them, as in
        InfluxQL. ``cancelled`` cancels the search for points that match a condition on field values. If ``level`` is
        None, the write consistency level of each retention policy applies.

        Raises RequestError, NotFound or Unavailable if nothing was deleted. Raises OutcomeUnknown if some owners may
        have applied the delete, in which case the statement is safe to retry.
        """
        async with self.deleting(database, statement.sources):
            delete = partial(self._delete, database, statement, now_ns, policy, level, cancelled or Cancellation())
            await delete_despite_downsampling(self._node.metadata, delete)

    @contextlib.asynccontextmanager
    async def deleting(self, database: str, sources: Sequence[ast.Source]) -> AsyncIterator[None]:
        """Update the metadata, and exclude schema changes, whose copies would bring deleted points back.

        A change that is already recorded makes the delete fail. A later change waits for the ``with`` block.
        """
        with self.in_flight.track():
            await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
            for change in lookups.database(self._node.metadata.state, database).schema_changes:
                if query.select_measurements(sources, change.measurements):
                    raise Unavailable(
                        f"nothing was deleted: {change.statement} is in progress; retry when it has finished"
                    )
            yield

    async def _delete(
        self,
        database: str,
        statement: ast.Delete | ast.DropSeries,
        now_ns: int,
        policy: str | None,
        level: Consistency | None,
        cancelled: Cancellation,
    ) -> Collection[int]:
        split = [split_by_time(statement.condition, time_ns) for time_ns in (now_ns, now_ns + 1)]
        if split[0] != split[1] and (reason := clock_problem(self._node, self._detector, self._clock)):
            raise Unavailable(f"cannot delete relative to now(): {reason}. Use an absolute timestamp instead")
        state = self._node.metadata.state
        owner = lookups.database(state, database)
        only = None if policy is None else lookups.policy(state, database, policy).name
        policies = [one for one in lookups.policies_with_dropped(state, owner) if only in (None, one.name)]
        reached = await self._observe_versions()
        # Choose the version before looking up the points, so that points written from now on are not deleted.
        version = await self._clock.next_reserved()
        targets = DeleteTargets(self._reader, owner, cancelled)
        try:
            deletions = await targets.find(policies, statement, now_ns)
        except ShardUnavailable as error:
            raise ShardUnavailable(
                f"nothing was deleted: a condition on fields needs a quorum read, and {error.message}"
            ) from error
        work: dict[int, list[Tombstone]] = {}
        for one, found in deletions:
            add_tombstones(work, one, found, version)
        await self._require_owners(work, level, reached)
        for one, found in deletions:
            await record_pruning(self._node.metadata, database, one.name, found, now_ns)
        await self._delete_at_owners(work, version, level)
        return work

    async def choose_version(self) -> int:
        """Return a write version for a delete, higher than that of any point acknowledged by a majority of its owners.

        Raises NoLeader.
        """
        await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
        await self._observe_versions()
        return await self._clock.next_reserved()

    async def delete_older(
        self, policy: RetentionPolicy, deletions: Sequence[Deletion], version: int, level: Consistency | None = None
    ) -> None:
        """Delete the selected points whose write version is older than ``version``.

        Raises the same errors as ``delete``.
        """
        work: dict[int, list[Tombstone]] = {}
        add_tombstones(work, policy, deletions, version)
        await self._delete_at_owners(work, version, level)

    async def restore(self, policy: RetentionPolicy, tombstones: Sequence[Tombstone]) -> None:
        """Apply the tombstones of another shard, such as one that the metadata lost, to a retention policy's shards.

        The tombstones keep their write versions. Raises the same errors as ``delete``.
        """
        work: dict[int, list[Tombstone]] = {}
        for one in tombstones:
            for group in lookups.groups_overlapping(policy, one.min_ns, one.max_ns):
                for shard in group.shards:
                    work.setdefault(shard.id, []).append(one)
        if work:
            version = max(one.version for one in tombstones)
            self._clock.observe(version)
            await self._delete_at_owners(work, version)

    async def drop_measurement(self, database: str, name: str, level: Consistency | None = None) -> None:
        """Execute DROP MEASUREMENT, which removes points and field types. Raises the same errors as ``delete``."""
        async with self.deleting(database, [ast.Measurement(name)]):
            await self._drop_measurement(database, name, level)

    async def _drop_measurement(self, database: str, name: str, level: Consistency | None) -> None:
        state = self._node.metadata.state
        owner = lookups.database(state, database)
        targets = DeleteTargets(self._reader, owner, Cancellation())
        if not await targets.policies_with(name, lookups.policies_with_dropped(state, owner)):
            return
        await delete_despite_downsampling(self._node.metadata, partial(self._delete_measurement, database, name, level))
        # Delete again, so that concurrently written points do not outlive their field types. Points written with new
        # types have higher versions and survive.
        with after_deleting():
            await self._observe_versions()
            version = await self._clock.next_reserved()
            await self._node.metadata.propose(DropMeasurementSchema(database, name))
            await self._delete_at_owners(self._measurement_tombstones(database, name, version), version, level)

    async def _observe_versions(self) -> set[int]:
        """Advance the version clock past the newest version of any reachable data node, and return those nodes.

        A delete masks only lower versions. Clocks can be skewed, and a node that has just joined has not seen recently
        acknowledged points. If a majority of the owners acknowledged a point, at least one reachable node is expected
        to know its version.
        """
        everyone = {peer.id for peer in self._node.metadata.state.data_nodes}
        return await self._probe(everyone.difference(self._detector.down()), _OBSERVE_TIMEOUT_S)

    async def _probe(self, node_ids: Collection[int], timeout_s: float) -> set[int]:
        """Observe the newest versions of the given data nodes, and return the nodes that responded."""
        reached = {one for one in node_ids if one == self._node.data_id}
        peers = [one for one in self._node.metadata.state.data_nodes if one.id in node_ids and one.id not in reached]
        asked = (self._node.peers.call(peer.tcp_addr, "GET", "/cluster/pulse", timeout_s=timeout_s) for peer in peers)
        for peer, answer in zip(peers, await asyncio.gather(*asked, return_exceptions=True), strict=True):
            try:
                if isinstance(answer, BaseException):
                    raise answer
                reached.add(peer.id)
                self._clock.observe(decode_json(answer, ProbeResponse).version)
            except (DSDBError, msgspec.MsgspecError) as error:
                log.info("newest version of a data node unknown", address=peer.tcp_addr, reason=str(error))
        return reached

    async def _require_owners(self, shards: Collection[int], level: Consistency | None, reached: set[int]) -> None:
        """Raise Unavailable if a shard has too few reachable owners. The nodes in ``reached`` have just responded."""
        state = self._node.metadata.state
        for place in (one for one in lookups.stored_shards(state) if one.shard.id in shards):
            owners, effective = set(place.shard.owners), _level_of(state, place, level)
            required = required_acks(effective, len(owners))
            if len(owners & reached) < required:
                # An owner may be slow, or may have returned before the failure detector has noticed it.
                reached |= await self._probe(owners - reached, self._node.config.cluster.shard_writer_timeout_s)
            if len(owners & reached) < required:
                needs = "a delete" if effective is None else f"consistency={effective.value}"
                origin = "" if effective is level else f" (the CONSISTENCY of retention policy {place.policy.name})"
                missing = ", ".join(f"data node {one}" for one in sorted(owners - reached))
                raise Unavailable(
                    f"nothing was deleted: {missing} cannot be reached, and {needs}{origin} needs {required} of the "
                    f"{len(owners)} owners of shard {place.shard.id}; check the nodes with `dsdb status`, then retry"
                )

    async def _delete_measurement(self, database: str, name: str, level: Consistency | None = None) -> Collection[int]:
        """Delete a measurement's points, and return the IDs of the shards."""
        reached = await self._observe_versions()
        version = await self._clock.next_reserved()
        work = self._measurement_tombstones(database, name, version)
        await self._require_owners(work, level, reached)
        await self._delete_at_owners(work, version, level)
        return work

    def _measurement_tombstones(self, database: str, name: str, version: int) -> dict[int, list[Tombstone]]:
        state = self._node.metadata.state
        work: dict[int, list[Tombstone]] = {}
        for policy in lookups.policies_with_dropped(state, lookups.database(state, database)):
            add_tombstones(work, policy, [query.Deletion(name, None, query.MIN_NS, query.MAX_NS)], version)
        return work

    async def receive(self, body: bytes) -> None:
        """Durably apply a delete sent by another coordinator. Raises RequestError or Unavailable."""
        request = decode_request(body, DeleteRequest)
        self._clock.observe(request.version)
        self._field_types.forget()
        self._known_series.note_delete()
        if not request.shards:
            return
        await reach_index(self._node, request.metadata_index, self._node.config.cluster.shard_writer_timeout_s / 2)
        await self._delete_locally(request)

    async def _delete_locally(self, request: DeleteRequest) -> None:
        """Apply a delete to the local replicas.

        Raises NotOwner if this node no longer owns any of the shards, even if the delete was applied, so that a hint is
        sent to the new owner. A coordinator finds new owners in the metadata. Its request must not fail because some
        of the shards have moved, which happens all the time during a rebalance.
        """
        store = self._storage.require()
        # Include dropped shards, so that deleted points do not reappear after UNDROP.
        places = self._node.shards.all()
        decoded = [decode_tombstones(encoded) for encoded in request.tombstones]
        wanted: list[tuple[ShardKey, tuple[Tombstone, ...]]] = []
        for shard_id, at in request.shards:
            # Skip a shard that is no longer in the metadata, because UNDROP cannot restore it.
            if (place := places.get(shard_id)) and self._node.data_id in lookups.write_targets(place.shard):
                wanted.append((key_of(place), decoded[at]))
        some = (wanted[at::_MAX_DELETE_THREADS] for at in range(min(_MAX_DELETE_THREADS, len(wanted))))
        results = await asyncio.gather(
            *(asyncio.to_thread(store.delete_all, part) for part in some), return_exceptions=True
        )
        shards = [key.shard_id for key, _ in wanted]
        for result in results:
            if isinstance(result, BaseException):
                # Other owners may have applied the delete, and only the coordinator knows that this replica has not.
                self._repair.suspect_after_failed_write(*shards)
                raise result
        if self._node.shards.elsewhere().issuperset(shard_id for shard_id, _ in request.shards):
            raise self._node.shards.not_owner(request.shards[0][0])

    def _plan_round(
        self, work: Mapping[int, Sequence[Tombstone]], version: int, level: Consistency | None
    ) -> DeletionRound:
        """Build the delete request for each data node.

        Owners receive the tombstones. Other nodes receive only the delete's write version, which ensures that writes
        that they coordinate later are newer than the delete.
        """
        state = self._node.metadata.state
        work = with_twins(state, work)
        found = DeletionRound(
            {data_node.id: DeleteRequest(version, state.index, [], []) for data_node in state.data_nodes}
        )
        known: dict[int, dict[bytes, int]] = {}
        for place in lookups.stored_shards(state):
            shard = place.shard
            if shard.id not in work:
                continue
            found.keys[shard.id] = key_of(place)
            found.owners[shard.id] = shard.owners
            if (effective := _level_of(state, place, level)) is not None:
                found.required[shard.id] = required_acks(effective, len(shard.owners))
            deleted = found.encoded[shard.id] = encode_tombstones(work[shard.id])
            for writer in lookups.write_targets(shard):
                request = found.requests.get(writer)
                if request is None:
                    raise Unavailable(f"data node {writer}, an owner of shard {shard.id}, is not registered")
                places = known.setdefault(writer, {})
                if deleted not in places:
                    request.tombstones.append(deleted)
                request.shards.append((shard.id, places.setdefault(deleted, len(places))))
        return found

    async def _delete_at_owners(
        self, work: Mapping[int, Sequence[Tombstone]], version: int, level: Consistency | None = None
    ) -> None:
        """Send a delete to every owner, and write hints for owners that failed if another owner succeeded.

        Shards may move concurrently, and a node with stale metadata may acknowledge a delete for a shard that it no
        longer owns. After all nodes have responded, the latest metadata is therefore checked to confirm that every
        owner has the delete. A node that receives a replica after that check copies the tombstones from an owner.

        If this node crashes before writing the hints, the client receives no response and the replicas may differ.
        Anti-entropy repair then propagates the delete in every shard where at least one owner has it.
        """
        self._field_types.forget()
        self._known_series.note_delete()
        found = self._plan_round(work, version, level)
        found.targets = list(found.requests)
        stale: NoLeader | None = None
        for _ in range(_MAX_ROUNDS):
            await self._send(found)
            await self._retry(found)
            try:
                await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
            except NoLeader as error:
                stale = error
                break
            newer = self._plan_round(work, version, level)
            newer.continue_from(found)
            found = newer
            if not found.targets:
                break
        for owner in found.targets:
            if found.requests[owner].shards and stale is None:
                found.failures.setdefault(owner, Unavailable("shards moved again before the delete could be delivered"))
        below_majority = found.below_majority(self._detector.down())
        without_hint = await self._write_hints(found)
        raise_failures(
            found.owners,
            found.failures,
            without_hint,
            may_have_deleted=found.may_have_deleted,
            below_majority=below_majority,
            required=found.required,
        )
        if stale is not None:
            raise OutcomeUnknown(
                f"the points were deleted, but a newly added owner may have missed the delete: {stale.message}; "
                "repeat the statement"
            )

    async def _send(self, found: DeletionRound) -> None:
        """Send a delete concurrently to every node in ``found.targets``, and record the failures."""
        results = await asyncio.gather(
            *(self._delete_at_owner(owner, found.remainder(owner)) for owner in found.targets), return_exceptions=True
        )
        for owner, result in zip(found.targets, results, strict=True):
            if isinstance(result, DSDBError):
                if found.requests[owner].shards:
                    found.failures[owner] = result
            elif isinstance(result, BaseException):
                raise result

    async def _retry(self, found: DeletionRound) -> None:
        """Retry the delete on reachable owners until enough have applied it or the shard writer timeout expires."""
        deadline_s = self._node.clock.monotonic_s() + self._node.config.cluster.shard_writer_timeout_s
        while (again := found.below_majority(self._detector.down())) and self._node.clock.monotonic_s() < deadline_s:
            await asyncio.sleep(_RETRY_DELAY_S)
            # Before retrying, remember whether the failed attempts may already have deleted points.
            found.may_have_deleted = found.may_have_deleted or any(
                _may_have_deleted(found.failures[owner]) for owner in again
            )
            for owner in again:
                del found.failures[owner]
            found.targets = list(again)
            await self._send(found)

    async def _write_hints(self, found: DeletionRound) -> set[int]:
        """Write a hint for every node that missed the delete, and return the nodes whose hints could not be written."""
        missed_deletions = found.missed_deletions()
        if not self._handoff.is_open:
            return {owner for owner, _ in missed_deletions}
        without_hint: set[int] = set()
        for some in in_groups(missed_deletions, _MAX_CONCURRENT_HINTS):
            kept = await asyncio.gather(
                *(
                    self._handoff.add_hint(owner, found.keys[shard_id], found.encoded[shard_id], kind=RecordKind.DELETE)
                    for owner, shard_id in some
                ),
                return_exceptions=True,
            )
            for (owner, shard_id), result in zip(some, kept, strict=True):
                if isinstance(result, Unavailable):
                    log.warning("hint for a deletion not written", owner=owner, shard=shard_id, reason=result.message)
                    without_hint.add(owner)
                elif isinstance(result, BaseException):
                    raise result
        return without_hint

    async def _delete_at_owner(self, owner: int, request: DeleteRequest) -> None:
        if owner == self._node.data_id:
            if request.shards:
                await self._delete_locally(request)
            return
        peer = lookups.data_node(self._node.metadata.state, owner)
        if peer is None:
            raise Unavailable(f"data node {owner} is not registered")
        timeout_s = self._node.config.cluster.shard_writer_timeout_s if request.shards else _OBSERVE_TIMEOUT_S
        await self._node.peers.call(peer.tcp_addr, "POST", "/internal/delete", encode(request), timeout_s=timeout_s)


def _level_of(state: MetaState, place: lookups.ShardPlace, level: Consistency | None) -> Consistency | None:
    """Return the requested level, or else the current write consistency level of a shard's retention policy."""
    policy = lookups.find_policy(state, place.database.name, place.policy.name)
    if level or policy is None:  # The level of a dropped retention policy no longer applies.
        return level
    return parse_consistency(policy.consistency or "")


def add_tombstones(
    work: dict[int, list[Tombstone]], policy: RetentionPolicy, found: Sequence[Deletion], version: int
) -> None:
    """Add tombstones to ``work`` for each shard of a retention policy that overlaps a deletion's time range.

    Raises RequestError if a condition is too large to store in every shard.
    """
    for deletion in found:
        tombstone = Tombstone(deletion.measurement, deletion.predicate, deletion.min_ns, deletion.max_ns, version)
        size_bytes = len(encode_tombstones([tombstone]))
        if size_bytes > MAX_TOMBSTONE_BYTES:
            raise RequestError(
                f"the delete condition is {size_bytes} bytes, which exceeds the limit of {MAX_TOMBSTONE_BYTES}; "
                "split it into several statements, or use a regular expression"
            )
        for group in lookups.groups_overlapping(policy, deletion.min_ns, deletion.max_ns):
            for shard in group.shards:
                work.setdefault(shard.id, []).append(tombstone)


class DeletionRound(msgspec.Struct):
    """One attempt to send a delete to all data nodes: the request for each node, and the results.

    A delete takes several such rounds if its shards move in the meantime. ``keys`` identifies the affected shards.
    ``failures`` maps each node that did not acknowledge to its error. ``targets`` lists the nodes to contact in this
    round; the other nodes were sent the same shards in an earlier round. ``may_have_deleted`` is True if an earlier
    attempt may have deleted points.
    """

    requests: dict[int, DeleteRequest]
    keys: dict[int, ShardKey] = msgspec.field(default_factory=dict)
    owners: dict[int, tuple[int, ...]] = msgspec.field(default_factory=dict)
    encoded: dict[int, bytes] = msgspec.field(default_factory=dict)
    failures: dict[int, DSDBError] = msgspec.field(default_factory=dict)
    targets: list[int] = msgspec.field(default_factory=list)
    may_have_deleted: bool = False
    required: dict[int, int] = msgspec.field(default_factory=dict)
    """The acknowledgements needed for each shard that has a consistency level. They take the place of a majority."""
    confirmed: dict[int, set[int]] = msgspec.field(default_factory=dict)
    """The shards for which each node has acknowledged the delete in an earlier round."""

    def remainder(self, node_id: int) -> DeleteRequest:
        """Return a node's request without its confirmed shards, so that few shards can move during a later round."""
        request, confirmed = self.requests[node_id], self.confirmed.get(node_id, ())
        return msgspec.structs.replace(request, shards=[one for one in request.shards if one[0] not in confirmed])

    def continue_from(self, earlier: DeletionRound) -> None:
        """Carry over the results of the previous attempt to send this delete.

        A node is contacted again if it has gained a shard since then, or responded that it is no longer an owner.
        """
        self.may_have_deleted = earlier.may_have_deleted or any(
            request.shards and _may_have_deleted(earlier.failures.get(node_id))
            for node_id, request in earlier.requests.items()
        )
        for node_id, request in self.requests.items():
            before = earlier.requests.get(node_id)
            same = before is not None and {one for one, _ in request.shards} <= {one for one, _ in before.shards}
            failure = earlier.failures.get(node_id)
            if before is not None and failure is None:
                self.confirmed[node_id] = {one for one, _ in before.shards}
            if not same or (isinstance(failure, NotOwner) and request.shards):
                self.targets.append(node_id)
            elif failure is not None and request.shards:
                self.failures[node_id] = failure

    def missed_deletions(self) -> list[tuple[int, int]]:
        """Return (node ID, shard ID) for each delete that a node missed and another owner of the shard applied."""
        return [
            (node_id, shard_id)
            for node_id in self.failures
            for shard_id, _ in self.requests[node_id].shards
            if self.is_deleted_somewhere(shard_id)
        ]

    def below_majority(self, down: Collection[int]) -> dict[int, list[int]]:
        """Return the owners on which to retry a delete, each with its shards on which the delete lacks a majority.

        Shards for which no owner applied the delete are excluded. So are owners that are down, rejected the request as
        invalid, or no longer own the shard. In the last case, newer metadata identifies the new owners.
        """
        found: dict[int, list[int]] = {}
        for shard_id, owners in self.owners.items():
            failed = [owner for owner in owners if owner in self.failures]
            if 0 < len(owners) - len(failed) < self.required.get(shard_id, len(owners) // 2 + 1):
                for owner in failed:
                    if owner not in down and not isinstance(self.failures[owner], NotOwner | RequestError):
                        found.setdefault(owner, []).append(shard_id)
        return found

    def is_deleted_somewhere(self, shard_id: int) -> bool:
        """Return True if at least one owner of the shard acknowledged the delete."""
        return any(owner not in self.failures for owner in self.owners[shard_id])


def _may_have_deleted(error: DSDBError | None) -> bool:
    """Return True if a node that returned ``error`` may have deleted points. None means that it succeeded."""
    if isinstance(error, NotOwner) or (isinstance(error, PeerUnreachable) and error.sent):
        return True
    return not isinstance(error, Unavailable | RequestError)


def raise_failures(
    owners: Mapping[int, tuple[int, ...]],
    failures: Mapping[int, DSDBError],
    without_hint: Collection[int],
    *,
    may_have_deleted: bool = False,
    below_majority: Mapping[int, Sequence[int]] | None = None,
    required: Mapping[int, int] | None = None,
) -> None:
    """Raise an error unless a delete has enough acknowledgements per shard and a hint for every failed owner.

    ``owners`` maps each shard ID to its owners. ``failures`` holds the nodes that did not acknowledge, and
    ``without_hint`` is the subset that has no hint. ``may_have_deleted`` indicates that an earlier attempt may have
    deleted points. ``below_majority`` maps failed nodes that are up to their shards that lack a majority.
    ``required`` maps shards to the acknowledgements that their consistency level needs. Raises Unavailable if nothing
    was deleted, and OutcomeUnknown otherwise.
    """
    undeleted = [shard_id for shard_id, those in owners.items() if all(owner in failures for owner in those)]
    short = [
        f"{confirmed} of {needed} required owners of shard {shard_id}"
        for shard_id, needed in (required or {}).items()
        if (confirmed := sum(owner not in failures for owner in owners[shard_id])) < needed
    ]
    if not (undeleted or without_hint or below_majority or short):
        return
    reasons = "; ".join(f"data node {owner}: {error.message}" for owner, error in failures.items())
    nothing = not may_have_deleted and not any(map(_may_have_deleted, failures.values()))
    if nothing and len(undeleted) == len(owners):
        raise Unavailable(f"nothing was deleted: {reasons}")
    if undeleted:
        raise OutcomeUnknown(
            f"the points were deleted in {len(owners) - len(undeleted)} of {len(owners)} shards, but no owner of "
            f"the remaining shards confirmed: {reasons}; repeat the statement when those owners are available"
        )
    if short:
        raise OutcomeUnknown(
            f"the points were deleted, but only {short[0]} confirmed: {reasons}; queries may return the points until "
            "the other owners have received the delete; it is safe to repeat the statement"
        )
    if not without_hint:
        shards = named_shards(sorted({shard for those in (below_majority or {}).values() for shard in those}))
        raise OutcomeUnknown(
            f"the points were deleted, but fewer than a majority of the owners of {shards} confirmed: "
            f"{reasons}; only this node has hints for the remaining owners; it is safe to repeat the statement"
        )
    raise OutcomeUnknown(
        f"the points were not deleted on every owner, and hints could not be stored for some owners: {reasons}; "
        "queries may return the points until those owners are repaired; it is safe to repeat the statement"
    )
