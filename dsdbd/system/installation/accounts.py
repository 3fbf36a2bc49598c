"""Switches from root to the account that owns a node's files, so that new files stay accessible to the service."""

from __future__ import annotations

import os
import pwd
from pathlib import Path

from dsdbd.system.installation.config_discovery import ACCOUNT

_SERVICE_UMASK = 0o027


def become_service_in(directory: str) -> None:
    """Switch to the service account if this process runs as root and that account owns ``directory``."""
    try:
        is_of_service = Path(directory).owner() == ACCOUNT
    except (OSError, KeyError):
        return
    if is_of_service:
        become_owner(Path(directory))


def become_owner(path: Path) -> None:
    """If running as root, switch to the user who owns ``path`` or its nearest existing parent."""
    if os.geteuid() != 0:
        return
    path = path.absolute()
    found = next(one.stat() for one in (path, *path.parents) if os.path.exists(one))  # noqa: PTH110 - never raises
    if found.st_uid == 0:
        return
    try:
        account = pwd.getpwuid(found.st_uid)
    except KeyError:
        group, groups = found.st_gid, []
    else:
        # The account's supplementary groups, such as ssl-cert, may grant access to private keys.
        group, groups = account.pw_gid, os.getgrouplist(account.pw_name, account.pw_gid)
        os.environ["HOME"] = account.pw_dir
    os.setgroups([found.st_gid, *groups] if found.st_gid else groups)
    os.setgid(group)
    os.setuid(found.st_uid)
    os.umask(_SERVICE_UMASK)
