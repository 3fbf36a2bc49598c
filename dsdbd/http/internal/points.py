"""Node-to-node data endpoints: replicate writes and deletes, read shards, and list and kill queries."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
import structlog
from aiohttp import web

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.scatter_gather import WhenBehind
from dsdbd.coordinator.statements.show_queries import local_queries
from dsdbd.coordinator.writes.remote_writer import BATCHES_PATH, ShardBatch
from dsdbd.decoding import msgpack_decoder
from dsdbd.errors import DSDBError, OutcomeUnknown, RequestError
from dsdbd.http.internal.keepalive import detached, keep_alive, respond_when_done
from dsdbd.http.server.client_disconnect import cancel_when_gone
from dsdbd.http.server.middleware import INTERNAL_ERROR
from dsdbd.http.server.responses import error_body

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from dsdbd.coordinator.services import Services

log = structlog.get_logger("http")
_batches_decoder = msgpack_decoder(list[ShardBatch])


class PointHandlers:
    """Serves write, delete and read requests from coordinators on other nodes."""

    def __init__(self, services: Services) -> None:
        self._node = services.node
        self._writer = services.writer
        self._deleter = services.deleter
        self._reader = services.reader
        self._queries = services.queries
        self._versions = services.versions

    def begin_write(self, shard_id: int, query: Mapping[str, str]) -> Callable[[bytes], Awaitable[bytes]]:
        """Start a write to a shard before its body has arrived, and return the function that stores the body.

        This node rejects new writes whose version, a timestamp assigned by the coordinator, is too old. The threshold
        is captured now, so that a slow link cannot make a new write look outdated.
        """
        index, hint = query.get("index", "0"), query.get("hint", "")
        floor = self._versions.floor() if "new" in query else 0

        async def write(body: bytes) -> bytes:
            owner = int(hint) if hint.isdigit() else None
            await self._writer.receive(
                shard_id, body, int(index) if index.isdigit() else 0, floor, owner, is_replay="replay" in query
            )
            return b""

        return write

    def begin_batches(self, query: Mapping[str, str]) -> Callable[[bytes], Awaitable[bytes]]:
        """Start a write of several batches of points, and return the function that stores the body once it arrives.

        See ``begin_write``, which does the same for a single batch.
        """
        index, floor = query.get("index", "0"), self._versions.floor()

        async def write(body: bytes) -> bytes:
            try:
                batches = _batches_decoder.decode(body)
            except msgspec.MsgspecError as error:
                raise RequestError(f"the request body is not a list of batches: {error}") from error
            results = await self._writer.receive_all(batches, int(index) if index.isdigit() else 0, floor)
            return msgspec.msgpack.encode([_encoded_result(one) for one in results]) if any(results) else b""

        return write

    async def delete(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Delete points. The delete runs to completion even if the coordinator disconnects."""

        async def delete() -> bytes:
            await self._deleter.receive(body)
            return b""

        return await respond_when_done(request, delete())

    async def serve_read(self, body: bytes, *, when_behind: WhenBehind, origin: str) -> bytes:
        """Read shards. Cancelling the call also stops its worker thread."""
        cancelled = Cancellation()
        try:
            return await self._reader.cluster.serve(body, cancelled, when_behind, origin)
        except BaseException:
            cancelled.cancel()
            raise

    async def read(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Read shards for a coordinator, and cancel the read if the coordinator disconnects."""
        cancelled = Cancellation()
        with cancel_when_gone(request, cancelled):
            parameters = request.rel_url.raw_query_string
            when_behind = next(one for one in WhenBehind if one in parameters)
            work = detached(self._reader.cluster.serve(body, cancelled, when_behind, parameters))
            try:
                return await keep_alive(request, work)
            finally:
                work.cancel()

    async def queries(self, request: web.Request, _: bytes) -> web.StreamResponse:
        """Return the queries that are running on this node."""
        return web.Response(
            body=local_queries(self._node, self._queries, checks_databases="databases" in request.query)
        )

    async def kill_query(self, request: web.Request, _: bytes) -> web.StreamResponse:
        """Kill a query that is running on this node."""
        self._queries.kill(int(request.match_info["qid"]), request.query.get("user", ""))
        return web.Response(status=204)


def _encoded_result(error: BaseException | None) -> bytes:
    if error is None:
        return b""
    if not isinstance(error, DSDBError):
        log.error("internal error in a request of another node", route=BATCHES_PATH, exc_info=error)
        error = OutcomeUnknown(INTERNAL_ERROR)
    return error_body(error)
