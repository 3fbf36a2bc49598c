"""A node's listeners for other protocols: ``[[graphite]]``, ``[[collectd]]``, ``[[opentsdb]]`` and ``[[udp]]``."""

from __future__ import annotations

import asyncio
import socket
from functools import partial
from typing import TYPE_CHECKING

import structlog

from dsdbd.config import join_address, split_address
from dsdbd.errors import AddressError
from dsdbd.inputs.listeners.batcher import Batcher
from dsdbd.inputs.listeners.datagrams import DatagramSocket
from dsdbd.inputs.listeners.lines import LineConnection
from dsdbd.inputs.listeners.opentsdb_connection import OpentsdbConnection
from dsdbd.inputs.listeners.specs import ListenerSpec, listener_specs
from dsdbd.system.network.listening import IPV6_ERRORS, bind_error, listen, resolve
from dsdbd.system.network.shared_ports import Server, start_server

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.statistics import TaggedCounters
    from dsdbd.inputs.intake import Destination, Intake
    from dsdbd.system.process.supervision import SupervisorLink
    from dsdbd.system.tls.renewal import Certificates

    MakeHttp = Callable[[Destination], Awaitable[Callable[[], asyncio.Protocol]]]

log = structlog.get_logger("input")
_STOP_TIMEOUT_S = 3.0
"""How long the daemon waits at shutdown for the last batches to be written."""


class _Listener:
    """One configured listener with its sockets."""

    def __init__(self, spec: ListenerSpec, certificates: Certificates, link: SupervisorLink | None) -> None:
        self.spec = spec
        self._tls = None if spec.tls is None else certificates.serve(*spec.tls).following_context()
        self.sockets = _bind(spec, link)
        self._batcher: Batcher | None = None
        self._datagrams: list[DatagramSocket] = []
        self._servers: list[Server] = []

    async def start(self, node: LocalNode, intake: Intake, make_http: MakeHttp) -> None:
        spec = self.spec
        name = f"{spec.section} {spec.address}"
        batcher = Batcher(node, intake, name, spec.destination, spec.limits, spec.decode, spec.count_points)
        self._batcher = batcher
        batcher.start()
        if spec.transport == socket.SOCK_DGRAM:
            self._datagrams = [DatagramSocket(sock, batcher, spec.buffer_bytes) for sock in self.sockets]
        else:
            connection: Callable[[], asyncio.Protocol] = partial(LineConnection, batcher)
            if spec.takes_http:
                connection = partial(OpentsdbConnection, batcher, await make_http(spec.destination))
            self._servers = [await start_server(connection, sock, self._tls) for sock in self.sockets]
        log.info(
            "listening",
            address=spec.address,
            protocol=spec.protocol,
            services=spec.section,
            database=spec.destination.database,
        )

    async def stop(self) -> None:
        for server in self._servers:
            server.close()
        if self._batcher is not None:
            await self._batcher.stop(_STOP_TIMEOUT_S)
        self.close_sockets()

    def close_sockets(self) -> None:
        for sock in self.sockets:
            sock.close()

    def statistics(self) -> tuple[dict[str, str], dict[str, int]]:
        """Return the tags that identify the listener, and its counters."""
        spec = self.spec
        tags = {"bind": spec.address, "proto": spec.protocol}
        counters = {} if self._batcher is None else dict(self._batcher.counters)
        if spec.transport == socket.SOCK_DGRAM:
            counters["packetsLost"] = sum(one.lost for one in self._datagrams)
        return tags, counters


class Inputs:
    """Manages all of a node's listeners. Call ``bind`` first, and ``start`` once the node can store points."""

    def __init__(self, node: LocalNode, intake: Intake) -> None:
        self._node = node
        self._intake = intake
        self._listeners: list[_Listener] = []

    def bind(self, certificates: Certificates) -> None:
        """Bind the addresses of all listeners. Raises AddressError or ConfigError."""
        try:
            for spec in listener_specs(self._node.config):
                self._listeners.append(_Listener(spec, certificates, self._node.siblings.link))
        except Exception:
            for listener in self._listeners:
                listener.close_sockets()
            raise
        for section in {listener.spec.section for listener in self._listeners}:
            self._node.statistics.register_tagged(section, partial(self._statistics, section))

    def _statistics(self, section: str) -> TaggedCounters:
        return [listener.statistics() for listener in self._listeners if listener.spec.section == section]

    async def start(self, make_http: MakeHttp) -> None:
        """Start all listeners. ``make_http`` creates the HTTP server for a listener that needs one."""
        for listener in self._listeners:
            await listener.start(self._node, self._intake, make_http)

    async def stop(self) -> None:
        """Stop receiving, and store the data that has already arrived."""
        listeners, self._listeners = self._listeners, []
        await asyncio.gather(*(listener.stop() for listener in listeners))


def _bind(spec: ListenerSpec, link: SupervisorLink | None) -> list[socket.socket]:
    """Bind and return a listener's sockets. Raises AddressError."""
    open_port = listen if link is None else partial(link.listen, protocol=spec.section)
    host, port = split_address(spec.address)
    first, *others = resolve(spec.address, host, port)
    try:
        sockets = [open_port(first, spec.transport)]
    except OSError as error:
        reason = bind_error(spec.address, port, error, spec.transport)
        raise AddressError(f"[[{spec.section}]] {reason}") from error
    for address in others:
        try:
            sockets.append(open_port(address, spec.transport))
        except OSError as error:
            if error.errno not in IPV6_ERRORS:
                text = join_address(*address)
                log.warning("address not served", address=text, reason=bind_error(text, port, error, spec.transport))
    return sockets
