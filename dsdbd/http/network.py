"""Opens a node's listening sockets, and serves HTTP and Raft on the configured addresses."""

from __future__ import annotations

import asyncio
import functools
import ipaddress
from typing import TYPE_CHECKING, Any

import structlog
from aiohttp import web

from dsdbd import limits
from dsdbd.config import join_address, split_address
from dsdbd.config.optional_listeners import ADMIN, extra_http_addresses
from dsdbd.errors import AddressError, ConfigError
from dsdbd.http.internal.node_connection import NodeConnection
from dsdbd.http.server.connection import HttpServer
from dsdbd.http.sockets.connection_limit import limited
from dsdbd.http.sockets.listener import AcceptThread, Endpoint, Listener
from dsdbd.http.sockets.services import API, Service, listening_sockets, services_at
from dsdbd.system.network.idle_connections import IdleConnections, close_idle, max_connection_files
from dsdbd.system.network.listening import IPV6_ERRORS, ListenAddress, bind_error, listen, resolve
from dsdbd.system.process.supervision import HTTP, SupervisorLink

if TYPE_CHECKING:
    import socket
    import ssl
    from collections.abc import Callable

    from dsdbd.config import Config
    from dsdbd.http.api.influxql.relay.router import Router
    from dsdbd.http.apps import Applications
    from dsdbd.http.internal.node_connection import NodeConnections
    from dsdbd.meta.raft import RaftNode
    from dsdbd.system.tls.link_security import LinkSecurity
    from dsdbd.system.tls.renewal import Certificates
    from dsdbd.system.tls.server_certificate import ServerCertificate

log = structlog.get_logger("daemon")
_STOP_TIMEOUT_S = 3.0
"""How long running requests may continue during shutdown. A join or a large query may need much longer."""


