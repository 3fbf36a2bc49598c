"""Serves connections to a public address: handles ordinary writes and queries, and passes the rest to aiohttp."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import structlog

from dsdbd.coordinator.writes.consistency import client_error
from dsdbd.errors import DSDBError
from dsdbd.http.api.prometheus.query_api import ApiRequest, api_error
from dsdbd.http.api.prometheus.remote_write import WRITTEN_LINES, written
from dsdbd.http.api.writes.handler import NO_ADDRESS
from dsdbd.http.fast_path.query_client import QueryClient
from dsdbd.http.fast_path.request_head import (
    WRITE_START,
    QueryHead,
    RequestHead,
    RequestHeaders,
    parse_query,
    parse_write,
)
from dsdbd.http.fast_path.response_head import closing_headers, common_headers, send_error
from dsdbd.http.server.connection import HttpConnection, HttpServer
from dsdbd.http.server.incoming_body import IncomingBody
from dsdbd.http.server.middleware import CLIENT_GONE, INTERNAL_ERROR, access_line
from dsdbd.http.server.request_body import decompress_gzip
from dsdbd.http.server.request_metrics import REQUESTS
from dsdbd.http.server.request_parser import MAX_CACHED_BYTES, Head
from dsdbd.http.server.responses import formatted_error, new_request_id
from dsdbd.inputs.intake import INLINE_BYTES
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.http.api.influxql.handler import Query, QueryHandler
    from dsdbd.http.api.prometheus.query_api import QueryApi
    from dsdbd.http.api.writes.coalescer import Result
    from dsdbd.http.api.writes.formats import BodyFormat
    from dsdbd.http.api.writes.handler import WriteHandler
    from dsdbd.http.server.aiohttp_connection import Application
    from dsdbd.http.server.request_stats import RequestStats
    from dsdbd.model.line_protocol.parsed import Parsed

log = structlog.get_logger("http")


class FastPath(HttpServer):
    """Creates the client connections of one address, which serve simple writes and queries without aiohttp.

    ``application`` serves all other requests. ``samples`` has the body format of each version of remote write.
    """

    def __init__(
        self,
        application: Application,
        handler: WriteHandler,
        queries: QueryHandler,
        promql: QueryApi,
        stats: RequestStats,
        samples: Mapping[int, BodyFormat],
        *,
        log_enabled: bool,
        requires_tls: bool,
    ) -> None:
        super().__init__(application)
        self.handler = handler
        self.queries = queries
        self.promql = promql
        self.stats = stats
        self.samples = samples
        self.log_enabled = log_enabled
        self.requires_tls = requires_tls

    def __call__(self) -> FastPathConnection:
        """Return the protocol object for a new connection."""
        return FastPathConnection(self)


class FastPathConnection(HttpConnection):
    """A client connection that serves ordinary writes and queries itself."""

    _write: RequestHead
    """The current or the previous write."""

    def __init__(self, path: FastPath) -> None:
        super().__init__(path)
        self._path = path
        self._query: QueryClient | None = None
        self._body = IncomingBody(path.handler.bodies)
        self._storing: asyncio.Task[None] | None = None
        self._address = self._sender = ""
        self._must_use_tls = False

    # --- the connection

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first request."""
        super().connection_made(transport)
        peer = self.link.get_extra_info("peername")
        self._address = peer[0] if peer else ""
        # Nodes also send plaintext requests to a TLS address; the aiohttp middleware distinguishes them from clients.
        self._must_use_tls = self._path.requires_tls and self.link.get_extra_info("sslcontext") is None

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel the current query."""
        if self._query is not None:
            self._query.connection_lost()
        super().connection_lost(exc)

    def pause_writing(self) -> None:
        """Hold back the response to the current query."""
        super().pause_writing()
        if self._query is not None:
            self._query.pause_writing()

    def resume_writing(self) -> None:
        """Continue the response to the current query."""
        super().resume_writing()
        if self._query is not None:
            self._query.resume_writing()

    def close(self) -> None:
        """Close the connection, and discard an incomplete write."""
        if not self.busy:
            self._receive_body = None
            self._body.release()
        super().close()

    def _begin(self, head: Head, rest: bytes) -> None:
        start = self._start_write if WRITE_START.match(head.target) else self._start_query
        if self._must_use_tls or head.size_bytes > MAX_CACHED_BYTES or not start(head, rest):
            super()._begin(head, rest)

    # --- queries

    def _start_query(self, request: Head, rest: bytes) -> bool:
        """Start a query. Return False, with no side effects, if the request needs aiohttp."""
        head = parse_query(request, rest)
        if head is None or (rest and head.headers.size_bytes >= self._path.handler.max_body_bytes()):
            return False
        query: Query | ApiRequest | None
        if head.path == "/query":
            query = self._path.queries.accept(head.form, head)
        else:
            query = self._path.promql.accept(head.path, head.form, head)
        if query is None:
            return False
        self.busy = True
        if rest:
            self._unread += rest[head.headers.size_bytes :]
        headers = head.headers
        client = self._query = QueryClient(
            self.link,
            common_headers if self._keeps_open else closing_headers,
            head.method,
            self._address,
            query.user or "",
            headers.request_id or new_request_id(),
            headers.response_type,
            headers.accepts_gzip,
        )
        if self._is_lost:
            client.connection_lost()
        self.task = self._loop.create_task(self._run_query(client, head, query))
        return True

    async def _run_query(self, client: QueryClient, head: QueryHead, query: Query | ApiRequest) -> None:
        path, status, route = self._path, 200, "/query"
        counters = path.stats.values
        counters["reqActive"] += 1
        try:
            if isinstance(query, ApiRequest):
                route = query.route
                await path.promql.answer(client, query)
            else:
                path.queries.log(client, query)
                await path.queries.answer(client, query)
        except Exception as error:  # the client gets a response in every case
            if not isinstance(error, DSDBError | ConnectionError):
                log.exception("internal error in a request", method=head.method, path=redact(head.path_qs))
            if client.is_streaming or isinstance(error, ConnectionError):
                status = CLIENT_GONE
                client.abort()
            else:
                reported = error if isinstance(error, DSDBError) else DSDBError(INTERNAL_ERROR)
                is_influxql = route == "/query"
                failure = (
                    formatted_error(reported, client.content_type, is_query=True)
                    if is_influxql
                    else api_error(reported)
                )
                status, client.size_bytes = send_error(self.link, failure, client.common_headers(client.request_id))
        finally:
            counters["reqActive"] -= 1
            self.task = self._query = None
            self._finish()
        self._record(head.headers, route, head.path_qs, client.user, status, client.size_bytes, client.request_id)

    # --- writes

    def _start_write(self, request: Head, rest: bytes) -> bool:
        """Start a write. Return False, with no side effects, if the request needs aiohttp."""
        head = parse_write(request)
        if head is None:
            return False
        size_bytes = head.headers.size_bytes
        sender = self._path.handler.accepted_sender(head.line.target, head, self._address or NO_ADDRESS, size_bytes)
        if sender is None:
            return False
        self._sender, self._write = sender, head
        self._body.begin(size_bytes)
        self._read_body(rest)
        return True

    def _read_body(self, part: bytes) -> None:
        self._unread += self._body.add(part)
        if self._body.missing_bytes:
            self._receive_body = self._read_body
            return
        head, self._receive_body = self._write, None
        self.busy = True
        try:
            body = self._body.take()
        except DSDBError as error:
            self._respond(error)
            return
        handler, target = self._path.handler, head.line.target
        if head.headers.remote_write:
            body_format = self._path.samples[head.headers.remote_write]
            if not handler.add_samples(body, target, self._sender, body_format, self._respond_to_samples):
                self._storing = self._loop.create_task(self._store_samples(head, body, body_format))
        elif not head.headers.packed and handler.coalescer.accepts(body):
            handler.coalescer.add(target, body, self._sender, self._respond)
        else:
            self._storing = self._loop.create_task(self._store(head, body))

    async def _store_samples(self, head: RequestHead, body: bytes, body_format: BodyFormat) -> None:
        try:
            stored = await self._path.handler.store_valid(body, head.line.target, self._sender, body_format)
        except Exception as error:  # the client gets a response in every case
            self._storing = None
            self._respond(error)
        else:
            self._storing = None
            self._respond_to_samples(*stored)

    def _respond_to_samples(self, parsed: Parsed, result: Result) -> None:
        if isinstance(result, Exception):
            self._respond(result)
            return
        try:
            self._path.samples[self._write.headers.remote_write].check(parsed, result)
        except DSDBError as error:
            self._respond(error, written(parsed, result))
        else:
            self._respond(None, written(parsed, result))

    async def _store(self, head: RequestHead, body: bytes) -> None:
        handler = self._path.handler
        error: BaseException | None = None
        try:
            if head.headers.packed:
                limit_bytes, is_small = handler.max_body_bytes(), len(body) <= INLINE_BYTES
                body = (
                    decompress_gzip(body, limit_bytes)
                    if is_small
                    else await asyncio.to_thread(decompress_gzip, body, limit_bytes)
                )
                self._body.hold.grow(len(body))
            await handler.store(body, head.line.target, self._sender)
        except Exception as raised:  # the client gets a response in every case
            error = raised
        self._storing = None
        self._respond(error)

    def _respond(self, error: BaseException | None, counts: tuple[int, int] = (0, 0)) -> None:
        """Send the response to the current write, and start the next request. ``counts`` is for a remote write."""
        head = self._write
        if isinstance(error, DSDBError):
            error = self._path.handler.explain(error)
        elif error is not None:
            log.error("internal error in a request", method="POST", path=head.line.path_qs, exc_info=error)
        request_id = head.headers.request_id or new_request_id()
        common = common_headers(request_id)
        if head.headers.remote_write:
            common = WRITTEN_LINES % counts + common
        if error is None:
            self.link.write(f"HTTP/1.1 204 No Content\r\nContent-Type: application/json\r\n{common}".encode())
            status, size_bytes = 204, 0
        else:
            status, size_bytes = send_error(self.link, formatted_error(client_error(error)), common)
        self._body.release()
        self._finish()
        user = "" if self._sender == (self._address or NO_ADDRESS) else self._sender
        if not user and (self._path.log_enabled or self._path.stats.profiles):
            user = head.user
        self._record(head.headers, head.line.path, head.line.path_qs, user, status, size_bytes, request_id)

    # --- statistics and access log

    def _record(
        self, headers: RequestHeaders, route: str, path_qs: str, user: str, status: int, size: int, request_id: str
    ) -> None:
        """Update the statistics and write the access log line for a completed request."""
        stats, now_s = self._path.stats, time.monotonic()
        took_s, self._active_s = now_s - self._active_s, now_s
        REQUESTS.observe(route, status, took_s)
        stats.count(route, status, took_s, received=headers.size_bytes, sent=size)
        if stats.profiles:
            stats.count_sender(route, user or "-", self._address or NO_ADDRESS)
        if self._path.log_enabled:
            text = access_line(
                remote=self._address or NO_ADDRESS,
                user=user or "-",
                method=self._head.envelope.method,
                path_qs=path_qs,
                status=status,
                size=size,
                referer=headers.referer,
                agent=headers.agent,
                request_id=request_id,
                took_s=took_s,
            )
            log.info(text)
