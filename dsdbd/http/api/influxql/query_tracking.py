"""Lists a request among the running queries, ends it after the query time-out, and logs it."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import structlog

from dsdbd.coordinator.reads.query_watch import watched
from dsdbd.coordinator.statements.executor import statement_words
from dsdbd.http.auth.browser_requests import changes
from dsdbd.http.server.audit_log import log_operation
from dsdbd.http.server.responses import USER_NAME
from dsdbd.http.server.streaming import STREAMING
from dsdbd.influxql import ast, ast_show
from dsdbd.influxql.format.expressions import to_text
from dsdbd.influxql.privileges import referenced_databases
from dsdbd.limits import MAX_LOGGED_HEADER_CHARS, MAX_SHOWN_QUERY_CHARS
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    from collections.abc import Iterator

    from aiohttp import web

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.running_queries import RunningQueries

log = structlog.get_logger("query")
_GRACE_S = 1.0
"""How long the rest of an answer may take after its query was cancelled."""
_UNLIMITED = (ast_show.ShowQueries, ast.KillQuery)
"""Statements that run beyond ``[cluster] max-concurrent-queries``, to find and end other queries."""
_READS = (ast.Select, ast.Explain, ast_show.SchemaStatement)


def log_statement(text: str, database: str, user: str | None, remote: str, request_id: str) -> None:
    """Log the text of a request; the access log has the same request id."""
    log.info(
        "statement",
        text=text,
        database=database,
        user=user or "-",
        remote=remote,
        request_id=request_id[:MAX_LOGGED_HEADER_CHARS],
    )


def audit_statement(request: web.Request, statement: ast.Statement, database: str) -> None:
    """Write a statement to the audit log, unless it only reads or writes points."""
    if changes([statement]) and not isinstance(statement, ast.Select):
        name = getattr(statement, "name", "") or getattr(statement, "user", "")
        database = getattr(statement, "database", "") or database
        log_operation(request, statement_words(statement), text=to_text(statement), database=database, name=name)


@contextlib.contextmanager
def tracked(
    node: LocalNode,
    queries: RunningQueries,
    request: web.Request,
    statements: tuple[ast.Statement, ...],
    text: str,
    database: str,
    cancelled: Cancellation,
) -> Iterator[None]:
    """Within the block the request is a running query, which KILL QUERY and ``[cluster] query-timeout`` can end.

    Both cancel its work at once, and break off the connection if the client does not read the rest of the answer soon.
    Raises QueryCancelled if ``[cluster] max-concurrent-queries`` are running, and Overloaded at the fixed limit.
    """
    loop = asyncio.get_running_loop()
    unlimited = all(isinstance(statement, _UNLIMITED) for statement in statements)
    timers: list[asyncio.TimerHandle] = []

    def break_off() -> None:
        if request.get(STREAMING) and request.transport is not None:
            request.transport.abort()

    def stop(reason: str) -> None:
        cancelled.cancel(reason)
        timers.append(loop.call_later(_GRACE_S, break_off))

    running = queries.begin(
        lambda: _text_of(statements, text),
        database,
        node.clock.monotonic_s(),
        stop,
        most=0 if unlimited else node.config.cluster.max_concurrent_queries,
        reads_points=any(isinstance(statement, _READS) for statement in statements),
        user=request.get(USER_NAME, ""),
        address=request.remote or "",
        databases=lambda: referenced_databases(statements, database),
    )
    try:
        with watched(node, queries, running, cancelled):
            yield
    finally:
        for timer in timers:
            timer.cancel()


def _text_of(statements: tuple[ast.Statement, ...], text: str) -> str:
    """The statements in normal form, one a line; the first characters of a long text as it was sent. No passwords."""
    if len(text) <= MAX_SHOWN_QUERY_CHARS:
        return ";\n".join(to_text(statement) for statement in (statements))
    return redact(text[:MAX_SHOWN_QUERY_CHARS]) + "…"
