"""A channel to one peer for one kind of traffic, with its own connections, queue and circuit breaker.

Lanes do not share connections, so that bulk transfers or a peer's slow disk cannot delay other requests.
"""

from __future__ import annotations

import asyncio
import enum
import time
from typing import TYPE_CHECKING

from dsdbd import limits
from dsdbd.cluster.load.fair_slots import FairSlots
from dsdbd.cluster.rpc.circuit_breaker import CircuitBreaker
from dsdbd.cluster.rpc.connection import PeerConnection, ReadPacer, connect
from dsdbd.errors import ShardUnavailable, WrongNode
from dsdbd.system.process.query_job import current_job

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence
    from types import TracebackType

    from dsdbd.cluster.rpc.response_reader import PeerResponse
    from dsdbd.system.tls.link_security import LinkSecurity


class Lane(enum.Enum):
    """Kinds of traffic between nodes."""

    # Enum.__hash__ is implemented in Python, which is too slow for the lane lookup on every request.
    __hash__ = object.__hash__

    PULSE = "pulse"
    """Probes of the failure detector."""
    CONTROL = "control"
    """Membership, metadata and status requests, which are rare and are sent even if the peer is down."""
    WRITE = "write"
    """Writes of points. This lane carries nothing else, so the receiver can bypass its general-purpose HTTP server."""
    DELETE = "delete"
    READ = "read"
    BULK = "bulk"
    """Anti-entropy repair and shard transfers."""


_WITH_BREAKER = frozenset((Lane.WRITE, Lane.DELETE, Lane.READ, Lane.BULK))
"""The kinds of node-to-node traffic that have a circuit breaker.

Probes and control requests have none, so they can detect that a peer has recovered.
"""
_IDLE_S = 60.0
"""The maximum idle time of a reusable connection. Firewalls may have dropped a connection that was idle longer."""
_PREFIXES = (
    ("/internal/shards/", Lane.WRITE),
    ("/internal/delete", Lane.DELETE),
    ("/internal/read", Lane.READ),
    ("/internal/repair/complete", Lane.READ),
    ("/internal/queries", Lane.CONTROL),
    ("/internal/", Lane.BULK),
    ("/cluster/pulse", Lane.PULSE),
)


def lane_of(path_qs: str) -> Lane:
    """Return the default traffic class (lane) for a request path."""
    for prefix, lane in _PREFIXES:
        if path_qs.startswith(prefix):
            return lane
    return Lane.CONTROL


class PeerUnreachable(ShardUnavailable):
    """A connection to a peer could not be established or was lost.

    ``sent`` is True if the peer may have processed the request, ``refused`` if the connection was refused, and
    ``closed`` if the peer closed or reset the connection.
    """

    def __init__(self, message: str, *, sent: bool, refused: bool = False, closed: bool = False) -> None:
        super().__init__(message)
        self.sent = sent
        self.refused = refused
        self.closed = closed


