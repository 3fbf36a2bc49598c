"""The server side of a restore: creates missing metadata, writes the rows and verifies the result.

Rows use the normal write path, so they are placed according to this cluster's shards and owners, regardless of the
source cluster's layout. Rows keep their original versions, so a restore never overrides newer points or deletes, and is
idempotent.
"""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING

import numpy as np

from dsdbd.cluster.shard_map import key_of
from dsdbd.coordinator.backup.access import restore_access
from dsdbd.coordinator.backup.manifest import add_digests
from dsdbd.coordinator.backup.restore_plan import (
    OTHER_RESOLUTION,
    Compared,
    Prepared,
    differs,
    field_conflicts,
    missing_queries_and_subscriptions,
    needed_database,
    needed_policy,
    target_name,
    user_commands,
)
from dsdbd.coordinator.writes.field_types import DropCause, DroppedPoints, split_fields
from dsdbd.coordinator.writes.shard_mapper import covered_rows, split_by_shard
from dsdbd.decoding import json_decoder
from dsdbd.errors import DSDBError, FieldTypeConflict, RequestError, ShardUnavailable, Unavailable
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.meta.commands import CreateDownsampledGroup, CreateFields, CreateShardGroups
from dsdbd.meta.state import lookups
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.storage.digest.diff import deleted_points

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.backup.manifest import DatabaseEntry, Digests, Policy
    from dsdbd.coordinator.backup.restore_plan import Preparation
    from dsdbd.coordinator.backup.snapshot import BackupSource
    from dsdbd.coordinator.writes.consistency import Consistency
    from dsdbd.coordinator.writes.points_writer import PointsWriter
    from dsdbd.coordinator.writes.shard_mapper import ShardPoints
    from dsdbd.meta.state import MetaState, RetentionPolicy, Shard, ShardGroup
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.model.columns import Points
    from dsdbd.storage.blocks.tombstone import Tombstone

_TIMEOUT_S = 60.0
_MAX_VERSION = 1 << 62
"""The highest write version accepted for a restored row. Versions are timestamps; this one is in the year 2116.

Subsequent writes must have higher versions than the restored rows, so the limit leaves headroom. It still admits points
that were written while a clock was several years ahead.
"""
_MAX_REPORTED_CONFLICTS = 20
_compared_decoder = json_decoder(Compared)


