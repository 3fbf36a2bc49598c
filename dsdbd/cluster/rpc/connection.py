"""A connection to another node that carries one request at a time.

Nodes exchange thousands of small requests per second as well as large batches. A general-purpose HTTP client needs more
than twice the CPU time for small requests and copies large batches several times.
"""

from __future__ import annotations

import asyncio
import contextvars
import math
import time
from typing import TYPE_CHECKING, TypeVar, cast

from dsdbd import limits
from dsdbd.cluster.load.fair_slots import FairQueue
from dsdbd.cluster.rpc.response_reader import MalformedResponse, PeerResponse, ResponseReader, ResponseTooLarge
from dsdbd.config import split_address
from dsdbd.system.process.control_group import cpu_count
from dsdbd.system.process.query_job import Tenant
from dsdbd.system.tls.dialing import Purpose, dial

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

    from dsdbd.system.tls.link_security import LinkSecurity

P = TypeVar("P", bound=asyncio.BaseProtocol)


class NoConnection(Exception):
    """A connection attempt failed; ``__cause__`` holds the OSError or TimeoutError."""


_UNPACED_BYTES = 2 << 20
_GAP_S, _CONTENDED_S = 0.004, 0.1
"""The pause between two pieces after another tenant has sent a request, and how long such pauses continue."""
_REMEMBERED_S = 35.0
"""How long a large response or a second tenant limits the concurrent reads. It exceeds common refresh intervals."""


class ReadPacer:
    """Lets the large responses of a peer arrive in turn, one piece in each iteration of the event loop.

    Otherwise, every step of a small query would wait until all available bytes of all responses have been copied.
    """

    def __init__(self) -> None:
        self._queue = FairQueue()
        self._paused: set[asyncio.Transport] = set()
        self._requested = Tenant(), 0.0
        self._last_tenant: Tenant | None = None
        self._shared_until_s = 0.0
        self._max_large_reads = max(cpu_count(), 2)
        self._large_until_s: dict[Tenant, float] = {}

    def is_capped(self, tenant: Tenant, reads: int) -> bool:
        """Return True if a tenant with large responses shares the peer, and has enough reads in flight.

        Further reads would only add handshakes and buffers, which the scheduler cannot pause.
        """
        if reads < self._max_large_reads or tenant not in self._large_until_s:
            return False
        return asyncio.get_running_loop().time() < min(self._shared_until_s, self._large_until_s[tenant])

    def note_request(self, tenant: Tenant) -> None:
        """Record a read. Unless its tenant is receiving large responses, these slow down for a moment."""
        now_s = asyncio.get_running_loop().time()
        if tenant != self._last_tenant and tenant.user and tenant.database:
            if self._last_tenant is not None:
                self._shared_until_s = now_s + _REMEMBERED_S
            self._last_tenant = tenant
        if not self._paused or tenant not in self._queue.tenants():
            self._requested = tenant, now_s

    def note_large_response(self, tenant: Tenant) -> None:
        """Expect the next responses for a tenant to be large too, unless these are the node's own reads."""
        if tenant.user:
            now_s = asyncio.get_running_loop().time()
            self._large_until_s = {one: until_s for one, until_s in self._large_until_s.items() if until_s > now_s}
            self._large_until_s[tenant] = now_s + _REMEMBERED_S

    def note_piece(self, transport: asyncio.Transport, tenant: Tenant) -> None:
        """Stop reading from a connection until the next turn of its tenant."""
        if transport not in self._paused:
            if not self._queue:
                self._schedule(tenant)
            self._paused.add(transport)
            self._queue.add(tenant).add_done_callback(lambda _: self._resume(transport))
            transport.pause_reading()

    def _serve_next(self) -> None:
        self._queue.serve(next(self._queue.tenants()))
        if self._queue:
            self._schedule(next(self._queue.tenants()))

    def _schedule(self, tenant: Tenant) -> None:
        loop, (other, requested_s) = asyncio.get_running_loop(), self._requested
        is_contended = other != tenant and loop.time() - requested_s < _CONTENDED_S
        loop.call_later(_GAP_S if is_contended else 0, self._serve_next)

    def _resume(self, transport: asyncio.Transport) -> None:
        self._paused.remove(transport)
        if not transport.is_closing():
            transport.resume_reading()


