"""The RPC client: signed HTTP requests with timeouts, whose remote errors are re-raised with their class."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import os
import socket
import time
from typing import TYPE_CHECKING, Any

import aiohttp
import msgspec
from aiohttp.client_proto import ResponseHandler

from dsdbd import errors, limits
from dsdbd.cluster.rpc import signing, tcp_info
from dsdbd.cluster.rpc.channel import Channel, Lane, PeerUnreachable, lane_of
from dsdbd.cluster.rpc.connection import NoConnection, connect
from dsdbd.cluster.rpc.outcomes import refined_class
from dsdbd.cluster.rpc.rejected_peers import SecretVerdicts
from dsdbd.cluster.rpc.response_reader import KEPT_ALIVE, MalformedResponse, ResponseTooLarge
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, Unavailable

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from dsdbd.cluster.rpc.link_quality import LinkReading
    from dsdbd.system.tls.link_security import LinkSecurity


class ErrorBody(msgspec.Struct, omit_defaults=True):
    """The body of every error response, between nodes and in the public API: a message and a stable code."""

    error: str
    code: str = ""
    node_id: int | None = None
    seen: int = 0
    """The newest write version that the peer has seen; set only for a VersionBehind error."""
    file: str = ""
    """The path of the peer's secret file; set only for SecretRejected."""
    subcode: str = ""


def _classes(root: type[DSDBError]) -> list[type[DSDBError]]:
    return [root] + [found for child in root.__subclasses__() for found in _classes(child)]


@functools.cache
def _by_code() -> dict[str, type[DSDBError]]:
    """Return the error classes by code. Built lazily, so that all modules that define errors are loaded."""
    return {
        found.code: found
        for found in _classes(DSDBError)
        # Skip classes that inherit their error code, because their constructors may need more than a message, as the
        # CLI's errors do.
        if "code" in vars(found) and not issubclass(found, errors.StartError) and _is_of_the_daemon(found)
    }


def _is_of_the_daemon(found: type[DSDBError]) -> bool:
    return found.__module__.startswith("dsdbd.")


class UnknownRoute(Unavailable):
    """The peer does not have the requested route, for example because it runs an earlier release."""


def error_from_body(status: int, body: bytes, peer: str) -> DSDBError:
    """Return the exception for a peer's error response, or Unavailable if the body is not a DSDB error."""
    try:
        decoded = decode_json(body, ErrorBody)
    except msgspec.MsgspecError:
        kind = UnknownRoute if status == 404 else Unavailable
        return kind(f"{peer} returned status {status} without an error message; is it a DSDB node?")
    found = refined_class(_by_code().get(decoded.code, Unavailable), decoded.subcode, decoded.error)
    if issubclass(found, errors.WrongNode):
        return PeerUnreachable(decoded.error, sent=False, refused=True)
    if issubclass(found, errors.VersionBehind):
        return found(decoded.error, decoded.seen)
    if issubclass(found, errors.SecretRejected):
        return found(decoded.error, decoded.file)
    return found(decoded.error)


_HEAD = (
    f"%s %s HTTP/1.1\r\nHost: %s\r\n{signing.CLUSTER_HEADER}: %s\r\n{signing.SENDER_HEADER}: %s\r\n"
    f"{signing.SIGNATURE_HEADER}: %s\r\n{signing.DIGEST_HEADER}: %s\r\nContent-Length: %d\r\n\r\n"
)
_READ = Lane.READ
_HELD_BACK = frozenset((Lane.WRITE, Lane.DELETE, Lane.BULK))
"""The kinds of traffic whose requests to a peer that is down fail immediately, unless they are a last resort."""
_PROBE_TIMEOUT_S = 1.0
"""The timeout for probing a peer that is down before sending it a request that no other node can serve."""
_CLOSED = (ConnectionError, aiohttp.ServerDisconnectedError, aiohttp.ClientPayloadError)
"""The exceptions that indicate that the peer has closed or reset the connection."""
_AWAY_S = 2.0
"""How long a peer is avoided after a connection to it failed."""
_ROUND_TRIPS_PER_REQUEST = 3
"""The round trips of a request on a new, encrypted connection."""
_MOVED_S = 10.0
"""How long requests are redirected to a peer's new address. The peer repeats its announcement while needed."""


