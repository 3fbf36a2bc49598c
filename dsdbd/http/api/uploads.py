"""Serves ``/import``, which runs ``dsdb import`` on an uploaded file.

The importer runs in another process, and reaches this node through a private socket. Its requests get the credentials
of the upload there, so they are authorized and logged as that user's, and the process never sees a password.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.errors import BodyTooLarge, RequestError, Unavailable
from dsdbd.sql.execution.worker_setup import hidden_paths, worker_environment
from dsdbd.system.process.interpreter import TOOLS_MODULE, module_command

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping
    from contextlib import AbstractAsyncContextManager
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer

    Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]

_NAME = re.compile(r"(?![-~.\s])[^/\\\x00-\x1f\x7f]+")
"""A file name that can be mistaken neither for a path nor for a flag."""
_MAX_NAME_BYTES, _MAX_FLAGS_BYTES = 200, 100_000
_LOGIN = ("u", "p")


class Uploads:
    """Imports one uploaded file at a time. ``handlers`` maps the paths that the importer needs to their handlers."""

    def __init__(
        self,
        node: LocalNode,
        auth: RequestAuthorizer,
        handlers: Mapping[str, Handler],
        open_socket: Callable[[Iterable[web.RouteDef]], AbstractAsyncContextManager[Path]],
    ) -> None:
        self._node, self._auth, self._handlers, self._open_socket = node, auth, handlers, open_socket
        self._turn = asyncio.Lock()

    async def __call__(self, request: web.Request) -> web.StreamResponse:
        """Respond to GET with the size limit, and to POST with the importer's report."""
        await self._auth.require_admin(request)
        max_bytes = self._node.config.http.max_body_size_bytes
        if request.method == "GET":
            return web.json_response({"max_bytes": max_bytes})
        flags = {key: value for key, value in request.query.items() if key not in _LOGIN}
        name = flags.pop("name", "")
        _check(name, flags)
        routes = [web.post(path, _as_sender_of(request, handler)) for path, handler in self._handlers.items()]
        routes.append(web.get("/query", _as_sender_of(request, self._handlers["/query"])))
        try:
            async with self._open_socket(routes) as socket:
                (folder := socket.parent / "upload").mkdir()
                await _save(request, folder / name, max_bytes)
                async with self._turn:
                    status, report = await self._run(socket, folder / name, flags)
        except ConnectionError:
            raise
        except OSError as error:
            raise Unavailable(
                f"the node cannot import the file: {error.strerror}; give the node a writable TMPDIR with enough "
                "space, or use dsdb import"
            ) from error
        if status < 0:
            report += (
                f"The import was killed by signal {-status}, probably for lack of memory, and may have stored some "
                "points. Upload a smaller file, or use dsdb import on another host.\n"
            )
        return web.json_response({"complete": status == 0, "report": report})

    async def _run(self, socket: Path, file: Path, flags: Mapping[str, str]) -> tuple[int, str]:
        hidden = list(map(str, hidden_paths(self._node.config)))
        job = {"parent": os.getpid(), "hidden": hidden, "socket": str(socket), "name": file.name, "flags": flags}
        process = await asyncio.create_subprocess_exec(
            *(*module_command(TOOLS_MODULE), "upload", json.dumps(job)),
            cwd=file.parent,
            env=worker_environment(str(socket.parent)) | {"HOME": str(socket.parent), "PYTHONUTF8": "1"},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        try:
            report, _ = await process.communicate()
            return await process.wait(), report.decode(errors="replace")
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()


def _check(name: str, flags: Mapping[str, str]) -> None:
    if not _NAME.fullmatch(name) or len(name.encode(errors="replace")) > _MAX_NAME_BYTES:
        raise RequestError(
            f'the parameter "name" must be a file name of at most {_MAX_NAME_BYTES} bytes that has no slashes or '
            "control characters, and does not start with a dot, a hyphen, a tilde or a space; rename the file"
        )
    if not flags.get("database"):
        raise RequestError('missing required parameter "database"')
    if len(json.dumps(flags)) > _MAX_FLAGS_BYTES:
        raise RequestError(f"the flags are longer than {_MAX_FLAGS_BYTES} bytes; use dsdb import")


async def _save(request: web.Request, path: Path, max_bytes: int) -> None:
    with await asyncio.to_thread(path.open, "wb") as file:
        async for part in request.content.iter_any():
            if max(file.tell() + len(part), request.content_length or 0) > max_bytes:
                raise BodyTooLarge(
                    f"the file is larger than {max_bytes} bytes ([http] max-body-size); compress it with gzip, or use "
                    "dsdb import"
                )
            await asyncio.to_thread(file.write, part)


def _as_sender_of(upload: web.Request, handler: Handler) -> Handler:
    login = {key: upload.query[key] for key in _LOGIN if key in upload.query}

    async def serve(request: web.Request) -> web.StreamResponse:
        headers = {**request.headers, "Authorization": upload.headers.get("Authorization", "")}
        url = request.rel_url.update_query(login)
        return await handler(request.clone(headers=headers, rel_url=url, remote=upload.remote or ""))

    return serve
