"""Warns about world-readable files that contain secrets, and suggests the command that fixes their permissions."""

from __future__ import annotations

import grp
import itertools
import os
import shlex
import stat
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.config.schema.sections import Config


def readable_secret_warnings(config: Config) -> Iterator[str]:
    """Yield a warning for each world-readable file that contains a secret used by this configuration."""
    http, meta, admin = config.http, config.meta, config.admin
    files: dict[Path, str] = {}
    if http.https_enabled and http.https_certificate is not None:
        files[http.https_private_key or http.https_certificate] = "the [http] private key"
    if meta.https_enabled and meta.https_certificate is not None:
        files[meta.https_certificate] = "the [meta] private key"
    if http.enabled and admin.enabled and admin.https_enabled and admin.https_certificate is not None:
        files[admin.https_certificate] = "the [admin] private key"
    for opentsdb in config.opentsdb:
        if opentsdb.enabled and opentsdb.tls_enabled and opentsdb.certificate is not None:
            files[opentsdb.private_key or opentsdb.certificate] = "the [[opentsdb]] private key"
    for collectd in config.collectd:
        if collectd.enabled and collectd.auth_file is not None:
            files[collectd.auth_file] = "the [[collectd]] passwords"
    for path in (config.source, config.cluster_file and config.cluster_file.path):
        if http.shared_secret and path and config.origins["http.shared-secret"].startswith(f"{path}:"):
            files[path] = "[http] shared-secret, which allows logging in as any user,"
    return filter(None, itertools.starmap(_exposure, files.items()))


def _exposure(path: Path, secret: str) -> str:
    """Return a warning if ``path``, which holds ``secret``, is world-readable, otherwise an empty string."""
    try:
        mode = path.stat().st_mode
    except OSError:
        return ""
    if not mode & stat.S_IROTH or is_container_secret(path):
        return ""
    return f"every user on this host can read {secret} in {path}; run: {restrict_access_command(path)}"


def is_container_secret(path: Path) -> bool:
    """Return True if a container runtime provides the file, so that its mode only applies inside the container.

    Kubernetes and Docker make such files world-readable by default. A Kubernetes volume has a ``..data`` link to its
    current files, Docker uses /run/secrets, and both can mount a single file.
    """
    real = path.resolve()
    in_volume = any(one.name.startswith("..") and (one.parent / "..data").resolve() == one for one in real.parents)
    return in_volume or real.is_relative_to("/run/secrets") or os.path.ismount(real)


def restrict_access_command(path: Path) -> str:
    """Return a shell command that hides a file from other users but keeps it readable for the current user."""
    found, named = path.stat(), shlex.quote(str(path))
    groups = {os.getegid(), *os.getgroups()}
    by_group = found.st_gid in groups and found.st_mode & stat.S_IRGRP
    if os.geteuid() in (0, found.st_uid) or by_group:
        return f"chmod o-rwx {named}"
    return f"chgrp {_group_name(os.getegid())} {named} && chmod 0640 {named}"


def _group_name(number: int) -> str:
    try:
        return grp.getgrgid(number).gr_name
    except KeyError:
        return str(number)
