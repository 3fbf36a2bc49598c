"""Writes the InfluxQL statements that make changes to the audit log."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.statements.executor import statement_keywords
from dsdbd.http.auth.browser_requests import changes
from dsdbd.http.server.audit_log import log_operation
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text

if TYPE_CHECKING:
    from aiohttp import web


def audit_statement(request: web.Request, statement: ast.Statement, database: str) -> None:
    """Write a statement to the audit log, unless it only reads or writes points."""
    if changes([statement]) and not isinstance(statement, ast.Select):
        name = getattr(statement, "name", "") or getattr(statement, "user", "")
        database = getattr(statement, "database", "") or database
        log_operation(request, statement_keywords(statement), text=to_text(statement), database=database, name=name)
