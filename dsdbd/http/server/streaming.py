"""Starts and finishes responses whose length is not known in advance.

A client must be able to tell a complete response from one that was cut short. In HTTP/1.1 the last chunk marks the end.
HTTP/1.0, which nginx uses by default, has no chunks: the body ends when the connection closes. Such a connection is
therefore closed normally only after a complete response, and is reset in every other case.
"""

from __future__ import annotations

import contextlib
import socket
import struct
from typing import TYPE_CHECKING

from aiohttp import HttpVersion11, web

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

STREAMING = web.RequestKey("streaming", bool)
"""The request key that is set once the response has started and an error can no longer change its status."""


async def start_stream(request: web.Request, response: web.StreamResponse) -> None:
    """Send the status and headers of a streamed response. Call ``finish_stream`` to complete it."""
    request[STREAMING] = True
    if request.version < HttpVersion11 and request.transport is not None:
        # Otherwise aiohttp honors "Connection: keep-alive", and the client waits forever for the end of the body.
        response.force_close()
        # Enable the reset in advance, so that the kernel also resets the connection if this process is killed.
        _reset_on_close(request, enabled=True)
        # Make each write wait until the kernel has all of its data, so that nothing is still buffered when the
        # connection closes.
        request.transport.set_write_buffer_limits(0)
    await response.prepare(request)


async def finish_stream(request: web.Request, response: web.StreamResponse) -> None:
    """Mark the response as complete."""
    await response.write_eof()
    if request.version < HttpVersion11:
        await request.writer.drain()
        _reset_on_close(request, enabled=False)


async def stream_body(
    request: web.Request, response: web.StreamResponse, chunks: AsyncIterator[bytes]
) -> web.StreamResponse:
    """Send ``response`` while its body is produced.

    An error before the first chunk becomes an error response; a later error aborts the connection.
    """
    first = await anext(chunks, b"")
    await start_stream(request, response)
    await response.write(first)
    async for chunk in chunks:
        await response.write(chunk)
    await finish_stream(request, response)
    return response


def _reset_on_close(request: web.Request, *, enabled: bool) -> None:
    """Choose whether closing the connection sends a TCP reset."""
    connection = None if request.transport is None else request.transport.get_extra_info("socket")
    if connection is not None:
        with contextlib.suppress(OSError):  # the client has disconnected
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", enabled, 0))
