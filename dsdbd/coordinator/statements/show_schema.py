"""SHOW MEASUREMENTS, SERIES, TAG KEYS, FIELD KEYS and their cardinalities: asks the shards of the right policies."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.reads.show_executor import ShowScope
from dsdbd.influxql import ast, ast_show
from dsdbd.meta.state import lookups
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
    """The answer from every shard that the statement is about. Raises DSDBError."""
    state = context.node.metadata.state
    database = context.database_or(statement.database)
    if database not in state.databases:
        # InfluxDB 1.x answers these without a database as if it had no measurements.
        if isinstance(statement, ast_show.ShowMeasurements):
            return iter(())
        if isinstance(statement, _COUNTS_OF_NOTHING) and is_estimate(statement):
            return query.show_finish(statement, [])
    scopes = _scopes(statement, database, context)
    return iter(await context.services.reader.show.run(statement, scopes, context.now_ns, context.cancelled))


def _scopes(statement: ast_show.SchemaStatement, database: str, context: StatementContext) -> tuple[ShowScope, ...]:
    """The databases and policies that a statement is about, as in InfluxDB 1.x.

    Lists of series and tags are about all policies of a database, unless times limit them. Field keys and counts are
    about the policy that FROM names or else the default one, and about its database. Raises NotFound.
    """
    lists_series = isinstance(statement, ast_show.ShowSeries)
    everywhere = isinstance(
        statement, ast_show.ShowMeasurements | ast_show.ShowTagKeys | ast_show.ShowTagValues
    ) or is_estimate(statement)
    if isinstance(statement, ast_show.ShowMeasurements):
        return (ShowScope(database, None, statement),)
    if everywhere:
        for source in statement.sources:
            if isinstance(source, ast.Measurement) and source.retention_policy:
                # InfluxDB 1.x ignores the policy: with a misspelt name the answer would seem to be about that policy.
                lookups.policy(context.node.metadata.state, source.database or database, source.retention_policy)
        return (ShowScope(database, None, statement),)
    sources: dict[tuple[str, str | None], list[ast.Source]] = {}
    by_policy = not lists_series or has_time(statement, context.now_ns)
    for source in statement.sources or (ast.Measurement(),):
        assert isinstance(source, ast.Measurement)
        owner = source.database or database
        lookups.database(context.node.metadata.state, owner)
        policy = lookups.policy(context.node.metadata.state, owner, source.retention_policy or context.policy or None)
        sources.setdefault((owner, policy.name if by_policy else None), []).append(source)
    return tuple(
        ShowScope(owner, named, replace(statement, sources=tuple(found) if statement.sources else ()))
        for (owner, named), found in sources.items()
    )
