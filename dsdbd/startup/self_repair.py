"""Repairs the files that a power failure has damaged on a single node, which has no peer to recover them from."""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.rpc import secret
from dsdbd.errors import CorruptData, DSDBError, IdentityError
from dsdbd.meta import identity as identity_file
from dsdbd.meta.raft.faults import storage_error
from dsdbd.meta.raft.log.offline import locked, restore_from_copies
from dsdbd.meta.state import hosts
from dsdbd.meta.stored_metadata import CACHE_NAME, read_metadata
from dsdbd.system.disk import second_copy

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.identity import Identity

log = structlog.get_logger("daemon")


def repair_metadata(meta_dir: Path) -> list[Path]:
    """Repair the metadata directory before anything reads it, and return the repaired files. Raises StorageCorrupt.

    Damage that cannot be repaired is left for the code that reads the file, which explains it.
    """
    repaired = []
    # IdentityError means that the node is already running, which binding its ports will report.
    with contextlib.suppress(OSError, IdentityError), contextlib.ExitStack() as stack:
        if (meta_dir / "raft").is_dir():
            stack.enter_context(locked(meta_dir / "raft"))
            try:
                repaired += restore_from_copies(meta_dir / "raft")
            except CorruptData as error:
                raise storage_error("Raft cannot start", error) from error
        repaired += _repair_identity(meta_dir)
        repaired += _repair_secret(meta_dir)
    for path in repaired:
        log.warning("damaged file repaired", path=str(path))
    return repaired


def record_repairs(node: LocalNode, paths: Iterable[Path]) -> None:
    """Add the repairs to the event history, because they suggest that the device is unreliable."""
    for path in paths:
        node.events.record("file_repair", f"The damaged file {path} was repaired at startup.", node=node.addresses.tcp)


def is_single_host(identity: Identity, meta_dir: Path) -> bool:
    """Return True if the stored metadata is readable and lists no other host."""
    try:
        stored = read_metadata(meta_dir)
    except (DSDBError, OSError):
        return False
    is_known = stored.state.cluster_id == identity.cluster_id or identity.phase is identity_file.Phase.FOUNDING
    return is_known and len(stored.voters) <= 1 and not hosts.other_addresses(stored.state, identity.uuid)


def _repair_identity(meta_dir: Path) -> list[Path]:
    path = meta_dir / identity_file.FILE_NAME
    data = second_copy.read(path)
    if identity_file.parse_identity(data) is not None:
        second_copy.refresh(path)
        return []
    with contextlib.suppress(ValueError, RecursionError):
        json.loads(data)
        return []  # The file is complete, so an operator or a later version has written it.
    has_metadata = (meta_dir / "raft").exists() or (meta_dir / CACHE_NAME).exists()
    identity = identity_file.parse_identity(copy := second_copy.read(second_copy.path_of(path)))
    if identity is None or not (has_metadata or path.exists()) or not is_single_host(identity, meta_dir):
        return []
    second_copy.replace_damaged(path, copy)
    return [path]


def _repair_secret(meta_dir: Path) -> list[Path]:
    """Remove an empty or zeroed secret that no other node has, so that a new one is generated."""
    path = meta_dir / secret.FILE_NAME
    if not path.is_file() or not secret.is_torn(path):
        return []
    with contextlib.suppress(DSDBError):
        identity = identity_file.load_identity(meta_dir)
        if identity is None or (is_single_host(identity, meta_dir) and len(_uuids(meta_dir)) <= 1):
            path.unlink()
            return [path]
    return []


def _uuids(meta_dir: Path) -> set[str]:
    return {one.uuid for one in read_metadata(meta_dir).state.nodes}
