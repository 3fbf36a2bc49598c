"""Connections that other nodes open for writes and probes, most of what nodes ask of each other.

These requests are answered without aiohttp, which takes more than twice the processor time. A connection whose request
is another one, or does not prove in its head that a node sends it, is left to the ordinary server for good.
"""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, NamedTuple, cast

import structlog

from dsdbd import limits
from dsdbd.cluster.rpc import signing
from dsdbd.errors import TOO_LARGE, BodyTooLarge, DSDBError
from dsdbd.http.auth.node_signature import is_between_loopback
from dsdbd.http.server.arriving_body import ArrivingBody
from dsdbd.http.server.request_metrics import REQUESTS
from dsdbd.http.server.responses import JSON, error_body

if TYPE_CHECKING:
    import re
    from collections.abc import Awaitable, Callable, Mapping

    from dsdbd.http.auth.node_signature import NodeSignatures

log = structlog.get_logger("http")
_NO_CONTENT = b"HTTP/1.1 204 No Content\r\n\r\n"
_MAX_EARLY_BYTES = 64 << 10
"""Nodes wait for an answer before they send the next request."""


class NodeRoute(NamedTuple):
    """A route whose requests are answered here; ``name``: of the route in the metrics.

    ``begin`` gets the path, matched by ``path``, and the headers of a request when its head has come. It gives the
    function that answers the body: with the body of a 200, empty for a 204. Both may raise DSDBError.
    """

    method: str
    path: re.Pattern[str]
    name: str
    begin: Callable[[re.Match[str], Mapping[str, str]], Callable[[bytes], Awaitable[bytes]]]


class NodeConnections:
    """What these connections share; use it on the event loop."""

    def __init__(self, signatures: NodeSignatures, routes: tuple[NodeRoute, ...]) -> None:
        self.signatures = signatures
        self.open: set[NodeConnection] = set()
        self.stopping = False
        self._routes = routes

    def route_of(self, head: signing.SignedHead) -> tuple[NodeRoute, re.Match[str]] | None:
        """The route of a request and its path; None for one that is left to the ordinary server."""
        for route in self._routes:
            path = route.path.fullmatch(head.path_qs) if head.method == route.method else None
            if path is not None:
                return route, path
        return None

    async def stop(self, timeout_s: float) -> None:
        """Close idle connections, and the others after their answer or the time-out."""
        self.stopping = True
        deadline_s = time.monotonic() + timeout_s
        while self.open and time.monotonic() < deadline_s:
            for connection in list(self.open):
                connection.close_if_idle()
            await asyncio.sleep(0.01)
        for connection in list(self.open):
            connection.close()


class NodeConnection(asyncio.Protocol):
    """One connection: reads a request, answers it, and reads the next."""

    def __init__(self, shared: NodeConnections, make_ordinary: Callable[[], asyncio.Protocol]) -> None:
        """``make_ordinary`` makes the protocol of a connection that is left to the ordinary server."""
        self._shared = shared
        self._body = ArrivingBody(shared.signatures.bodies)
        self._make_ordinary = make_ordinary
        self._transport: asyncio.Transport | None = None
        self._route: NodeRoute | None = None
        self._answer: Callable[[bytes], Awaitable[bytes]] | None = None
        self._digest = ""
        self._early = b""
        self._began_s = 0.0
        self._task: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first request."""
        self._transport = cast("asyncio.Transport", transport)
        self._shared.open.add(self)

    def connection_lost(self, exc: Exception | None) -> None:
        """Forget the connection; a write that has begun goes on without a reader for its answer."""
        del exc
        self._transport = None
        self._shared.open.discard(self)
        if self._task is None:
            self._body.release()

    def close_if_idle(self) -> None:
        """Close the connection unless a request has begun."""
        if self._route is None:
            self.close()

    def close(self) -> None:
        """Close the connection once every answer is sent."""
        if self._transport is not None:
            self._transport.close()

    def data_received(self, data: bytes) -> None:
        """Take the next bytes: of a new request or of a body."""
        if self._task is not None:
            self._early += data
            if len(self._early) > _MAX_EARLY_BYTES:
                self.close()
        elif self._route is not None:
            self._read_body(data)
        else:
            self._begin(data)

    def _begin(self, data: bytes) -> None:
        """Begin a request, or leave the connection to the ordinary server."""
        assert self._transport is not None, "data come from it"
        head = signing.read_head(data)
        found = None if head is None else self._shared.route_of(head)
        if head is None or found is None or not self._shared.signatures.proves_node(head, self._transport):
            self._shared.open.discard(self)
            ordinary = self._make_ordinary()
            self._transport.set_protocol(ordinary)
            ordinary.connection_made(self._transport)
            ordinary.data_received(data)
            return
        self._began_s = time.perf_counter()
        self._route, path = found
        self._digest = head.headers[signing.DIGEST_HEADER]
        refusal = None
        try:
            if head.body_bytes > limits.MAX_INTERNAL_BODY_BYTES:
                raise BodyTooLarge(TOO_LARGE)
            self._answer = self._route.begin(path, head.headers)
        except DSDBError as error:
            refusal = error
        self._body.begin(head.body_bytes, refusal)
        self._read_body(data[head.size_bytes :])

    def _read_body(self, part: bytes) -> None:
        self._early = self._body.add(part)
        if not self._body.missing_bytes:
            self._task = asyncio.get_running_loop().create_task(self._serve())

    async def _serve(self) -> None:
        """Answer the request, and begin the next."""
        assert self._route is not None, "a request has begun"
        status, answer = 500, b""
        try:
            status, answer = await self._response()
        finally:
            REQUESTS.observe(self._route.name, status, time.perf_counter() - self._began_s)
            self._body.release()
            self._task = self._route = self._answer = None
            early, self._early = self._early, b""
            if self._transport is not None:
                self._transport.write(answer)
                if self._shared.stopping:
                    self.close()
                elif early:
                    self.data_received(early)

    async def _response(self) -> tuple[int, bytes]:
        """Status and bytes of the response."""
        try:
            body = self._body.take()
            if signing.digest_of(body) != self._digest:
                raise self._shared.signatures.refusal(is_local=is_between_loopback(self._transport))
            assert self._answer is not None, "a request that is not refused has an answer"
            content = await self._answer(body)
        except DSDBError as error:
            return _error(error)
        except Exception:
            log.exception("internal error in a request of another node", route=self._route.name if self._route else "")
            return _error(DSDBError("internal error; the daemon's log has the details"))
        return (200, _with_body("200 OK", content)) if content else (204, _NO_CONTENT)


def _error(error: DSDBError) -> tuple[int, bytes]:
    return error.http_status, _with_body(f"{error.http_status} {type(error).__name__}", error_body(error))


def _with_body(status: str, body: bytes) -> bytes:
    return f"HTTP/1.1 {status}\r\nContent-Type: {JSON}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body