class PeerConnection(asyncio.Protocol):
    """An HTTP connection to a peer, created by ``connect``.

    ``socket`` is exposed for reading TCP statistics. ``is_open`` is True if the connection can accept a request.
    ``active_s`` is the monotonic time at which bytes were last sent or received.
    """

    def __init__(self, sock: socket.socket) -> None:
        self.socket = sock
        self.is_open = False
        self.active_s = 0.0
        self.pacer: ReadPacer | None = None
        self._transport: asyncio.Transport | None = None
        self._reader = ResponseReader(limits.MAX_INTERNAL_BODY_BYTES)
        self._answered: asyncio.Future[PeerResponse] | None = None
        self._tenant, self._received_bytes = Tenant(), 0
        self._loop = asyncio.get_running_loop()
        self._unsent_bytes = 0
        self._silence_s = math.inf
        """The timeout of the latest request, or infinity if no timer is running."""
        self._timer: asyncio.TimerHandle | None = None

    def request(self, head: bytes, body: bytes, silence_s: float, tenant: Tenant) -> asyncio.Future[PeerResponse]:
        """Send a request and return the response.

        Raises TimeoutError after ``silence_s`` of inactivity, OSError if the connection breaks, MalformedResponse or
        ResponseTooLarge. The caller must close the connection on any error and on cancellation.
        """
        transport = self._transport
        if transport is None or transport.is_closing():
            raise ConnectionResetError("the connection was closed")
        self._tenant, self._received_bytes = tenant, 0
        if self.pacer is not None:
            self.pacer.note_request(tenant)
        transport.writelines((head, body) if body else (head,))
        self.active_s, self._unsent_bytes = time.monotonic(), transport.get_write_buffer_size()
        if silence_s < self._silence_s:  # Otherwise, the timer of an earlier request expires soon enough.
            self._check_after(silence_s)
        self._silence_s = silence_s
        answered = self._answered = self._loop.create_future()
        return answered

    def close(self) -> None:
        """Close the connection immediately, failing any request in flight."""
        self.is_open = False
        if self._transport is not None:
            self._transport.abort()

    def _check_after(self, delay_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        # The timer outlives the request, so it must not keep the request's context alive.
        self._timer = self._loop.call_later(delay_s, self._check_silence, context=contextvars.Context())

    def _check_silence(self) -> None:
        """Fail the request if no byte has been sent or received within its timeout."""
        if self._answered is None or self._transport is None:
            self._silence_s = math.inf
            return
        unsent_bytes = self._transport.get_write_buffer_size()
        if unsent_bytes < self._unsent_bytes:
            self.active_s, self._unsent_bytes = time.monotonic(), unsent_bytes
        left_s = self.active_s + self._silence_s - time.monotonic()
        if left_s > 0:
            self._check_after(left_s)
        else:
            self._fail(TimeoutError())

    def _fail(self, error: BaseException) -> None:
        answered, self._answered = self._answered, None
        if answered is not None and not answered.done():
            answered.set_exception(error)

    # --- called by the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the transport and mark the connection as open."""
        self._transport = cast("asyncio.Transport", transport)
        self.is_open = True

    def data_received(self, data: bytes) -> None:
        """Feed received bytes to the response parser."""
        if self._answered is None or self._answered.done():
            self.close()  # no request is in flight
            return
        self.active_s = time.monotonic()
        self._received_bytes += len(data)
        try:
            answer = self._reader.feed(data)
        except (MalformedResponse, ResponseTooLarge) as error:
            self._fail(error)
            return
        if answer is not None:
            self._answered.set_result(answer)
            self._answered = None  # An idle connection must not keep its last response in memory.
        if self._received_bytes > _UNPACED_BYTES and self.pacer is not None and self._transport is not None:
            if answer is None:
                self.pacer.note_piece(self._transport, self._tenant)
            else:
                self.pacer.note_large_response(self._tenant)

    def connection_lost(self, exc: Exception | None) -> None:
        """Mark the connection as closed and fail any request in flight."""
        self.is_open = False
        self._transport = None
        self._reader.discard()
        if self._timer is not None:
            self._timer.cancel()
        self._fail(exc if isinstance(exc, OSError) else ConnectionResetError("the connection was closed"))


async def connect(
    address: str, security: LinkSecurity, make_protocol: Callable[[socket.socket], P], patience_s: float = 0.0
) -> P:
    """Open a connection to a peer. Raises NoConnection, or SecretRejected from ``dial``."""
    try:
        host, port = split_address(address)
        return await dial(host, port, make_protocol, Purpose.HTTP, security, limits.PEER_CONNECT_TIMEOUT_S + patience_s)
    except (OSError, ValueError) as error:  # a TimeoutError is an OSError
        raise NoConnection from error
