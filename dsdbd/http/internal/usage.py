"""The node-to-node endpoint that reports what this node stores."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.coordinator.usage.reports import Request, local_report
from dsdbd.http.internal.keepalive import respond_when_done

if TYPE_CHECKING:
    from aiohttp import web

    from dsdbd.coordinator.services import Services


async def serve_usage(services: Services, request: web.Request, body: bytes) -> web.StreamResponse:
    """Respond with this node's part of ``system.storage``, ``system.tags`` or ``system.disks``."""

    def report() -> bytes:
        return encode(local_report(services.node, services.storage, decode_request(body, Request)))

    async def in_thread() -> bytes:
        return await services.reader.work(report)

    return await respond_when_done(request, in_thread())
