"""The node-to-node endpoint with which a schema change waits for this node's writes and deletes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.internal.keepalive import respond_when_done

if TYPE_CHECKING:
    from aiohttp import web

    from dsdbd.coordinator.schema_changes.fence import WriteFence


async def serve_fence(fence: WriteFence, request: web.Request, body: bytes) -> web.StreamResponse:
    """Respond when the earlier writes and deletes have finished, and send keepalives until then."""
    return await respond_when_done(request, fence.serve(body))