class Restore:
    """Restores the metadata and rows that a client sends. Each node has one instance, used on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, writes: PointsWriter, source: BackupSource) -> None:
        self._node = node
        self._storage = storage
        self._writes = writes
        self._source = source

    async def prepare(self, wanted: Preparation) -> Prepared:
        """Create missing databases, retention policies, field types and users, leaving existing ones unchanged.

        Raises RequestError, FieldTypeConflict (before any change is made), MetaRejected, NoLeader or OutcomeUnknown. If
        a crash interrupts the call, repeating the request creates the remaining objects.
        """
        await self._node.metadata.barrier(self._node.config.cluster.write_timeout_s)
        state = self._node.metadata.state
        names = {id(database): target_name(wanted, database) for database in wanted.databases}
        conflicts = await asyncio.to_thread(_conflicts, state, wanted, names)
        if conflicts:
            raise FieldTypeConflict(
                "nothing was restored because field types in the backup conflict with this cluster: "
                + "; ".join(conflicts[:_MAX_REPORTED_CONFLICTS])
                + ("; and more" if len(conflicts) > _MAX_REPORTED_CONFLICTS else "")
                + '. Restore the database under a new name with "-newdb".'
            )
        done = Prepared([], [])
        for database in wanted.databases:
            await self._create_database(names[id(database)], database, done)
        if not wanted.new_database:
            await self._create_queries_and_users(wanted, done)
            if wanted.access:
                await restore_access(self._node.metadata, wanted.access, done.made, done.kept)
        return done

    async def store(
        self, database: str, policy: str, body: bytes, consistency: Consistency | None, downsampled: str = ""
    ) -> list[DroppedPoints]:
        """Write an encoded batch of backup rows, and return the dropped points with the reasons.

        The rows keep their original write versions. For the rows of a downsampled shard, ``downsampled`` has the form
        ``START,END,INTERVAL``, in nanoseconds. Raises RequestError and any error that a write can raise.
        """
        batch = await self._decode(body)
        if downsampled:
            await self._ensure_downsampled_group(database, policy, downsampled, batch.points)
        dropped = await self._writes.restore(
            database=database, policy=policy, points=batch.points, consistency=consistency
        )
        return [
            DroppedPoints(f"{OTHER_RESOLUTION} ({one.reason.rpartition('; ')[0]})", one.count)
            if one.cause is DropCause.DOWNSAMPLED
            else one
            for one in dropped
        ]

    async def _ensure_downsampled_group(
        self, database: str, policy: str, downsampled: str, points: Sequence[Points]
    ) -> None:
        """Create the shard group for downsampled rows, unless other groups overlap it and receive the rows instead."""
        metadata = self._node.metadata
        if not re.fullmatch(r"(?:-?[0-9]{1,19},){2}[0-9]{1,18}", downsampled):
            raise RequestError("the parameter downsampled must have the form START,END,INTERVAL")
        if metadata.state.feature_level < 8:
            raise RequestError("downsampled data can be restored only if every node runs DSDB 0.4.0 or later")
        start_ns, end_ns, interval_ns = map(int, downsampled.split(","))
        if not lookups.groups_overlapping(lookups.policy(metadata.state, database, policy), start_ns, end_ns - 1):
            advice = await self._writes.partitions.complete(CreateShardGroups(database, policy, (start_ns,)), points)
            await metadata.propose(
                CreateDownsampledGroup(database, policy, start_ns, end_ns, interval_ns, advice.partition)
            )

    async def compare(self, database: str, policy: str, body: bytes) -> Compared:
        """Verify a restore by comparing an encoded batch of backup rows with the data in the cluster.

        Returns the number of rows that are fully or partly missing, and the number that have been deleted. One owner of
        each shard is queried. Raises RequestError, NotFound or Unavailable.
        """
        found = lookups.policy(self._node.metadata.state, database, policy)
        points = (await self._decode(body)).points
        routed, left_out = await asyncio.to_thread(_routed, points, found.shard_groups)
        parts = [await self._compare_at_owner(shard, parts) for shard, parts in routed]
        return Compared(sum(part.missing for part in parts) + left_out, sum(part.deleted for part in parts))

    async def serve_compare(self, shard_id: int, body: bytes) -> Compared:
        """Count the backup rows that a local replica is missing, for ``POST /internal/backup/compare``.

        Raises ShardUnavailable if this node does not own the shard.
        """
        batch = await self._decode(body)
        place = self._node.shards.get(shard_id)
        if place is None or self._node.data_id not in place.shard.owners:
            raise ShardUnavailable(f"this node is not an owner of shard {shard_id}")
        try:
            return await asyncio.to_thread(self._compare_here, place, batch.points)
        except OSError as error:
            raise ShardUnavailable(f"shard {shard_id} cannot be read: {error.strerror}") from error

    async def digests(self, database: str, policy: str) -> Digests:
        """Return the digest of each measurement in a retention policy, summed over one replica of each shard.

        Raises NotFound or ShardUnavailable.
        """
        state = self._node.metadata.state
        chosen = lookups.policy(state, database, policy)
        shards = [shard for group in chosen.shard_groups for shard in group.shards]
        return add_digests([await self._digests_of(shard) for shard in shards])

    # --- metadata

    async def _create_database(self, name: str, database: DatabaseEntry, done: Prepared) -> None:
        metadata, meta = self._node.metadata, self._node.config.meta
        command = needed_database(metadata.state, name, database, meta.retention_autocreate_max_replicas)
        if command is not None:
            await metadata.propose(command)
            done.made.append(f"database {name}")
        else:
            done.kept.append(f"database {name} already exists; restored points are added to its existing data")
        if database.options and database.options != lookups.database_options(metadata.state, name):
            alter = to_text(ast.AlterDatabase(name, database.options))
            done.kept.append(f"the options of database {name} differ from the backup; to restore them, run: {alter}")
        for policy in database.policies:
            needed = needed_policy(metadata.state, name, policy, fresh=command is not None)
            if needed is not None:
                await metadata.propose(needed)
                done.made.append(f"retention policy {name}.{policy.name}")
            elif differs(lookups.policy(metadata.state, name, policy.name), policy):
                done.kept.append(
                    f"retention policy {name}.{policy.name} is left unchanged, although its durations differ from "
                    "the backup"
                )
            if policy.downsample and lookups.policy(metadata.state, name, policy.name).downsampling is None:
                clause = ast.Downsample(*policy.downsample, policy.downsample_except)
                enable = ast.AlterRetentionPolicy(policy.name, name, downsample=clause)
                done.kept.append(
                    "downsampling is off, so that restored raw points are kept; it would replace them with summaries, "
                    f"so keep the backup if you need them; to resume it, run: {to_text(enable)}"
                )
            done.kept.extend(_size_notes(name, policy, lookups.policy(metadata.state, name, policy.name)))
            await self._register_fields(name, policy)

    async def _register_fields(self, name: str, policy: Policy) -> None:
        metadata = self._node.metadata
        found = lookups.policy(metadata.state, name, policy.name)
        for fields in await asyncio.to_thread(lambda: list(split_fields(lookups.unknown_fields(found, policy.fields)))):
            await metadata.propose(CreateFields(name, found.name, fields))

    async def _create_queries_and_users(self, wanted: Preparation, done: Prepared) -> None:
        metadata = self._node.metadata
        for database in wanted.databases:
            for command, created in missing_queries_and_subscriptions(metadata.state, database):
                await metadata.propose(command)
                done.made.append(created)
        for user in wanted.users:
            needed = user_commands(metadata.state, user)
            for needed_command in needed:
                await metadata.propose(needed_command)
            done.made.extend([f"user {user.name}"] if needed else [])
            done.kept.extend([] if needed else [f"user {user.name} already exists and is left unchanged"])

    # --- rows

    async def _decode(self, body: bytes) -> Batch:
        try:
            batch = await asyncio.to_thread(decode_batch, body)
        except DSDBError as error:
            raise RequestError(f"cannot decode the points: {error.message}") from error
        if any(len(part) and part.versions is None for part in batch.points):
            raise RequestError('the points have no write versions; use "dsdb restore" to send them')
        newest = max((part.newest_version(0) for part in batch.points), default=0)
        if newest > _MAX_VERSION:
            raise RequestError(
                f"the points have version {newest}, which is too far in the future: the backup is corrupt"
            )
        return batch

    async def _compare_at_owner(self, shard: Shard, parts: Sequence[Points]) -> Compared:
        body = await asyncio.to_thread(encode_batch, Batch(max(part.newest_version(0) for part in parts), tuple(parts)))
        reason = "it has no owner"
        for owner in shard.owners:
            try:
                if owner == self._node.data_id:
                    return await self.serve_compare(shard.id, body)
                peer = lookups.data_node(self._node.metadata.state, owner)
                if peer is None:
                    continue
                path = f"/internal/backup/compare/{shard.id}"
                return _compared_decoder.decode(
                    await self._node.peers.call(
                        peer.tcp_addr, "POST", path, body, timeout_s=_TIMEOUT_S, last_resort=True
                    )
                )
            except Unavailable as error:
                reason = error.message
        raise ShardUnavailable(f"shard {shard.id} cannot be compared with the backup: {reason}")

    def _compare_here(self, place: ShardPlace, parts: Sequence[Points]) -> Compared:
        """Compare backup rows with the local replica of their shard. Blocks while reading the shard's files."""
        store = self._storage.require()
        if store.shard(place.shard.id) is None:
            return Compared(sum(map(len, parts)))
        key = key_of(place)
        replica = store.make_replica(key, *place.group.digest_range)
        missing = [replica.missing(part) for part in parts]
        tombstones = replica.tombstones()
        deleted = sum(_deleted(part, tombstones) for part in parts) if tombstones else 0
        return Compared(sum(len(part) for part in missing if part is not None), deleted)

    async def _digests_of(self, shard: Shard) -> dict[str, str]:
        reason = "it has no owner"
        for owner in shard.owners:
            try:
                return (await self._source.digests_at(owner, shard.id)).digests
            except Unavailable as error:
                reason = error.message
        raise ShardUnavailable(f"shard {shard.id} cannot be compared with the backup: {reason}")


