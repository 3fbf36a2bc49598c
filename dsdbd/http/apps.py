"""Builds one aiohttp application per listening address, with the routes of the services at that address."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from aiohttp import web

from dsdbd.cluster.rpc.signing import SIGNATURE_HEADER
from dsdbd.http.api import wrong_address
from dsdbd.http.api.backup import BackupRoutes
from dsdbd.http.api.cluster_admin import ClusterAdmin
from dsdbd.http.api.debug import DebugPages
from dsdbd.http.api.health_pages import HealthPages
from dsdbd.http.api.influxql.handler import QueryHandler
from dsdbd.http.api.loss_admin import LossAdmin
from dsdbd.http.api.prometheus.query_api import QueryApi
from dsdbd.http.api.prometheus.remote_read import RemoteReadHandler
from dsdbd.http.api.prometheus.remote_write import RemoteWriteHandler
from dsdbd.http.api.rewrites import RewritesHandler
from dsdbd.http.api.sql.handler import SqlHandler
from dsdbd.http.api.uploads import Uploads
from dsdbd.http.api.v2.handlers import V2Routes, reject_unsupported
from dsdbd.http.api.v2.query import FluxHandler
from dsdbd.http.api.writes.formats import V2Format
from dsdbd.http.api.writes.handler import LINE_PROTOCOL, WriteHandler
from dsdbd.http.api.writes.opentsdb import PutHandler
from dsdbd.http.api.writes.otlp import OtlpFormat, OtlpGrpcFormat
from dsdbd.http.api.writes.v3 import V3Format
from dsdbd.http.auth.browser_requests import cross_site_middleware
from dsdbd.http.auth.node_signature import NodeSignatures
from dsdbd.http.auth.request_authorizer import RequestAuthorizer
from dsdbd.http.fast_path.connection import FastPath
from dsdbd.http.internal.routes import NodeApi
from dsdbd.http.page.assets import PageFiles
from dsdbd.http.private_socket import private_socket
from dsdbd.http.server.base_url import BASE_URLS
from dsdbd.http.server.middleware import access_log, handle_errors, reject_plaintext
from dsdbd.http.server.request_stats import FLIGHT_SERVICE, OTLP_METHOD, RequestStats
from dsdbd.http.server.responses import REALM, add_common_headers, header_text
from dsdbd.http.sockets.services import API, Service
from dsdbd.query_tracking.unread_queries import cancel_unread_on_shortage

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable
    from contextlib import AbstractAsyncContextManager
    from pathlib import Path

    from dsdbd.coordinator.services import Services
    from dsdbd.inputs.intake import Destination, Intake
    from dsdbd.sql.engine import SqlEngine

    Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Applications:
    """Owns a node's request handlers and builds the aiohttp applications that share them."""

    def __init__(self, services: Services, intake: Intake, sql: SqlEngine) -> None:
        node = services.node
        self._node = node
        self.auth = RequestAuthorizer(node)
        self.signatures = NodeSignatures(node)
        self._node_api = NodeApi(services, self.signatures)
        self.node_connections = self._node_api.connections()
        routes = web.UrlDispatcher()
        routes.add_routes(self._node_api.node_routes())
        self.signatures.paths = frozenset(("/", *(resource.canonical for resource in routes.resources())))
        cancel_unread_on_shortage(node.memory, services.queries)
        self._stats = RequestStats()
        node.statistics.register("httpd", self._stats.values)
        self.catch_up = catch_up = services.reader.health.metadata.catch_up
        self._write = WriteHandler(node, intake, self.auth, catch_up, self._stats)
        self._query = QueryHandler(services, self.auth, catch_up)
        self.relay = self._query.relay
        self._sql = SqlHandler(services, sql, self.auth, catch_up)
        self._flight: Handler | None = None
        self._remote_write = RemoteWriteHandler(self._write, node)
        self._remote_read = RemoteReadHandler(services, self.auth, catch_up)
        self.descriptions = self._write.descriptions
        self._promql = QueryApi(services, self.auth, catch_up, self.descriptions)
        self._rewrites = RewritesHandler(node.metadata, self.auth, catch_up)
        self._v2 = V2Routes(services, self.auth, catch_up)
        self._flux = FluxHandler(services, self.auth, catch_up)
        scheme = "https" if node.config.http.https_enabled else "http"
        self._page = PageFiles(node.config.http.frame_ancestors, f"{scheme}://{node.addresses.http}")
        self._health = HealthPages(services, self.auth)
        self._cluster_admin = ClusterAdmin(services, self.auth)
        self._loss_admin = LossAdmin(services.node, self.auth)
        self._backup = BackupRoutes(services, self.auth)
        for_imports: dict[str, Handler] = {"/query": self._query, "/write": self._write.serve(LINE_PROTOCOL)}
        self._uploads = Uploads(node, self.auth, for_imports, private_socket)
        self._debug = DebugPages(services, self.auth, self._stats)

    def _realm(self) -> str:
        return header_text(self._node.config.http.realm.replace('"', "'"))

    def max_connections(self) -> int:
        """Return the current value of ``[http] max-connection-limit``."""
        return self._node.config.http.max_connection_limit

    def fast_path(self, application: web.Server, *, requires_tls: bool) -> FastPath:
        """Return the fast path for a client API address, which serves simple writes and queries without aiohttp.

        ``application`` serves the requests that the fast path cannot handle.
        """
        return FastPath(
            application,
            self._write,
            self._query,
            self._promql,
            self._stats,
            self._remote_write.packed,
            log_enabled=self._node.config.http.log_enabled,
            requires_tls=requires_tls,
        )

    def build(self, services: Iterable[Service], *, tls: bool) -> web.Application:
        """Build an application with the routes of ``services``. The public API takes precedence if paths conflict.

        If ``tls`` is true, clients must use TLS. Signed requests from other nodes are still accepted in plaintext.
        """
        wanted = set(services)
        config = self._node.config
        signatures, http = self.signatures, config.http
        log: Any = access_log(
            self._stats, signatures.check_head, enabled=http.log_enabled, tracing=config.meta.cluster_tracing
        )
        guards: list[Any] = [reject_plaintext(signatures.is_for_nodes)] if tls else []
        if wanted & API:
            guards.append(cross_site_middleware(self.auth))
        app = web.Application(middlewares=[log, handle_errors, *guards], client_max_size=http.max_body_size_bytes)
        app[REALM] = self._realm
        app.on_response_prepare.append(add_common_headers)
        known: set[tuple[str, str]] = set()
        for route in self._routes(wanted):
            if (route.method, route.path) not in known:
                known.add((route.method, route.path))
                route.register(app.router)
        return app

    def open_for_backups(self) -> AbstractAsyncContextManager[Path]:
        """Open a private socket on which this node's scheduled backups need no authentication."""
        return private_socket(self._backup.routes())

    def build_put(self, destination: Destination) -> web.Application:
        """Build the application that serves OpenTSDB's HTTP API for one listener."""
        config = self._node.config.http
        log: Any = access_log(self._stats, self.signatures.check_head, enabled=config.log_enabled, tracing=False)
        app = web.Application(middlewares=[log, handle_errors], client_max_size=config.max_body_size_bytes)
        app.on_response_prepare.append(add_common_headers)
        app.router.add_post("/api/put", PutHandler(self._write, destination, self._write.max_body_bytes))
        return app

    def _routes(self, services: set[Service]) -> list[web.RouteDef]:
        """Return the routes of ``services``. If two routes have the same path, the first takes precedence."""
        routes: list[web.RouteDef] = []
        if services & API:
            routes += self._client_routes()
            checks = self._health.balancer_checks()
            paths = dict.fromkeys(route.path for route in routes)
            routes += [web.options(path, _options(checks.get(path))) for path in paths]
            routes += [*self._cluster_admin.routes(), *self._loss_admin.routes(), *self._backup.routes()]
        node_api = self._node_api
        if Service.META in services:
            routes += [*node_api.meta_routes(), web.get("/ping", node_api.leader_page)]
        if Service.NODE in services:
            routes += node_api.node_routes()
        if not services & API:
            refuse = wrong_address.rejecting_handler(self._node.config, self._node.addresses.tcp)
            routes += [web.get("/", self._metadata_or(refuse)), *wrong_address.routes(self._client_routes(), refuse)]
        return routes

    def _client_routes(self) -> list[web.RouteDef]:
        """Return the routes that client programs and the web UI use.

        A browser may send CORS preflight requests to them.
        """
        otlp = self._write.serve(OtlpFormat(lambda: self._node.metadata.state))
        otlp_grpc = self._write.serve(OtlpGrpcFormat(lambda: self._node.metadata.state))
        below_base: dict[str, Handler] = {
            "api/v1/write": self._remote_write,
            "api/v1/read": self._remote_read,
            "api/v1/otlp/v1/metrics": otlp,
            "v1/metrics": otlp,
        }
        return [
            web.get("/", self._metadata_or(self._page.index)),
            *self._page.routes(),
            *self._health.routes(),
            web.post("/write", self._write.serve(LINE_PROTOCOL)),
            web.post("/api/v2/write", self._write.serve(V2Format())),
            web.post("/api/v3/write_lp", self._write.serve(V3Format())),
            web.post("/v1/metrics", otlp),
            web.post("/otlp/{bucket:.+}/v1/metrics", otlp),
            web.post("/v1/{unknown:traces|logs}", otlp),
            web.post("/otlp/{bucket:.+}/v1/{unknown:traces|logs}", otlp),
            web.post(OTLP_METHOD, otlp_grpc),
            web.post("/opentelemetry.proto.collector.{signal:trace|logs}.v1.{service}/Export", otlp_grpc),
            web.post("/api/v1/prom/write", self._remote_write),
            web.post("/api/v1/prom/read", self._remote_read),
            *(web.post(f"{base}/{path}", handler) for base in BASE_URLS for path, handler in below_base.items()),
            *self._promql.routes(),
            *self._v2.routes(),
            web.post("/api/v2/query", self._flux),
            *self._debug.routes(),
            web.get("/query", self._query, allow_head=False),
            web.post("/query", self._query),
            web.get("/sql", self._sql, allow_head=False),
            web.post("/sql", self._sql),
            web.get("/api/v3/query_influxql", self._query.v3, allow_head=False),
            web.post("/api/v3/query_influxql", self._query.v3),
            web.get("/api/v3/query_sql", self._sql.v3, allow_head=False),
            web.post("/api/v3/query_sql", self._sql.v3),
            web.post(FLIGHT_SERVICE + "/{method}", self._serve_flight),
            web.get("/import", self._uploads, allow_head=False),
            web.post("/import", self._uploads),
            web.get("/rewrites", self._rewrites, allow_head=False),
            web.post("/rewrites", self._rewrites),
            web.route("*", "/api/{generation:v[23]}/{path:.*}", reject_unsupported),
        ]

    async def _serve_flight(self, request: web.Request) -> web.StreamResponse:
        if self._flight is None:
            from dsdbd.http.api.flight.handler import FlightHandler

            self._flight = FlightHandler(self._node, self.auth, self.catch_up, self._sql, self._query)
        return await self._flight(request)

    def _metadata_or(self, page: Handler) -> Handler:
        """Return the handler for ``/``, which serves the cluster metadata to nodes and ``page`` to other clients.

        A request is treated as coming from a node if it has a signature.
        """

        async def handler(request: web.Request) -> web.StreamResponse:
            return await (self._node_api.metadata_page if SIGNATURE_HEADER in request.headers else page)(request)

        return handler


def _options(check: Handler | None) -> Handler:
    """Return the handler for OPTIONS requests: browser preflight requests and load balancer health checks."""

    async def handler(request: web.Request) -> web.StreamResponse:
        if check is None or "Origin" in request.headers:
            return web.Response(status=204)
        response = await check(request)
        return web.Response(status=204) if response.status < 300 else response

    return handler
