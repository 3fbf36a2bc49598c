"""``/query``: parses and authorizes the statements of a request, has them executed and sends their results."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions, parse_read_level
from dsdbd.coordinator.statements import StatementContext
from dsdbd.decoding import json_decoder
from dsdbd.errors import DSDBError, Overloaded, ReadOnly, RequestError
from dsdbd.http.api.influxql.curve_limit import parse_max_points, thin_series
from dsdbd.http.api.influxql.query_tracking import log_statement, tracked
from dsdbd.http.api.influxql.response_stream import ResponseStream, is_chunked
from dsdbd.http.api.influxql.result_events import NOT_EXECUTED, ResultBegin, ResultEnd, ResultEvent
from dsdbd.http.api.influxql.row_limit import limit_rows
from dsdbd.http.api.influxql.statement_runner import StatementRunner
from dsdbd.http.auth.browser_requests import changes, refuse_other_site
from dsdbd.http.auth.form_login import FormLogin
from dsdbd.http.server.client_disconnect import cancel_when_gone
from dsdbd.http.server.responses import header_text, no_content, request_id
from dsdbd.http.server.streaming import STREAMING
from dsdbd.influxql import parse
from dsdbd.limits import MAX_ASYNC_QUERIES, MAX_MSGPACK_BYTES_HELD
from dsdbd.query import QueryCancelled
from dsdbd.system.memory_budget import Share
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from contextlib import AbstractContextManager

    from aiohttp import web

    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.authorizer import Authorizer

_params_decoder = json_decoder(dict[str, object] | None)
log = structlog.get_logger("query")
_INLINE_CHARS = 2000
"""Statements up to this length are parsed on the event loop, in a millisecond or two."""
_BARRIER_TIMEOUT_S = 5.0


class QueryHandler:
    """Serves ``GET`` and ``POST /query``."""

    def __init__(self, services: Services, auth: Authorizer, catch_up: MetadataCatchUp) -> None:
        self._services = services
        self._node = services.node
        self._reader = services.reader
        self._tracked = functools.partial(tracked, services.node, services.queries)
        self._runner = StatementRunner(services, catch_up)
        self._catch_up = catch_up
        self._auth = auth
        self._login = FormLogin(auth, self._node.memory)
        self._msgpack_bytes = ByteBudget(MAX_MSGPACK_BYTES_HELD, "answers in MessagePack")
        self._msgpack_bytes.fit_into(services.node.memory, Share.QUERIES)
        self._async_tasks: set[asyncio.Task[None]] = set()

    async def __call__(self, request: web.Request) -> web.StreamResponse:
        """Answer a request; every statement is authorized before the first one is executed."""
        await self._catch_up.catch_up()
        max_bytes = self._node.config.http.max_body_size_bytes
        body = request if request.client_max_size == max_bytes else request.clone(client_max_size=max_bytes)
        user, form = await self._login.authenticate(request, body)
        text = form.get("q", "").strip()
        if not text:
            raise RequestError('missing required parameter "q"')
        params = _bound_params(form.get("params", ""))
        if len(text) <= _INLINE_CHARS:
            statements = parse(text, params)
        else:
            statements = await asyncio.to_thread(parse, text, params)
        self._log(request, form, text, user)
        for statement in statements:
            self._auth.authorize(user, statement, form.get("db", ""))
        if changes(statements):
            if form.get("read_only", "") not in ("", "false", "0"):
                raise ReadOnly("a statement changes something, and the request has read_only=true: nothing was done")
            refuse_other_site(request, form, login_required=self._auth.enabled)
        level = parse_read_level(form.get("consistency", ""))
        if form.get("consistency") == "linearizable":
            await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
        context = StatementContext(
            self._services,
            form.get("db", ""),
            form.get("rp", ""),
            self._node.clock.now_ns(),
            Cancellation(ReadOptions(level, allows_partial=form.get("partial") == "true", accepts_stale=True)),
            user,
        )
        running = self._tracked(request, statements, text, context.database, context.cancelled)
        results = self._runner.run(request, statements, context)
        if form.get("async") == "true":
            return self._start(request, running, results, text)
        return await self._answer(request, form, running, results, context.cancelled, len(statements))

    def _log(self, request: web.Request, form: dict[str, str], text: str, user: str | None) -> None:
        if self._node.config.data.query_log_enabled:
            log_statement(text, form.get("db", ""), user, request.remote or "-", header_text(request_id(request)))

    async def _answer(
        self,
        request: web.Request,
        form: dict[str, str],
        running: AbstractContextManager[None],
        results: AsyncGenerator[ResultEvent, None],
        cancelled: Cancellation,
        statement_count: int,
    ) -> web.StreamResponse:
        """Send results while they are made; ``running`` lists the request among the running queries meanwhile."""
        if max_points := parse_max_points(form):
            results = thin_series(results, max_points, self._reader)
        try:
            with running, cancel_when_gone(request, cancelled), self._msgpack_bytes.held() as hold:
                stream = ResponseStream(request, form, self._reader, cancelled, statement_count, hold=hold)
                async with contextlib.aclosing(results) as events:
                    if is_chunked(form):
                        return await stream.send_chunks(events)
                    max_rows = self._node.config.http.max_row_limit
                    return await stream.send_document(limit_rows(events, max_rows) if max_rows else events)
        except QueryCancelled as error:
            if request.get(STREAMING):
                raise
            stream = ResponseStream(request, form, self._reader, Cancellation(), 1)
            return await stream.send_document(_refusal(error))

    def _start(
        self,
        request: web.Request,
        running: AbstractContextManager[None],
        results: AsyncGenerator[ResultEvent, None],
        text: str,
    ) -> web.StreamResponse:
        """Answer at once and execute the statements afterwards; errors are logged. Raises Overloaded."""
        if len(self._async_tasks) >= MAX_ASYNC_QUERIES:
            raise Overloaded(f"{MAX_ASYNC_QUERIES} requests with async=true are at work; repeat the request later")

        async def work() -> None:
            try:
                with running:
                    async for event in results:
                        if isinstance(event, ResultEnd) and event.error not in (None, NOT_EXECUTED):
                            log.warning("async query failed", text=redact(text), error=event.error)
            except DSDBError as error:
                log.warning("async query failed", text=redact(text), error=error.message)

        task = asyncio.get_running_loop().create_task(work())
        self._async_tasks.add(task)
        task.add_done_callback(self._async_tasks.discard)
        return no_content(request)


async def _refusal(error: QueryCancelled) -> AsyncGenerator[ResultEvent, None]:
    """The result of a request that was cancelled before its first statement."""
    yield ResultBegin(0)
    yield ResultEnd(0, error.message)


def _bound_params(text: str) -> dict[str, object]:
    if not text:
        return {}
    try:
        return _params_decoder.decode(text) or {}
    except msgspec.MsgspecError as error:
        raise RequestError(f"error parsing query parameters: {error}") from error
