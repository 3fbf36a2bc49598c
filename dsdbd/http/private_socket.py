"""Serves routes for the node's own backups and imports on a Unix socket that only the daemon's account can open."""

from __future__ import annotations

import contextlib
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from aiohttp import web

from dsdbd.http.auth.request_authorizer import IS_PRIVATE
from dsdbd.http.server.middleware import handle_errors
from dsdbd.http.server.responses import add_common_headers

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterable

_STOP_TIMEOUT_S = 1.0
"""How long a response on the backup socket may continue after the backup process has exited."""


@contextlib.asynccontextmanager
async def private_socket(routes: Iterable[web.RouteDef]) -> AsyncIterator[Path]:
    """Serve ``routes`` with administrator privileges for the duration of the block, and yield the socket's path.

    Only the daemon's account can access the directory that contains the socket.
    """
    errors: Any = handle_errors
    app = web.Application(middlewares=[errors])
    app[IS_PRIVATE] = True
    app.on_response_prepare.append(add_common_headers)
    app.router.add_get("/ping", _ping)
    for route in routes:
        route.register(app.router)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=_STOP_TIMEOUT_S)
    await runner.setup()
    try:
        with tempfile.TemporaryDirectory(prefix="dsdb-") as directory:
            path = Path(directory) / "socket"
            await web.UnixSite(runner, path).start()
            yield path
    finally:
        await runner.cleanup()


async def _ping(_: web.Request) -> web.Response:
    return web.Response(status=204)
