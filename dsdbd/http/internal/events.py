"""The endpoint through which nodes exchange their event histories."""

from __future__ import annotations

from aiohttp import web

from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.coordinator.events.exchange import EventExchange, EventsRequest


async def serve_events(exchange: EventExchange, _request: web.Request, body: bytes) -> web.StreamResponse:
    """Store a peer's events, and return those that it asks for."""
    return web.Response(body=encode(exchange.respond(decode_request(body, EventsRequest))))
