"""Accepts connections, and dispatches each one to HTTP or Raft based on its first bytes.

The first bytes are only peeked at. A connection that starts with the Raft preamble is passed to the Raft thread's event
loop, and any other connection to the HTTP server's loop, so ``[meta] bind-address`` and ``[http] bind-address`` can be
the same. Connections are accepted on a separate thread, so a busy HTTP loop does not delay Raft.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import socket
import threading
from typing import TYPE_CHECKING, Any

import msgspec
import structlog
import uvloop

from dsdbd import limits
from dsdbd.errors import ConfigError
from dsdbd.http.sockets.client_tls import ClientTls
from dsdbd.system.network.idle_connections import IdleConnections, max_connection_files
from dsdbd.system.tls.dialing import HANDSHAKE_TIMEOUT_S, PREAMBLE_BYTES, Purpose

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from dsdbd.system.tls.link_security import LinkSecurity
    from dsdbd.system.tls.server_certificate import ServerCertificate

log = structlog.get_logger("listener")
_TLS_HANDSHAKE = b"\x16"
_PREAMBLES = frozenset(one for purpose in Purpose for one in purpose.value if one)
_ENCRYPTED = frozenset(purpose.value[1] for purpose in Purpose)
_ACCEPTS_PER_WAKEUP = 64
_NODE_STARTS = (b"POST /internal/shards/", b"GET /cluster/pulse")
"""The first bytes that other nodes send on connections for writes and probes."""


class Endpoint(msgspec.Struct):
    """The event loop and protocol factory that serve one kind of connection."""

    loop: asyncio.AbstractEventLoop
    factory: Callable[[], Any]
    tls: ServerCertificate | None = None
    takes_raft: bool = False
    """Whether the listening addresses that this endpoint serves also accept Raft connections."""
    node_factory: Callable[[], Any] | None = None
    """The protocol factory for connections that appear to carry writes or health probes from other nodes."""

    def factory_for(self, head: bytes) -> Callable[[], Any]:
        """Return the protocol factory for a connection that starts with the bytes ``head``."""
        if self.node_factory is not None and len(head) > 1 and any(start.startswith(head) for start in _NODE_STARTS):
            return self.node_factory
        return self.factory


class ListenerCounts(msgspec.Struct):
    """The number of connections that a listener has handled, by type."""

    http: int = 0
    raft: int = 0
    rejected: int = 0


class Listener(msgspec.Struct):
    """Accepts connections on one listening socket, and passes each to the HTTP or Raft server.

    ``by_host`` maps specific local IP addresses to the HTTP servers that serve them instead of the default, ``http``.
    """

    address: str
    sock: socket.socket
    http: Endpoint
    by_host: Mapping[str, Endpoint]
    idle: IdleConnections
    on_shortage: Callable[[], object]
    """The callback for when file descriptors run low and this listener has no idle connection left to close."""
    security: LinkSecurity
    """The TLS configuration for connections from other nodes."""
    takes_raft: bool = False
    raft: Endpoint | None = None
    """Where Raft connections are sent.

    It is set only while Raft is running and this address accepts Raft connections.
    """
    counts: ListenerCounts = msgspec.field(default_factory=ListenerCounts)
    _loop: asyncio.AbstractEventLoop | None = None
    _tasks: set[asyncio.Task[None]] = msgspec.field(default_factory=set)
    _max_files: int = msgspec.field(default_factory=max_connection_files)

    async def start(self) -> None:
        """Start accepting connections on the running event loop."""
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self.sock.fileno(), self._accept)

    async def stop(self) -> None:
        """Close the socket and all connections not yet dispatched. Must run on the same loop as ``start``."""
        if self._loop is not None:
            self._loop.remove_reader(self.sock.fileno())
        self.sock.close()
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _accept(self) -> None:
        assert self._loop is not None
        for _ in range(_ACCEPTS_PER_WAKEUP):
            try:
                connection, peer = self.sock.accept()
            except (BlockingIOError, InterruptedError, ConnectionAbortedError):
                return
            except OSError as error:
                if self.idle.evict_one():
                    return
                # Out of file descriptors: pause instead of spinning; new connections wait in the backlog.
                self.on_shortage()
                log.error("cannot accept connections", address=self.address, reason=error.strerror)
                self._loop.remove_reader(self.sock.fileno())
                self._loop.call_later(1.0, self._resume)
                return
            connection.setblocking(False)
            with contextlib.suppress(OSError):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # The kernel assigns the lowest free descriptor, so its value approximates the number of open files.
            is_short = connection.fileno() >= self._max_files
            if is_short and not self.idle.evict_one():
                self.on_shortage()
            if not is_short and self._serve_immediately(connection):
                continue
            task = self._loop.create_task(self._dispatch(connection, peer[0]))
            self.idle.add(peer[0], task, task.cancel)
            self._tasks.add(task)
            task.add_done_callback(functools.partial(self._on_dispatched, connection))
            if is_short:
                return  # let the closed connection release its descriptor before accepting the next one

    def _serve_immediately(self, connection: socket.socket) -> bool:
        """Pass a new connection to its server now if its first bytes have already arrived, and return True if so."""
        try:
            head = _peek(connection)
            if not head or _may_become_preamble(head):
                return False
            self._serve(connection, head)
        except OSError:
            return False
        return True

    def _on_dispatched(self, connection: socket.socket, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if task.cancelled():
            # A task that is cancelled before it starts does not close its connection.
            connection.close()

    def _resume(self) -> None:
        if self._loop is not None and self.sock.fileno() >= 0:
            self._loop.add_reader(self.sock.fileno(), self._accept)

    async def _dispatch(self, connection: socket.socket, peer: str) -> None:
        handed_over = False
        try:
            async with asyncio.timeout(limits.PREAMBLE_TIMEOUT_S):
                head = await self._first_bytes(connection)
            self._serve(connection, head)
            handed_over = True
        except (OSError, TimeoutError):
            self.counts.rejected += 1
        finally:
            self.idle.remove(peer, asyncio.current_task())
            if not handed_over:
                connection.close()

    def _serve(self, connection: socket.socket, head: bytes) -> None:
        """Hand a connection over to the HTTP or Raft server, depending on its first bytes. Raises OSError."""
        http = self.by_host.get(connection.getsockname()[0], self.http) if self.by_host else self.http
        if head in Purpose.RAFT.value:
            if self.raft is None or not http.takes_raft:
                raise ConnectionError("Raft is not running yet")
            self.counts.raft += 1
            endpoint = self.raft
        else:
            self.counts.http += 1
            endpoint = http
        if head in _PREAMBLES:
            connection.recv(len(head))
        self._hand_over(endpoint, connection, head, self.security if head in _ENCRYPTED else None)

    async def _first_bytes(self, connection: socket.socket) -> bytes:
        """Peek at a connection's first bytes until they show which protocol it uses.

        The bytes must either match a complete protocol preamble, such as Raft's, or be unable to match any.
        """
        while True:
            await _readable(connection)
            head = _peek(connection)
            if not head:
                raise ConnectionError("closed before its first byte")
            if not _may_become_preamble(head):
                return head
            # Only part of the preamble has arrived. The socket remains readable, so sleep instead of waiting for an
            # event.
            await asyncio.sleep(0.01)

    @staticmethod
    def _hand_over(endpoint: Endpoint, connection: socket.socket, head: bytes, security: LinkSecurity | None) -> None:
        """Serve a connection on its server's event loop, with TLS only if its first bytes start a TLS handshake.

        On a TLS address, the services themselves reject plaintext requests that do not come from nodes.
        """

        async def adopt() -> None:
            factory = endpoint.factory_for(head)
            if endpoint.tls and head[:1] == _TLS_HANDSHAKE:
                factory = functools.partial(ClientTls, endpoint.tls.context, factory)
            tls = timeout_s = None
            try:
                if security is not None:
                    contexts = await security.contexts()
                    if contexts is None:
                        raise ConnectionError("this node has no certificate")
                    factory, tls = endpoint.node_factory or endpoint.factory, contexts.server
                    timeout_s = HANDSHAKE_TIMEOUT_S
                await asyncio.get_running_loop().connect_accepted_socket(
                    factory, connection, ssl=tls, ssl_handshake_timeout=timeout_s
                )
            except (OSError, ConfigError):
                connection.close()

        adoption = adopt()
        try:
            asyncio.run_coroutine_threadsafe(adoption, endpoint.loop)
        except RuntimeError as error:
            # The loop has been closed, because the node is shutting down or is no longer a voter.
            adoption.close()
            raise ConnectionError("the service has stopped") from error


def _peek(connection: socket.socket) -> bytes:
    return connection.recv(PREAMBLE_BYTES, socket.MSG_PEEK)


def _may_become_preamble(head: bytes) -> bool:
    """Return True if a connection's first bytes, ``head``, are an incomplete protocol preamble, such as Raft's."""
    return len(head) < PREAMBLE_BYTES and any(one.startswith(head) for one in _PREAMBLES)


class AcceptThread:
    """The dedicated thread and event loop on which the listeners accept connections."""

    def __init__(self) -> None:
        self._loop = uvloop.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="dsdb-accept", daemon=True)
        self._listeners: list[Listener] = []

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        self._loop.run_forever()
        self._loop.close()

    async def start(self, listeners: Sequence[Listener]) -> None:
        """Start the thread and the listeners."""
        self._thread.start()
        for listener in listeners:
            self._listeners.append(listener)
            await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(listener.start(), self._loop))

    async def stop(self) -> None:
        """Close the listening sockets and stop the thread. Connections that were already dispatched remain open."""
        if not self._thread.is_alive():
            return
        for listener in self._listeners:
            await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(listener.stop(), self._loop))
        self._loop.call_soon_threadsafe(self._loop.stop)
        await asyncio.to_thread(self._thread.join, 5.0)


async def _readable(connection: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    ready: asyncio.Future[None] = loop.create_future()

    def wake() -> None:
        if not ready.done():
            ready.set_result(None)

    loop.add_reader(connection.fileno(), wake)
    try:
        await ready
    finally:
        loop.remove_reader(connection.fileno())
