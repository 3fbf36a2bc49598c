"""Serves connections to a public address: handles ordinary writes and queries, and passes the rest to aiohttp.

A connection is handed over to aiohttp when a request arrives that the fast path cannot handle. It is taken back with
the next ordinary request, once aiohttp has sent all its responses. Client libraries create a database and then write on
the same connection, so they would lose the fast path if the connection remained with aiohttp.
"""

from __future__ import annotations

import asyncio
import time
from email.utils import formatdate
from typing import TYPE_CHECKING, cast

import structlog
from aiohttp.http import SERVER_SOFTWARE

from dsdbd.coordinator.writes.consistency import client_error
from dsdbd.errors import DSDBError
from dsdbd.http.api.prometheus.query_api import ApiRequest, api_error
from dsdbd.http.api.writes.handler import LINE_PROTOCOL, NO_ADDRESS
from dsdbd.http.fast_path.query_client import QueryClient
from dsdbd.http.fast_path.request_head import (
    HEAD_END,
    QUERY_STARTS,
    STARTS,
    QueryHead,
    RequestHead,
    RequestHeaders,
    parse_head,
    parse_query,
)
from dsdbd.http.server.incoming_body import IncomingBody
from dsdbd.http.server.middleware import CLIENT_GONE, INTERNAL_ERROR, access_line
from dsdbd.http.server.request_body import decompress_gzip
from dsdbd.http.server.request_metrics import REQUESTS
from dsdbd.http.server.responses import formatted_error, header_text, new_request_id
from dsdbd.inputs.intake import INLINE_BYTES
from dsdbd.text.redaction import redact
from dsdbd.version import INFLUXDB_VERSION, VERSION

if TYPE_CHECKING:
    from collections.abc import Callable

    from aiohttp import web

    from dsdbd.http.api.influxql.handler import Query, QueryHandler
    from dsdbd.http.api.prometheus.query_api import QueryApi
    from dsdbd.http.api.writes.formats import BodyFormat
    from dsdbd.http.api.writes.handler import WriteHandler
    from dsdbd.http.server.aiohttp_connection import AiohttpConnection
    from dsdbd.http.server.request_stats import RequestStats

log = structlog.get_logger("http")
_IDLE_TIMEOUT_S = 3630.0
"""The idle connection timeout. It equals aiohttp's, and is longer than the idle timeouts of reverse proxies."""
_MAX_PIPELINED_BYTES = 256 << 10
"""The number of pipelined bytes after which reading pauses until the current response is sent."""


class FastPath:
    """Creates the client connections of one address, which serve simple writes and queries without aiohttp.

    This protocol factory must be used on the event loop. ``make_aiohttp`` creates an aiohttp protocol for the requests
    that this fast path cannot handle. ``samples`` is the body format for Prometheus remote write.
    """

    def __init__(
        self,
        make_aiohttp: Callable[[], AiohttpConnection],
        handler: WriteHandler,
        queries: QueryHandler,
        promql: QueryApi,
        stats: RequestStats,
        samples: BodyFormat,
        *,
        log_enabled: bool,
        requires_tls: bool,
    ) -> None:
        self.make_aiohttp = make_aiohttp
        self.handler = handler
        self.queries = queries
        self.promql = promql
        self.stats = stats
        self.samples = samples
        self.log_enabled = log_enabled
        self.requires_tls = requires_tls
        self.connections: dict[FastPathConnection, None] = {}
        """The open connections, oldest first."""
        self.stopping = False
        self._headers_s = -1
        self._headers = self._no_content = b""

    def __call__(self) -> FastPathConnection:
        """Return the protocol object for a new connection."""
        return FastPathConnection(self)

    def no_content(self, request_id: str) -> bytes:
        """Return the response to a successful write."""
        encoded_id = request_id.encode()
        self._renew_headers()
        return self._no_content % (encoded_id, encoded_id)

    def common_headers(self, request_id: str) -> bytes:
        """Return the headers that end every response's header section: the request ID, the versions and the date."""
        encoded_id = request_id.encode()
        self._renew_headers()
        return self._headers % (encoded_id, encoded_id)

    def closing_headers(self, request_id: str) -> bytes:
        """Return the common response headers for the last response on a connection."""
        return b"Connection: close\r\n" + self.common_headers(request_id)

    def _renew_headers(self) -> None:
        """Reformat the common response headers, which contain the date, at most once per second."""
        now_s = int(time.time())
        if now_s != self._headers_s:
            self._headers_s = now_s
            self._headers = _common_headers(now_s)
            self._no_content = b"HTTP/1.1 204 No Content\r\nContent-Type: application/json\r\n" + self._headers

    async def stop(self, timeout_s: float) -> None:
        """Close idle connections immediately, and busy connections after their response or after the timeout."""
        self.stopping = True
        for connection in list(self.connections):
            connection.close_if_idle()
        deadline_s = time.monotonic() + timeout_s
        # Poll, because an event would add overhead to every request only to speed up shutdown.
        while any(one.busy for one in self.connections) and time.monotonic() < deadline_s:  # noqa: ASYNC110 - see above
            await asyncio.sleep(0.01)
        cancelled = [task for connection in list(self.connections) if (task := connection.cancel_query())]
        for connection in list(self.connections):
            connection.close()
        await asyncio.gather(*cancelled, return_exceptions=True)


