"""Owns the client ports, and passes each connection to the ready process that has the fewest of its kind.

Only the descriptor is passed, so requests and responses never travel through the supervisor.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import socket
from collections import Counter
from typing import TYPE_CHECKING

import msgspec

from dsdbd import limits
from dsdbd.supervisor.first_bytes import MAX_HEAD_BYTES, Traffic, classify
from dsdbd.system.network.idle_connections import IdleConnections, max_connection_files
from dsdbd.system.network.listening import ListenAddress, listen
from dsdbd.system.process.supervision import HTTP, MAX_MESSAGE_BYTES, Listen, Stage

if TYPE_CHECKING:
    from collections.abc import Callable

_ACCEPTS_PER_WAKEUP = 64
_RETRY_S, _MAX_RETRY_S = 0.01, 0.2
_HEAD_TIMEOUT_S = 1.0
"""After this time, an incomplete request goes to the first process, which serves both clients and nodes."""
_MAX_WAIT_S = 60.0
"""How long a connection waits if no process can take it."""


class _Route(msgspec.Struct, eq=False):
    """The channel on which one process receives the connections to one address."""

    number: int
    address: ListenAddress
    channel: socket.socket
    open: Counter[int] = msgspec.field(default_factory=Counter)
    turns: Counter[int] = msgspec.field(default_factory=Counter)


class _Port(msgspec.Struct, eq=False):
    request: Listen
    sock: socket.socket
    routes: list[_Route] = msgspec.field(default_factory=list)


class _Connection(msgspec.Struct, eq=False):
    port: _Port
    sock: socket.socket
    peer: str
    since_s: float
    timer: asyncio.TimerHandle | None = None


class Ports:
    """The client ports of the service. ``stage_of`` tells what a process can currently do for clients.

    Attributes:
        hold_until_s: The loop time until which clients wait, so that they are not all given to the first ready process.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, stage_of: Callable[[int], Stage]) -> None:
        self.hold_until_s = 0.0
        self._loop = loop
        self._stage_of = stage_of
        self._ports: dict[tuple[ListenAddress, int], _Port] = {}
        self._waiting = IdleConnections(min(limits.MAX_SILENT_CONNECTIONS, max_connection_files()))
        self._turns = itertools.count(1)
        self._readers: set[tuple[int, ListenAddress]] = set()
        """The UDP addresses that each process has opened."""

    def attach(self, number: int, request: Listen, channel: socket.socket) -> None:
        """Answer a process's request for a port on ``channel``, and bind the port if it is new."""
        try:
            port = self._port_for(number, request)
            if request.kind == socket.SOCK_DGRAM:
                self._readers.add((number, request.address))
                socket.send_fds(channel, [b"0"], [port.sock.fileno()])
                channel.close()
                return
            channel.send(b"0")
        except OSError as error:
            with channel, contextlib.suppress(OSError):
                channel.send(b"%d" % (error.errno or errno.EIO))
            return
        channel.setblocking(False)
        route = _Route(number, request.address, channel)
        port.routes.append(route)
        self._loop.add_reader(channel.fileno(), self._count_ended, port, route)

    def detach(self, number: int) -> None:
        """Forget a process that has exited."""
        self._readers = {one for one in self._readers if one[0] != number}
        for port in self._ports.values():
            for route in [one for one in port.routes if one.number == number]:
                self._remove(port, route)

    def close(self) -> None:
        """Close the ports and the connections that have not been passed on."""
        for port in self._ports.values():
            self._loop.remove_reader(port.sock.fileno())
            port.sock.close()
            for route in list(port.routes):
                self._remove(port, route)
        while self._waiting.evict_one():
            pass

    def _port_for(self, number: int, request: Listen) -> _Port:
        address, kind = request.address, request.kind
        port = self._ports.get((address, kind))
        if port is None and number > 1:
            # The first process may listen to nodes on all interfaces, and to clients on only one.
            port = self._ports.get((address.wildcard, kind))
        if port is None:
            port = self._ports[address, kind] = _Port(request, listen(address, kind))
            if kind == socket.SOCK_STREAM:
                self._resume(port)
        taken = self._readers if kind == socket.SOCK_DGRAM else {(one.number, one.address) for one in port.routes}
        if port.request.protocol != request.protocol or (number, address) in taken:
            raise OSError(errno.EADDRINUSE, "another listener has this address")
        return port

    def _count_ended(self, port: _Port, route: _Route) -> None:
        try:
            while tags := route.channel.recv(MAX_MESSAGE_BYTES):
                route.open.subtract(tags)
        except BlockingIOError:
            return
        except OSError:
            pass  # The process has exited.
        self._remove(port, route)

    def _remove(self, port: _Port, route: _Route) -> None:
        self._loop.remove_reader(route.channel.fileno())
        route.channel.close()
        port.routes.remove(route)

    def _resume(self, port: _Port) -> None:
        self._loop.add_reader(port.sock.fileno(), self._accept, port)

    def _accept(self, port: _Port) -> None:
        for _ in range(_ACCEPTS_PER_WAKEUP):
            try:
                sock, peer = port.sock.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError:
                if not self._waiting.evict_one():
                    self._loop.remove_reader(port.sock.fileno())
                    self._loop.call_later(_MAX_RETRY_S, self._resume, port)
                return
            sock.setblocking(False)
            self._admit(_Connection(port, sock, peer[0], self._loop.time()))

    def _admit(self, connection: _Connection) -> None:
        self._waiting.add(connection.peer, connection, lambda: self._release(connection))
        self._advance(connection)

    def _advance(self, connection: _Connection) -> None:
        """Pass a connection on, or arrange the next attempt."""
        loop, age_s = self._loop, self._loop.time() - connection.since_s
        self._cancel_wait(connection)
        try:
            traffic = _traffic_of(connection, age_s)
            is_passed = traffic is not None and self._pass(connection, traffic)
        except BlockingIOError:
            loop.add_reader(connection.sock.fileno(), self._advance, connection)
            connection.timer = loop.call_later(limits.PREAMBLE_TIMEOUT_S, self._release, connection)
        except OSError:
            self._release(connection)
        else:
            if is_passed or age_s > _MAX_WAIT_S:
                self._release(connection)
            else:
                connection.timer = loop.call_later(min(_RETRY_S + age_s / 4, _MAX_RETRY_S), self._advance, connection)

    def _cancel_wait(self, connection: _Connection) -> None:
        if connection.timer is not None:
            connection.timer.cancel()
            connection.timer = None
            self._loop.remove_reader(connection.sock.fileno())

    def _release(self, connection: _Connection) -> None:
        self._cancel_wait(connection)
        self._waiting.remove(connection.peer, connection)
        connection.sock.close()

    def _pass(self, connection: _Connection, traffic: Traffic) -> bool:
        routes = self._routes_for(connection, traffic)
        for route in sorted(routes, key=lambda one: (one.open[traffic], one.turns[traffic])):
            with contextlib.suppress(OSError):  # The process is overloaded or has just exited.
                socket.send_fds(route.channel, [bytes([traffic])], [connection.sock.fileno()])
                route.open[traffic] += 1
                route.turns[traffic] = next(self._turns)
                return True
        return False

    def _routes_for(self, connection: _Connection, traffic: Traffic) -> list[_Route]:
        routes = connection.port.routes
        if traffic is Traffic.PEER:
            if first := [one for one in routes if one.number == 1]:
                return first
            raise ConnectionRefusedError  # A node must not wait for a peer that is down.
        if traffic is not Traffic.PROBE and self._loop.time() < self.hold_until_s:
            return []
        host = connection.sock.getsockname()[0].partition("%")[0]
        stages = {
            one: self._stage_of(one.number)
            for one in routes
            if one.address.host in (connection.port.request.address.host, host)
        }
        best = max(stages.values(), default=Stage.DOWN)
        return [one for one, stage in stages.items() if stage == best != Stage.DOWN]


def _traffic_of(connection: _Connection, age_s: float) -> Traffic | None:
    """Classify a connection. Raises BlockingIOError if it is silent, and OSError if it is closed."""
    request = connection.port.request
    if request.protocol != HTTP:
        return Traffic.OTHER
    head = connection.sock.recv(MAX_HEAD_BYTES, socket.MSG_PEEK)
    if not head:
        raise ConnectionAbortedError
    traffic = classify(head)
    if traffic is None and not request.has_peers:
        return Traffic.OTHER
    return Traffic.PEER if traffic is None and age_s > _HEAD_TIMEOUT_S else traffic
