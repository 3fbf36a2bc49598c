"""Restores the points of shards that are missing from the metadata after ``dsdbd recover``.

The surviving node may not have known about the newest shards (``meta.recovery``). A node that rejoins still has their
files. It writes their rows and tombstones into the current shards with their original versions, and then removes the
files. Every previous owner does this, and the process is safe to repeat after a crash. Until it completes, the
``recovery`` health check lists the shards and the command that restores them.
"""

from __future__ import annotations

import asyncio
import shlex
from typing import TYPE_CHECKING, NamedTuple

import structlog
from msgspec.structs import replace

from dsdbd.cluster.disks.lost import shards_lost_in_recovery
from dsdbd.coordinator.writes.consistency import Consistency
from dsdbd.coordinator.writes.field_types import DropCause
from dsdbd.errors import DSDBError
from dsdbd.influxql.format.expressions import quote_identifier
from dsdbd.meta.refusals import shard_list
from dsdbd.meta.state import AUTOGEN, hosts
from dsdbd.meta.state.lookups import stored_names
from dsdbd.model.summary_fields import may_have_summaries

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.writes.deletes import Deleter
    from dsdbd.coordinator.writes.points_writer import PointsWriter
    from dsdbd.meta.state import MetaState, RetentionPolicy
    from dsdbd.storage import Shard, ShardKey

log = structlog.get_logger("services")
_CHECK_INTERVAL_S = 2.0
_BARRIER_TIMEOUT_S = 5.0
_MAX_SUGGESTED_REPLICAS = 3


class _Rejection(NamedTuple):
    """The reason why a retention policy rejected the points of a lost shard that was being restored.

    ``expired`` is True if the points were too old.
    """

    reason: str
    expired: bool
    policy: RetentionPolicy

    def applies_to(self, policy: RetentionPolicy) -> bool:
        """Return True if the retention policy would reject the lost shard's points again.

        That is the case if its duration is unchanged and, unless the points were too old, its field types are unchanged
        too.
        """
        return policy.duration_ns == self.policy.duration_ns and (self.expired or policy.schema is self.policy.schema)


