"""Node-to-node endpoints that carry out ``dsdb node acknowledge-loss`` and ``dsdb node set-aside`` on this node."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.disks.lost import shards_lost_in_recovery
from dsdbd.errors import ShardUnavailable
from dsdbd.http.server.responses import json_response

if TYPE_CHECKING:
    from aiohttp import web

    from dsdbd.coordinator.services import Services

log = structlog.get_logger("disks")


class LossHandlers:
    """Clears the warnings about lost and unknown shards. Neither endpoint deletes data."""

    def __init__(self, services: Services) -> None:
        self._node = services.node
        self._storage = services.storage

    async def acknowledge(self, _request: web.Request, _: bytes) -> web.StreamResponse:
        """Clear the ``lost`` health check, and respond with whether the check was reporting a problem."""
        losses = self._storage.losses
        cleared = bool(losses.incomplete or losses.set_aside)
        try:
            await asyncio.to_thread(losses.acknowledge)
        except OSError as error:
            raise ShardUnavailable(f"cannot store the acknowledgement: {error}") from error
        return json_response({"cleared": cleared})

    async def set_aside(self, _request: web.Request, _: bytes) -> web.StreamResponse:
        """Quarantine the shards that the ``recovery`` check reports, and respond with their IDs and new directory."""
        store = self._storage.require()
        shards = shards_lost_in_recovery(self._node, store)
        if not shards:
            return json_response({"shards": [], "directory": ""})
        try:
            directory = str(await asyncio.to_thread(store.set_aside, shards))
        except OSError as error:
            raise ShardUnavailable(f"cannot quarantine the shards: {error}") from error
        shard_ids = sorted(shard.shard_id for shard in shards)
        log.warning("unknown shards set aside", shards=shard_ids, directory=directory)
        return json_response({"shards": shard_ids, "directory": directory})
