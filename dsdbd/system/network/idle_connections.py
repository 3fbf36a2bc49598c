"""Closes idle connections when the process runs low on file descriptors.

Each connection uses a file descriptor, and any client can open hundreds. The client address with the most idle
connections loses its oldest connection first.
"""

from __future__ import annotations

import resource
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

_RESERVED_PART = 4
"""One in this many file descriptors is reserved for storage files and for requests to other nodes."""


def close_idle(transports: Iterable[Any]) -> None:
    """Find the client address with the most idle connections, and close the older half of them.

    ``transports`` must be sorted oldest first.
    """
    by_address: dict[str, list[Any]] = {}
    for transport in transports:
        peer = transport.get_extra_info("peername")
        by_address.setdefault(peer[0] if peer else "", []).append(transport)
    most = max(by_address.values(), key=len, default=[])
    for transport in most[: (len(most) + 1) // 2]:
        transport.close()


def max_connection_files() -> int:
    """Return the number of open file descriptors at which the process starts closing idle connections."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return limit - limit // _RESERVED_PART


class IdleConnections:
    """Tracks up to ``limit`` connections that have not sent anything yet. Must be used on one event loop."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._count = 0
        self._close: dict[str, dict[object, Callable[[], object]]] = {}

    def __len__(self) -> int:
        return self._count

    def add(self, address: str, key: object, close: Callable[[], object]) -> None:
        """Track a new connection and its ``close`` callback. At the limit, close an older connection first."""
        if self._count >= self._limit:
            self.evict_one()
        self._close.setdefault(address, {})[key] = close
        self._count += 1

    def remove(self, address: str, key: object) -> None:
        """Stop tracking a connection that has sent data or has been closed."""
        connections = self._close.get(address, {})
        if connections.pop(key, None) is not None:
            self._count -= 1
            if not connections:
                del self._close[address]

    def evict_one(self) -> bool:
        """Close the oldest connection of the address with the most connections. Return False if there are none."""
        if not self._close:
            return False
        address = max(self._close, key=lambda one: len(self._close[one]))
        key, close = next(iter(self._close[address].items()))
        self.remove(address, key)
        close()
        return True
