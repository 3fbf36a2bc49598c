"""The endpoint through which the leader collects a data node's reports of late writes."""

from __future__ import annotations

import asyncio

from aiohttp import web

from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.coordinator.continuous.late_writes import LateWrites, ReportsRequest


async def serve_reports(late_writes: LateWrites, _request: web.Request, body: bytes) -> web.StreamResponse:
    """Return the reports that the leader has not acknowledged."""
    request = decode_request(body, ReportsRequest)
    if request.publishes_missed:
        await late_writes.missed.publish()
    return web.Response(body=encode(await asyncio.to_thread(late_writes.reports, request)))
