"""Node-to-node anti-entropy endpoints: digests and rows of local replicas, and read repair requests."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.coordinator.statements.show_repairs import local_repairs
from dsdbd.errors import Unavailable
from dsdbd.http.internal.keepalive import detached, respond_when_done
from dsdbd.http.server.streaming import stream_body

if TYPE_CHECKING:
    from dsdbd.coordinator.services import Services
    from dsdbd.replication.repair.service import AntiEntropy


class RepairHandlers:
    """Serves nodes that compare their replicas with this node's replicas."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._has_shards = services.node.config.data.enabled

    def _repair(self) -> AntiEntropy:
        if not self._has_shards:
            raise Unavailable("this node is not a data node and does not store points")
        return self._services.repair

    async def summaries(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Return one digest of the local replica of each requested shard, for anti-entropy comparison."""
        return await respond_when_done(request, self._repair().digest_server.summaries(body))

    async def digests(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Return digests, by time and series, of the measurements in which a peer's replica of a shard differs."""
        return await respond_when_done(request, self._repair().digest_server.digests(body))

    async def absence(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Return the shards that a schema change can skip, because the local replicas lack its measurement."""
        return await respond_when_done(request, self._repair().digest_server.absence(body))

    async def export(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Stream the rows that another owner requests to repair its replica of a shard, after comparing digests."""
        async with contextlib.aclosing(self._repair().digest_server.export(body)) as frames:
            return await stream_body(request, web.StreamResponse(), frames)

    async def complete(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Repair this node's replica from the other owners before a quorum read."""
        return await respond_when_done(request, self._repair().read_repair.answer(body))

    async def serve_complete(self, body: bytes) -> bytes:
        """Repair this node's replica before a quorum read. The repair continues even if the call is cancelled."""
        return await asyncio.shield(detached(self._repair().read_repair.answer(body)))

    async def recent_writes(self, _request: web.Request, body: bytes) -> web.StreamResponse:
        """Return the shards that recently received writes on this node and that the requesting node also owns.

        The requesting node repairs these shards after a coordinator has crashed.
        """
        return web.Response(body=await self._repair().crashed_coordinators.serve_recent_writes(body))

    async def progress(self, _request: web.Request, _: bytes) -> web.StreamResponse:
        """Return the SHOW REPAIRS rows for this node."""
        return web.Response(body=local_repairs(self._services.repair, self._services.transfer))
