"""Translates CREATE, ALTER, DROP, GRANT and REVOKE statements into metadata commands."""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.messages import LeaveRequest, encode
from dsdbd.coordinator.statements import continuous_queries, tokens, undrop, users
from dsdbd.coordinator.usage.policy_size import replica_sizes, size_warning
from dsdbd.errors import MetaRejected, NotFound, RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.statements import exemptions_text
from dsdbd.meta import commands
from dsdbd.meta.apply.command import HANDLERS
from dsdbd.meta.apply.handler import Context
from dsdbd.meta.error_wording import for_display
from dsdbd.meta.refusals import Refusal, policy_named_by_alias
from dsdbd.meta.state import Bucket, DbrpMapping, DroppedKind, buckets, lookups
from dsdbd.meta.state.lookups import find_policy
from dsdbd.meta.state.size_limits import excess_of
from dsdbd.meta.state.tokens import LEVEL
from dsdbd.model.measurement_list import MeasurementList
from dsdbd.replication.transfer.messages import Measure

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.meta.state import RetentionPolicy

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
    ast.SetBucket,
    *continuous_queries.CHANGES,
    *tokens.CHANGES,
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
    if isinstance(statement, ast.AlterRetentionPolicy) and statement.max_bytes:
        await _warn_of_size(statement, context)
    state = context.node.metadata.state
    if isinstance(statement, ast.CreateDatabase) and (place := buckets.mapped(state, statement.name, ""))[1]:
        context.cancelled.options.warning = (
            f"requests for {statement.name} without a retention policy go to {'.'.join(place)}, because of a DBRP "
            "mapping; see SHOW BUCKETS"
        )
    keeps_raw_points = state.feature_level < 4 and any(one.kind is DroppedKind.RAW_POINTS for one in state.dropped)
    if keeps_raw_points and getattr(statement, "now", False):
        context.cancelled.options.warning = (
            "the raw points of downsampled data may remain, because not every node runs DSDB 0.4.0 or later; see "
            "SHOW DROPPED"
        )
    log.info("metadata changed", statement=type(statement).__name__, name=getattr(statement, "name", ""))


async def _warn_of_size(statement: ast.AlterRetentionPolicy, context: StatementContext) -> None:
    """Warn if a new size limit cannot be met. The health check repeats this for clients that hide warnings."""
    policy = find_policy(context.node.metadata.state, statement.database, statement.name)
    if policy is not None and policy.size_limit is not None:
        sizes, _ = await replica_sizes(context.node, [policy], Measure.FLUSHED)
        if warning := size_warning(statement.database, policy, excess_of(policy, sizes, context.now_ns)):
            context.cancelled.options.warning = warning


async def command_of(statement: ast.Statement, context: StatementContext) -> commands.Command | None:
    """Return the metadata command for a statement, or None if no change is needed."""
    check_support(statement, context.node.metadata.state.feature_level)
    match statement:
        case ast.CreateDatabase():
            return _create_database(statement, context)
        case ast.SetBucket():
            return _set_bucket(statement)
        case ast.AlterToken() | ast.DropToken() | ast.GrantToken() | ast.RevokeToken():
            return tokens.command_of(statement, context.node.metadata.state)
        case ast.AlterDatabase():
            return commands.UpdateDatabase(statement.name, statement.options)
        case ast.DropDatabase() | ast.DropRetentionPolicy() | ast.DropShard() | ast.DropDropped():
            return _drop(statement, context.node)
        case ast.CreateRetentionPolicy() | ast.AlterRetentionPolicy():
            is_new, clause = isinstance(statement, ast.CreateRetentionPolicy), statement.downsample
            kind: Callable[..., commands.Command] = (
                commands.CreateRetentionPolicy if is_new else commands.UpdateRetentionPolicy
            )
            return kind(
                statement.database,
                statement.name,
                statement.duration_ns,
                statement.replication,
                (statement.shard_duration_ns or 0) if is_new else statement.shard_duration_ns,
                statement.default,
                statement.consistency,
                None if clause is None else (clause.interval_ns, clause.after_ns),
                statement.read_consistency,
                statement.partition_by,
                statement.shard_count,
                None if clause is None else clause.exempt,
                statement.max_bytes,
            )
        case _ if isinstance(statement, continuous_queries.CHANGES):
            return continuous_queries.command_of(statement, context)
        case _:
            return await users.command_of(statement, context)


