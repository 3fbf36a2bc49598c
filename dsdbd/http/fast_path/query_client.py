"""Sends the response to a query that the fast path serves, with a Content-Length or in HTTP chunks."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from dsdbd.http.api.block_response import gzip_compressor
from dsdbd.http.server.client import CancelledWithClient

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping


_INLINE_GZIP_BYTES = 64 << 10
"""The maximum size of a block that is compressed on the event loop. Larger blocks are compressed in a thread."""


class QueryClient(CancelledWithClient, eq=False):
    """Sends the response to one query directly on the connection, without aiohttp.

    This is the fast path's implementation of ``Client``. ``size_bytes`` counts the response body bytes sent so far.
    """

    _transport: asyncio.Transport
    common_headers: Callable[[str], str]
    """Takes a request ID, and returns the headers that all responses share."""
    method: str
    address: str
    user: str
    request_id: str
    content_type: str
    accepts_gzip: bool
    is_streaming: bool = False
    size_bytes: int = 0
    _compressor: Any = None
    _resumed: asyncio.Event | None = None

    def send(self, content_type: str, headers: Mapping[str, str], body: bytes) -> None:
        """Send a complete response."""
        self._write(self._head(content_type, headers, f"Content-Length: {len(body)}") + body)
        self.size_bytes = len(body)

    async def start(self, content_type: str, headers: Mapping[str, str], *, gzip: bool) -> None:
        """Send the headers of a chunked response."""
        self.is_streaming = True
        if gzip:
            self._compressor, headers = gzip_compressor(), {**headers, "Content-Encoding": "gzip"}
        self._write(self._head(content_type, headers, "Transfer-Encoding: chunked"))

    async def write(self, block: bytes) -> None:
        """Send part of the response body, and wait while the transport's buffer is full."""
        if self._compressor is not None:
            compress = self._compressor.compress
            block = compress(block) if len(block) <= _INLINE_GZIP_BYTES else await asyncio.to_thread(compress, block)
        self._write_chunk(block)
        if self._resumed is not None:
            await self._resumed.wait()

    async def finish(self) -> None:
        """Send the last chunk."""
        if self._compressor is not None:
            self._write_chunk(self._compressor.flush())
        self._write(b"0\r\n\r\n")

    def abort(self) -> None:
        """Reset the connection."""
        self._transport.abort()

    def _head(self, content_type: str, headers: Mapping[str, str], framing: str) -> bytes:
        start, end = "HTTP/1.1 200 OK\r\nContent-Type: " + content_type, self.common_headers(self.request_id)
        return "\r\n".join([start, *map(": ".join, headers.items()), framing, end]).encode()

    def _write_chunk(self, data: bytes) -> None:
        if data:  # An empty chunk would terminate the response.
            self._write(b"%x\r\n%b\r\n" % (len(data), data))
            self.size_bytes += len(data)

    def _write(self, data: bytes) -> None:
        if self._transport.is_closing():
            raise ConnectionResetError("the client has disconnected")
        self._transport.write(data)

    # --- connection events

    def pause_writing(self) -> None:
        """Make ``write`` block until ``resume_writing`` is called."""
        self._resumed = asyncio.Event()

    def resume_writing(self) -> None:
        """Unblock ``write`` now that the transport's buffer has drained."""
        if self._resumed is not None:
            self._resumed.set()
            self._resumed = None
