"""Switches from root to the account that owns a node's files, so that the service can open every new file."""

from __future__ import annotations

import os
import pwd
from pathlib import Path

from dsdbd.system.config_discovery import ACCOUNT

_SERVICE_UMASK = 0o027


def become_service_in(directory: str) -> None:
    """If this process runs as root and the service's account owns ``directory``, continue as that account."""
    try:
        is_of_service = Path(directory).owner() == ACCOUNT
    except (OSError, KeyError):
        return
    if is_of_service:
        become_owner(Path(directory))


def become_owner(path: Path) -> None:
    """If this process runs as root, continue as the owner of ``path``, or of its nearest parent that exists."""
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
        # Other groups of the account, such as ssl-cert, may give access to private keys.
        group, groups = account.pw_gid, os.getgrouplist(account.pw_name, account.pw_gid)
        os.environ["HOME"] = account.pw_dir
    os.setgroups([found.st_gid, *groups] if found.st_gid else groups)
    os.setgid(group)
    os.setuid(found.st_uid)
    os.umask(_SERVICE_UMASK)
