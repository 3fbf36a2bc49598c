"""The endpoints for ``dsdb node acknowledge-loss`` and ``dsdb node set-aside``, which run on the specified node."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import msgspec
from aiohttp import web

from dsdbd.cluster.rpc.client import UnknownRoute
from dsdbd.decoding import decode_json
from dsdbd.errors import NotFound, RequestError
from dsdbd.http.server.audit_log import log_operation
from dsdbd.http.server.order_events import record_order
from dsdbd.http.server.request_body import read_body

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer

_MAX_BODY_BYTES = 4096
_TIMEOUT_S = 50.0


class _Request(msgspec.Struct, forbid_unknown_fields=True):
    """The body of an ``acknowledge-loss`` or ``set-aside`` request: the target's data node ID or meta node ID."""

    node: int


class LossAdmin:
    """Forwards ``dsdb node acknowledge-loss`` and ``dsdb node set-aside`` requests to the affected data node.

    That node is reporting shards that it has lost, or shards that are missing from the metadata.
    """

    def __init__(self, node: LocalNode, auth: RequestAuthorizer) -> None:
        self._node = node
        self._auth = auth

    def routes(self) -> list[web.RouteDef]:
        """Return the routes for acknowledging data loss and for setting aside shards missing from the metadata."""
        return [
            web.post("/cluster/acknowledge-loss", partial(self._forward, "acknowledge-loss")),
            web.post("/cluster/set-aside", partial(self._forward, "set-aside")),
        ]

    async def _forward(self, command: str, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        try:
            node_id = decode_json(await read_body(request, _MAX_BODY_BYTES), _Request).node
        except msgspec.MsgspecError as error:
            raise RequestError(f'invalid request body: {error}; send {{"node": 4}}') from error
        log_operation(request, f"node {command}", node=node_id)
        state = self._node.metadata.state
        uuids = {one.uuid for one in state.nodes if one.id == node_id}
        peer = next((one for one in state.data_nodes if one.uuid in uuids), None)
        if peer is None:
            raise NotFound(f'data node {node_id} not found; run "dsdb node list" to see the IDs of the data nodes')
        try:
            body = await self._node.peers.call(peer.tcp_addr, "POST", f"/internal/{command}", b"", timeout_s=_TIMEOUT_S)
        except UnknownRoute as error:
            raise RequestError(
                f"node {node_id} runs an earlier release that does not support this command; upgrade it"
            ) from error
        message = f"Executed: {command} on node {node_id}"
        record_order(self._node, request, command.replace("-", "_"), message, node=peer.tcp_addr)
        return web.Response(body=body, content_type="application/json")
