"""Resolves configured bind addresses and creates listening sockets."""

from __future__ import annotations

import errno
import ipaddress
import socket
from typing import NamedTuple

from dsdbd.errors import AddressError

IPV4_WILDCARD, IPV6_WILDCARD = "0.0.0.0", "::"  # noqa: S104 - compared, and bound only where no host is configured
IPV6_ERRORS = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)
"""The ``errno`` values returned on a host without IPv6 support."""


class ListenAddress(NamedTuple):
    """A numeric IP address or wildcard address, and a port."""

    host: str
    port: int

    @property
    def wildcard(self) -> ListenAddress:
        """The wildcard address with the same address family and port."""
        return ListenAddress(IPV6_WILDCARD if ":" in self.host else IPV4_WILDCARD, self.port)


def resolve(address: str, host: str, port: int) -> list[ListenAddress]:
    """Return the numeric addresses to bind for ``host``; the first is required and the rest are optional.

    An empty host means all interfaces, for IPv4 and IPv6. A name resolves to its first address, or to all of them if
    they are all loopback addresses. ``address`` is the configured value, for error messages. Raises AddressError.
    """
    if not host:
        return [ListenAddress(IPV4_WILDCARD, port), ListenAddress(IPV6_WILDCARD, port)]
    if host == IPV6_WILDCARD:
        return [ListenAddress(IPV6_WILDCARD, port), ListenAddress(IPV4_WILDCARD, port)]
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except socket.gaierror as error:
        raise AddressError(
            f"cannot listen on {address}: the name {host!r} does not resolve ({error.strerror}). Add it to "
            "/etc/hosts or DNS, or configure an address of this host."
        ) from error
    hosts = [str(entry[4][0]) for entry in sorted(found, key=lambda entry: entry[0] != socket.AF_INET)]
    is_local = all(ipaddress.ip_address(one.partition("%")[0]).is_loopback for one in hosts)
    return [ListenAddress(one, port) for one in dict.fromkeys(hosts if is_local else hosts[:1])]


def listen(address: ListenAddress, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
    """Return a non-blocking TCP or UDP socket that is listening on a numeric address. Raises OSError."""
    family, kind, protocol, _, where = socket.getaddrinfo(*address, type=kind)[0]
    sock = socket.socket(family, kind, protocol)
    try:
        # Reuse addresses only for TCP. With UDP, a second process could bind the port and take all traffic.
        if kind == socket.SOCK_STREAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            # IPv4 uses a separate socket, so that client addresses are not logged in IPv4-mapped form.
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        sock.bind(where)
        if kind == socket.SOCK_STREAM:
            sock.listen(512)
    except OSError:
        sock.close()
        raise
    sock.setblocking(False)
    return sock


def bind_error(address: str, port: int, error: OSError, kind: socket.SocketKind = socket.SOCK_STREAM) -> str:
    """Return an error message that explains why an address could not be bound, and what to do."""
    if error.errno == errno.EADDRINUSE:
        flags = "-ltnp" if kind == socket.SOCK_STREAM else "-lunp"
        return (
            f"cannot listen on {address}: the port is in use. Stop the process that is using it (ss {flags} "
            f"'sport = :{port}' shows it), or configure another port."
        )
    if error.errno == errno.EACCES and port < socket.IPPORT_RESERVED:
        return (
            f"cannot listen on {address}: {error.strerror}. A port below 1024 requires CAP_NET_BIND_SERVICE: "
            'see "Port 443" in docs/guides/security.md, or configure a higher port.'
        )
    return f"cannot listen on {address}: {error.strerror}"
