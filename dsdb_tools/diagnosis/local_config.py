"""Finds the local node's configuration, whether the node is run by the service or was started by hand."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path

from msgspec.structs import replace

from dsdb_cli.server.endpoint import DEFAULT_PORT
from dsdb_tools.diagnosis.processes import listening_sockets, visible_processes
from dsdbd.config import Config, Flags, load_config
from dsdbd.system.installation.config_discovery import config_path, discover, find_service

_LOCAL = frozenset({"127.0.0.1", "::1", "0.0.0.0", "::"})  # noqa: S104 - compared, not bound
_STARTED_FLAG = re.compile(r"\0--?(config|join|hostname|cluster)(?:=|\0)([^\0]*)")


def machine_config(
    path: Path | None, flags: Flags, environ: Mapping[str, str], *, root: Path = Path("/"), port: int = DEFAULT_PORT
) -> Config:
    """Return the configuration of the node on this host.

    This is the configuration that ``discover`` finds, or the configuration of the process listening on ``port``. Raises
    ConfigError, which lists every error.
    """
    sources = discover(path, environ, root=root)
    if sources.path is None:
        path, flags, environ = _started(port, flags, environ)
        return load_config(path, environ, flags)
    return load_config(sources.path, {**sources.variables, **environ}, flags.completed(sources.flags))


def _started(port: int, flags: Flags, environ: Mapping[str, str]) -> tuple[Path | None, Flags, Mapping[str, str]]:
    """Return the configuration path, flags and environment of the local node that listens on ``port``.

    If no such process is visible, return no path and the given flags and environment.
    """
    sockets = {one.inode for one in listening_sockets() if one.port == port and one.host in _LOCAL and not one.is_udp}
    node = next((one for one in visible_processes() if one.name == "dsdbd" and one.sockets & sockets), None)
    if node is None:
        return None, flags, environ
    process = Path("/proc", str(node.pid))
    try:
        words, variables = (os.fsdecode((process / name).read_bytes()) for name in ("cmdline", "environ"))
        directory = (process / "cwd").readlink()
    except OSError:  # the process has exited
        return None, flags, environ
    given = dict(_STARTED_FLAG.findall(words))
    environ = {**environ, **dict(one.split("=", 1) for one in variables.split("\0") if "=" in one)}
    path = config_path(Path(given["config"]) if given.get("config") else None, environ)
    flags = flags.completed(given)
    if flags.cluster:
        flags = replace(flags, cluster=str(directory / flags.cluster))
    return path and directory / path, flags, environ


def is_of_service(config: Config | None) -> bool:
    """Return True if the node with this configuration is run by the packaged system service."""
    return config is not None and config.source is not None and find_service(config.source, {}) is not None
