"""Translates CREATE, ALTER, DROP, GRANT and REVOKE statements into metadata commands."""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.messages import LeaveRequest, encode
from dsdbd.coordinator.statements import continuous_queries, undrop, users
from dsdbd.errors import NotFound, RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.statements import exemptions_text
from dsdbd.meta import commands
from dsdbd.meta.error_wording import for_display
from dsdbd.meta.refusals import policy_named_by_alias
from dsdbd.meta.state import DroppedKind, lookups
from dsdbd.meta.state.lookups import find_policy
from dsdbd.model.database_options import DatabaseOptions
from dsdbd.model.measurement_list import MeasurementList

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.statements.context import StatementContext

log = structlog.get_logger("metadata")
CHANGES = (
    ast.CreateDatabase,
    ast.AlterDatabase,
    ast.DropDatabase,
    ast.CreateRetentionPolicy,
    ast.AlterRetentionPolicy,
    ast.DropRetentionPolicy,
    ast.CreateUser,
    ast.DropUser,
    ast.SetPassword,
    ast.Grant,
    ast.GrantAdmin,
    ast.Revoke,
    ast.RevokeAdmin,
    ast.DropServer,
    ast.DropShard,
    ast.DropDropped,
    *continuous_queries.CHANGES,
)
"""The types of the statements that change the cluster metadata, which ``change`` executes."""


async def change(statement: ast.Statement, context: StatementContext) -> None:
    """Execute a statement that changes the cluster metadata, such as CREATE, ALTER, DROP, GRANT or REVOKE.

    On return, the change is applied to this node's metadata. Raises MetaRejected, MembershipRejected, NoLeader or
    OutcomeUnknown.
    """
    if isinstance(statement, ast.DropServer):
        await _drop_server(statement, context)
        return
    command = await command_of(statement, context)
    exempt_before = _current_exemptions(statement, context)
    if command is not None:
        await context.node.metadata.propose(command)
    if removed := exempt_before.without(_current_exemptions(statement, context)):
        context.cancelled.options.warning = (
            f"these measurements are no longer exempt from downsampling: {exemptions_text(removed)}; to keep their "
            "raw points, list them after EXCEPT in a DOWNSAMPLE clause"
        )
    state = context.node.metadata.state
    keeps_raw_points = state.feature_level < 4 and any(one.kind is DroppedKind.RAW_POINTS for one in state.dropped)
    if keeps_raw_points and getattr(statement, "now", False):
        context.cancelled.options.warning = (
            "the raw points of downsampled data may remain, because not every node runs DSDB 0.4.0 or later; see "
            "SHOW DROPPED"
        )
    log.info("metadata changed", statement=type(statement).__name__, name=getattr(statement, "name", ""))


async def command_of(statement: ast.Statement, context: StatementContext) -> commands.Command | None:
    """Return the metadata command for a statement, or None if no change is needed."""
    match statement:
        case ast.CreateDatabase():
            return _create_database(statement, context)
        case ast.AlterDatabase():
            return commands.UpdateDatabase(statement.name, _database_options(statement.options, context))
        case ast.DropDatabase() | ast.DropRetentionPolicy() | ast.DropShard() | ast.DropDropped():
            return _drop(statement, context.node)
        case ast.CreateRetentionPolicy():
            return commands.CreateRetentionPolicy(
                statement.database,
                statement.name,
                statement.duration_ns,
                statement.replication,
                statement.shard_duration_ns or 0,
                statement.default,
                _level(statement.consistency, context),
                _downsample(statement.downsample, context),
                _read_level(statement.read_consistency, context),
                *_layout(statement, context),
                _exempt(statement.downsample, context),
            )
        case ast.AlterRetentionPolicy():
            return commands.UpdateRetentionPolicy(
                statement.database,
                statement.name,
                statement.duration_ns,
                statement.replication,
                statement.shard_duration_ns,
                statement.default,
                _level(statement.consistency, context),
                _downsample(statement.downsample, context),
                _read_level(statement.read_consistency, context),
                *_layout(statement, context),
                _exempt(statement.downsample, context),
            )
        case _ if isinstance(statement, continuous_queries.CHANGES):
            return continuous_queries.command_of(statement, context)
        case _:
            return await users.command_of(statement, context)


def _drop(statement: ast.Statement, node: LocalNode) -> commands.Command | None:
    """Return the metadata command for a DROP statement. Raises NotFound.

    DROP … NOW also purges objects that were dropped earlier and could still be restored with UNDROP.
    """
    state = node.metadata.state
    match statement:
        case ast.DropDatabase(name, now):
            if name in state.databases or not now:
                return commands.DropDatabase(name, undrop.undrop_period_ns(node, now=now))
        case ast.DropRetentionPolicy(name, database, now):
            policy = find_policy(state, database, name)
            if policy is not None and policy.name != name:
                raise NotFound(for_display(policy_named_by_alias(name, policy.name).message))
            if policy is not None or not now:
                return commands.DropRetentionPolicy(database, name, undrop.undrop_period_ns(node, now=now))
        case ast.DropShard(shard_id, now):
            if not now or any(place.shard.id == shard_id for place in lookups.all_shards(state)):
                return commands.DropShard(shard_id, undrop.undrop_period_ns(node, now=now))
    freed = undrop.free_command(statement, state)
    if freed is None and isinstance(statement, ast.DropDropped):
        raise NotFound(f"no dropped object has ID {statement.dropped_id}; see SHOW DROPPED")
    return freed


