"""The entry point for executing any InfluxQL statement."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from typing import TYPE_CHECKING, TypeAlias

from msgspec.structs import replace

from dsdbd.coordinator.continuous.conflicts import policy_warning
from dsdbd.coordinator.reads.explain import explain
from dsdbd.coordinator.schema_changes.edits import Alteration
from dsdbd.coordinator.statements import show_databases, tokens
from dsdbd.coordinator.statements.backfill import backfill
from dsdbd.coordinator.statements.calendar_support import check_calendar_support
from dsdbd.coordinator.statements.context import StatementContext, rows_of
from dsdbd.coordinator.statements.continuous_queries import with_full_names
from dsdbd.coordinator.statements.ddl import CHANGES, change, check_support
from dsdbd.coordinator.statements.explain_delete import explain_delete
from dsdbd.coordinator.statements.explain_downsampling import explain_downsampling
from dsdbd.coordinator.statements.explain_size import explain_size
from dsdbd.coordinator.statements.places import place_of_delete, require_real_names, with_real_names
from dsdbd.coordinator.statements.recorded_drops import recorded_drop
from dsdbd.coordinator.statements.select_into import SelectInto, default_policy, qualified_select, written_rows
from dsdbd.coordinator.statements.show_queries import kill_query, show_queries
from dsdbd.coordinator.statements.show_repairs import show_repairs
from dsdbd.coordinator.statements.show_schema import show_schema
from dsdbd.coordinator.statements.show_stats import show_diagnostics, show_stats
from dsdbd.coordinator.statements.time_bounds import check_date
from dsdbd.coordinator.statements.undrop import UNDROPS, show_dropped, undrop
from dsdbd.coordinator.statements.visibility import may_see_continuous_query
from dsdbd.coordinator.writes.consistency import delete_level
from dsdbd.errors import RequestError
from dsdbd.influxql import ast, ast_show
from dsdbd.influxql.unquoted_dates import unquoted_date
from dsdbd.meta import show_tables
from dsdbd.meta.state import Privilege, lookups
from dsdbd.query import ResultPart, SeriesBlock, SeriesRows
from dsdbd.text.redaction import REDACTED, redact

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState


POST_ONLY = (
    *CHANGES,
    *UNDROPS,
    ast.CreateToken,
    ast.BackfillContinuousQuery,
    ast.DropSeries,
    ast.DropMeasurement,
    Alteration,
)
"""Statements that trigger a "use POST" warning when sent with GET. As in InfluxDB 1.x, DELETE is not included."""
Series: TypeAlias = Iterator[SeriesRows | SeriesBlock] | AsyncGenerator[ResultPart, None]


async def execute(statement: ast.Statement, context: StatementContext) -> Series:
    """Execute a statement and return an iterator over its result.

    A synchronous iterator may block, so consume it in a worker thread. A SELECT returns an asynchronous generator of
    result parts, which the caller must close if it is not exhausted. Raises DSDBError, or more specifically
    RequestError for an unsupported statement.
    """
    if type(statement) is ast.Select:
        state = context.services.node.metadata.state
        statement = with_real_names(state, statement, (context.database, context.policy))
        if parsed := context.services.reader.panels.bind(
            statement, state, context.now_ns, context.database, context.policy
        ):
            check_calendar_support(state, statement)
            return await context.services.reader.execute(parsed, context.cancelled)
    elif isinstance(statement, ast.Delete | ast.DropSeries | ast.ExplainDelete):
        request = context.database, context.policy
        database, only = place_of_delete(context.node.metadata.state, context.user, request)
        context = replace(context, database=database, deletes_from=only)
    elif isinstance(statement, ast.DropMeasurement | Alteration):
        require_real_names(context.node.metadata.state, context.database, context.policy, covers_database=True)
    date = unquoted_date(statement)
    warning = "" if date is None else await check_date(date, statement, context)
    series = await _execute(statement, context)
    if warning:
        options = context.cancelled.options
        options.warning = "; ".join(filter(None, (warning, options.warning)))
    return series


async def _execute(statement: ast.Statement, context: StatementContext) -> Series:
    if isinstance(statement, ast.Select):
        check_calendar_support(context.node.metadata.state, statement)
        if statement.target is not None:
            return iter([written_rows(await _select_into(statement, context))])
        return await context.services.reader.select(_qualified(statement, context), context.now_ns, context.cancelled)
    if isinstance(statement, ast_show.SchemaStatement):
        return await show_schema(statement, context)
    if isinstance(statement, CHANGES):
        await change(statement, context)
        if isinstance(statement, ast.CreateContinuousQuery | ast.AlterRetentionPolicy):
            options = context.cancelled.options
            options.downsampled = policy_warning(context.node.metadata.state, statement)
        return iter(())
    if isinstance(statement, ast.CreateToken):
        check_support(statement, context.node.metadata.state.feature_level)
        return iter(await tokens.create_token(statement, context))
    if isinstance(statement, UNDROPS):
        with context.services.deleter.in_flight.track():
            return iter(await undrop(statement, context))
    if isinstance(statement, ast.Delete | ast.DropSeries | ast.DropMeasurement):
        await _delete(statement, context)
        return iter(())
    if isinstance(statement, ast.ExplainDelete):
        return iter(await explain_delete(statement.statement, context))
    if isinstance(statement, Alteration):
        await context.services.schema_changes.alter(context.database_or(None), statement, context.cancelled)
        return iter(())
    if isinstance(statement, ast.Explain):
        return iter([await _explain(statement, context)])
    if isinstance(statement, ast.ExplainDownsampling):
        return iter(await explain_downsampling(statement, context))
    if isinstance(statement, ast.ExplainSize):
        return iter(await explain_size(statement, context))
    if isinstance(statement, ast_show.ShowQueries):
        return iter([await show_queries(context.node, context.services.queries, context.user)])
    if isinstance(statement, ast_show.ShowRepairs):
        return iter([await show_repairs(context.node, context.services.repair, context.services.transfer)])
    if isinstance(statement, ast_show.ShowDropped):
        return iter([await show_dropped(context.node)])
    if isinstance(statement, ast.KillQuery):
        await kill_query(context.node, context.services.queries, statement.query_id, statement.host, context.user)
        return iter(())
    if isinstance(statement, ast.BackfillContinuousQuery):
        return iter([written_rows(await backfill(statement, context))])
    if isinstance(statement, ast_show.ShowContinuousQueries):
        return _continuous_queries(context.node.metadata.state, context.user)
    return iter(await _show_metadata(statement, context))


def needs_post(statement: ast.Statement, context: StatementContext) -> ast.Statement | None:
    """Return the statement to quote in a warning that POST is required, or None if GET is acceptable."""
    if isinstance(statement, ast.Select):
        return None if statement.target is None else _qualified(_with_real_names(statement, context), context)
    if isinstance(statement, ast.CreateContinuousQuery):
        return with_full_names(statement, context)
    return statement if isinstance(statement, POST_ONLY) else None


def _with_real_names(statement: ast.Select, context: StatementContext) -> ast.Select:
    return with_real_names(context.node.metadata.state, statement, (context.database, context.policy))


def _qualified(statement: ast.Select, context: StatementContext) -> ast.Select:
    policy_of = default_policy(context.node, context.database, context.policy)
    return qualified_select(statement, context.database, policy_of)


async def _delete(statement: ast.Delete | ast.DropSeries | ast.DropMeasurement, context: StatementContext) -> None:
    deleter, level = context.services.deleter, delete_level(context.cancelled.options.consistency)
    async with recorded_drop(context.node, context.services.detector, context.database, statement):
        if isinstance(statement, ast.DropMeasurement):
            await deleter.drop_measurement(context.database, statement.name, level)
        else:
            await deleter.delete(
                context.database,
                statement,
                context.now_ns,
                policy=context.deletes_from,
                level=level,
                cancelled=context.cancelled,
            )


async def _explain(statement: ast.Explain, context: StatementContext) -> SeriesRows:
    check_calendar_support(context.node.metadata.state, statement.statement)
    return await explain(
        context.node,
        context.services.reader,
        _qualified(_with_real_names(statement.statement, context), context),
        context.now_ns,
        context.cancelled,
        analyze=statement.analyze,
    )


async def _select_into(statement: ast.Select, context: StatementContext) -> int:
    return await SelectInto(context.node, context.services.reader, context.services.writer).run(
        statement,
        database=context.database,
        policy=context.policy,
        now_ns=context.now_ns,
        cancelled=context.cancelled,
    )


async def _show_metadata(statement: ast.Statement, context: StatementContext) -> list[SeriesRows]:
    state = context.node.metadata.state
    match statement:
        case ast_show.ShowStats(module):
            return await show_stats(context, module)
        case ast_show.ShowDiagnostics(module):
            return show_diagnostics(context, module)
        case ast_show.ShowDatabases():
            return [rows_of(show_databases.show_databases(context))]
        case ast_show.ShowBuckets():
            return [rows_of(show_databases.show_buckets(context))]
        case ast_show.ShowTokens():
            return [tokens.show_tokens(context)]
        case ast_show.ShowOptions():
            names = show_databases.visible_databases(state, context.user)
            return [rows_of(show_tables.show_options(state, names))]
        case ast_show.ShowRetentionPolicies(database):
            return [rows_of(show_databases.show_retention_policies(context, context.database_or(database)))]
        case ast_show.ShowServers():
            return [rows_of(table) for table in show_tables.show_servers(state)]
        case ast_show.ShowShards():
            return [rows_of(table) for table in show_tables.show_shards(state)]
        case ast_show.ShowShardGroups():
            return [rows_of(show_tables.show_shard_groups(state))]
        case ast_show.ShowUsers():
            return [rows_of(show_tables.show_users(state))]
        case ast_show.ShowGrants(user):
            return [rows_of(show_tables.show_grants(state, user))]
        case ast_show.ShowSubscriptions():
            return [rows_of(_without_passwords(table)) for table in show_tables.show_subscriptions(state)]
        case _:
            raise RequestError(f"{statement_keywords(statement)} is not supported yet")


def _continuous_queries(state: MetaState, user: str | None) -> Iterator[SeriesRows]:
    """Yield the continuous queries that the user may see, as one table per readable database.

    This function parses every query, so call it from a worker thread.
    """
    for table in show_tables.show_continuous_queries(state):
        if user is None or lookups.has_privilege(state, user, table.name, Privilege.READ):
            visible = [row for row in table.rows if may_see_continuous_query(state, user, str(row[1]), table.name)]
            yield rows_of(table._replace(rows=visible))


def _without_passwords(subscriptions: show_tables.Table) -> show_tables.Table:
    """Return the subscriptions table with the passwords in destination URLs redacted."""

    def shown(cell: show_tables.Cell) -> show_tables.Cell:
        # Clients parse destinations as URLs, and brackets are not valid in a URL password.
        return [redact(url).replace(REDACTED, "REDACTED") for url in cell] if isinstance(cell, list) else cell

    return subscriptions._replace(rows=[tuple(map(shown, row)) for row in subscriptions.rows])


def statement_keywords(statement: ast.Statement) -> str:
    """Return a statement's keywords for an error message, such as ``SHOW QUERIES`` for ``ShowQueries``."""
    name = type(statement).__name__
    return "".join(" " + char if char.isupper() and position else char for position, char in enumerate(name)).upper()
