"""Sends keep-alive bytes while a slow response is prepared, so that a peer can treat silence as a failure."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.cluster.rpc.response_reader import KEPT_ALIVE, TAG_ALIVE, TAG_ANSWER, TAG_ERROR
from dsdbd.errors import DSDBError
from dsdbd.http.server.responses import error_body
from dsdbd.http.server.streaming import finish_stream, start_stream

if TYPE_CHECKING:
    from collections.abc import Coroutine

KEEPALIVE_S = 1.0
"""The interval between keep-alive bytes, which is far below any reasonable shard-mapper-timeout."""


def detached(making: Coroutine[object, object, bytes]) -> asyncio.Future[bytes]:
    """Start a task whose exception is not reported as unhandled if the peer disconnects before it finishes."""
    work = asyncio.ensure_future(making)
    work.add_done_callback(lambda task: task.cancelled() or task.exception())
    return work


async def respond_when_done(request: web.Request, making: Coroutine[object, object, bytes]) -> web.StreamResponse:
    """Respond with the bytes that a coroutine returns.

    The coroutine runs to completion even if the peer disconnects. An error that occurs within ``KEEPALIVE_S`` is
    raised; a later error is sent at the end of the response body.
    """
    return await keep_alive(request, detached(making))


async def keep_alive(request: web.Request, work: asyncio.Future[bytes]) -> web.StreamResponse:
    """Send keep-alive bytes to the requesting node until ``work`` completes, then send its result or error."""
    await asyncio.wait({work}, timeout=KEEPALIVE_S)
    if work.done():
        return web.Response(body=work.result())
    response = web.StreamResponse()
    response.content_type = KEPT_ALIVE
    await start_stream(request, response)
    while not work.done():
        await response.write(TAG_ALIVE)
        await asyncio.wait({work}, timeout=KEEPALIVE_S)
    try:
        result = work.result()
    except DSDBError as error:
        await response.write(TAG_ERROR + error_body(error))
    else:
        await response.write(TAG_ANSWER)
        await response.write(result)
    await finish_stream(request, response)
    return response
