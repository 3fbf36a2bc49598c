"""A process's end of a client port on which the supervisor accepts connections for the whole service."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable


class _Connection(socket.socket):
    """A connection that tells the supervisor when it ends. uvloop detaches a socket instead of closing it."""

    on_end: Callable[[], None] | None = None

    def close(self) -> None:
        self._end()
        super().close()

    def detach(self) -> int:
        self._end()
        return super().detach()

    def _end(self) -> None:
        on_end, self.on_end = self.on_end, None
        if on_end is not None:
            on_end()


class SharedPort(socket.socket):
    """A Unix socket that takes the place of a listening socket.

    Each connection arrives as a descriptor with a tag of one byte, which is sent back when the connection ends.
    """

    def __init__(self, fileno: int) -> None:
        super().__init__(fileno=fileno)
        self.setblocking(False)
        self._ended = b""

    def accept(self) -> tuple[socket.socket, Any]:
        """Return the next connection and its peer's address. Raises OSError, as for a listening socket."""
        tag, descriptors, _, _ = socket.recv_fds(self, 1, 1)
        if not tag:
            raise ConnectionAbortedError  # The supervisor has exited, so the kernel is about to end this process.
        if not descriptors:
            self._report_end(tag)
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        connection = _Connection(fileno=descriptors[0])
        connection.set_inheritable(False)
        connection.setblocking(False)
        connection.on_end = lambda: self._report_end(tag)
        try:
            return connection, connection.getpeername()
        except OSError as error:
            connection.close()
            raise ConnectionAbortedError from error

    def _report_end(self, tag: bytes) -> None:
        tags, self._ended = self._ended + tag, b""
        try:
            self.send(tags)
        except BlockingIOError:
            self._ended += tags
        except OSError:
            pass  # The port has been closed.


class _SharedServer:
    def __init__(self, factory: Callable[[], Any], port: SharedPort, tls: ssl.SSLContext | None) -> None:
        self._factory, self._port, self._tls = factory, port, tls
        self._loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Task[None]] = set()
        self._loop.add_reader(port.fileno(), self._accept)

    def close(self) -> None:
        self._loop.remove_reader(self._port.fileno())
        self._port.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            task = self._loop.create_task(self._serve(self._port.accept()[0]))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _serve(self, connection: socket.socket) -> None:
        try:
            await self._loop.connect_accepted_socket(self._factory, connection, ssl=self._tls)
        except OSError:
            connection.close()


Server = asyncio.Server | _SharedServer


async def start_server(factory: Callable[[], Any], sock: socket.socket, tls: ssl.SSLContext | None = None) -> Server:
    """Serve the connections of a listening socket or a shared port with the protocols that ``factory`` creates."""
    if isinstance(sock, SharedPort):
        return _SharedServer(factory, sock, tls)
    return await asyncio.get_running_loop().create_server(factory, sock=sock, ssl=tls)
