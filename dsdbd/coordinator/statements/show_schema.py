"""Routes SHOW MEASUREMENTS, SERIES, TAG KEYS, FIELD KEYS and their cardinality forms to the relevant shards."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.reads.show_executor import ShowScope
from dsdbd.coordinator.statements.places import readable_places
from dsdbd.errors import Forbidden
from dsdbd.influxql import ast, ast_show
from dsdbd.meta.state import Privilege, buckets, lookups
from dsdbd.query.show.cardinality import is_estimate
from dsdbd.query.show.statements import has_time

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.query import SeriesBlock, SeriesRows

_COUNTS_OF_NOTHING = (ast_show.ShowSeriesCardinality, ast_show.ShowMeasurementCardinality)


async def show_schema(
    statement: ast_show.SchemaStatement, context: StatementContext
) -> Iterator[SeriesRows | SeriesBlock]:
    """Execute a schema statement on all relevant shards and return the merged result. Raises DSDBError."""
    state = context.node.metadata.state
    database = context.database_or(statement.database)
    exists = database in state.databases or database in buckets.mappings(state)
    if not exists and not context.cancelled.options.missed_metadata:
        # For these statements, InfluxDB 1.x treats a nonexistent database as empty.
        if isinstance(statement, ast_show.ShowMeasurements):
            return iter(())
        if isinstance(statement, _COUNTS_OF_NOTHING) and is_estimate(statement):
            return query.show_finish(statement, [])
    scopes = _scopes(statement, database, context)
    return iter(await context.services.reader.show.run(statement, scopes, context.now_ns, context.cancelled))


def _scopes(statement: ast_show.SchemaStatement, database: str, context: StatementContext) -> tuple[ShowScope, ...]:
    """Return the databases and retention policies that a statement covers, following InfluxDB 1.x.

    Series and tag listings cover all retention policies of a database, unless they have a time condition. Field keys
    and counts cover the database and retention policy in the FROM clause, or the defaults. Raises NotFound.
    """
    lists_series = isinstance(statement, ast_show.ShowSeries)
    everywhere = isinstance(
        statement, ast_show.ShowMeasurements | ast_show.ShowTagKeys | ast_show.ShowTagValues
    ) or is_estimate(statement)
    state = context.node.metadata.state
    if isinstance(statement, ast_show.ShowMeasurements):
        return tuple(ShowScope(*place, statement) for place in _everywhere(database, context))
    if everywhere:
        for source in statement.sources:
            if isinstance(source, ast.Measurement) and source.retention_policy:
                # InfluxDB 1.x ignores the retention policy here. Validate it, so that a misspelt name does not appear
                # to work.
                lookups.policy(state, *buckets.mapped(state, source.database or database, source.retention_policy))
        return tuple(ShowScope(*place, statement) for place in _everywhere(database, context))
    sources: dict[tuple[str, str | None], list[ast.Source]] = {}
    by_policy = not lists_series or has_time(statement, context.now_ns)
    for source in statement.sources or (ast.Measurement(),):
        assert isinstance(source, ast.Measurement)
        owner = source.database or database
        real, name = buckets.mapped(state, owner, source.retention_policy or context.policy)
        named = real, lookups.policy(state, real, name).name
        if by_policy and named not in readable_places(state, context.user, real).values():
            raise Forbidden(f"{context.user} not authorized to execute statement, requires READ on {'.'.join(named)}")
        for place in [named] if by_policy else _everywhere(owner, context):
            sources.setdefault(place, []).append(source)
    return tuple(
        ShowScope(*place, replace(statement, sources=tuple(found) if statement.sources else ()))
        for place, found in sources.items()
    )


def _everywhere(database: str, context: StatementContext) -> list[tuple[str, str | None]]:
    """Return the retention policies that the user may read in a database, where None stands for all of them."""
    state, user = context.node.metadata.state, context.user
    if database not in buckets.mappings(state) and (
        user is None or lookups.has_privilege(state, user, database, Privilege.READ)
    ):
        return [(database, None)]
    return list(dict.fromkeys(readable_places(state, user, database).values()))