def _common_headers(now_s: int) -> bytes:
    """Return a template for the headers that all responses share, including the blank line that follows them.

    The template has two placeholders for the request ID.
    """
    return (
        "Request-Id: %b\r\nX-Request-Id: %b\r\nX-Influxdb-Build: OSS\r\n"
        f"X-Influxdb-Version: {INFLUXDB_VERSION}\r\nX-DSDB-Version: {VERSION}\r\n"
        f"Date: {formatdate(now_s, usegmt=True)}\r\nServer: {SERVER_SOFTWARE}\r\n\r\n"
    ).encode()


def _encode(response: web.Response, common_headers: bytes) -> bytes:
    """Return the bytes of an error response."""
    body = cast("bytes", response.body)
    headers = "".join(f"{name}: {value}\r\n" for name, value in response.headers.items())
    start = f"HTTP/1.1 {response.status} {response.reason}\r\n{headers}".encode()
    if b"\r\nContent-Length:" not in start:
        start += b"Content-Length: %d\r\n" % len(body)
    return b"".join((start, common_headers, body))


def _request_id(headers: RequestHeaders) -> str:
    return header_text(headers.request_id) if headers.request_id else new_request_id()


def _outcome_of(response: bytes) -> tuple[int, int]:
    """Return the status code and the body size of an encoded response."""
    return int(response[9:12]), len(response) - response.index(HEAD_END) - len(HEAD_END)


