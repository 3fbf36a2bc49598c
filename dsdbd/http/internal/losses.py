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
    """Clears the health warnings about shards that this node has lost or that the metadata does not list.

    Neither endpoint deletes data.
    """

    def __init__(self, services: Services) -> None:
        self._node = services.node
        self._storage = services.storage

    async def acknowledge(self, _request: web.Request, _: bytes) -> web.StreamResponse:
        """Acknowledge this node's data loss, which clears the ``lost`` health check.

        The response states whether the check was reporting a problem.
        """
        losses = self._storage.losses
        cleared = bool(losses.incomplete or losses.set_aside)
        try:
            await asyncio.to_thread(losses.acknowledge)
        except OSError as error:
            raise ShardUnavailable(f"cannot store the acknowledgement: {error}") from error
        return json_response({"cleared": cleared})

    async def set_aside(self, _request: web.Request, _: bytes) -> web.StreamResponse:
        """Set aside the local shards that are missing from the metadata after a cluster recovery.

        These are the shards that the ``recovery`` health check reports. The response contains their IDs and the
        directory to which they were moved.
        """
        store = self._storage.require()
        shards = shards_lost_in_recovery(self._node, store)
        if not shards:
            return json_response({"shards": [], "directory": ""})
        try:
            directory = str(await asyncio.to_thread(store.set_aside, shards))
        except OSError as error:
            raise ShardUnavailable(f"cannot set aside the shards: {error}") from error
        shard_ids = sorted(shard.shard_id for shard in shards)
        log.warning("unknown shards set aside", shards=shard_ids, directory=directory)
        return json_response({"shards": shard_ids, "directory": directory})
