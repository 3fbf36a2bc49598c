"""Translates CREATE and DROP statements for continuous queries and subscriptions into metadata commands.

``dsdbd.services.continuous_queries`` runs the queries.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.statements.calendar_support import check_calendar_support
from dsdbd.coordinator.statements.places import require_real_names
from dsdbd.errors import NotFound
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.meta import commands
from dsdbd.meta.state import SubscriptionMode, lookups

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.meta.state import MetaState

CHANGES = (ast.CreateContinuousQuery, ast.DropContinuousQuery, ast.CreateSubscription, ast.DropSubscription)
"""The statement types that create or drop a continuous query or a subscription."""


def command_of(statement: ast.Statement, context: StatementContext) -> commands.Command | None:
    """Return the metadata command that creates or drops a continuous query or a subscription.

    Returns None for any other statement. Raises NotFound or RequestError.
    """
    match statement:
        case ast.CreateContinuousQuery(name, database):
            check_calendar_support(context.node.metadata.state, statement.source)
            for one in _measurements(statement.source):
                place = one.database or database, one.retention_policy or context.policy
                require_real_names(context.node.metadata.state, *place)
            named = with_full_names(statement, context)
            return commands.CreateContinuousQuery(database, name, to_text(named))
        case ast.DropContinuousQuery(name, database):
            return commands.DropContinuousQuery(database, name)
        case ast.CreateSubscription(name, database, policy, mode, destinations):
            return commands.CreateSubscription(database, policy, name, SubscriptionMode(mode), destinations)
        case ast.DropSubscription(name, database, policy):
            return commands.DropSubscription(database, policy, name)
    return None


def with_full_names(statement: ast.CreateContinuousQuery, context: StatementContext) -> ast.CreateContinuousQuery:
    """Return the statement with its sources and target fully qualified, as it is stored and displayed.

    The database defaults to the statement's database. The retention policy defaults to the request's retention policy,
    or to the database's current default. As in InfluxDB 1.x, changing the default later does not affect what a
    continuous query reads and writes.
    """
    state, database = context.node.metadata.state, statement.database

    def default_policy(name: str) -> str:
        return context.policy or lookups.policy(state, name).name

    select = query.qualify_sources(statement.source, database, default_policy)
    target = select.target
    if target is not None:
        owner = target.database or database
        lookups.database(state, owner)
        policy = target.retention_policy or default_policy(owner)
        select = replace(select, target=replace(target, database=owner, retention_policy=policy))
    for place in _measurements(select):
        _check_policy(state, place)
    return replace(statement, source=select)


def _measurements(select: ast.Select) -> Iterator[ast.Measurement]:
    """Yield every measurement in a SELECT: first the target, then the sources, including those in subqueries."""
    if select.target is not None:
        yield select.target
    for source in select.sources:
        if isinstance(source, ast.SubQuery):
            yield from _measurements(source.statement)
        else:
            yield source


def _check_policy(state: MetaState, place: ast.Measurement) -> None:
    assert place.database is not None
    lookups.database(state, place.database)
    try:
        lookups.policy(state, place.database, place.retention_policy)
    except NotFound:
        raise NotFound(f"retention policy not found: {place.database}.{place.retention_policy}") from None
