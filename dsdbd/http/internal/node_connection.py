"""Serves the most frequent node-to-node requests: writes, reads and probes.

These requests bypass aiohttp, which needs more than twice as much CPU time. A connection is handed over to aiohttp
permanently if it carries any other request, or a request whose headers do not prove that it comes from a node.
"""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, NamedTuple, cast

import structlog

from dsdbd import limits
from dsdbd.cluster.rpc import signing, tcp_info
from dsdbd.cluster.rpc.response_reader import KEPT_ALIVE, NO_CONTENT, TAG_ALIVE, TAG_ANSWER, TAG_ERROR
from dsdbd.errors import TOO_LARGE, DSDBError, MaxBodySizeExceeded
from dsdbd.http.auth.node_signature import is_between_loopback
from dsdbd.http.internal.keepalive import KEEPALIVE_S
from dsdbd.http.server.incoming_body import IncomingBody
from dsdbd.http.server.middleware import INTERNAL_ERROR
from dsdbd.http.server.request_metrics import REQUESTS
from dsdbd.http.server.request_parser import CHUNKED, Head, read_node_head
from dsdbd.http.server.responses import JSON, error_body

if TYPE_CHECKING:
    import re
    from collections.abc import Awaitable, Callable, Mapping

    from dsdbd.http.auth.node_signature import NodeSignatures

log = structlog.get_logger("http")
_KEPT_ALIVE_HEAD = f"HTTP/1.1 200 OK\r\nContent-Type: {KEPT_ALIVE}\r\nTransfer-Encoding: chunked\r\n\r\n".encode()
_HEAD = f"HTTP/1.1 %d %b\r\nContent-Type: {JSON}\r\nContent-Length: %d\r\n\r\n".encode()
_MAX_COPIED_BYTES = 256 << 10
_MAX_EARLY_BYTES = 64 << 10
"""The maximum number of bytes that a node may send ahead while its previous request is still being served.

Nodes normally wait for a response before they send the next request.
"""


class NodeRoute(NamedTuple):
    """A node-to-node route that is served without aiohttp. ``name`` is the route's label in the metrics.

    ``begin`` is called with the ``path`` match and the headers as soon as the headers have arrived. It returns a
    function that takes the request body and returns the response body: non-empty for a 200, or empty for a 204. Both
    functions may raise DSDBError. If ``is_read`` is true, the response may be slow, so keep-alive bytes are sent, and
    the work is cancelled if the connection closes.
    """

    method: str
    path: re.Pattern[str]
    name: str
    begin: Callable[[re.Match[str], Mapping[str, str]], Callable[[bytes], Awaitable[bytes]]]
    is_read: bool = False
    is_probe: bool = False
    """Whether the sender measures the round-trip time of the link with these requests."""


class NodeConnections:
    """The state shared by all node-to-node connections that bypass aiohttp. Must be used on the event loop."""

    def __init__(self, signatures: NodeSignatures, routes: tuple[NodeRoute, ...]) -> None:
        self.signatures = signatures
        self.open: set[NodeConnection] = set()
        self.stopping = False
        self.encrypting = asyncio.Lock()
        """Limits all large responses together to one piece in an iteration of the event loop."""
        self._routes = routes

    def route_of(self, head: Head) -> tuple[NodeRoute, re.Match[str]] | None:
        """Return the route and the path match for a request, or None if aiohttp must handle the request."""
        for route in self._routes:
            if (path := route.path.fullmatch(head.target)) and head.envelope.method == route.method:
                return route, path
        return None

    async def stop(self, timeout_s: float) -> None:
        """Close idle connections immediately, and busy connections after their response or after the timeout."""
        self.stopping = True
        deadline_s = time.monotonic() + timeout_s
        while self.open and time.monotonic() < deadline_s:
            for connection in list(self.open):
                connection.close_if_idle()
            await asyncio.sleep(0.01)
        for connection in list(self.open):
            connection.close()


