"""Determines which services are offered on each local address. Performs no I/O.

Services share a socket if their addresses overlap, because a wildcard address accepts connections to every address on
its port. A connection's local address then determines which services it can reach: only those configured for that
address.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from dsdbd.system.network.listening import ListenAddress


class Service(enum.Enum):
    """A set of routes that can be configured for an address."""

    PUBLIC = "public"
    ADMIN = "admin"
    """The client API's routes (``PUBLIC``), served with the TLS settings of ``[admin]``."""
    META = "meta"
    NODE = "node"


API = frozenset({Service.PUBLIC, Service.ADMIN})
"""The sets of HTTP routes that clients use, as opposed to other nodes."""


def listening_sockets(wanted: Iterable[ListenAddress]) -> list[ListenAddress]:
    """Return the addresses to bind, omitting any that a wildcard address on the same port covers."""
    addresses = set(wanted)
    return sorted(address for address in addresses if address == address.wildcard or address.wildcard not in addresses)


def services_at(address: ListenAddress, wanted: Mapping[ListenAddress, frozenset[Service]]) -> frozenset[Service]:
    """Return the services that are available on connections to ``address``."""
    return wanted.get(address, frozenset()) | wanted.get(address.wildcard, frozenset())