class Network:
    """The listening sockets of a node and its HTTP servers, one for each set of services that share an address."""

    def __init__(
        self, config: Config, security: LinkSecurity, certificates: Certificates, link: SupervisorLink | None = None
    ) -> None:
        self._link = link
        self._config = config
        self._security = security
        self._wanted: dict[ListenAddress, frozenset[Service]] = {}
        self._sockets: dict[ListenAddress, socket.socket] = {}
        self._listeners: list[Listener] = []
        self._endpoints: dict[frozenset[Service], Endpoint] = {}
        self._runners: list[web.AppRunner] = []
        self._servers: list[HttpServer] = []
        self._relay: Router | None = None
        self._node_connections: NodeConnections | None = None
        self._accepting = AcceptThread()
        self._certificates = certificates

    def bind(self) -> None:
        """Bind every address. Raises AddressError. Connections are accepted after ``start``."""
        config = self._config
        configured = [(config.bind_address, Service.NODE)]
        if config.meta.enabled:
            configured.append((config.meta.http_bind_address, Service.META))
        if config.http.enabled:
            configured.append((config.http.bind_address, Service.PUBLIC))
        required: dict[ListenAddress, str] = {}
        for text, service in configured:
            first, *others = resolve(text, *split_address(text))
            required.setdefault(first, text)
            for address in (first, *others):
                self._wanted[address] = self._wanted.get(address, frozenset()) | {service}
        settings = self._add_further_addresses()
        # If a mandatory address is served through a wildcard address, a failure to bind the wildcard is fatal too.
        required = {address.wildcard: text for address, text in required.items()} | required
        try:
            for address in listening_sockets(self._wanted):
                self._listen(address, required.get(address), settings.get(address, ""))
        except AddressError:
            self._close_sockets()
            raise

    def _listen(self, address: ListenAddress, required_by: str | None, setting: str) -> None:
        """Bind one listening address.

        A failure raises AddressError only if the node cannot run without the socket. ``required_by`` is then the
        configured address that needs it.
        """
        services = {one for other, found in self._wanted.items() if address in (other, other.wildcard) for one in found}
        try:
            if self._link is not None and services & API:
                self._sockets[address] = self._link.listen(address, protocol=HTTP, has_peers=bool(services - API))
            else:
                self._sockets[address] = listen(address)
        except OSError as error:
            if required_by is not None:
                raise AddressError(bind_error(required_by, address.port, error)) from error
            host = ipaddress.ip_address(address.host.partition("%")[0])
            if error.errno not in IPV6_ERRORS or not (host.is_unspecified or host.is_loopback):
                text = join_address(*address)
                reason = bind_error(text, address.port, error)
                log.warning("address not served", address=text, setting=setting, reason=reason)

    def _add_further_addresses(self) -> dict[ListenAddress, str]:
        """Add the HTTP API's alias and ``[admin]`` addresses to the addresses to bind, unless they are already served.

        Returns the name of the setting that configured each added address.
        """
        has_tls = self._config.http.https_enabled or self._config.admin.https_enabled
        settings: dict[ListenAddress, str] = {}
        for one in extra_http_addresses(self._config):
            # Without TLS, the admin address can share the public API's endpoint.
            service = Service.ADMIN if has_tls and one.setting == ADMIN else Service.PUBLIC
            try:
                addresses = resolve(one.address, *split_address(one.address))
                if service is Service.ADMIN:
                    self._tls(frozenset({service}))
            except (AddressError, ConfigError) as error:
                log.warning("address not served", address=one.address, setting=one.setting, reason=error.message)
                continue
            for address in addresses:
                if address not in self._wanted and Service.PUBLIC not in services_at(address, self._wanted):
                    self._wanted[address] = frozenset({service})
                    settings[address] = one.setting
        return settings

    async def start(self, applications: Applications) -> None:
        """Accept connections at every address."""
        idle = IdleConnections(limits.MAX_SILENT_CONNECTIONS)
        loop = asyncio.get_running_loop()
        try:
            for address, sock in self._sockets.items():
                by_host = {
                    other.host: await self._endpoint(services_at(other, self._wanted), applications)
                    for other in self._wanted
                    if other.wildcard == address != other
                }
                http = await self._endpoint(services_at(address, self._wanted), applications)
                takes_raft = http.takes_raft or any(one.takes_raft for one in by_host.values())
                listener = Listener(
                    join_address(*address),
                    sock,
                    http,
                    by_host,
                    idle,
                    functools.partial(loop.call_soon_threadsafe, self._close_idle),
                    self._security,
                    takes_raft,
                )
                self._listeners.append(listener)
            for address in self._wanted:
                if address in self._sockets or address.wildcard in self._sockets:
                    services = _names(services_at(address, self._wanted))
                    log.info("listening", address=join_address(*address), services=services)
        except BaseException:
            self._close_sockets()
            raise
        await self._accepting.start(self._listeners)

    async def _endpoint(self, services: frozenset[Service], applications: Applications) -> Endpoint:
        """Return the HTTP endpoint for a set of services, creating it on first use."""
        endpoint = self._endpoints.get(services)
        if endpoint is not None:
            return endpoint
        tls = self._tls(services)
        application = await self._serve(applications.build(services, tls=tls is not None))
        factory = self._connection_factory(applications, application, services, requires_tls=tls is not None)
        loop = asyncio.get_running_loop()
        endpoint = self._endpoints[services] = Endpoint(loop, factory, tls, Service.NODE in services)
        self._relay = applications.relay
        if endpoint.takes_raft and not self._config.meta.cluster_tracing:
            # The node connections that bypass aiohttp write no access log, so they are not used if cluster-tracing is
            # enabled.
            self._node_connections = applications.node_connections
            endpoint.node_factory = functools.partial(NodeConnection, applications.node_connections, factory)
        return endpoint

    async def connections_of(self, application: web.Application) -> HttpServer:
        """Start a server for an application that has its own listener, and return its protocol factory."""
        server = HttpServer(await self._serve(application))
        self._servers.append(server)
        return server

    async def _serve(self, application: web.Application) -> web.Server:
        """Start an aiohttp application without listening."""
        runner = web.AppRunner(application, handle_signals=False)
        await runner.setup()
        self._runners.append(runner)
        assert runner.server is not None
        return runner.server

    def _connection_factory(
        self, applications: Applications, application: web.Server, services: frozenset[Service], *, requires_tls: bool
    ) -> Callable[[], Any]:
        """Return the protocol factory for an endpoint, which has the fast path if it serves clients."""
        has_clients = bool(services & API)
        server = (
            applications.fast_path(application, requires_tls=requires_tls) if has_clients else HttpServer(application)
        )
        self._servers.append(server)
        if not has_clients:
            return server
        return limited(
            server, lambda: server.connections, applications.max_connections, applications.signatures.is_node
        )

    def client_tls(self) -> ssl.SSLContext | None:
        """Return the API's current TLS context, or None if the API does not use TLS."""
        found = (one.tls for services, one in self._endpoints.items() if Service.PUBLIC in services)
        return next((one.context for one in found if one is not None), None)

    def open_raft(self, raft: RaftNode) -> None:
        """Start passing Raft connections on the node-to-node address to ``raft``."""
        for listener in self._listeners:
            if listener.takes_raft:
                listener.raft = Endpoint(raft.loop, raft.protocol_factory)

    def close_raft(self) -> None:
        """Stop accepting Raft connections."""
        for listener in self._listeners:
            listener.raft = None

    async def stop(self) -> None:
        """Stop accepting connections, give running requests time to finish, and close all connections."""
        await self._accepting.stop()
        self._close_sockets()
        stopping = [server.stop(_STOP_TIMEOUT_S) for server in self._servers]
        if self._node_connections is not None:
            stopping.append(self._node_connections.stop(_STOP_TIMEOUT_S))
        await asyncio.gather(*stopping)
        if self._relay is not None:
            await self._relay.stop(_STOP_TIMEOUT_S)
        await asyncio.gather(*(runner.cleanup() for runner in self._runners))

    def _close_idle(self) -> None:
        """Close idle connections if sockets, rather than storage files, account for most open file descriptors."""
        connections = [one for server in self._servers for one in server.connections]
        if len(connections) >= max_connection_files() // 2:
            close_idle([one.link for one in connections if one.is_idle])

    def _close_sockets(self) -> None:
        for sock in self._sockets.values():
            sock.close()

    def _tls(self, services: frozenset[Service]) -> ServerCertificate | None:
        """Return the certificate for an address with these services, or None for plaintext. Raises ConfigError."""
        http, meta, admin = self._config.http, self._config.meta, self._config.admin
        if Service.PUBLIC in services and http.https_enabled:
            certificate, key = http.https_certificate, http.https_private_key
        elif Service.PUBLIC not in services and Service.ADMIN in services and admin.https_enabled:
            certificate, key = admin.https_certificate, None
        elif Service.META in services and meta.https_enabled:
            certificate, key = meta.https_certificate, None
        else:
            return None
        if certificate is None:
            # Only possible for [admin]; configuration validation rejects this case for the other sections.
            raise ConfigError(
                "https-enabled is true but no certificate is configured; set https-certificate to a PEM file"
            )
        return self._certificates.serve(certificate, key)


def _names(services: frozenset[Service]) -> str:
    return ",".join(sorted(service.value for service in services))
