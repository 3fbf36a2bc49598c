"""Finds the local node's API address, in its configuration or in the address file that its daemon writes."""

from __future__ import annotations

import contextlib
import socket
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from dsdb_cli.server.endpoint import DEFAULT_PORT, Endpoint, split_address
from dsdbd.errors import ConfigError
from dsdbd.system.installation.config_discovery import discover, find_service
from dsdbd.text.typed_text import COMMENT_LINES, decode_text
from dsdbd.text.typed_toml import repair_toml

_ALL_INTERFACES = ("", "*", "0.0.0.0", "::")  # noqa: S104 - compared, not bound
_UNUSABLE = (OSError, ValueError, AttributeError, TypeError, ConfigError)


def local_endpoints(environ: Mapping[str, str], root: Path = Path("/")) -> Iterator[Endpoint]:
    """Yield the possible API addresses of the local node. Missing, unreadable and invalid files are skipped.

    The address that the daemon publishes in its address file comes first, because every user can read that file and it
    reflects any settings from the cluster file.
    """
    if service := find_service(None, environ, root=root):
        with contextlib.suppress(*_UNUSABLE):
            scheme, _, address = service.address_file.read_text(encoding="utf-8").strip().partition("://")
            yield from _if_local(address, uses_tls=scheme == "https")
    with contextlib.suppress(*_UNUSABLE):
        sources = discover(None, environ, root=root)
        if sources.path is None:
            return
        text = decode_text(sources.path.read_bytes(), comments=COMMENT_LINES)
        http = _lower_keys(_lower_keys(tomllib.loads(repair_toml(text))).get("http", {}))
        variables = {**sources.variables, **environ}
        address, uses_tls = (
            str(variables.get(f"DSDB_HTTP_{name}") or variables.get(f"INFLUXDB_HTTP_{name}") or http.get(key) or "")
            for name, key in (("BIND_ADDRESS", "bind-address"), ("HTTPS_ENABLED", "https-enabled"))
        )
        yield from _if_local(address.strip(), uses_tls=uses_tls.lower() in ("1", "t", "true", "y", "yes", "on"))


def _if_local(address: str, *, uses_tls: bool) -> Iterator[Endpoint]:
    host, port = split_address(f":{address}" if address.isdigit() else address)
    host = "localhost" if host in _ALL_INTERFACES else host
    # A configuration copied from another host may contain that host's address. Never send the password there.
    if is_local(host):
        yield Endpoint(host, port or DEFAULT_PORT, uses_tls)


def _lower_keys(table: Mapping[str, Any]) -> dict[str, Any]:
    return {key.lower(): value for key, value in table.items()}


def is_local(host: str) -> bool:
    """Return True if every address of ``host`` is local, which is tested by binding to it."""
    for family, kind, _, _, where in socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM):
        with socket.socket(family, kind) as probe:
            try:
                probe.bind(where)
            except OSError:
                return False
    return True