def _create_database(statement: ast.CreateDatabase, context: StatementContext) -> commands.CreateDatabase:
    meta, options = context.node.config.meta, statement.policy
    spec = None
    if options is not None:
        spec = commands.PolicySpec(
            options.name,
            options.duration_ns,
            options.replication,
            options.shard_duration_ns,
            _level(options.consistency, context),
            _read_level(options.read_consistency, context),
            *_layout(options, context),
        )
    return commands.CreateDatabase(
        statement.name,
        spec,
        meta.retention_autocreate,
        meta.retention_autocreate_max_replicas,
        _database_options(statement.options, context),
    )


def _database_options(options: DatabaseOptions, context: StatementContext) -> DatabaseOptions:
    """Return the options of a database. Raises RequestError if any node may ignore them."""
    if options and context.node.metadata.state.feature_level < 10:
        raise RequestError(
            "REPLICA LABEL and OTLP TRANSLATION require every node in the cluster to run DSDB 0.4.0 or later; upgrade "
            "the remaining nodes, then repeat the statement"
        )
    return options


def _level(consistency: str | None, context: StatementContext) -> str | None:
    """Validate and return the CONSISTENCY option of a retention policy.

    Raises RequestError if it is set and any node may be running version 0.1.0, which ignores it.
    """
    if consistency is not None and context.node.metadata.state.feature_level < 1:
        raise RequestError(
            "CONSISTENCY for a retention policy requires every node in the cluster to run this version; upgrade "
            "the remaining nodes, then repeat the statement"
        )
    return consistency


def _read_level(level: str | None, context: StatementContext) -> str | None:
    """Return the level of a READ CONSISTENCY clause. Raises RequestError if any node may ignore it."""
    if level is not None and context.node.metadata.state.feature_level < 4:
        raise RequestError(
            "READ CONSISTENCY requires every node in the cluster to run DSDB 0.4.0 or later; upgrade the remaining "
            "nodes, then repeat the statement"
        )
    return level


def _layout(
    options: ast.PolicyOptions | ast.CreateRetentionPolicy | ast.AlterRetentionPolicy, context: StatementContext
) -> tuple[str | bool | None, int | None]:
    """Return the values of the PARTITION and SHARDS clauses. Raises RequestError if any node may ignore them."""
    layout = options.partition_by, options.shard_count
    if layout != (None, None) and context.node.metadata.state.feature_level < 5:
        raise RequestError(
            "PARTITION and SHARDS require every node in the cluster to run DSDB 0.4.0 or later; upgrade the remaining "
            "nodes, then repeat the statement"
        )
    return layout


def _downsample(clause: ast.Downsample | None, context: StatementContext) -> tuple[int, int] | None:
    """Return the values of a DOWNSAMPLE clause. Raises RequestError if any node may not support it."""
    if clause is None:
        return None
    if context.node.metadata.state.feature_level < 3:
        raise RequestError(
            "DOWNSAMPLE requires every node in the cluster to run DSDB 0.3.0 or later; upgrade the remaining nodes, "
            "then repeat the statement"
        )
    return clause.interval_ns, clause.after_ns


def _exempt(clause: ast.Downsample | None, context: StatementContext) -> MeasurementList | None:
    """Return the EXCEPT list of a DOWNSAMPLE clause. Raises RequestError if any node may ignore it."""
    exempt = None if clause is None else clause.exempt
    if exempt and context.node.metadata.state.feature_level < 8:
        raise RequestError(
            "EXCEPT requires every node in the cluster to run DSDB 0.4.0 or later; upgrade the remaining nodes, then "
            "repeat the statement"
        )
    return exempt


def _current_exemptions(statement: ast.Statement, context: StatementContext) -> MeasurementList:
    """Return the stored EXCEPT list of the retention policy that a statement alters."""
    if isinstance(statement, ast.AlterRetentionPolicy):
        policy = find_policy(context.node.metadata.state, statement.database, statement.name)
        if policy is not None and policy.downsampling is not None:
            return policy.downsampling.exempt
    return MeasurementList()


async def _drop_server(statement: ast.DropServer, context: StatementContext) -> None:
    if statement.node_id <= 0:
        raise RequestError("node id must be greater than 0")
    request = LeaveRequest(statement.node_id, statement.role.value.lower(), statement.force)
    await context.services.membership.leave(encode(request), forwarded=False)
