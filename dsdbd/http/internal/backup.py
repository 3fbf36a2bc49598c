"""Node-to-node endpoints for backup and restore, which compute shard digests and compare shards with a backup."""

from __future__ import annotations

from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.coordinator.backup.restore import Restore
from dsdbd.coordinator.backup.snapshot import BackupSource
from dsdbd.coordinator.backup.unchanged import UnchangedShards
from dsdbd.http.server.responses import json_response

if TYPE_CHECKING:
    from dsdbd.coordinator.services import Services


class BackupHandlers:
    """Serves requests from the node that coordinates a backup or restore."""

    def __init__(self, services: Services) -> None:
        self._source = BackupSource(services.node, services.storage, services.repair.verdict)
        self._unchanged = UnchangedShards(services.node, services.storage, services.repair.verdict)
        self._restore = Restore(services.node, services.storage, services.writer, self._source)

    async def digests(self, _: web.Request, body: bytes) -> web.StreamResponse:
        """Return digests of the points stored on this node."""
        return web.Response(body=await self._source.serve_digests(body))

    async def deletes(self, _: web.Request, body: bytes) -> web.StreamResponse:
        """Return what recent deletes have removed from a local shard."""
        return web.Response(body=await self._source.serve_deletes(body))

    async def summaries(self, _: web.Request, body: bytes) -> web.StreamResponse:
        """Return the hashes that show whether local shards have changed since a backup."""
        return web.Response(body=await self._unchanged.serve_summaries(body))

    async def compare(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Compare points from a backup with the points in a local shard."""
        return json_response(await self._restore.serve_compare(int(request.match_info["shard_id"]), body))
