"""The node-to-node endpoint that reports what this node stores."""

from __future__ import annotations

from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.coordinator.usage.reports import Request, local_report

if TYPE_CHECKING:
    from dsdbd.coordinator.services import Services


async def serve_usage(services: Services, _: web.Request, body: bytes) -> web.StreamResponse:
    """Respond with this node's part of ``system.storage``, ``system.tags`` or ``system.disks``."""

    def report() -> bytes:
        return encode(local_report(services.node, services.storage, decode_request(body, Request)))

    return web.Response(body=await services.reader.work(report))
