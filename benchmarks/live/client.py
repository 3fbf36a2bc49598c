"""An asyncio HTTP/1.1 client that uses little CPU time, because it shares the cores with the servers."""

from __future__ import annotations

import asyncio
import re
import zlib
from typing import NamedTuple, cast

from benchmarks.tsbs.systems import ServerFailed

_CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)")


class Response(NamedTuple):
    """An HTTP response. ``payload`` is the body as it was sent, which can be compressed."""

    status: int
    payload: bytes
    is_compressed: bool

    def body(self) -> bytes:
        """Return the response body, decompressed if necessary."""
        return zlib.decompress(self.payload, wbits=31) if self.is_compressed and self.payload else self.payload


class Client(asyncio.Protocol):
    """A keep-alive connection with one request in flight. It reconnects after ``Connection: close``."""

    def __init__(self, host: str, port: int) -> None:
        self._address = (host, port)
        self._transport: asyncio.Transport | None = None
        self._pending: asyncio.Future[Response] | None = None
        self._buffer = bytearray()
        self._head: bytes | None = None
        self._chunks: list[bytearray] = []
        self._closed = asyncio.Event()

    async def exchange(self, request: bytes) -> Response:
        """Send a request and return its response. Raise ServerFailed if the server closes the connection first."""
        loop = asyncio.get_running_loop()
        if self._transport is not None and self._transport.is_closing():
            await self._closed.wait()
        if self._transport is None:
            await loop.create_connection(lambda: self, *self._address)
        assert self._transport is not None
        self._pending = loop.create_future()
        self._transport.write(request)
        return await self._pending

    def close(self) -> None:
        """Close the connection."""
        if self._transport is not None:
            self._transport.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the transport of the new connection."""
        self._transport = cast("asyncio.Transport", transport)
        self._closed.clear()

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail the request in flight."""
        self._transport = None
        self._closed.set()
        if self._pending is not None and not self._pending.done():
            self._pending.set_exception(ServerFailed(f"the server closed the connection during a request: {exc}"))

    def data_received(self, data: bytes) -> None:
        """Complete the request in flight when its whole response has arrived."""
        self._buffer += data
        if self._head is None:
            if (end := self._buffer.find(b"\r\n\r\n")) < 0:
                return
            self._head = bytes(self._buffer[:end]).lower()
            del self._buffer[: end + 4]
        head = self._head
        status = int(head[9:12])
        payload = b"" if status == 204 else self._take_payload(head)
        if payload is None:
            return
        self._head = None
        if b"\r\nconnection: close" in head:
            self.close()
        if self._pending is not None and not self._pending.done():
            self._pending.set_result(Response(status, payload, b"\r\ncontent-encoding: gzip" in head))

    def _take_payload(self, head: bytes) -> bytes | None:
        """Remove the body from the buffer and return it; return None if it is incomplete."""
        buffer = self._buffer
        if length := _CONTENT_LENGTH.search(head):
            if len(buffer) < int(length[1]):
                return None
            payload = bytes(buffer)
            buffer.clear()
            return payload
        while (line_end := buffer.find(b"\r\n")) >= 0:
            size = int(buffer[:line_end], 16)
            end = line_end + 2 + size
            if len(buffer) < end + 2:
                break
            self._chunks.append(buffer[line_end + 2 : end])
            del buffer[: end + 2]
            if not size:
                payload = b"".join(self._chunks)
                self._chunks.clear()
                return payload
        return None
