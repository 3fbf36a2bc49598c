"""Finds this host's names, and checks whether an address belongs to this host."""

from __future__ import annotations

import ipaddress
import socket


def own_names() -> tuple[str, ...]:
    """Return this host's name, both with and without its domain."""
    name = socket.gethostname()
    return tuple(dict.fromkeys((name, name.partition(".")[0])))


def is_own_address(host: str) -> bool:
    """Return True if a name or address resolves to a non-loopback interface of this host."""
    try:
        found = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
    except OSError:
        return False
    return any(_can_bind(family, address) for family, _, _, _, address in found)


def is_loopback_ip(address: str) -> bool:
    """Return True if an IP address is a loopback address."""
    return address.removeprefix("::ffff:").startswith("127.") or address == "::1"


def _can_bind(family: int, address: tuple[str, int] | tuple[str, int, int, int] | tuple[int, bytes]) -> bool:
    if ipaddress.ip_address(str(address[0]).partition("%")[0]).is_loopback:
        return False
    try:
        with socket.socket(family) as probe:
            probe.bind(address)
    except OSError:
        return False
    return True
