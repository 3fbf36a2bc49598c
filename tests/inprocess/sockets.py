"""The sockets of fibers, which wait in the scheduler and apply the faults of ``network``.

Nodes listen on real loopback ports, so any client can connect. A connection between two fibers is replaced by a Unix
socket pair, which delivers bytes before ``send`` returns. With TCP, the clock could jump while bytes are in transit.
"""

from __future__ import annotations

import _socket
import asyncio
import contextlib
import errno
import os
import re
import select
import socket
from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from dsdbd.system.tls.dialing import Purpose
from tests.inprocess.network import RAFT, Effect, Fault, Request
from tests.inprocess.scheduler import Process, Scheduler, current
from tests.inprocess.threads import replace_in_fibers

if TYPE_CHECKING:
    import pytest

_REQUEST_LINE = re.compile(rb"(?:GET|POST|PUT|DELETE|HEAD) (/[^ ?\r]*)[^ \r]* HTTP/1\.1\r\n")
_RETRANSMISSION_S = 0.1


@dataclass
class _Link:
    """A connection between two nodes, with the latest request on it."""

    request: Request

    def faults(self, is_response: bool) -> list[Fault]:
        return self.request.source.network.affecting(self.request, is_response)

    def has(self, effect: Effect, is_response: bool = False) -> bool:
        return any(fault.effect is effect for fault in self.faults(is_response))

    def observe(self, data: bytes) -> None:
        source, target, route = self.request
        if data in Purpose.RAFT.value:
            self.request = Request(source, target, RAFT)
        elif data == Purpose.HTTP.value[1]:
            source.network.has_encrypted_links = True
        elif route != RAFT and _REQUEST_LINE.match(data):
            for path in _REQUEST_LINE.findall(data):
                self.request = Request(source, target, path.decode())
                source.network.requests.append(self.request)


@dataclass(eq=False)
class _State:
    """What the simulation knows about one socket."""

    scheduler: Scheduler
    process: Process
    leads_outside: bool
    names: tuple[Any, Any] | None = None
    """The local and remote addresses, if the connection was replaced by a socket pair."""
    link: _Link | None = None
    is_server: bool = False
    in_transit: deque[tuple[float, bytes]] = field(default_factory=deque)
    backlog: dict[Any, tuple[_socket.socket, _socket.socket, _Link | None]] = field(default_factory=dict)


_states: dict[socket.socket, _State] = {}
_listeners: dict[tuple[str, int], _State] = {}
"""The latest listener on each address. It is kept after it closes, because a link to a dead node can be blocked too."""


def is_simulated(port: int | None) -> bool:
    """Return whether a node has listened on a port."""
    return any(port == known for _, known in list(_listeners))


def _listener_at(address: Any) -> _State | None:
    if not isinstance(address, tuple):
        return None
    return _listeners.get(address[:2]) or _listeners.get(("::" if ":" in address[0] else "0.0.0.0", address[1]))


def _wait(sock: _socket.socket, events: int, timeout_s: float | None) -> None:
    fiber, poll = current(), select.poll()
    deadline_s = fiber.deadline(timeout_s)
    poll.register(sock, events)
    while not poll.poll(0):
        if fiber.scheduler.now_s >= deadline_s:
            raise TimeoutError("timed out")
        fiber.scheduler.watch(sock.fileno(), events, fiber.wake)
        fiber.wait(deadline_s)