async def policy_after(
    change: ast.CreateRetentionPolicy | ast.AlterRetentionPolicy, context: StatementContext
) -> RetentionPolicy:
    """Return a retention policy as a statement would leave it. Raises the errors of that statement."""
    state, command = context.node.metadata.state, await command_of(change, context)
    try:
        changed, _ = HANDLERS[type(command)](state, command, Context(state.index, context.now_ns))
    except Refusal as refusal:
        raise MetaRejected(refusal.message) from None
    return lookups.policy(changed, change.database, change.name)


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


def _set_bucket(statement: ast.SetBucket) -> commands.SetBucket:
    bucket = None
    if statement.name is not None:
        mappings = tuple(DbrpMapping(one.database, one.policy, one.is_default) for one in statement.mappings)
        bucket = Bucket(statement.name, statement.id, statement.organization_id, statement.organization, mappings)
    return commands.SetBucket(statement.database, statement.policy, bucket)


def _create_database(statement: ast.CreateDatabase, context: StatementContext) -> commands.CreateDatabase | None:
    meta, options, state = context.node.config.meta, statement.policy, context.node.metadata.state
    is_mapped = statement.name not in state.databases and statement.name in buckets.mappings(state)
    if is_mapped and statement == ast.CreateDatabase(statement.name):
        return None  # Agents send this statement when they start.
    spec = None
    if options is not None:
        spec = commands.PolicySpec(
            options.name,
            options.duration_ns,
            options.replication,
            options.shard_duration_ns,
            options.consistency,
            options.read_consistency,
            options.partition_by,
            options.shard_count,
            options.max_bytes,
        )
    return commands.CreateDatabase(
        statement.name,
        spec,
        meta.retention_autocreate,
        meta.retention_autocreate_max_replicas,
        statement.options,
    )


def check_support(statement: object, level: int) -> None:
    """Raise RequestError if a statement has a clause that some node may ignore, given the cluster's feature level."""
    clauses: list[tuple[object, int, str, str]] = []
    policy = statement.policy if isinstance(statement, ast.CreateDatabase) else statement
    if isinstance(policy, ast.PolicyOptions | ast.CreateRetentionPolicy | ast.AlterRetentionPolicy):
        downsample = None if isinstance(policy, ast.PolicyOptions) else policy.downsample
        has_layout = (policy.partition_by, policy.shard_count) != (None, None)
        clauses += [
            (policy.consistency is not None, 1, "CONSISTENCY for a retention policy requires", "this version"),
            (downsample, 3, "DOWNSAMPLE requires", "DSDB 0.3.0 or later"),
            (policy.read_consistency is not None, 4, "READ CONSISTENCY requires", "DSDB 0.4.0 or later"),
            (has_layout, 5, "PARTITION and SHARDS require", "DSDB 0.4.0 or later"),
            (downsample and downsample.exempt, 8, "EXCEPT requires", "DSDB 0.4.0 or later"),
            (policy.max_bytes is not None, 11, "MAX SIZE requires", "DSDB 0.5.0 or later"),
        ]
    if isinstance(statement, ast.CreateDatabase | ast.AlterDatabase):
        clauses.append((statement.options, 10, "REPLICA LABEL and OTLP TRANSLATION require", "DSDB 0.4.0 or later"))
    clauses += [
        (isinstance(statement, (ast.CreateToken, *tokens.CHANGES)), LEVEL, "tokens require", "DSDB 0.5.0 or later"),
        (isinstance(statement, ast.SetBucket), LEVEL, "bucket names require", "DSDB 0.5.0 or later"),
        (getattr(statement, "is_hash", False), LEVEL, "PASSWORD HASH requires", "DSDB 0.5.0 or later"),
    ]
    for is_used, needed, subject, release in clauses:
        if is_used and level < needed:
            raise RequestError(
                f"{subject} every node in the cluster to run {release}; upgrade the remaining nodes, then repeat the "
                "statement"
            )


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
