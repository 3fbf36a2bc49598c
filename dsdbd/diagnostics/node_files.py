"""The files of a report that only the machine of a node can give: configuration, versions, machine, disks, log."""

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
from dsdbd.diagnostics.host import compiled_modules, file_system, machine_facts
from dsdbd.limits import MAX_REPORTED_FILES
from dsdbd.system.free_space import space_of
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.config import Config

LOG = "log.jsonl"


def node_files(config: Config, log: Iterable[str]) -> dict[str, str]:
    """Texts by file name. It walks through the directories of the node, so use it in a thread."""
    return {
        "configuration.toml": render_config(config, secrets=False),
        "changed-settings.txt": changed_settings(config) or "none\n",
        "disks.json": json_text({name: _directory(name, path) for name, path in directories_of(config).items()}),
        **machine_files(log),
    }


def machine_files(log: Iterable[str]) -> dict[str, str]:
    """Those that need no configuration."""
    return {
        "machine.json": json_text(machine_facts()),
        "versions.json": json_text(_versions()),
        LOG: "".join(f"{line}\n" for line in log),
    }


def json_text(value: object) -> str:
    """A JSON text for people."""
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
    """Versions of the libraries that DSDB needs. Debian's package brings no others, and does not list them."""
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
    """Where a directory of the node is, whose it is, and how much is in it; of ``data`` also by database."""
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
    """Files below a directory and their bytes, as far as they can be read; at most MAX_REPORTED_FILES."""
    files = size_bytes = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(OSError):  # merged, and gone
                size_bytes += Path(parent, name).stat().st_size
            files += 1
            if files >= MAX_REPORTED_FILES:
                return {"files": files, "bytes": size_bytes}
    return {"files": files, "bytes": size_bytes}
