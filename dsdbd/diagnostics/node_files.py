"""Collects the parts of a diagnostic report that only the node's host can supply.

These parts are the configuration, software versions, host and disk information, and the daemon log.
"""

from __future__ import annotations

import contextlib
import os
import platform
import re
import ssl
import stat
from importlib import metadata
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.config import changed_settings, directories_of, render_config
from dsdbd.diagnostics.host import file_system, host_facts
from dsdbd.limits import MAX_REPORTED_FILES
from dsdbd.system.disk.free_space import space_of
from dsdbd.system.process.compiled_modules import compiled_modules
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.config import Config

LOG = "log.jsonl"


def node_files(config: Config, log: Iterable[str]) -> dict[str, str]:
    """Return the contents of this node's diagnostic report files, keyed by file name.

    This function walks the node's directories, so call it in a thread.
    """
    return {
        "configuration.toml": render_config(config, secrets=False),
        "changed-settings.txt": changed_settings(config) or "none\n",
        "disks.json": json_text({name: _directory(name, path) for name, path in directories_of(config).items()}),
        **host_files(log),
    }


def host_files(log: Iterable[str]) -> dict[str, str]:
    """Return the files of a diagnostic report that do not depend on the node's configuration."""
    return {
        "machine.json": json_text(host_facts()),
        "versions.json": json_text(_versions()),
        LOG: "".join(f"{line}\n" for line in log),
    }


def json_text(value: object) -> str:
    """Encode a value as indented JSON."""
    return msgspec.json.format(msgspec.json.encode(value), indent=2).decode() + "\n"


def _versions() -> dict[str, Any]:
    return {
        "dsdb": VERSION,
        "python": platform.python_version(),
        "openssl": ssl.OPENSSL_VERSION,
        "compiled": compiled_modules(),
        "libraries": _libraries(),
    }


def _libraries() -> dict[str, str]:
    """Return the versions of DSDB's dependencies.

    The Debian package has no dependency metadata, but bundles only the dependencies, so all installed libraries are
    listed.
    """
    try:
        needed = [re.split(r"[^\w.-]", one)[0] for one in metadata.requires("dsdb") or () if "extra ==" not in one]
    except metadata.PackageNotFoundError:
        return {one.name: one.version for one in metadata.distributions()}
    found = {}
    for name in needed:
        with contextlib.suppress(metadata.PackageNotFoundError):
            found[name] = metadata.version(name)
    return found


def _directory(name: str, path: Path) -> dict[str, Any]:
    """Return a directory's path, owner, file system and size. The data directory's size is given per database."""
    facts: dict[str, Any] = {"path": str(path)}
    try:
        found, space, system = path.stat(), space_of(path), file_system(path)
        facts |= {
            "owner": f"{found.st_uid}:{found.st_gid}",
            "mode": stat.filemode(found.st_mode),
            "file_system": system.kind,
            "device": system.source,
            "total_bytes": space.total,
            "free_bytes": space.free,
        }
        if name == "data":
            facts["databases"] = {one.name: _size(one) for one in sorted(path.iterdir()) if one.is_dir()}
        else:
            facts |= _size(path)
    except OSError as error:
        facts["error"] = error.strerror
    return facts


def _size(directory: Path) -> dict[str, int]:
    """Count the readable files under a directory and their total size, stopping at MAX_REPORTED_FILES."""
    files = size_bytes = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(OSError):  # a compaction may have removed the file
                size_bytes += Path(parent, name).stat().st_size
            files += 1
            if files >= MAX_REPORTED_FILES:
                return {"files": files, "bytes": size_bytes}
    return {"files": files, "bytes": size_bytes}
