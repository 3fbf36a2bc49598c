"""Runs ALTER MEASUREMENT statements, and completes or cancels the statements that were interrupted."""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from functools import partial
from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from dsdbd.coordinator.continuous.conflicts import check_column_change, rename_warning
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.schema_changes.edits import Alteration, RenameMeasurement, edit_of
from dsdbd.coordinator.schema_changes.fence import WriteFence
from dsdbd.coordinator.schema_changes.rewriter import Rewriter
from dsdbd.coordinator.schema_changes.stored_rows import StoredRows
from dsdbd.coordinator.schema_changes.write_times import WriteTimes
from dsdbd.errors import DSDBError, MetaRejected, NothingChanged, OutcomeUnknown, RequestError, Unavailable
from dsdbd.influxql import ast, parse, to_text
from dsdbd.meta.commands import RecordSchemaChange
from dsdbd.meta.state import SchemaChange, lookups
from dsdbd.text.redaction import REDACTED

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.coordinator.schema_changes.edits import Edit
    from dsdbd.coordinator.schema_changes.stored_rows import Group
    from dsdbd.coordinator.writes.deletes import Deleter
    from dsdbd.coordinator.writes.field_types import FieldTypes
    from dsdbd.coordinator.writes.points_writer import PointsWriter
    from dsdbd.coordinator.writes.replica_writer import ReplicaWriter
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.service import AntiEntropy

log = structlog.get_logger("query")
_BARRIER_TIMEOUT_S = 5.0
_MIN_RETRY_DELAY_S = 0.5
_MAX_RETRY_DELAY_S = 30.0


