"""The endpoints behind ``dsdb node``, which list nodes, plan and start shard moves, and report progress."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from aiohttp import web

from dsdbd.cluster.secrets.renewal import renew_secret
from dsdbd.decoding import decode_json
from dsdbd.errors import Forbidden, RequestError
from dsdbd.http.auth.node_signature import is_from_this_host
from dsdbd.http.server.audit_log import log_operation
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import json_response
from dsdbd.replication.transfer.operations import OperationRequest, ShardOperations

if TYPE_CHECKING:
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer

_MAX_BODY_BYTES = 4096


class ClusterAdmin:
    """The cluster management endpoints, which require an administrator if authentication is enabled."""

    def __init__(self, services: Services, auth: RequestAuthorizer) -> None:
        self._services = services
        self._operations = ShardOperations(services.node, services.detector, services.membership)
        self._auth = auth

    def routes(self) -> list[web.RouteDef]:
        """Return the cluster management routes."""
        return [
            web.get("/cluster/nodes", self._nodes),
            web.get("/cluster/moves", self._moves),
            web.post("/cluster/plan", self._plan),
            web.post("/cluster/apply", self._apply),
            web.post("/cluster/invite", self._invite),
            web.post("/cluster/renew-secret", self._renew_secret),
        ]

    async def _nodes(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        return json_response({"nodes": await self._operations.nodes()})

    async def _moves(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        return json_response({"moves": await self._operations.moves()})

    async def _plan(self, request: web.Request) -> web.StreamResponse:
        return json_response(await self._operations.plan(await self._read_operation(request)))

    async def _apply(self, request: web.Request) -> web.StreamResponse:
        operation = await self._read_operation(request)
        duration = operation.duration if operation.op == "pause" else ""
        log_operation(request, f"node {operation.op}", node=operation.node, to=operation.to, duration=duration)
        return json_response(await self._operations.apply(operation))

    async def _invite(self, request: web.Request) -> web.StreamResponse:
        await self._require_owner(request)
        log_operation(request, "node invite")
        return json_response(msgspec.to_builtins(await self._services.invitations.make()))

    async def _renew_secret(self, request: web.Request) -> web.StreamResponse:
        await self._require_owner(request)
        log_operation(request, "node renew-secret")
        return json_response(msgspec.to_builtins(await renew_secret(self._services.node, self._services.keyring)))

    async def _require_owner(self, request: web.Request) -> None:
        """Require an administrator or, if authentication is disabled, a client on this host.

        This check guards the endpoints that invite a node and renew the cluster secret. The secret grants more access
        than the API does: enabling authentication later would not lock out a client that has obtained the secret.
        """
        await self._auth.require_admin(request)
        if not self._auth.enabled and not is_from_this_host(request):
            raise Forbidden(
                "authentication is disabled, so this operation is allowed only from the node's own host: run the "
                "command on that host, or enable authentication"
            )

    async def _read_operation(self, request: web.Request) -> OperationRequest:
        await self._auth.require_admin(request)
        body = await read_body(request, _MAX_BODY_BYTES)
        try:
            return decode_json(body, OperationRequest)
        except msgspec.MsgspecError as error:
            raise RequestError(f'invalid operation request: {error}; send {{"op": "drain", "node": 4}}') from error
