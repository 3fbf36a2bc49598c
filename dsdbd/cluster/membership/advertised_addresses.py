"""Chooses the addresses that this node advertises, and finds names that resolve to loopback."""

from __future__ import annotations

import ipaddress
import socket
from typing import TYPE_CHECKING

from dsdbd.cluster.local_node import Addresses
from dsdbd.cluster.rpc.secret import is_loopback
from dsdbd.config import advertised_address, advertised_host, split_address
from dsdbd.config.advertised_host import LOCALHOST, bound_host

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.config import Config


def advertise(config: Config, os_hostname: str) -> tuple[Addresses, tuple[str, ...]]:
    """Return the addresses to advertise, and a warning for each one that is reachable only from this host."""
    resolves = _resolves_beyond_loopback(os_hostname)
    warnings: dict[str, None] = {}

    def address(bind_address: str) -> str:
        found = advertised_host(config, bind_address, os_hostname, resolves)
        if found.warning:
            warnings[found.warning] = None
        return advertised_address(found.host, bind_address)

    given = config.advertise_address or config.bind_address
    tcp = address(given if bound_host(given) else advertised_address(bound_host(config.bind_address), given))

    def on_advertised_host(other: str) -> str:
        return advertised_address(split_address(tcp)[0], other)

    meta, clients = config.meta.http_bind_address, config.http.bind_address
    if config.advertise_address:
        # The node-to-node address also accepts join requests, so one mapped port is sufficient.
        meta = tcp
        shares_port = split_address(clients)[1] == split_address(config.bind_address)[1]
        clients = tcp if shares_port else on_advertised_host(clients)
    elif _is_local(clients) and not _is_local(config.bind_address):
        # The API is local only, but the advertised host name still distinguishes the nodes.
        clients = on_advertised_host(clients)
    if given := config.meta.http_advertise_address:
        meta = given if bound_host(given) else on_advertised_host(given)
    if given := config.http.advertise_address:
        clients = given if bound_host(given) else on_advertised_host(given)
    http = address(clients)
    return Addresses(
        tcp=tcp,
        meta_http=address(meta) if config.meta.enabled else "",
        data_http=http if config.data.enabled else "",
        http=http,
    ), tuple(warnings)


def misleading_names(config: Config, is_loopback: Callable[[str], bool] = is_loopback) -> tuple[str, ...]:
    """Return a warning for each bind host name that resolves to loopback, as is common in Debian's /etc/hosts.

    An IP address or localhost is assumed to be intentional. Any other name is probably an error.
    """
    hosts = dict.fromkeys(split_address(one)[0] for one in (config.bind_address, config.meta.http_bind_address))
    return tuple(
        (
            f"the name {host} resolves to a loopback address, so other hosts cannot reach this node: make it "
            "resolve to the host's network address (see /etc/hosts), or specify that address in [meta] "
            "bind-address and http-bind-address, and restart"
        )
        for host in hosts
        if host and not _is_meant(host) and is_loopback(host)
    )


def _is_meant(host: str) -> bool:
    try:
        ipaddress.ip_address(host.split("%")[0])
    except ValueError:
        return host == LOCALHOST or host.startswith(LOCALHOST + ".") or host.endswith("." + LOCALHOST)
    return True


def _is_local(address: str) -> bool:
    host = split_address(address)[0]
    return bool(host) and is_loopback(host)


def _resolves_beyond_loopback(host: str) -> bool:
    try:
        socket.getaddrinfo(host, None)
    except OSError:
        return False
    return not is_loopback(host)