class UnknownShards:
    """Restores the points of local shards that were lost from the metadata during recovery.

    Must be used on the event loop.
    """

    def __init__(self, node: LocalNode, storage: LocalStore, writer: PointsWriter, deleter: Deleter) -> None:
        self._node = node
        self._storage = storage
        self._writer = writer
        self._deleter = deleter
        self._rejections: dict[int, _Rejection] = {}
        self._failures: dict[int, str] = {}
        node.health.register_warnings("recovery", self._problems)

    async def run(self) -> None:
        """Restore the points of each lost shard whose retention policy exists, until cancelled."""
        while True:
            await self._node.idleness.pause(_CHECK_INTERVAL_S)
            for shard in self._found():
                if not self._node.metadata.has_leader() or not self._is_due(shard):
                    continue
                try:
                    await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
                    await self._rewrite(shard)
                except (DSDBError, OSError) as error:
                    self._failures[shard.shard_id] = str(error)
                    log.info("points of a former shard wait", shard=shard.shard_id, reason=str(error))

    def _found(self) -> list[Shard]:
        store = self._storage.opened
        return [] if store is None else shards_lost_in_recovery(self._node, store)

    def _is_due(self, shard: Shard) -> bool:
        target = _target_of(self._node.metadata.state, shard.key)
        rejection = self._rejections.get(shard.shard_id)
        return target is not None and (rejection is None or not rejection.applies_to(target[1]))

    async def _rewrite(self, shard: Shard) -> None:
        target = _target_of(self._node.metadata.state, shard.key)
        if target is None:
            return
        database, policy = target
        store, rows = self._storage.require(), 0
        if shard.dropped:
            return
        self._rejections.pop(shard.shard_id, None)
        # The shard group's time range is irrelevant here, because it is used only to compute digests.
        replica = store.make_replica(shard.key, 0, 1)
        # Another previous owner may have missed a delete, and could rewrite the deleted rows.
        tombstones = await asyncio.to_thread(replica.tombstones)
        await self._deleter.restore(self._newer_shards(policy, shard), tombstones)
        reason, is_expired = "", False
        for measurement in await asyncio.to_thread(replica.measurements):
            if may_have_summaries((await asyncio.to_thread(shard.schema.summary, measurement)).fields):
                reason = "they are downsampled, and the recovered metadata may still list their raw points"
                is_expired = False
                continue
            pieces = replica.export(measurement)
            while (points := await asyncio.to_thread(next, pieces, None)) is not None:
                dropped = await self._writer.restore(
                    database=database, policy=policy.name, points=[points], consistency=Consistency.QUORUM
                )
                if dropped and not reason:
                    reason, is_expired = dropped[0].reason, dropped[0].cause is DropCause.EXPIRED
                rows += len(points)
        # The rows may have created shard groups, which also need the tombstones.
        _, policy = _target_of(self._node.metadata.state, shard.key) or target
        await self._deleter.restore(self._newer_shards(policy, shard), tombstones)
        self._failures.pop(shard.shard_id, None)
        if reason:
            self._rejections[shard.shard_id] = _Rejection(reason, is_expired, policy)
            log.warning("points of a former shard stay where they are", directory=str(shard.directory), reason=reason)
            return
        if await asyncio.to_thread(shard.has_quarantined_files):
            directory = await asyncio.to_thread(store.set_aside, [shard])
            log.warning("moved shard with corrupt files set aside", shard=shard.shard_id, directory=str(directory))
        else:
            await asyncio.to_thread(store.retain, lambda key: key != shard.key)
        log.warning("points of a former shard written again", shard=shard.shard_id, rows=rows)

    @staticmethod
    def _newer_shards(policy: RetentionPolicy, lost: Shard) -> RetentionPolicy:
        """Return the policy without the shards that existed before a lost shard was created.

        Those shards received its deletes directly, and the deleted points may have been restored to them since.
        """
        groups = (
            replace(group, shards=tuple(one for one in group.shards if one.id > lost.shard_id))
            for group in policy.shard_groups
        )
        return replace(policy, shard_groups=tuple(groups))

    def _problems(self) -> Iterator[str]:
        by_advice: dict[tuple[str, str, str], list[int]] = {}
        for shard in self._found():
            by_advice.setdefault((shard.key.database, shard.key.policy, self._advice(shard)), []).append(shard.shard_id)
        for (database, policy, advice), shards in by_advice.items():
            yield (
                f"shards {shard_list(sorted(shards))} of {quote_identifier(database)}.{quote_identifier(policy)} "
                f"exist on this node but are missing from the recovered metadata. {advice}"
            )

    def _advice(self, shard: Shard) -> str:
        """Return a message with the restore status of a lost shard, or the commands that restore its points."""
        state = self._node.metadata.state
        target = _target_of(state, shard.key)
        rejection = self._rejections.get(shard.shard_id)
        set_aside = f"dsdb node set-aside {self._node.data_id}"
        if target is None:
            autocreate = self._node.config.meta.retention_autocreate
            reason, statement = "Their points are not served", _create_statement(state, shard.key, autogen=autocreate)
        elif rejection is None or not rejection.applies_to(target[1]):
            failure = self._failures.get(shard.shard_id)
            if failure is None:
                return "Their points are being restored"
            return (
                f"Their points are being restored; the last attempt failed: {failure}. If it keeps failing, move them "
                f"to a directory for dsdb import with: {set_aside}"
            )
        elif rejection.expired:
            names = f"{quote_identifier(target[1].name)} ON {quote_identifier(target[0])}"
            reason = "Some of their points are older than the retention policy allows"
            statement = f"ALTER RETENTION POLICY {names} DURATION INF"
        else:
            return (
                f"Some of their points were rejected: {rejection.reason}. To load them into another database with "
                f"dsdb import, first run: {set_aside}"
            )
        return (
            f"{reason}. Restore them with: dsdb -execute {shlex.quote(statement)} (or, if you do not need them: "
            f"{set_aside})"
        )


def _target_of(state: MetaState, key: ShardKey) -> tuple[str, RetentionPolicy] | None:
    """Return the database name and retention policy to restore a shard's points into, or None if there is none."""
    for database in state.databases.values():
        for policy in database.policies.values():
            if stored_names(database.name, policy) == (key.database, key.policy):
                return database.name, policy
    named = state.databases.get(key.database)
    found = None if named is None else named.policies.get(key.policy)
    return None if found is None else (key.database, found)


def _create_statement(state: MetaState, key: ShardKey, *, autogen: bool) -> str:
    """Return the InfluxQL that creates a shard's retention policy.

    ``autogen`` indicates that CREATE DATABASE automatically creates the ``autogen`` retention policy.
    """
    database = quote_identifier(key.database)
    statements = [] if key.database in state.databases else [f"CREATE DATABASE {database}"]
    if not (statements and autogen and key.policy == AUTOGEN):
        replicas = max(1, min(hosts.count(state.data_nodes), _MAX_SUGGESTED_REPLICAS))
        policy = quote_identifier(key.policy)
        statements.append(f"CREATE RETENTION POLICY {policy} ON {database} DURATION INF REPLICATION {replicas}")
    return "; ".join(statements)
