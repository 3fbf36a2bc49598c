"""Warnings about unauthenticated or weakly protected API access, for the daemon log and ``dsdb status``."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.secret import is_loopback
from dsdbd.config import split_address
from dsdbd.config.optional_listeners import extra_http_addresses, pgsql_address
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.config import Config
    from dsdbd.meta.state import MetaState

_MIN_SECRET_BYTES = 16


def notices(config: Config, state: MetaState, *, creates_admin: bool = False) -> Iterator[str]:
    """Yield warnings about insecure access to this node, each with a remedy. They are not shown in /health.

    ``creates_admin`` is True if the node creates the first administrator itself, which prevents clients from doing so.
    """
    if not config.host_process.is_first:
        return
    http = config.http
    is_open = not (http.auth_enabled or state.authentication.required)
    sql = pgsql_address(config)
    # A SQL listener without an explicit host binds to the HTTP API's host, which the warning below covers.
    if is_open and sql is not None and (sql.has_own_host or not http.enabled) and _beyond_loopback(("", sql.address)):
        port = split_address(sql.address)[1]
        yield (
            f"SQL at {sql.address} is open: anyone who can connect can read all data. Create an administrator and "
            f"set [http] auth-enabled = true, or restrict SQL to localhost with {sql.setting} = "
            f'"127.0.0.1:{port}"'
        )
    if not http.enabled:
        return
    if http.auth_enabled and 0 < len(http.shared_secret.encode()) < _MIN_SECRET_BYTES:
        yield (
            "[http] shared-secret is too short: anyone with a token can brute-force the secret and log in as any "
            "user. Generate a longer secret with 'openssl rand -hex 32'"
        )
    # An address without an explicit host binds to the HTTP API's host.
    further = {one.setting: one.address for one in extra_http_addresses(config) if one.has_own_host}
    open_to_all = _beyond_loopback(("[http] bind-address", http.bind_address), *further.items())
    where = " and ".join(open_to_all.values())
    if where and is_open:
        # The cluster file overrides the packaged default of 127.0.0.1, but never overrides a setting of localhost.
        host = "127.0.0.1" if config.cluster_file is None else "localhost"
        closed = " and ".join(f'{key} = "{host}:{split_address(one)[1]}"' for key, one in open_to_all.items())
        if config.cluster_file is not None:
            closed += f" in {config.source or 'dsdb.conf'}, which overrides the cluster file"
        yield (
            f"the API at {where} is open: anyone who can connect can read, write and drop all data. Create an "
            f"administrator and set [http] auth-enabled = true, or restrict the API to localhost with {closed}"
        )
    elif where and not creates_admin and not lookups.has_admin(state):
        yield (
            f"the API at {where} has no administrator yet: the first client to connect can create one. Create an "
            "administrator now with CREATE USER … WITH ALL PRIVILEGES"
        )


def is_api_local(config: Config) -> bool:
    """Return True if the HTTP API is bound to loopback."""
    return not _beyond_loopback(("", config.http.bind_address))


@functools.lru_cache(maxsize=8)
def _beyond_loopback(*addresses: tuple[str, str]) -> dict[str, str]:
    """Return the non-loopback addresses, keyed by setting. Cached because name resolution can be slow."""
    return {setting: one for setting, one in addresses if not is_loopback(split_address(one)[0])}