class _Socket(socket.socket):
    __slots__ = ()

    @property
    def _state(self) -> _State:
        try:
            return _states[self]
        except KeyError:
            raise OSError(errno.EBADF, os.strerror(errno.EBADF)) from None

    # --- connecting

    def listen(self, *backlog: int) -> None:
        super().listen(socket.SOMAXCONN)
        if self.family != socket.AF_UNIX:
            _listeners[self.getsockname()[:2]] = self._state

    def _link_to(self, address: Any) -> _Link | None:
        source, listener = self._state.process.host, _listener_at(address)
        target = listener and listener.process.host
        return _Link(Request(source, target, "")) if source and target else None

    async def wait_for_link(self, address: Any) -> None:
        if link := self._link_to(address):
            for fault in link.faults(False):
                fault.hits += 1
            while link.has(Effect.BLOCK):
                await asyncio.sleep(_RETRANSMISSION_S)
            if link.has(Effect.DROP):
                raise OSError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))

    def connect(self, address: Any) -> None:
        listener = _listener_at(address)
        if listener is None or self.type != socket.SOCK_STREAM:
            self._state.leads_outside = True
            return super().connect(address)
        # The TCP connection only makes the listening socket readable.
        tcp = _socket.socket(self.family)
        try:
            tcp.connect(address)
        except OSError:
            tcp.close()
            raise
        ours, theirs = _socket.socketpair()
        link = self._link_to(address)
        listener.backlog[tcp.getsockname()] = (tcp, theirs, link)
        return self._replace(ours, (tcp.getsockname(), tcp.getpeername()), link)

    def accept(self) -> tuple[socket.socket, Any]:
        self._wait(select.POLLIN)
        sock, peer = super().accept()
        sock._state.is_server = True
        if peer in self._state.backlog:
            tcp, end, link = self._state.backlog.pop(peer)
            sock._replace(end, (sock.getsockname(), peer), link)
            tcp.close()
        else:
            self._state.scheduler.outside_clients.add(sock)
        return sock, peer

    def _replace(self, end: _socket.socket, names: tuple[Any, Any], link: _Link | None) -> None:
        os.dup2(end.fileno(), self.fileno(), inheritable=False)
        end.close()
        self.settimeout(self.gettimeout())
        self._state.names, self._state.link = names, link

    def getsockname(self) -> Any:
        return names[0] if (names := self._state.names) else super().getsockname()

    def getpeername(self) -> Any:
        return names[1] if (names := self._state.names) else super().getpeername()

    def setsockopt(self, level: int, *args: Any) -> None:
        if level == socket.SOL_SOCKET or not self._state.names:
            super().setsockopt(level, *args)

    # --- transferring

    def _wait(self, events: int) -> None:
        if self.gettimeout() != 0 and current():
            state = self._state
            if state.leads_outside:
                state.scheduler.outside_work.add(self)
            try:
                _wait(self, events, self.gettimeout())
            finally:
                state.scheduler.outside_work.discard(self)

    def recv(self, size: int, flags: int = 0) -> bytes:
        self._wait(select.POLLIN)
        return super().recv(size, flags)

    def recv_into(self, buffer: Any, size: int = 0, flags: int = 0) -> int:
        self._wait(select.POLLIN)
        return super().recv_into(buffer, size, flags & ~int(socket.MSG_WAITALL))

    def send(self, data: Any, flags: int = 0) -> int:
        state = self._state
        if state.link is None:
            self._wait(select.POLLOUT)
            return super().send(data, flags | int(socket.MSG_DONTWAIT))
        data = bytes(data)
        if not state.is_server:
            state.link.observe(data)
        faults = state.link.faults(state.is_server)
        if not faults and not state.in_transit:
            return super().send(data, flags)
        for fault in faults:
            fault.hits += 1
        if state.link.has(Effect.DROP, state.is_server):
            self.shutdown(socket.SHUT_RDWR)
        else:
            self._send_later(data, sum(fault.delay_s for fault in faults))
        return len(data)

    def sendmsg(self, buffers: Any) -> int:
        return self.send(b"".join(buffers))

    def sendall(self, data: Any, flags: int = 0) -> None:
        left = memoryview(data).cast("B")
        while left:
            left = left[self.send(left, flags) :]

    def _send_later(self, data: bytes, delay_s: float) -> None:
        state = self._state
        if not state.in_transit:
            # A duplicate keeps the connection open until everything has arrived, even if the sender closes it or dies.
            wire = _socket.socket(fileno=os.dup(self.fileno()))
            state.scheduler.spawn(state.scheduler.test_process, lambda: _deliver(state, wire))
        state.in_transit.append((state.scheduler.now_s + delay_s, data))

    # --- closing

    def _forget(self) -> None:
        if state := _states.pop(self, None):
            state.process.on_exit.pop(self, None)
            state.scheduler.outside_clients.discard(self)
            state.scheduler.outside_work.discard(self)
            for tcp, end, _ in state.backlog.values():
                tcp.close()
                end.close()

    def _real_close(self) -> None:
        state = _states.get(self)
        if state and state.link and current() and state.link.has(Effect.BLOCK, state.is_server):
            self._send_later(b"", 0)
        self._forget()
        super()._real_close()

    def detach(self) -> int:
        self._forget()
        return super().detach()


def _deliver(state: _State, wire: _socket.socket) -> None:
    """Deliver delayed and blocked bytes in order."""
    fiber = current()
    with contextlib.closing(wire), contextlib.suppress(OSError):
        while state.in_transit:
            due_s, data = state.in_transit[0]
            fiber.sleep(due_s - state.scheduler.now_s)
            while state.link.has(Effect.BLOCK, state.is_server):
                fiber.sleep(_RETRANSMISSION_S)
            while data:
                _wait(wire, select.POLLOUT, None)
                data = data[wire.send(data, socket.MSG_DONTWAIT) :]
            state.in_transit.popleft()
    state.in_transit.clear()


def install(patch: pytest.MonkeyPatch) -> None:
    create = socket.socket.__init__

    def create_in_fiber(sock: socket.socket, family: int = -1, *args: Any, **kwargs: Any) -> None:
        assert type(sock) in (socket.socket, _Socket), "blocking TLS clients must run on the test's own thread"
        create(sock, family, *args, **kwargs)
        fiber, sock.__class__ = current(), _Socket
        _states[sock] = _State(fiber.scheduler, fiber.process, leads_outside=family == socket.AF_UNIX)
        fiber.process.on_exit[sock] = sock._real_close

    _listeners.clear()
    replace_in_fibers(patch, socket.socket, "__init__", create_in_fiber)
