"""Enforces ``[http] max-connection-limit`` on client connections. Connections from other nodes are exempt."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    IsNode = Callable[[bytes, asyncio.Transport], bool]
    """A function that checks whether the first bytes of a connection prove that another node opened it."""


def limited(
    make_protocol: Callable[[], Any],
    connections: Callable[[], Iterable[Any]],
    max_connections: Callable[[], int],
    is_node: IsNode,
) -> Callable[[], Any]:
    """Wrap a protocol factory with a limit on client connections. The limit can change, and 0 disables it."""
    return _ConnectionLimit(make_protocol, connections, max_connections, is_node).new_connection


class _ConnectionLimit:
    """Counts client connections, including those that have not sent anything yet. Node connections are exempt."""

    def __init__(
        self,
        make_protocol: Callable[[], Any],
        connections: Callable[[], Iterable[Any]],
        max_connections: Callable[[], int],
        is_node: IsNode,
    ) -> None:
        self.is_node = is_node
        self.silent: set[_NewConnection] = set()
        self._make_protocol = make_protocol
        self._connections = connections
        self._max_connections = max_connections
        self._exempt: set[Any] = set()
        self._is_set = False

    def new_connection(self) -> Any:
        """Return the asyncio protocol for a new connection, which enforces the connection limit if one is set."""
        was_set, self._is_set = self._is_set, self._max_connections() > 0
        if not self._is_set:
            return self._make_protocol()
        if not was_set:
            # Connections opened before the limit was enabled were never classified as client or node, so they are
            # exempt.
            self._exempt = set(self._connections())
        return _NewConnection(self)

    def has_room(self) -> bool:
        """Return True if the limit allows another client connection."""
        connections = set(self._connections())
        self._exempt &= connections
        return len(connections) - len(self._exempt) + len(self.silent) < self._max_connections()

    def admit(self, *, node: bool) -> Any:
        """Create the protocol for an admitted connection, exempting it from the limit if ``node`` is true."""
        protocol = self._make_protocol()
        if node:
            self._exempt.add(protocol)
        return protocol


class _NewConnection(asyncio.Protocol):
    """Waits for a connection's first bytes, then closes it if it exceeds the limit and is not from a node."""

    def __init__(self, limit: _ConnectionLimit) -> None:
        self._limit = limit
        self._transport: asyncio.Transport | None = None
        self._is_within_limit = limit.has_room()
        if self._is_within_limit:
            limit.silent.add(self)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first bytes."""
        self._transport = cast("asyncio.Transport", transport)

    def connection_lost(self, _: Exception | None) -> None:
        """Stop counting the connection towards the connection limit."""
        self._limit.silent.discard(self)

    def data_received(self, data: bytes) -> None:
        """Hand the connection over to the protocol that serves it, or close it if it exceeds the connection limit."""
        assert self._transport is not None, "a transport exists while data is received"
        self._limit.silent.discard(self)
        is_node = self._limit.is_node(data, self._transport)
        if not self._is_within_limit and not is_node:
            self._transport.close()
            return
        protocol = self._limit.admit(node=is_node)
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(data)
