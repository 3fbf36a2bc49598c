"""A channel to one peer for one kind of traffic, with its own connections, queue and circuit breaker.

Lanes do not share connections, so that bulk transfers or a peer's slow disk cannot delay other requests.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import time
from typing import TYPE_CHECKING, Any, Self

import msgspec

from dsdbd import limits
from dsdbd.cluster.load.fair_slots import FairSlots
from dsdbd.cluster.rpc.circuit_breaker import CircuitBreaker
from dsdbd.cluster.rpc.connection import PeerConnection, ReadPacer, connect
from dsdbd.errors import ShardUnavailable, WrongNode
from dsdbd.system.process.query_job import Tenant, current_job

if TYPE_CHECKING:
    import socket
    from collections.abc import AsyncIterator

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
    ("/internal/read", Lane.READ),
    ("/internal/shards/", Lane.WRITE),
    ("/internal/delete", Lane.DELETE),
    ("/internal/repair/complete", Lane.READ),
    ("/internal/queries", Lane.CONTROL),
    ("/internal/events", Lane.CONTROL),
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
        self.requests: set[Request] = set()
        """The requests that are in flight or queued."""
        self.patience_s = 0.0
        """The additional time that a new connection may take on a slow link."""
        self._security = security
        self._slots = FairSlots(connections, spare=connections if lane is Lane.READ else 0)
        self._pacer = ReadPacer() if lane is Lane.READ else None
        if self._pacer is not None:
            self._slots.is_capped = self._pacer.is_capped
        self._waiting = 0
        self._connections: set[PeerConnection] = set()
        self._idle: list[PeerConnection] = []
        """The idle connections, with the most recently used last."""

    async def send(
        self, request: Request, head: bytes, body: bytes, silence_s: float, *, may_repeat: bool
    ) -> PeerResponse:
        """Send a request that has a slot over an idle or new connection.

        If ``may_repeat`` is set and the idle connection turns out to be closed, retry on a new connection. Raises the
        same errors as ``PeerConnection.request``.
        """
        connection = self._take_idle()
        while True:
            if connection is None:
                connection = await connect(self.address, self._security, PeerConnection, self.patience_s)
                connection.pacer, may_repeat = self._pacer, False
                self._connections.add(connection)
            try:
                answer = await connection.request(head, body, silence_s, request.tenant)
                break
            except BaseException as error:
                self._discard(connection)
                if not (may_repeat and isinstance(error, ConnectionError)):
                    raise
                connection = None
        # After WrongNode, the next connection resolves the name again.
        if answer.keeps_open and connection.is_open and answer.status != WrongNode.http_status:
            self._idle.append(connection)
        else:
            self._discard(connection)
        return answer

    def _discard(self, connection: PeerConnection) -> None:
        connection.close()
        self._connections.discard(connection)

    def _take_idle(self) -> PeerConnection | None:
        """Return the most recently used idle connection, closing any that have been idle too long."""
        idle = self._idle
        while idle:
            if time.monotonic() - idle[0].active_s > _IDLE_S:
                self._discard(idle.pop(0))
            elif (connection := idle.pop()).is_open:
                return connection
            else:
                self._discard(connection)
        return None

    def sockets(self) -> list[socket.socket]:
        """Return the sockets of the open connections."""
        return [one.socket for one in self._connections if one.is_open]

    @contextlib.asynccontextmanager
    async def slot(self, timeout_s: float, *, last_resort: bool = False) -> AsyncIterator[None]:
        """Combine ``request`` and ``wait_for_slot``, for requests whose overhead does not matter."""
        with self.request(last_resort=last_resort) as request:
            if not request.has_slot:
                await self.wait_for_slot(request, timeout_s)
            yield

    def request(self, *, last_resort: bool = False) -> Request:
        """Take a connection slot if one is free, and return a context that is cancelled when the peer goes down.

        The code inside raises PeerUnreachable if the peer did not respond, which the circuit breaker counts; any other
        outcome is a response. Raises PeerUnreachable immediately if the circuit is open and the request is not the
        caller's ``last_resort``.
        """
        if (
            self.breaker.failures
            and self.lane in _WITH_BREAKER
            and not self.breaker.allows(time.monotonic())
            and not last_resort
        ):
            left_s = self.breaker.left_s(time.monotonic())
            raise PeerUnreachable(
                f"the circuit breaker for {self.address} is open: the last {self.breaker.failures} requests "
                f"failed; retrying in {left_s:.1f}s",
                sent=False,
            )
        task: Any = asyncio.current_task()
        tenant = current_job.get().tenant
        request = Request(self, task, task.cancelling(), tenant, self._slots.try_acquire(tenant))
        self.requests.add(request)
        return request

    def end(self, request: Request, error: BaseException | None) -> None:
        """Release a request's connection slot, and report the request's outcome to the circuit breaker."""
        self.requests.remove(request)
        if request.has_slot:
            self._slots.release(request.tenant)
        if error is None and not self.breaker.failures:
            return
        if not request.has_slot or not (error is None or isinstance(error, Exception)):
            self.breaker.gave_up()
        elif not isinstance(error, PeerUnreachable):
            self.breaker.succeeded()
        elif error.refused or error.closed:
            # The circuit breaker only exists to avoid waiting for timeouts. A refused or closed connection fails
            # immediately, and counting it would block requests to the restarted peer.
            self.breaker.gave_up()
        else:
            self.breaker.failed(time.monotonic())

    async def wait_for_slot(self, request: Request, timeout_s: float) -> None:
        """Wait for at most ``timeout_s``, except behind working reads. Raises PeerUnreachable."""
        if self._waiting >= limits.MAX_PEER_REQUESTS_WAITING:
            raise PeerUnreachable(
                f"{self._waiting} requests are already queued for {self.address}; the node is responding too slowly",
                sent=False,
            )
        self._waiting += 1
        try:
            await self._slots.acquire(request.tenant, lambda turn: self._wait_for_turn(turn, timeout_s))
        finally:
            self._waiting -= 1
        request.has_slot = True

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
        for request in self.requests:
            asyncio.get_running_loop().call_soon(request.interrupt)
        self.close()

    def close(self) -> None:
        """Close all connections; the next request opens a new one."""
        connections, self._connections, self._idle = self._connections, set(), []
        for connection in connections:
            connection.close()


class Request(msgspec.Struct, eq=False):
    """The context of ``Channel.request``. It interrupts its task as ``asyncio.Timeout`` does, at a lower cost."""

    _channel: Channel
    _task: asyncio.Task[Any]
    _earlier_cancellations: int
    tenant: Tenant
    has_slot: bool
    _is_interrupted: bool = False

    def interrupt(self) -> None:
        """Make the request fail with PeerUnreachable, unless it has ended."""
        if self in self._channel.requests and not self._is_interrupted:
            self._is_interrupted = True
            self._task.cancel()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: object) -> None:
        self._channel.end(self, error)
        if (
            self._is_interrupted
            and self._task.uncancel() <= self._earlier_cancellations
            and kind is asyncio.CancelledError
        ):
            raise PeerUnreachable(f"{self._channel.address} is unreachable", sent=self.has_slot) from None
