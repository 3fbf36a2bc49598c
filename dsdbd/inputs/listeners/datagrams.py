"""UDP sockets that receive datagrams from agents."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from typing import TYPE_CHECKING

import structlog

if TYPE_CHECKING:
    from dsdbd.inputs.listeners.batcher import Batcher

log = structlog.get_logger("input")
_MAX_BYTES = 65_536
_DATAGRAMS_PER_WAKEUP = 256
_BUFFER_BYTES = 8 << 20
"""The receive buffer size to request if none is configured. The kernel may grant less."""
_SO_RCVBUFFORCE, _SO_MEMINFO = 33, 55
_MEMINFO = struct.Struct("=9I")
"""The result of SO_MEMINFO. The last value counts the datagrams dropped because the buffer was full."""


class DatagramSocket:
    """Passes received datagrams to the batcher, and reports how many the kernel dropped."""

    def __init__(self, sock: socket.socket, batcher: Batcher, buffer_bytes: int) -> None:
        """Start receiving. ``buffer_bytes`` is the socket's receive buffer size, or 0 for the default."""
        self._sock = sock
        self._batcher = batcher
        self._loop = asyncio.get_running_loop()
        _enlarge_buffer(sock, buffer_bytes or _BUFFER_BYTES)
        if buffer_bytes and (given := sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // 2) < buffer_bytes:
            log.warning(
                "receive buffer smaller than configured",
                address=str(sock.getsockname()),
                configured=buffer_bytes,
                given=given,
            )
        self.resume()
        batcher.add_source(self)

    @property
    def lost(self) -> int:
        """The number of datagrams that the kernel has dropped since the socket was opened."""
        if self._sock.fileno() < 0:
            return 0
        meminfo = self._sock.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _MEMINFO.size)
        return int(_MEMINFO.unpack(meminfo)[-1])

    def pause(self) -> None:
        """Stop reading, so that datagrams accumulate in the socket's buffer."""
        self._loop.remove_reader(self._sock.fileno())

    def resume(self) -> None:
        """Start or resume reading datagrams."""
        self._loop.add_reader(self._sock.fileno(), self._receive)

    def close(self) -> None:
        """Read the datagrams that have already arrived, and close the socket."""
        self._receive()
        self.pause()
        self._batcher.remove_source(self)
        self._sock.close()

    def _receive(self) -> None:
        receive, add = self._sock.recv, self._batcher.add
        with contextlib.suppress(BlockingIOError, InterruptedError):
            for _ in range(_DATAGRAMS_PER_WAKEUP):
                add(receive(_MAX_BYTES))


def _enlarge_buffer(sock: socket.socket, size_bytes: int) -> None:
    """Request a receive buffer size. A process running as root can exceed the system limit."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, size_bytes)
    except PermissionError:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size_bytes)
