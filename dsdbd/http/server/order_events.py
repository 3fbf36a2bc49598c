"""Records a client's orders in the event history, with the user and the client's address."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from dsdbd.errors import DSDBError, NoLeader, NothingChanged
from dsdbd.http.server.responses import USER_NAME
from dsdbd.query import QueryCancelled

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from aiohttp import web

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.services import Services


def record_order(
    local: LocalNode, request: web.Request, kind: str, message: str, *, node: str = "", database: str = ""
) -> None:
    """Record an event that an authorized request has caused."""
    user, address = request.get(USER_NAME) or "", request.remote or "local socket"
    local.events.record(kind, message, user=user, address=address, node=node, database=database)


@contextlib.asynccontextmanager
async def recorded_order(
    services: Services, request: web.Request, kind: str, order: str, *, database: str = "", node_id: int = 0
) -> AsyncIterator[None]:
    """Record the order that the block executes, unless it is rejected. ``node_id`` is the node that it concerns."""
    local = services.node
    address = next((one.tcp_addr for one in local.metadata.state.nodes if one.id == node_id), "")

    def record(outcome: str) -> None:
        record_order(local, request, kind, f"{outcome}: {order}", database=database, node=address)

    if kind in ("drop_server", "remove", "replace") and address == local.addresses.tcp:
        # The cluster accepts no events from a node that it has removed.
        record("Requested")
        await services.event_exchange.hand_over()
        yield
        return
    try:
        yield
    except BaseException as error:
        is_rejected = isinstance(error, NoLeader | NothingChanged) or (
            isinstance(error, DSDBError) and error.http_status < 500
        )
        if not is_rejected or isinstance(error, QueryCancelled):
            record("Failed, but may have taken effect")
        raise
    record("Executed")
