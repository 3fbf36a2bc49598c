"""Cancels the work of a request whose client has disconnected."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from aiohttp import web

    from dsdbd.coordinator.reads.cancellation import Cancellation

_CHECK_S = 0.25


@contextlib.contextmanager
def cancel_when_gone(request: web.Request, cancelled: Cancellation) -> Iterator[None]:
    """Poll the connection four times per second within the block, and cancel the work if it closes.

    The work is also cancelled if the block raises an exception, so that no worker thread keeps running.
    """
    loop = asyncio.get_running_loop()

    timer: asyncio.TimerHandle | None = None

    def check() -> None:
        nonlocal timer
        if request.transport is None or request.transport.is_closing():
            cancelled.cancel()
        else:
            timer = loop.call_later(_CHECK_S, check)

    timer = loop.call_later(_CHECK_S, check)
    try:
        yield
    except BaseException:
        cancelled.cancel()
        raise
    finally:
        timer.cancel()