class SchemaChanges:
    """Changes the schema of measurements. Each node has one instance."""

    def __init__(
        self,
        node: LocalNode,
        detector: FailureDetector,
        handoff: HintedHandoff,
        repair: AntiEntropy,
        reader: SelectExecutor,
        replicas: ReplicaWriter,
        writer: PointsWriter,
        deleter: Deleter,
        field_types: FieldTypes,
    ) -> None:
        self._node = node
        self._detector = detector
        self._deleter = deleter
        self.fence = WriteFence(node, writer, deleter, handoff)
        self._rewriter = partial(Rewriter, StoredRows(node, repair, replicas), reader, deleter, field_types)
        self._running: list[str] = []
        """The IDs of the changes that this node is working on, once for each attempt."""
        self._failures: dict[str, str] = {}
        """The reason why the last attempt to resume a change failed, by ID."""
        self._has_work = asyncio.Event()
        node.metadata.on_change(lambda _: self._has_work.set())
        node.health.register_warnings("schema", self._problems)

    async def alter(self, database: str, statement: Alteration, cancelled: Cancellation) -> None:
        """Execute any form of ALTER MEASUREMENT, or help to complete it if it is already in progress.

        Raises OutcomeUnknown if the change was interrupted, in which case it is completed in the background.
        """
        edit, text, metadata = edit_of(statement), to_text(statement), self._node.metadata
        await metadata.barrier(_BARRIER_TIMEOUT_S)
        recorded = lookups.database(metadata.state, database).schema_changes
        if isinstance(statement, ast.AlterMeasurement):  # Released versions accept it despite continuous queries.
            cancelled.options.warning = rename_warning(metadata.state, database, statement)
        if metadata.state.feature_level < 3:
            await self._rename_during_upgrade(database, edit, cancelled)
            return
        change = next((one for one in recorded if one.version and one.statement == text), None)
        change = change or SchemaChange(uuid.uuid4().hex, text, (edit.source, edit.target), self._node.uuid)
        with self._working_on(change):
            groups = None
            if not change.version:
                change, groups = await self._prepare(database, change, statement, cancelled)
            try:
                await self._complete(change, self._rewriter(database, edit, change.version, cancelled), groups)
            except DSDBError as error:
                raise OutcomeUnknown(
                    f"the schema change was interrupted: {error.message}; it continues in the background as soon as "
                    "all replicas are available; repeat the statement to wait for it"
                ) from error

    async def _prepare(
        self, database: str, change: SchemaChange, statement: Alteration, cancelled: Cancellation
    ) -> tuple[SchemaChange, list[Group]]:
        """Record, check and commit a change. Return the committed record and the affected shard groups."""
        propose = self._node.metadata.propose
        await propose(RecordSchemaChange(database, None, change))
        try:
            committed = replace(change, version=await self.fence.choose_version())
            edit, state = edit_of(statement), self._node.metadata.state
            times = WriteTimes(edit, lookups.database(state, database).finished_changes, state)
            groups, is_merge = await self._rewriter(database, edit, committed.version, cancelled).check(times)
            committed = replace(committed, is_merge=is_merge)
            if state.feature_level >= 4:
                committed = times.recorded_in(committed, (one.group.id for one in groups))
            if not isinstance(statement, ast.AlterMeasurement):
                check_column_change(self._node.metadata.state, database, statement)
        except DSDBError as error:
            with contextlib.suppress(DSDBError):  # ``run`` retries
                await propose(RecordSchemaChange(database, change, None))
            if isinstance(error, Unavailable):
                raise NothingChanged(f"nothing was changed: {error.message}") from error
            raise
        await propose(RecordSchemaChange(database, change, committed))
        return committed, groups

    async def _complete(self, change: SchemaChange, rewriter: Rewriter, groups: list[Group] | None = None) -> None:
        """Rewrite the remaining shard groups and remove the record. Stop early if another attempt has finished."""
        metadata, database = self._node.metadata, rewriter.database

        def is_finished() -> bool:
            return change not in lookups.database(metadata.state, database).schema_changes

        for group in await rewriter.affected_groups() if groups is None else groups:
            if is_finished():
                return
            await rewriter.copy(group)
            await rewriter.delete_originals(group)
        if is_finished():
            return
        await rewriter.finish()
        with contextlib.suppress(MetaRejected):
            await metadata.propose(RecordSchemaChange(database, change, None))
            log.info("schema change completed", database=database, statement=_logged(change))

    async def _rename_during_upgrade(self, database: str, edit: Edit, cancelled: Cancellation) -> None:
        """Rename a measurement without a record or a fence, which older versions do not support."""
        if not isinstance(edit, RenameMeasurement):
            raise RequestError("fields and tags can be changed once every node runs this version; finish the upgrade")
        rewriter = self._rewriter(database, edit, await self._deleter.choose_version(), cancelled)
        groups, _ = await rewriter.check()
        try:
            for group in groups:
                await rewriter.copy(group)
        except BaseException:
            try:
                await rewriter._replace(cancelled=Cancellation()).delete_renamed_measurement()
            except DSDBError as error:
                log.warning("copies of a renaming that failed are left", measurement=edit.target, reason=error.message)
            raise
        for group in groups:
            await rewriter.delete_originals(group)
        await rewriter.finish()

    # --- interrupted changes

    async def run(self) -> None:
        """Resume interrupted changes until cancelled."""
        while True:
            self._has_work.clear()
            delay_s = _MIN_RETRY_DELAY_S
            while self._recorded():
                await asyncio.sleep(delay_s)
                failures = {}
                for database, change in self._recorded():
                    if self._should_resume(change) and (reason := await self._resume(database, change)):
                        failures[change.id] = reason
                self._failures = failures
                delay_s = min(delay_s * 1.5, _MAX_RETRY_DELAY_S) if failures else _MIN_RETRY_DELAY_S
            await self._has_work.wait()

    def _should_resume(self, change: SchemaChange) -> bool:
        """Return True on the node that started an interrupted change, or on the leader if that node is unavailable."""
        node = self._node
        if change.id in self._running:
            return False
        down = self._detector.down_reasons()
        is_up = any(one.uuid == change.node and one.tcp_addr not in down for one in node.metadata.state.nodes)
        return change.node == node.uuid or (not is_up and node.metadata.leader() == node.addresses.tcp)

    async def _resume(self, database: str, change: SchemaChange) -> str:
        """Complete a committed change or cancel an uncommitted change. Return the reason if that fails."""
        metadata = self._node.metadata
        try:
            await metadata.barrier(_BARRIER_TIMEOUT_S)
            if (database, change) not in self._recorded():
                return ""
            if change.version:
                (statement,) = parse(change.statement)
                assert isinstance(statement, Alteration)
                await self._complete(
                    change, self._rewriter(database, edit_of(statement), change.version, Cancellation())
                )
            else:
                await metadata.propose(RecordSchemaChange(database, change, None))
                log.info("schema change cancelled", database=database, statement=_logged(change))
        except Exception as error:  # the record survives restarts, so a bug here must not stop the daemon
            reason = error.message if isinstance(error, DSDBError) else repr(error)
            log.warning("schema change postponed", database=database, statement=_logged(change), reason=reason)
            return reason
        return ""

    def _recorded(self) -> list[tuple[str, SchemaChange]]:
        databases = self._node.metadata.state.databases
        return [(name, change) for name, database in databases.items() for change in database.schema_changes]

    def _problems(self) -> list[str]:
        return [
            f"an ALTER MEASUREMENT statement is incomplete and will be retried: {self._failures[change.id]}"
            for _, change in self._recorded()
            if change.id in self._failures
        ]

    @contextlib.contextmanager
    def _working_on(self, change: SchemaChange) -> Iterator[None]:
        self._running.append(change.id)
        try:
            yield
        finally:
            self._running.remove(change.id)


def _logged(change: SchemaChange) -> str:
    """Return the statement without its tag values, which may have been bound. The audit log has the typed text."""
    head, clause, _ = change.statement.partition(" VALUE '")
    return f"{head} VALUE {REDACTED}" if clause else head
