"""The optional listener addresses: the HTTP API's alias, the ``[admin]`` address and the PostgreSQL address.

This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.config.values import join_address, split_address

if TYPE_CHECKING:
    from dsdbd.config.schema.sections import Config

ALIAS, ADMIN = "[http] alias-bind-address", "[admin] bind-address"
PGSQL = "[sql] pgsql-bind-address"
OPTIONAL_ADDRESS_SETTINGS = (ALIAS, ADMIN, PGSQL)


class OptionalAddress(msgspec.Struct, frozen=True):
    """An optional listener address. If it cannot be bound, the node runs without it."""

    setting: str
    address: str
    has_own_host: bool
    """True if the setting specifies a host, instead of inheriting the host of ``[http] bind-address``."""


def extra_http_addresses(config: Config) -> list[OptionalAddress]:
    """Return the enabled additional addresses of the HTTP API. The list is empty if the API is disabled."""
    http, admin = config.http, config.admin
    if not http.enabled:
        return []
    api_host = split_address(http.bind_address)[0]
    found = [_address(ALIAS, http.alias_bind_address, api_host)] if http.alias_bind_address else []
    if admin.enabled:
        # If the HTTP API uses TLS, this listener must not by default accept passwords over the network without TLS.
        is_weaker = http.https_enabled and not admin.https_enabled
        found.append(_address(ADMIN, admin.bind_address, "localhost" if is_weaker else api_host))
    return found


def pgsql_address(config: Config) -> OptionalAddress | None:
    """Return the address for PostgreSQL clients, or None if that listener is disabled."""
    if not (config.sql.enabled and config.sql.pgsql_bind_address):
        return None
    # An operator who disables the HTTP API does not expect the data to be readable over the network by default.
    default_host = split_address(config.http.bind_address)[0] if config.http.enabled else "localhost"
    return _address(PGSQL, config.sql.pgsql_bind_address, default_host)


def optional_addresses(config: Config) -> list[OptionalAddress]:
    """Return all enabled optional addresses, for both HTTP and PostgreSQL."""
    pgsql = pgsql_address(config)
    return [*extra_http_addresses(config), *([] if pgsql is None else [pgsql])]


def _address(setting: str, written: str, default_host: str) -> OptionalAddress:
    host, port = split_address(written)
    return OptionalAddress(setting, join_address(host or default_host, port), bool(host))