class PeerClient:
    """Sends requests to other nodes, with one connection pool per peer and kind of traffic.

    Use it on one event loop.
    """

    def __init__(
        self,
        security: LinkSecurity,
        sender: Callable[[], tuple[str, str]],
        *,
        write_connections: int = limits.MAX_PEER_CONNECTIONS,
    ) -> None:
        """Create a client.

        ``sender`` returns the cluster ID (empty before the node has a cluster) and the node's UUID.
        ``write_connections`` is the maximum number of connections per peer in the write lane.
        """
        self.security = security
        self._sender = sender
        self._write_connections = write_connections
        self._channels: dict[tuple[str, Lane], Channel] = {}
        self._away_since_s: dict[str, float] = {}
        self._down: dict[str, str] = {}
        self.delays_s: dict[str, float] = {}
        """The round-trip time of each slow link."""
        self._moved: dict[str, tuple[str, float]] = {}
        self.secret_verdicts = SecretVerdicts(time.monotonic)
        self.answered_s: dict[str, float] = {}
        """The monotonic time of each peer's last response."""

    def follow(self, former: str, address: str) -> None:
        """Temporarily redirect requests for the address ``former`` to ``address``."""
        if len(self._moved) >= limits.MAX_PEER_POOLS:
            self._moved.clear()
        self._moved.pop(address, None)
        self._moved[former] = address, time.monotonic() + _MOVED_S

    def current(self, address: str) -> str:
        """Return the current address of the peer known as ``address``, following any redirect. Thread-safe."""
        moved = self._moved.get(address)
        return address if moved is None or moved[1] < time.monotonic() else moved[0]

    def is_down(self, address: str) -> bool:
        """Return whether the failure detector considers a peer down."""
        return self.current(address) in self._down

    def recently_unreachable(self, address: str) -> bool:
        """Return True if the peer is down, has an open circuit or just failed, so other replicas are preferred."""
        if address in self._down:
            return True
        since_s = self._away_since_s.get(address)
        if since_s is not None and time.monotonic() - since_s < _AWAY_S:
            return True
        line = self._channels.get((address, Lane.READ))
        # Treat a peer that is due for a trial request as up; if it were tried last, no request would detect its
        # recovery.
        return line is not None and line.breaker.failures > 0 and line.breaker.refuses(time.monotonic())

    def set_delay(self, address: str, delay_s: float) -> None:
        """Record the round-trip time of a slow link, or 0 for a normal link."""
        if delay_s:
            self.delays_s[address] = delay_s
        else:
            self.delays_s.pop(address, None)

    def patience_s(self, address: str) -> float:
        """Return the time to add to a short timeout because the link to a peer is slow, which is normally 0."""
        return _ROUND_TRIPS_PER_REQUEST * self.delays_s.get(address, 0.0)

    def set_down(self, address: str, reason: str) -> None:
        """Mark a peer as down and cancel its requests; further writes and transfers fail immediately.

        Control requests are still sent, as are reads for which no other replica is available.
        """
        self._down[address] = reason
        for (other, lane), line in self._channels.items():
            if other == address and lane is not Lane.PULSE:
                line.went_down()

    def set_up(self, address: str) -> None:
        """Mark a peer as up and close its circuit breakers."""
        self._down.pop(address, None)
        self._away_since_s.pop(address, None)
        for (other, _), line in self._channels.items():
            if other == address:
                line.breaker.healed()

    def forget(self, address: str) -> None:
        """Close the connections to a peer that is no longer a member, and discard its state."""
        self._down.pop(address, None)
        self._away_since_s.pop(address, None)
        self.answered_s.pop(address, None)
        self.delays_s.pop(address, None)
        for key in [key for key in self._channels if key[0] == address]:
            self._channels.pop(key).close()

    def breaker_counts(self, address: str) -> tuple[int, int]:
        """Return the number of open circuits to a peer and the total number of times that they have opened."""
        found = [line.breaker for (other, _), line in self._channels.items() if other == address]
        return sum(not breaker.is_closed for breaker in found), sum(breaker.openings for breaker in found)

    def readings(self, address: str, *lanes: Lane) -> list[LinkReading]:
        """Return the kernel's TCP statistics for the connections to a peer in the given traffic classes."""
        lines = [line for lane in lanes if (line := self._channels.get((address, lane))) is not None]
        found = [tcp_info.read(sock) for line in lines for sock in line.sockets()]
        return [reading for reading in found if reading is not None]

    def renew(self, address: str, lane: Lane) -> None:
        """Make the next request of one traffic class (lane) to a peer use a new connection.

        No request may be in flight in that lane.
        """
        line = self._channels.get((address, lane))
        if line is not None:
            line.close()

    async def close(self) -> None:
        """Close every connection."""
        lines, self._channels = list(self._channels.values()), {}
        for line in lines:
            line.close()

    def _channel(self, address: str, lane: Lane) -> Channel:
        line = self._channels.get((address, lane))
        if line is None:
            if len(self._channels) >= limits.MAX_PEER_POOLS:
                for key, idle in list(self._channels.items()):
                    if not idle.requests:
                        self._channels.pop(key).close()
            connections = self._write_connections if lane is Lane.WRITE else limits.MAX_PEER_CONNECTIONS
            line = self._channels[address, lane] = Channel(address, lane, connections, self.security)
        line.patience_s = self.patience_s(address) if self.delays_s else 0.0
        return line

    async def call(
        self,
        address: str,
        method: str,
        path_qs: str,
        body: bytes = b"",
        *,
        timeout_s: float,
        cluster_id: str | None = None,
        lane: Lane | None = None,
        digest: str = "",
        last_resort: bool = False,
    ) -> bytes:
        """Send a request to a peer and return the body of its 2xx response.

        ``timeout_s`` limits the wait for a connection and the inactivity on it, not the whole call. ``lane`` defaults
        to the lane for the path. ``digest`` is ``signing.digest_of(body)``, if already known. ``last_resort`` tries the
        peer even if it is down or its circuit is open. That applies to every read, because reads go to a peer that is
        ``recently_unreachable`` only when no other owner is left.

        Raises the error that the peer returned, or PeerUnreachable (immediately if the peer is known to be down).
        """
        if self._moved:
            address = self.current(address)
        if lane is None:
            lane = lane_of(path_qs)
        is_read = lane is _READ
        if address in self._down and (last_resort or is_read or lane in _HELD_BACK):
            await self._require_return(address, probe=last_resort or is_read)
        cluster, uuid = self._sender()
        if cluster_id is not None:
            cluster = cluster_id
        secrets, digest = self.security.secrets, digest or signing.digest_of(body)
        secret = secrets[0] if secrets else b""
        signature = signing.sign(secret, method=method, path_qs=path_qs, cluster_id=cluster, sender=uuid, digest=digest)
        head = (_HEAD % (method, path_qs, address, cluster, uuid, signature, digest, len(body))).encode("ascii")
        line = self._channel(address, lane)
        with line.request(last_resort=last_resort or is_read) as request:
            if not request.has_slot:
                await line.wait_for_slot(request, timeout_s)
            try:
                answer = await line.send(request, head, body, timeout_s, may_repeat=is_read or method == "GET")
            except errors.SecretRejected:
                if not self.security.has_certificate_files:
                    self._note_verdict(address, secrets, accepted=False)
                raise
            except (OSError, MalformedResponse, ResponseTooLarge, NoConnection) as failure:
                raise self._error_of(address, failure) from failure
            self._away_since_s.pop(address, None)
            self.answered_s[address] = time.monotonic()
            if answer.status >= 300:
                error = error_from_body(answer.status, answer.body, address)
                self._note_verdict(address, secrets, accepted=not isinstance(error, errors.SecretRejected))
                raise error
            self._note_verdict(address, secrets, accepted=True)
            if answer.content_type == KEPT_ALIVE:
                raise error_from_body(500, answer.body[1:], address)
            return answer.body

    def _note_verdict(self, address: str, secrets: tuple[bytes, ...], *, accepted: bool) -> None:
        """Record whether a peer accepted this node's cluster secret, unless it was rotated during the request."""
        if secrets is self.security.secrets:
            self.secret_verdicts.note(address, accepted=accepted)

    async def _require_return(self, address: str, *, probe: bool) -> None:
        """Raise PeerUnreachable if a peer is down, unless a ``probe`` shows that it has just recovered.

        The probe has a short timeout, so that an unresponsive peer does not consume the much longer request timeout.
        """
        if not probe:
            raise PeerUnreachable(f"{address} is down: {self._down[address]}", sent=False)
        try:
            await self.call(
                address, "GET", "/cluster/pulse?unanswered=1", timeout_s=_PROBE_TIMEOUT_S, lane=Lane.CONTROL
            )
        except DSDBError as error:
            raise PeerUnreachable(f"{address} is down: {error.message}", sent=False) from error

    @contextlib.asynccontextmanager
    async def _explained(self, address: str) -> AsyncIterator[None]:
        """Convert aiohttp connection errors to PeerUnreachable."""
        try:
            yield
        except (TimeoutError, aiohttp.ClientError, NoConnection) as failure:
            raise self._error_of(address, failure) from failure

    def _error_of(self, address: str, failure: Exception) -> DSDBError:
        """Return the exception to raise for a connection failure."""
        if isinstance(failure, ResponseTooLarge):
            return _too_long(address)
        if not isinstance(failure, NoConnection | aiohttp.ClientConnectorError | aiohttp.ConnectionTimeoutError):
            closed = isinstance(failure, _CLOSED)
            problem = "invalid response" if isinstance(failure, MalformedResponse) else "no response"
            return PeerUnreachable(f"{problem} from {address}: {_reason(failure)}", sent=True, closed=closed)
        error = failure.__cause__ if isinstance(failure, NoConnection) and failure.__cause__ else failure
        if len(self._away_since_s) >= limits.MAX_PEER_POOLS:
            self._away_since_s.clear()
        self._away_since_s[address] = time.monotonic()
        refused = getattr(error, "errno", None) == errno.ECONNREFUSED
        return PeerUnreachable(f"cannot reach {address}: {_reason(error)}", sent=False, refused=refused)

    @contextlib.asynccontextmanager
    async def stream(
        self,
        address: str,
        method: str,
        path_qs: str,
        body: bytes = b"",
        *,
        timeout_s: float,
        piece_bytes: int,
        last_resort: bool = False,
    ) -> AsyncIterator[BodyChunks]:
        """Send a request and yield the body of its 2xx response as a stream, buffering about ``piece_bytes``.

        The request uses a dedicated connection, so it blocks no other request. ``timeout_s`` limits inactivity. Raises
        the same errors as ``call``, also during iteration; a truncated response raises PeerUnreachable.
        """
        address = self.current(address)
        if address in self._down:
            await self._require_return(address, probe=last_resort)
        cluster, uuid = self._sender()
        headers = signing.signed_headers(
            self.security.secret, method=method, path_qs=path_qs, cluster_id=cluster, sender=uuid, body=body
        )
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=limits.PEER_CONNECT_TIMEOUT_S, sock_read=timeout_s)
        connector = _NodeConnector(address, self.security)
        async with (
            self._channel(address, Lane.BULK).slot(timeout_s, last_resort=last_resort),
            self._explained(address),
            aiohttp.ClientSession(connector=connector, auto_decompress=False, read_bufsize=piece_bytes) as session,
            session.request(
                method, f"http://{address}{path_qs}", data=body or None, headers=headers, timeout=timeout
            ) as response,
        ):
            if response.status >= 300:
                raise error_from_body(response.status, await self._read(response, address), address)
            yield BodyChunks(response)

    @staticmethod
    async def _read(response: aiohttp.ClientResponse, address: str) -> bytes:
        parts: list[bytes] = []
        size_bytes = 0
        async for chunk in response.content.iter_chunked(1 << 20):
            parts.append(chunk)
            size_bytes += len(chunk)
            if size_bytes > limits.MAX_INTERNAL_BODY_BYTES:
                raise _too_long(address)
        return b"".join(parts)


