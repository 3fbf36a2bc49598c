"""The endpoints behind ``dsdb node``, which list nodes, plan and start shard moves, and report progress."""

from __future__ import annotations

import contextlib
import re
import time
from typing import TYPE_CHECKING

import msgspec
from aiohttp import web

from dsdbd.cluster.membership.applicant import GRANT_PATH
from dsdbd.cluster.membership.messages import JoinRequest
from dsdbd.cluster.membership.open_join import OpenJoin
from dsdbd.cluster.rpc.signing import CLUSTER_HEADER
from dsdbd.cluster.secrets.renewal import renew_secret
from dsdbd.coordinator.metadata_propagation import propagate_metadata
from dsdbd.decoding import decode_json
from dsdbd.errors import Forbidden, RequestError
from dsdbd.http.auth.node_signature import is_from_this_host
from dsdbd.http.server.audit_log import log_operation
from dsdbd.http.server.order_events import record_order, recorded_order
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import USER_NAME, json_response
from dsdbd.replication.transfer.operations import OPERATIONS, OperationRequest, ShardOperations

if TYPE_CHECKING:
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer

_MAX_BODY_BYTES = 4096
_UUID = re.compile("[0-9a-f]{32}")
_REPETITION_S = 3600.0
"""Clients repeat an operation until it is done. Within this time, a repetition is not another event."""


class ClusterAdmin:
    """The cluster management endpoints, which require an administrator if authentication is enabled."""

    def __init__(self, services: Services, auth: RequestAuthorizer) -> None:
        self._services = services
        self._operations = ShardOperations(services.node, services.detector, services.membership)
        self._auth = auth
        self._open_join = OpenJoin(services.node)
        self._unfinished_s: dict[tuple[OperationRequest, str | None, int], float] = {}
        """When each unfinished operation was last requested, by operation, user and highest node ID."""

    def routes(self) -> list[web.RouteDef]:
        """Return the cluster management routes."""
        return [
            web.get("/cluster/nodes", self._nodes),
            web.get("/cluster/moves", self._moves),
            web.post("/cluster/plan", self._plan),
            web.post("/cluster/apply", self._apply),
            web.post("/cluster/invite", self._invite),
            web.post("/cluster/renew-secret", self._renew_secret),
            web.post(GRANT_PATH, self._grant_secret),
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
        key = operation, request.get(USER_NAME), self._services.node.metadata.state.max_node_id
        now_s = time.monotonic()
        is_repeated = key in self._unfinished_s and now_s - self._unfinished_s[key] < _REPETITION_S
        async with contextlib.nullcontext() if is_repeated else self._recorded(request, operation, duration):
            applied = await self._operations.apply(operation)
        # This operation supersedes any other on the same node.
        self._unfinished_s = {one: at_s for one, at_s in self._unfinished_s.items() if one[0].node != operation.node}
        if not applied["done"]:
            self._unfinished_s[key] = now_s
        # The client may poll another node, and takes an empty list of moves to mean that they have finished.
        await propagate_metadata(self._services.node, self._services.detector)
        return json_response(applied)

    def _recorded(
        self, request: web.Request, operation: OperationRequest, duration: str
    ) -> contextlib.AbstractAsyncContextManager[None]:
        if operation.op not in OPERATIONS:
            return contextlib.nullcontext()
        details = {"node": operation.node, "with node": operation.to, "for": duration}
        order = " ".join([operation.op, *(f"{label} {value}" for label, value in details.items() if value)])
        return recorded_order(self._services, request, operation.op.replace("-", "_"), order, node_id=operation.node)

    async def _invite(self, request: web.Request) -> web.StreamResponse:
        await self._require_owner(request)
        log_operation(request, "node invite")
        return json_response(msgspec.to_builtins(await self._services.invitations.make()))

    async def _renew_secret(self, request: web.Request) -> web.StreamResponse:
        await self._require_owner(request)
        log_operation(request, "node renew-secret")
        return json_response(msgspec.to_builtins(await renew_secret(self._services.node, self._services.keyring)))

    async def _grant_secret(self, request: web.Request) -> web.StreamResponse:
        """Give the secret to a node that has only ``-join``. The cluster is closed as soon as it has users."""
        node = self._services.node
        contexts, transport = await node.peers.security.contexts(), request.transport
        # A browser or an HTTP proxy can send HTTPS, but cannot open the kind of TLS connection that nodes use.
        if contexts is None or transport is None or transport.get_extra_info("sslcontext") is not contexts.server:
            raise Forbidden("the cluster secret is sent only over an encrypted connection from a node")
        try:
            joining = decode_json(await read_body(request, _MAX_BODY_BYTES), JoinRequest)
        except msgspec.MsgspecError as error:
            raise RequestError(f"invalid join request: {error}") from error
        if not _UUID.fullmatch(joining.uuid):
            raise RequestError("invalid join request: the UUID must be 32 hexadecimal digits")
        cluster_id = request.headers.get(CLUSTER_HEADER, "")
        grant = await self._open_join.grant(joining, cluster_id, request.remote or "an unknown address")
        log_operation(request, "node open-join", node=joining.tcp_addr)
        message = f"Node {joining.tcp_addr} received the cluster secret without an invitation."
        record_order(node, request, "open_join", message, node=joining.tcp_addr)
        return web.Response(body=grant.encode())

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
