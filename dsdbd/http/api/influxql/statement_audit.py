"""Writes the InfluxQL statements that make changes to the audit log, and records drops as events."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from dsdbd.coordinator.schema_changes.edits import Alteration
from dsdbd.coordinator.statements.executor import statement_keywords
from dsdbd.coordinator.statements.undrop import UNDROPS
from dsdbd.http.auth.browser_requests import changes
from dsdbd.http.server.audit_log import log_operation
from dsdbd.http.server.order_events import recorded_order
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from aiohttp import web

    from dsdbd.coordinator.services import Services

    Audit = Callable[[ast.Statement, str], contextlib.AbstractAsyncContextManager[None]]
    """``audited`` for one request."""


def audited(
    services: Services,
    request: web.Request,
    statement: ast.Statement,
    database: str,
    policy: str = "",
    *,
    typed: Mapping[int, str] | None = None,
) -> contextlib.AbstractAsyncContextManager[None]:
    """Write a statement to the audit log, unless it only reads or writes points. Execute it in the returned context.

    ``policy`` is the retention policy to which a delete is limited, if any. ``typed`` has the original text of each
    statement that has placeholders, by the statement's ``id``. That text is recorded instead of the bound values.
    """
    if not changes([statement]) or isinstance(statement, ast.Select):
        return contextlib.nullcontext()
    name = getattr(statement, "name", "") or getattr(statement, "user", "")
    database, text = getattr(statement, "database", "") or database, to_text(statement)
    if typed and id(statement) in typed:
        text = typed[id(statement)]
        name = name if name in text else ""
    log_operation(request, statement_keywords(statement), text=text, database=database, name=name)
    if not (kind := _event_kind(statement)):
        return contextlib.nullcontext()
    return recorded_order(
        services,
        request,
        kind,
        f"{text} (in retention policy {policy})" if policy else text,
        database=_affected_database(services, statement, database),
        node_id=statement.node_id if isinstance(statement, ast.DropServer) else 0,
    )


def _event_kind(statement: ast.Statement) -> str:
    """Return the kind of event for a statement that removes or restores anything or changes a token, or else ""."""
    if isinstance(statement, ast.AlterToken | ast.GrantToken | ast.RevokeToken):
        return "alter_token"
    if isinstance(statement, ast.CreateToken):
        return "create_token"
    if isinstance(statement, UNDROPS):
        return "undrop"
    if isinstance(statement, Alteration):
        return "alter_measurement"
    kind = statement_keywords(statement).lower().replace(" ", "_")
    return kind if kind.startswith("drop_") or isinstance(statement, ast.Delete | ast.AlterRetentionPolicy) else ""


def _affected_database(services: Services, statement: ast.Statement, named: str) -> str:
    """Return the database that a statement changes, which need not be the one that its request has ``named``."""
    match statement:
        case ast.DropDatabase(name) | ast.UndropDatabase(name):
            return name
        case ast.DropShard(shard_id) | ast.UndropShard(shard_id):
            place = services.node.shards.get(shard_id)
            return "" if place is None else place.database.name
        case ast.DropDropped(dropped_id) | ast.Undrop(dropped_id):
            return next((one.content.name for one in services.node.metadata.state.dropped if one.id == dropped_id), "")
        case ast.DropUser() | ast.DropServer():
            return ""
        case ast.CreateToken() | ast.AlterToken() | ast.GrantToken() | ast.RevokeToken() | ast.DropToken():
            return ""
        case _:
            return named
