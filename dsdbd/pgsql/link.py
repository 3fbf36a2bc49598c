"""Buffered I/O on the TCP connection of one client, with or without TLS."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from typing import TYPE_CHECKING, Any, cast

import structlog

from dsdbd.limits import CLIENT_STALL_TIMEOUT_S
from dsdbd.pgsql.messages.reader import MessageReader, ProtocolViolation
from dsdbd.system.tls.dialing import HANDSHAKE_TIMEOUT_S

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Coroutine

log = structlog.get_logger("pgsql")
_SEND_BYTES = 1 << 16
"""The amount of buffered output that triggers a send without an explicit flush."""
_MAX_BUSY_S = 0.005
"""The time after which a session that runs pipelined statements yields to the event loop."""
_CLOSE_TIMEOUT_S = 10.0
"""The time that a client is given to read the remaining output after its session is closed."""


class ClientGone(ConnectionError):
    """The client has closed the connection or has stopped reading."""


class ClientLink(asyncio.Protocol):
    """Reads a client's messages in order, and sends responses with backpressure.

    The ``serve`` callback runs as a task for as long as the connection is open.
    """

    def __init__(self, serve: Callable[[ClientLink], Coroutine[Any, Any, None]]) -> None:
        self._serve = serve
        self._reader = MessageReader()
        self._arrived = asyncio.Event()
        self._writable = asyncio.Event()
        self._writable.set()
        self._transport: asyncio.Transport | None = None
        self._unsent: list[bytes] = []
        self._unsent_bytes = 0
        self._task: asyncio.Task[None] | None = None
        self._resumed_s = time.monotonic()
        self.is_encrypted = False
        self.address = ""
        self.sent_bytes = 0

    # --- called by the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the task that serves the client."""
        self._transport = cast("asyncio.Transport", transport)
        self.address = (transport.get_extra_info("peername") or ("",))[0]
        connection = transport.get_extra_info("socket")
        with contextlib.suppress(OSError):
            # Sessions can be idle for hours. Keepalive frees the connection slot of a host that has gone down.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self._task = asyncio.get_running_loop().create_task(self._serve(self), name="pgsql")

    def data_received(self, data: bytes) -> None:
        """Buffer incoming data, and pause reading once the buffer exceeds the maximum message size."""
        self._reader.feed(data)
        self._arrived.set()
        if len(self._reader) > self._reader.max_bytes and self._transport is not None:
            self._transport.pause_reading()

    def connection_lost(self, _: Exception | None) -> None:
        """Cancel the task that serves the client."""
        self._transport = None
        self._arrived.set()
        self._writable.set()
        if self._task is not None:
            self._task.cancel()

    def pause_writing(self) -> None:
        """Make ``flush`` wait, because the transport's write buffer is full."""
        self._writable.clear()

    def resume_writing(self) -> None:
        """Let ``flush`` continue, because the transport's write buffer has drained."""
        self._writable.set()

    # --- called by the session

    async def startup_message(self) -> bytes:
        """Return the first message after connecting or starting TLS. Raises ClientGone or ProtocolViolation."""
        while (message := self._reader.take_startup()) is None:
            await self._wait()
        return message

    async def message(self) -> tuple[bytes, bytes]:
        """Return the type byte and the payload of the next message. Raises ClientGone or ProtocolViolation."""
        while (message := self._reader.take()) is None:
            await self._wait()
        return message

    async def _wait(self) -> None:
        self._arrived.clear()
        if self._transport is None:
            raise ClientGone
        self._transport.resume_reading()
        await self._arrived.wait()
        self._resumed_s = time.monotonic()

    def mark_authenticated(self) -> None:
        """Raise the message size limit after the client has authenticated."""
        self._reader.mark_authenticated()

    async def start_tls(self, context: ssl.SSLContext) -> None:
        """Upgrade the connection to TLS. Raises OSError or ProtocolViolation."""
        if len(self._reader):
            # A man in the middle could have injected these bytes so that they are treated as encrypted input.
            raise ProtocolViolation("received unencrypted data before the TLS handshake")
        assert self._transport is not None, "the connection is open"
        loop = asyncio.get_running_loop()
        transport = await loop.start_tls(
            self._transport, self, context, server_side=True, ssl_handshake_timeout=HANDSHAKE_TIMEOUT_S
        )
        if transport is None:
            raise ClientGone
        self._transport, self.is_encrypted = transport, True

    def send(self, data: bytes) -> None:
        """Buffer ``data`` until the next ``flush``."""
        self._unsent.append(data)
        self._unsent_bytes += len(data)

    async def drain(self) -> None:
        """Flush the output buffer if it is large, and yield to the event loop if the session has run too long."""
        if self._unsent_bytes >= _SEND_BYTES:
            await self.flush()
        if time.monotonic() - self._resumed_s > _MAX_BUSY_S:
            await asyncio.sleep(0)
            self._resumed_s = time.monotonic()

    async def flush(self) -> None:
        """Send the buffered output, and wait until the client has read most of it. Raises ClientGone."""
        if self._transport is None:
            raise ClientGone
        self._transport.writelines(self._unsent)
        self.sent_bytes += self._unsent_bytes
        self._unsent, self._unsent_bytes = [], 0
        if self._writable.is_set():
            return
        try:
            async with asyncio.timeout(CLIENT_STALL_TIMEOUT_S):
                await self._writable.wait()
        except TimeoutError:
            log.warning("client stalled, connection closed", address=self.address, timeout_s=CLIENT_STALL_TIMEOUT_S)
            self.abort()
            raise ClientGone from None

    async def stop(self) -> None:
        """Cancel the session's task and wait for it to finish. The task may send a final message."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    def close(self) -> None:
        """Close the connection after sending the pending output."""
        if self._transport is not None:
            self._transport.writelines(self._unsent)
            if self._transport.get_write_buffer_size():
                # Otherwise a client that does not read would keep the socket open, outside every connection limit.
                asyncio.get_running_loop().call_later(_CLOSE_TIMEOUT_S, self.abort)
            self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately, discarding pending output."""
        if self._transport is not None:
            self._transport.abort()