def _conflicts(state: MetaState, wanted: Preparation, names: Mapping[int, str]) -> list[str]:
    """Return a message for each field whose type in the backup differs from its type in this cluster.

    ``names`` maps the ``id()`` of each database entry in the backup to the target database name.
    """
    return [
        conflict
        for database in wanted.databases
        for policy in database.policies
        for conflict in field_conflicts(state, names[id(database)], policy)
    ]


def _routed(points: Sequence[Points], groups: Sequence[ShardGroup]) -> tuple[list[ShardPoints], int]:
    """Return the rows grouped by shard, and the number of rows that no shard covers."""
    covered = [part.select(np.flatnonzero(covered_rows(part, groups))) for part in points]
    left_out = sum(map(len, points)) - sum(map(len, covered))
    return split_by_shard([part for part in covered if len(part)], groups), left_out


def _deleted(points: Points, tombstones: Sequence[Tombstone]) -> int:
    """Return the number of backup rows that are masked by a shard's tombstones."""
    assert points.versions is not None, "backup rows must have versions"
    mine = [tombstone for tombstone in tombstones if tombstone.measurement == points.measurement]
    return int(np.count_nonzero(deleted_points(points, points.versions, mine)))


def _size_notes(database: str, policy: Policy, live: RetentionPolicy) -> list[str]:
    """Explain what happens to a size limit. It is not restored, because it could delete the restored points."""
    if live.size_limit is not None:
        lift = to_text(ast.AlterRetentionPolicy(policy.name, database, max_bytes=0))
        return [f"{database}.{policy.name} has a MAX SIZE, which may delete restored points; to remove it, run: {lift}"]
    limit = to_text(ast.AlterRetentionPolicy(policy.name, database, max_bytes=policy.max_bytes))
    note = f"the size limit is off, so that all restored points are kept; to set it again, run: {limit}"
    return [note] if policy.max_bytes else []