class NodeConnection(asyncio.Protocol):
    """A connection from another node that processes requests one at a time."""

    def __init__(self, shared: NodeConnections, make_ordinary: Callable[[], asyncio.Protocol]) -> None:
        """Create the connection. ``make_ordinary`` creates the protocol that takes over for unsupported requests."""
        self._shared = shared
        self._body = IncomingBody(shared.signatures.bodies)
        self._make_ordinary = make_ordinary
        self._transport: asyncio.Transport | None = None
        self._route: NodeRoute | None = None
        self._handle_body: Callable[[bytes], Awaitable[bytes]] | None = None
        self._digest = ""
        self._early = b""
        self._began_s = 0.0
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._loop = asyncio.get_running_loop()
        self._is_reading = False
        """Whether a read is being computed, so that keep-alive bytes may be sent."""
        self._is_kept_alive = self._is_loopback = False
        self._writable = asyncio.Event()
        self._writable.set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first request."""
        self._transport = cast("asyncio.Transport", transport)
        self._is_loopback = is_between_loopback(transport)
        self._shared.open.add(self)

    def connection_lost(self, exc: Exception | None) -> None:
        """Release the connection. A write in progress continues, and its response is discarded."""
        del exc
        self._transport = None
        self._shared.open.discard(self)
        if self._task is None:
            self._body.release()
        elif self._route is not None and self._route.is_read:
            self._loop.call_soon(self._task.cancel)  # A task must start before it can clean up.

    def pause_writing(self) -> None:
        """Hold back the next piece of a large response."""
        self._writable.clear()

    def resume_writing(self) -> None:
        """Continue a large response."""
        self._writable.set()

    def close_if_idle(self) -> None:
        """Close the connection unless a request is in progress."""
        if self._route is None:
            self.close()

    def close(self) -> None:
        """Close the connection after the buffered responses have been sent."""
        if self._transport is not None:
            self._transport.close()

    def data_received(self, data: bytes) -> None:
        """Process received bytes as a new request or as part of the current body."""
        if self._task is not None:
            self._early += data
            if len(self._early) > _MAX_EARLY_BYTES:
                self.close()
        elif self._route is not None:
            self._read_body(self._route, data)
        else:
            self._start_request(data)

    def _start_request(self, data: bytes) -> None:
        """Start a request, or hand the connection over to the regular HTTP server."""
        assert self._transport is not None, "a transport exists while data is received"
        head = read_node_head(data)
        found = None if head is None or head.envelope.body_bytes == CHUNKED else self._shared.route_of(head)
        if (
            head is None
            or found is None
            or not self._shared.signatures.proves_node(head, is_loopback=self._is_loopback)
        ):
            self._shared.open.discard(self)
            ordinary = self._make_ordinary()
            self._transport.set_protocol(ordinary)
            ordinary.connection_made(self._transport)
            ordinary.data_received(data)
            return
        self._began_s = time.monotonic()
        route, path = found
        self._route, envelope = route, head.envelope
        self._digest = envelope.headers[signing.DIGEST_HEADER]
        self._body.begin(envelope.body_bytes)
        try:
            if envelope.body_bytes > limits.MAX_INTERNAL_BODY_BYTES:
                raise MaxBodySizeExceeded(TOO_LARGE)
            self._handle_body = route.begin(path, envelope.headers)
        except DSDBError as error:
            self._body.begin(envelope.body_bytes, error)
        self._read_body(route, data[head.size_bytes :])

    def _read_body(self, route: NodeRoute, part: bytes) -> None:
        self._early = self._body.add(part)
        if not self._body.missing_bytes:
            self._task = self._loop.create_task(self._serve(route))
            self._is_reading = route.is_read
            if self._timer is None and route.is_read:  # Quick reads share one timer.
                self._timer = self._loop.call_later(KEEPALIVE_S, self._keep_alive)

    async def _serve(self, route: NodeRoute) -> None:
        """Process the current request, send its response, and start the next request."""
        status, response = 500, [b""]
        try:
            try:
                body = self._body.take()
                if signing.digest_of(body) != self._digest:
                    raise self._shared.signatures.refusal(is_local=self._is_loopback)
                assert self._handle_body is not None, "an accepted request has a handler"
                content = await self._handle_body(body)
                status = 200 if content else 204
            except DSDBError as error:
                status, content = error.http_status, error_body(error)
            except Exception:
                log.exception("internal error in a request of another node", route=route.name)
                content = error_body(DSDBError(INTERNAL_ERROR))
            self._is_reading = False
            parts = _late_response(status, content) if self._is_kept_alive else _response(status, content)
            if len(content) <= _MAX_COPIED_BYTES:  # Copying more would stall the event loop.
                response = [b"".join(parts)]
            else:
                response = await self._encrypt_in_pieces(parts) if route.is_read else parts
        finally:
            REQUESTS.observe(route.name, status, time.monotonic() - self._began_s)
            self._body.release()
            self._task = self._route = self._handle_body = None
            self._is_kept_alive = self._is_reading = False
            if (transport := self._transport) is not None and not transport.is_closing():
                transport.writelines(response)
                if route.is_probe:
                    tcp_info.acknowledge_promptly(transport.get_extra_info("socket"))
                if self._shared.stopping:
                    self.close()
                elif self._early:
                    self.data_received(self._early)

    async def _encrypt_in_pieces(self, parts: list[bytes]) -> list[bytes]:
        """Send most of a large response if the link is encrypted, and return the unsent parts.

        A transport encrypts all that it is given at once, which would stall the event loop and double the memory.
        """
        if (transport := self._transport) is None or transport.get_extra_info("sslcontext") is None:
            return parts
        size = _MAX_COPIED_BYTES
        *pieces, last = (memoryview(part)[at : at + size] for part in parts for at in range(0, len(part), size))
        for piece in pieces:
            await self._writable.wait()
            async with self._shared.encrypting:
                if transport.is_closing():
                    break
                transport.write(piece)
                await asyncio.sleep(0)
        return [bytes(last)]

    def _keep_alive(self) -> None:
        """Send a keep-alive byte while the response is not ready, as ``keepalive.keep_alive`` does."""
        self._timer = None
        if self._transport is None or self._transport.is_closing() or not self._is_reading:
            return
        left_s = self._began_s + KEEPALIVE_S - time.monotonic()
        if left_s <= 0:
            self._transport.write((b"" if self._is_kept_alive else _KEPT_ALIVE_HEAD) + b"1\r\n" + TAG_ALIVE + b"\r\n")
            self._is_kept_alive, left_s = True, KEEPALIVE_S
        self._timer = self._loop.call_later(left_s, self._keep_alive)


def _response(status: int, body: bytes) -> list[bytes]:
    if status == 204:
        return [NO_CONTENT]
    return [_HEAD % (status, b"OK" if status == 200 else b"Error", len(body)), body]


def _late_response(status: int, body: bytes) -> list[bytes]:
    """Return the final chunks of a response for which keep-alive bytes have already been sent."""
    tag = TAG_ANSWER if status < 300 else TAG_ERROR
    return [b"%x\r\n" % (len(tag) + len(body)) + tag, body, b"\r\n0\r\n\r\n"]