class Channel:
    """A connection pool for one kind of traffic (lane) to one peer. Use it on one event loop."""

    def __init__(self, address: str, lane: Lane, connections: int, security: LinkSecurity) -> None:
        self.address = address
        self.lane = lane
        self.breaker = CircuitBreaker()
        self.busy = 0
        """The number of requests that are in flight or queued."""
        self.patience_s = 0.0
        """The additional time that a new connection may take on a slow link."""
        self._security = security
        self._slots = FairSlots(connections, spare=connections if lane is Lane.READ else 0)
        self._pacer = ReadPacer() if lane is Lane.READ else None
        if self._pacer is not None:
            self._slots.is_capped = self._pacer.is_capped
        self._waiting = 0
        self._in_flight: set[asyncio.Timeout] = set()
        self._connections: set[PeerConnection] = set()
        self._idle: list[PeerConnection] = []
        """The idle connections, with the most recently used last."""

    async def send(self, parts: Sequence[bytes], silence_s: float, *, may_repeat: bool) -> PeerResponse:
        """Send a request over an idle or new connection; call this inside a ``request`` context.

        If ``may_repeat`` is set and the idle connection turns out to be closed, retry on a new connection. Raises the
        same errors as ``PeerConnection.request``.
        """
        connection = self._take_idle()
        if connection is not None:
            try:
                return await self._send_over(connection, parts, silence_s)
            except ConnectionError:
                if not may_repeat:
                    raise
        connection = await connect(self.address, self._security, PeerConnection, self.patience_s)
        connection.pacer = self._pacer
        self._connections.add(connection)
        return await self._send_over(connection, parts, silence_s)

    async def _send_over(self, connection: PeerConnection, parts: Sequence[bytes], silence_s: float) -> PeerResponse:
        try:
            answer = await connection.request(parts, silence_s)
            if answer.status == WrongNode.http_status:
                self._connections.discard(connection)  # the next connection resolves the name again
        finally:
            if connection.is_open and connection in self._connections:
                self._idle.append(connection)
            else:
                connection.close()
                self._connections.discard(connection)
        return answer

    def _take_idle(self) -> PeerConnection | None:
        """Return the most recently used idle connection, closing any that have been idle too long."""
        now_s = asyncio.get_running_loop().time()
        while self._idle and (not self._idle[0].is_open or now_s - self._idle[0].used_s > _IDLE_S):
            old = self._idle.pop(0)
            old.close()
            self._connections.discard(old)
        while self._idle:
            connection = self._idle.pop()
            if connection.is_open:
                return connection
            self._connections.discard(connection)
        return None

    def sockets(self) -> list[socket.socket]:
        """Return the sockets of the open connections."""
        return [one.socket for one in self._connections if one.is_open]

    def request(self, timeout_s: float, *, last_resort: bool = False) -> Request:
        """Return a context that holds a connection slot for one request, and is cancelled when the peer goes down.

        The context waits for a slot for at most ``timeout_s``, except behind working reads. The code inside raises
        PeerUnreachable if the peer did not respond, which the circuit breaker counts; any other outcome is a response.
        Raises PeerUnreachable immediately if the queue is full, or if the circuit is open and the request is not the
        caller's ``last_resort``.
        """
        if self.lane in _WITH_BREAKER and not self.breaker.allows(time.monotonic()) and not last_resort:
            left_s = self.breaker.left_s(time.monotonic())
            raise PeerUnreachable(
                f"the circuit breaker for {self.address} is open: the last {self.breaker.failures} requests "
                f"failed; retrying in {left_s:.1f}s",
                sent=False,
            )
        return Request(self, timeout_s)

    async def begin(self, limit: asyncio.Timeout, timeout_s: float) -> None:
        """Wait for a free connection slot for a request. Always call ``end`` later.

        ``limit`` is the request's timeout, which is made to expire immediately if the peer goes down.
        """
        self.busy += 1
        self._in_flight.add(limit)
        await self._acquire_slot(timeout_s)

    def end(self, limit: asyncio.Timeout, error: BaseException | None, *, has_slot: bool) -> None:
        """Release a request's connection slot, and report the request's outcome to the circuit breaker."""
        self.busy -= 1
        self._in_flight.discard(limit)
        if has_slot:
            self._slots.release(current_job.get().tenant)
        if not has_slot or not (error is None or isinstance(error, Exception)):
            self.breaker.gave_up()
        elif not isinstance(error, PeerUnreachable):
            self.breaker.succeeded()
        elif error.refused or error.closed:
            # The circuit breaker only exists to avoid waiting for timeouts. A refused or closed connection fails
            # immediately, and counting it would block requests to the restarted peer.
            self.breaker.gave_up()
        else:
            self.breaker.failed(time.monotonic())

    async def _acquire_slot(self, timeout_s: float) -> None:
        if self._slots.try_acquire(tenant := current_job.get().tenant):
            return
        if self._waiting >= limits.MAX_PEER_REQUESTS_WAITING:
            raise PeerUnreachable(
                f"{self._waiting} requests are already queued for {self.address}; the node is responding too slowly",
                sent=False,
            )
        self._waiting += 1
        try:
            await self._slots.acquire(tenant, lambda turn: self._wait_for_turn(turn, timeout_s))
        finally:
            self._waiting -= 1

    async def _wait_for_turn(self, turn: asyncio.Future[None], timeout_s: float) -> None:
        """Wait in the queue. Reads can take any time, so a read only gives up if the reads before it are failing."""
        while not turn.done():
            failures = self.breaker.failures
            await asyncio.wait([turn], timeout=timeout_s)
            is_failing = self.breaker.failures > failures and not self.breaker.is_closed
            if not turn.done() and (is_failing or self.lane is not Lane.READ):
                raise PeerUnreachable(
                    f"timed out after {timeout_s:g}s waiting for earlier requests to {self.address} to finish",
                    sent=False,
                )

    def went_down(self) -> None:
        """Cancel all requests and close the connections, which may be dead when the peer is up again."""
        now_s = asyncio.get_running_loop().time()
        for limit in list(self._in_flight):
            if limit.when() is None:
                limit.reschedule(now_s)
        self.close()

    def close(self) -> None:
        """Close all connections; the next request opens a new one."""
        connections, self._connections, self._idle = self._connections, set(), []
        for connection in connections:
            connection.close()


class Request:
    """The context of ``Channel.request``. Generator-based contexts would double the CPU time of a small request."""

    __slots__ = ("_channel", "_has_slot", "_limit", "_timeout_s")

    def __init__(self, channel: Channel, timeout_s: float) -> None:
        self._channel = channel
        self._timeout_s = timeout_s
        self._limit = asyncio.Timeout(None)
        self._has_slot = False

    async def __aenter__(self) -> None:
        await self._limit.__aenter__()
        try:
            await self._channel.begin(self._limit, self._timeout_s)
        except BaseException as error:
            await self.__aexit__(type(error), error, None)
            raise
        self._has_slot = True

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._channel.end(self._limit, error, has_slot=self._has_slot)
        try:
            await self._limit.__aexit__(kind, error, traceback)
        except TimeoutError:
            raise PeerUnreachable(f"{self._channel.address} is unreachable", sent=self._has_slot) from None
