"""Chooses the host name that this node advertises to its peers. This module performs no I/O.

Falling back to "localhost" always causes a warning, because a peer that used that name would connect to itself.
"""

from __future__ import annotations

import ipaddress

import msgspec

from dsdbd.config.schema.sections import Config
from dsdbd.config.values import check_host, join_address, split_address

LOCALHOST = "localhost"


class AdvertisedHost(msgspec.Struct, frozen=True):
    """The advertised host, the setting that it came from, and a warning if other hosts cannot use it."""

    host: str
    source: str
    warning: str | None = None


def advertised_host(config: Config, bind_address: str, os_hostname: str, resolves_non_loopback: bool) -> AdvertisedHost:
    """Return the host to advertise for ``bind_address``. IPv6 addresses are returned without brackets.

    The first available value is used: the host in ``bind_address``; ``-hostname`` or the top-level hostname; ``[meta]
    hostname`` unless it is localhost; the operating system's host name if it resolves to a non-loopback address;
    localhost.
    """
    if bound := bound_host(bind_address):
        return AdvertisedHost(bound, "bind-address")
    if config.hostname:
        given_by_flag = config.origins.get("hostname", "").startswith("flag ")
        return AdvertisedHost(config.hostname, "-hostname" if given_by_flag else "hostname")
    if config.meta.hostname not in ("", LOCALHOST):
        return AdvertisedHost(config.meta.hostname, "[meta] hostname")
    if resolves_non_loopback and _usable(os_hostname):
        return AdvertisedHost(os_hostname, "operating system")
    return AdvertisedHost(
        LOCALHOST,
        "default",
        f"other hosts cannot reach this node as {LOCALHOST}: its host name {os_hostname!r} does not resolve to an "
        "address that other hosts can use; set -hostname, or hostname in the configuration, before other nodes "
        "join",
    )


def advertised_address(host: str, bind_address: str) -> str:
    """Return ``host`` combined with the port of ``bind_address``."""
    return join_address(host, split_address(bind_address)[1])


def bound_host(bind_address: str) -> str:
    """Return the host in an address, or an empty string if the address covers every interface."""
    host, _ = split_address(bind_address)
    return "" if _is_wildcard(host) else host


def _is_wildcard(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False


def _usable(os_hostname: str) -> bool:
    if os_hostname in ("", LOCALHOST) or os_hostname.startswith("localhost."):
        return False
    try:
        return check_host(os_hostname) == os_hostname
    except ValueError:
        return False
