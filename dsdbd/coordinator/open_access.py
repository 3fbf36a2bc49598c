"""Warns where strangers may use the API of a node or log in as others: in the log and in ``dsdb status``."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.secret import is_loopback
from dsdbd.config import split_address
from dsdbd.config.further_addresses import further_addresses, pgsql_address
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.config import Config
    from dsdbd.meta.state import MetaState

_MIN_SECRET_BYTES = 16


def notices(config: Config, state: MetaState) -> Iterator[str]:
    """Warnings for administrators, not for /health: who has full access without a login, and how to end it."""
    http = config.http
    is_open = not (http.auth_enabled or state.authentication.required)
    sql = pgsql_address(config)
    # Without a host of its own it is where the API is, which is told below.
    if is_open and sql is not None and (sql.has_own_host or not http.enabled) and _beyond_loopback(("", sql.address)):
        port = split_address(sql.address)[1]
        yield (
            f"SQL at {sql.address} is open: everybody who reaches it may read all points. Create an administrator and "
            f'set [http] auth-enabled = true, or keep it on this machine with {sql.setting} = "127.0.0.1:{port}"'
        )
    if not http.enabled:
        return
    if http.auth_enabled and 0 < len(http.shared_secret.encode()) < _MIN_SECRET_BYTES:
        yield (
            "[http] shared-secret is short: who has a token can find it out, and log in as anybody. Take one that "
            "'openssl rand -hex 32' prints"
        )
    # Without a host of its own an address is where the API is.
    further = {one.setting: one.address for one in further_addresses(config) if one.has_own_host}
    open_to_all = _beyond_loopback(("[http] bind-address", http.bind_address), *further.items())
    where = " and ".join(open_to_all.values())
    if where and is_open:
        # The package's own line, with 127.0.0.1, yields to a cluster file; a line with localhost never does.
        host = "127.0.0.1" if config.cluster_file is None else "localhost"
        closed = " and ".join(f'{key} = "{host}:{split_address(one)[1]}"' for key, one in open_to_all.items())
        if config.cluster_file is not None:
            closed += f" in {config.source or 'dsdb.conf'}, which overrides the cluster file"
        yield (
            f"the API at {where} is open: everybody who reaches it may read, write and drop everything. Create an "
            f"administrator and set [http] auth-enabled = true, or keep the API on this machine with {closed}"
        )
    elif where and not lookups.has_admin(state):
        yield (
            f"the API at {where} has no administrator yet: whoever reaches it first may become one. Create yours now, "
            "with CREATE USER … WITH ALL PRIVILEGES"
        )


@functools.lru_cache(maxsize=8)
def _beyond_loopback(*addresses: tuple[str, str]) -> dict[str, str]:
    """The addresses that other machines reach, by setting; cached, because resolving names may take long."""
    return {setting: one for setting, one in addresses if not is_loopback(split_address(one)[0])}