class FastPathConnection(asyncio.Protocol):
    """A client connection that processes requests one at a time."""

    def __init__(self, path: FastPath) -> None:
        self._path = path
        self._transport: asyncio.Transport | None = None
        self._head: RequestHead | None = None
        self._query: QueryClient | None = None
        self._body = IncomingBody(path.handler.bodies)
        self._pipelined = b""
        self._paused = False
        self._is_stalled = False
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._aiohttp: AiohttpConnection | None = None
        self._active_s = self._started_s = 0.0
        self._address = self._sender = NO_ADDRESS
        self._must_use_tls = False
        self.busy = False

    # --- the connection

    @property
    def transport(self) -> asyncio.Transport | None:
        """The connection's transport, or None once the connection has been lost."""
        return self._transport

    @property
    def is_idle(self) -> bool:
        """Whether the connection has no request in progress."""
        if self.busy or self._head is not None:
            return False
        return self._aiohttp is None or self._aiohttp.is_idle

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first request."""
        self._transport = cast("asyncio.Transport", transport)
        # Nodes also send plaintext requests to a TLS address; the aiohttp middleware distinguishes them from clients.
        peer = transport.get_extra_info("peername")
        self._address = peer[0] if peer else NO_ADDRESS
        self._must_use_tls = self._path.requires_tls and transport.get_extra_info("sslcontext") is None
        self._active_s = time.monotonic()
        self._check_idle_after(_IDLE_TIMEOUT_S)
        self._path.connections[self] = None
        if self._path.stopping:
            self.close()

    def _check_idle_after(self, pause_s: float) -> None:
        def check() -> None:
            idle_s = time.monotonic() - self._active_s
            if self._aiohttp is None and not self.busy and idle_s >= _IDLE_TIMEOUT_S:
                self.close()
            else:
                self._check_idle_after(max(_IDLE_TIMEOUT_S - idle_s, 1.0))

        self._timer = asyncio.get_running_loop().call_later(pause_s, check)

    def connection_lost(self, exc: Exception | None) -> None:
        """Release the connection. A write in progress continues, and its response is discarded."""
        if self._timer is not None:
            self._timer.cancel()
        self._path.connections.pop(self, None)
        if not self.busy:
            self._body.release()
        self._transport = None
        if self._query is not None:
            self._query.connection_lost()
        if self._aiohttp is not None:
            self._aiohttp.connection_lost(exc)
            self._aiohttp = None

    def eof_received(self) -> None:
        """Let the transport close on EOF, because a client that still expects a response keeps its side open."""
        if self._aiohttp is not None:
            self._aiohttp.eof_received()

    def pause_writing(self) -> None:
        """Stop processing requests while the client is not reading its responses."""
        if self._aiohttp is not None:
            self._aiohttp.pause_writing()
        elif self._transport is not None:
            self._is_stalled = True
            self._transport.pause_reading()
            if self._query is not None:
                self._query.pause_writing()

    def resume_writing(self) -> None:
        """Resume processing requests now that the client is reading responses again."""
        if self._aiohttp is not None:
            self._aiohttp.resume_writing()
        elif self._transport is not None:
            self._is_stalled = False
            if not self._paused:
                self._transport.resume_reading()
            if self._query is not None:
                self._query.resume_writing()
            asyncio.get_running_loop().call_soon(self._read_pipelined)

    def close_if_idle(self) -> None:
        """Close the connection unless a request is in progress or aiohttp currently owns the connection."""
        if not self.busy and self._aiohttp is None:
            self.close()

    def close(self) -> None:
        """Close the connection after the buffered responses have been sent."""
        if self._transport is not None and self._aiohttp is None:
            self._transport.close()

    def cancel_query(self) -> asyncio.Task[None] | None:
        """Cancel the task of the current query and return it, if there is one."""
        if self._query is None or self._task is None:
            return None
        self._query.abort()
        self._task.cancel()
        return self._task

    # --- requests

    def data_received(self, data: bytes) -> None:
        """Process received bytes as a new request or as body data, or forward them to aiohttp."""
        if self._aiohttp is not None:
            if not (data.startswith(STARTS) and self._aiohttp.can_detach and self._start_request(data)):
                self._aiohttp.data_received(data)
        elif self.busy or self._pipelined or self._is_stalled:
            # Buffer the data until earlier requests have finished and the client has read their responses.
            self._pipelined += data
            if len(self._pipelined) > _MAX_PIPELINED_BYTES and self._transport is not None and not self._paused:
                self._paused = True
                self._transport.pause_reading()
        elif self._head is not None:
            self._read_body(self._head, data)
        elif not self._start_request(data):
            assert self._transport is not None, "a transport exists while data is received"
            self._aiohttp = self._path.make_aiohttp()
            self._aiohttp.connection_made(self._transport)
            self._aiohttp.data_received(data)

    def _start_request(self, data: bytes) -> bool:
        """Start handling a simple write or query without aiohttp.

        Returns False, with no side effects, if the request needs aiohttp.
        """
        if self._must_use_tls:
            return False
        return self._start_query(data) if data.startswith(QUERY_STARTS) else self._start_write(data)

    def _take_over(self) -> None:
        if self._aiohttp is not None:
            self._aiohttp.detach()
            self._aiohttp = None
        self._active_s = self._started_s = time.monotonic()

    def _finish(self, response: bytes) -> None:
        """Send the rest of a response, and start the next request."""
        self.busy, self._active_s = False, time.monotonic()
        transport = self._transport
        if transport is not None and not transport.is_closing():
            if response:
                transport.write(response)
            if self._path.stopping:
                transport.close()
            elif self._pipelined or self._paused:
                asyncio.get_running_loop().call_soon(self._read_pipelined)

    # --- queries

    def _start_query(self, data: bytes) -> bool:
        head, size = parse_query(data)
        if head is None or head.headers.size_bytes >= self._path.handler.max_body_bytes():
            return False
        query: Query | ApiRequest | None
        if head.path == "/query":
            query = self._path.queries.accept(head.form, head)
        else:
            query = self._path.promql.accept(head.path, head.form, head)
        if query is None:
            return False
        assert self._transport is not None, "a transport exists while data is received"
        self._take_over()
        self.busy, self._pipelined = True, data[size:]
        address = "" if self._address == NO_ADDRESS else self._address
        common_headers = self._path.common_headers if head.headers.keeps_open else self._path.closing_headers
        self._query = QueryClient(
            self._transport, common_headers, head, address, query.user or "", _request_id(head.headers)
        )
        self._task = asyncio.get_running_loop().create_task(self._run_query(self._query, head, query))
        return True

    async def _run_query(self, client: QueryClient, head: QueryHead, query: Query | ApiRequest) -> None:
        path, status, response = self._path, 200, b""
        route = query.route if isinstance(query, ApiRequest) else "/query"
        try:
            with path.stats.active(route):
                if isinstance(query, ApiRequest):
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
                response = _encode(failure, client.common_headers())
                status, client.size_bytes = _outcome_of(response)
        finally:
            self._task = self._query = None
        self._finish(response)
        if not head.headers.keeps_open:
            self.close()
        self._record(head, route, client.user or "-", status, client.size_bytes, client.request_id)

    # --- writes

    def _start_write(self, data: bytes) -> bool:
        head, size = parse_head(data)
        if head is None:
            return False
        size_bytes = head.headers.size_bytes
        sender = self._path.handler.accepted_sender(head.line.target, head, self._address, size_bytes)
        if sender is None:
            return False
        self._take_over()
        self._sender, self._head = sender, head
        self._body.begin(size_bytes)
        self._read_body(head, data[size:])
        return True

    def _read_body(self, head: RequestHead, part: bytes) -> None:
        self._pipelined = self._body.add(part)
        if self._body.missing_bytes:
            return
        self.busy = True
        try:
            body = self._body.take()
        except DSDBError as error:
            self._respond(error)
            return
        handler, target, has_samples = self._path.handler, head.line.target, head.headers.has_samples
        if not (head.headers.packed or has_samples) and handler.coalescer.accepts(body):
            handler.coalescer.add(target, body, self._sender, self._respond)
        elif not (has_samples and handler.add_samples(body, target, self._sender, self._path.samples, self._respond)):
            self._task = asyncio.get_running_loop().create_task(self._store(head, body))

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
            body_format = self._path.samples if head.headers.has_samples else LINE_PROTOCOL
            await handler.store(body, head.line.target, self._sender, body_format)
        except Exception as raised:  # the client gets a response in every case
            error = raised
        self._task = None
        self._respond(error)

    def _respond(self, error: BaseException | None) -> None:
        """Send the response to the current write, and start the next request."""
        head = self._head
        assert head is not None, "a write is in progress"
        if isinstance(error, DSDBError):
            error = self._path.handler.explain(error)
        elif error is not None:
            log.error("internal error in a request", method="POST", path=head.line.path_qs, exc_info=error)
        path, request_id = self._path, _request_id(head.headers)
        if error is None:
            response, status, size_bytes = path.no_content(request_id), 204, 0
        else:
            response = _encode(formatted_error(client_error(error)), path.common_headers(request_id))
            status, size_bytes = _outcome_of(response)
        self._body.release()
        self._head = None
        self._finish(response)
        user = head.user if path.log_enabled or path.stats.profiling else ""
        self._record(head, head.line.path, user, status, size_bytes, request_id)

    def _read_pipelined(self) -> None:
        """Process the requests that the client pipelined before the previous response was sent."""
        if self._is_stalled or self.busy:
            return  # called again when the client resumes reading or the current request finishes
        data, self._pipelined = self._pipelined, b""
        if self._transport is None or self._transport.is_closing():
            return
        if self._paused:
            self._paused = False
            self._transport.resume_reading()
        if data:
            self.data_received(data)

    # --- statistics and access log

    def _record(
        self, head: RequestHead | QueryHead, path: str, user: str, status: int, size_bytes: int, request_id: str
    ) -> None:
        """Update the statistics and write the access log line for a completed request."""
        headers, stats = head.headers, self._path.stats
        took_s = self._active_s - self._started_s
        REQUESTS.observe(path, status, took_s)
        stats.count(path, status, took_s, received=headers.size_bytes, sent=size_bytes)
        if stats.profiling:
            stats.count_sender(path, user, self._address)
        if self._path.log_enabled:
            method, path_qs = (
                (head.method, head.path_qs) if isinstance(head, QueryHead) else ("POST", head.line.path_qs)
            )
            text = access_line(
                remote=self._address,
                user=user,
                method=method,
                path_qs=path_qs,
                status=status,
                size=size_bytes,
                referer=headers.referer,
                agent=headers.agent,
                request_id=request_id,
                took_s=took_s,
            )
            log.info(text)
