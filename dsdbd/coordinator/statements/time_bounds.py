"""Decides whether a statement whose time bound looks like an unquoted date is rejected, or runs with a warning."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.privileges import referenced_databases
from dsdbd.influxql.unquoted_dates import EARLY_NS
from dsdbd.influxql.where import split_condition
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.influxql.unquoted_dates import UnquotedDate

_BARRIER_TIMEOUT_S = 5.0


async def check_date(date: UnquotedDate, statement: ast.Statement, context: StatementContext) -> str:
    """Return the warning for a statement, or "". Raises RequestError if it could delete or overwrite the wrong points.

    If the bound could also be a small timestamp, the stored data decides.
    """
    if isinstance(statement, ast.ExplainDelete):
        statement = statement.statement
    if isinstance(statement, ast.Delete) and (date.is_certain or await _reaches_later_points(statement, context)):
        raise RequestError(f"nothing was deleted: {date.message}")
    if not date.is_certain:
        return "" if not date.warns or _has_early_shards(statement, context) else date.message
    if isinstance(statement, ast.BackfillContinuousQuery) or (isinstance(statement, ast.Select) and statement.target):
        raise RequestError(f"nothing was written: {date.message}")
    return date.message


def _has_early_shards(statement: ast.Statement, context: StatementContext) -> bool:
    databases = context.node.metadata.state.databases
    return any(
        any(lookups.groups_overlapping(policy, 0, EARLY_NS))
        for name in referenced_databases([statement], context.database) or ()
        if name in databases
        for policy in databases[name].policies.values()
    )


async def _reaches_later_points(statement: ast.Delete, context: StatementContext) -> bool:
    """Return whether the measurements and the time range of a delete have data after ``EARLY_NS``."""
    _, span = split_condition(statement.condition, context.now_ns)
    times = max(span.min_ns or 0, EARLY_NS), MAX_TIME_NS if span.max_ns is None else span.max_ns
    if times[0] > times[1]:
        return False
    sources = [one for one in statement.sources if isinstance(one, ast.Measurement)]
    names = [one.name for one in sources if one.name]
    patterns = [one.regex.pattern for one in sources if one.regex is not None] if sources else [".*"]
    rows, cancelled = context.services.reader.rows, context.cancelled
    await context.node.metadata.barrier(_BARRIER_TIMEOUT_S)
    with cancelled.reading(ReadOptions()):
        for policy in lookups.database(context.node.metadata.state, context.database).policies:
            if await rows.schemas(context.database, policy, names, patterns, cancelled, times):
                return True
    return False
