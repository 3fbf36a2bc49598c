"""Rejects clients that connect to a node-to-node address, with an error that contains the API's address."""

from __future__ import annotations

from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.cluster.rpc.secret import is_loopback
from dsdbd.config import join_address, split_address
from dsdbd.errors import Unavailable

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from dsdbd.config import Config

    Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


def rejecting_handler(config: Config, own_address: str) -> Handler:
    """Return the handler that rejects clients that connect to a node-to-node address instead of the API.

    ``own_address`` is this node's advertised address.
    """
    message = wrong_address_message(config, own_address)

    async def reject(_: web.Request) -> web.StreamResponse:
        # Like a closed port, a 503 makes agents buffer their points until their configuration is corrected.
        raise Unavailable(message)

    return reject


def routes(api: Iterable[web.RouteDef], reject: Handler) -> list[web.RouteDef]:
    """Return the client API's routes for a node-to-node address, where each route returns a wrong-address error."""
    return [web.route(route.method, route.path, reject) for route in api]


def wrong_address_message(config: Config, own_address: str) -> str:
    """Return the error message that directs a client from this node-to-node address to the API."""
    http = config.http
    here = "this address is for traffic between cluster nodes, not for clients"
    if not http.enabled:
        return f"{here}; the client API is disabled on this node ([http] enabled is false), so use another node"
    host, port = split_address(http.bind_address)
    scheme = "https" if http.https_enabled else "http"
    if host and is_loopback(host):
        reach = ", for clients on the same host only ([http] bind-address)"
        return f"{here}; the API is at {scheme}://{join_address(host, port)}{reach}"
    return f"{here}; the API is at {scheme}://{join_address(host or split_address(own_address)[0], port)}"