class _NodeConnector(aiohttp.BaseConnector):
    """An aiohttp connector that opens connections in the same way as all other node-to-node traffic."""

    def __init__(self, address: str, security: LinkSecurity) -> None:
        super().__init__(limit=1, force_close=True)
        self._address = address
        self._security = security

    async def _create_connection(self, *_: Any) -> ResponseHandler:
        return await connect(self._address, self._security, lambda _: ResponseHandler(asyncio.get_running_loop()))


class BodyChunks:
    """An async iterator over the chunks of a response body, which avoids the copy needed to join them."""

    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self._response = response
        self._content = response.content

    def take_over(self) -> tuple[bytes, socket.socket | None]:
        """Return the bytes received so far, and a socket from which to read the rest of the body.

        Use this only for bodies of known length. A thread can then read the rest without blocking writes on the event
        loop. The caller closes the socket. The socket is None if the body is complete or the connection is encrypted;
        in that case, iterate over any remaining chunks.
        """
        came = self._content.read_nowait()
        connection = self._response.connection
        if connection is None or connection.transport is None or connection.protocol is None:
            return came, None
        if connection.transport.get_extra_info("sslcontext") is not None:
            return came, None
        connection.protocol.pause_reading()
        # Duplicate the descriptor, because the transport may close the original at any time.
        taken = socket.socket(fileno=os.dup(connection.transport.get_extra_info("socket").fileno()))
        return came, taken

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        while True:
            piece, ends_chunk = await self._content.readchunk()
            if piece:
                return piece
            if not ends_chunk:
                raise StopAsyncIteration


def _too_long(address: str) -> Unavailable:
    return Unavailable(
        f"the response from {address} is larger than {limits.MAX_INTERNAL_BODY_BYTES} bytes; query a shorter time "
        "range or fewer series"
    )


def _reason(error: BaseException) -> str:
    if isinstance(error, aiohttp.ClientConnectorDNSError | socket.gaierror):
        return "the name does not resolve"
    if isinstance(error, aiohttp.ClientConnectorError):
        return os.strerror(error.errno).lower() if error.errno else str(error.os_error)
    if isinstance(error, TimeoutError):
        return "timed out"
    if isinstance(error, OSError) and error.errno:
        return os.strerror(error.errno).lower()
    return str(error) or type(error).__name__
