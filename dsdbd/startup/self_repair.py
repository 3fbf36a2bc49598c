"""Repairs the files that a power failure has damaged on a single node, which has no peer to recover them from."""

from __future__ import annotations

import contextlib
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
    from pathlib import Path

    from dsdbd.config import Config
    from dsdbd.meta.identity import Identity

log = structlog.get_logger("daemon")


def repair_metadata(config: Config) -> list[Path]:
    """Repair the metadata directory before anything reads it, and return the repaired files. Raises StorageCorrupt.

    Damage that cannot be repaired is left for the code that reads the file, which explains it.
    """
    meta_dir, repaired = config.meta.dir, []
    # IdentityError means that the node is already running, which binding its ports will report.
    with contextlib.suppress(OSError, IdentityError), contextlib.ExitStack() as stack:
        if (meta_dir / "raft").is_dir():
            stack.enter_context(locked(meta_dir / "raft"))
            try:
                repaired += restore_from_copies(meta_dir / "raft")
            except CorruptData as error:
                raise storage_error("Raft cannot start", error) from error
        repaired += _repair_identity(meta_dir, may_found=not config.join)
        repaired += _repair_secret(meta_dir)
    for path in repaired:
        log.warning("damaged file repaired", path=str(path))
    return repaired


def is_single_host(identity: Identity, meta_dir: Path) -> bool:
    """Return True if the stored metadata is readable and lists no other host."""
    try:
        stored = read_metadata(meta_dir)
    except (DSDBError, OSError):
        return False
    is_known = stored.state.cluster_id == identity.cluster_id or identity.phase is identity_file.Phase.FOUNDING
    return is_known and len(stored.voters) <= 1 and not hosts.other_addresses(stored.state, identity.uuid)


def _repair_identity(meta_dir: Path, *, may_found: bool) -> list[Path]:
    path = meta_dir / identity_file.FILE_NAME
    data = second_copy.read(path)
    if identity_file.parse_identity(data) is not None:
        second_copy.refresh(path)
        return []
    if data.rstrip().endswith(b"}") and b"\0" not in data and data.startswith(b"{"):
        return []  # The file is complete, so an operator or a later version has written it.
    has_metadata = (meta_dir / "raft").exists() or (meta_dir / CACHE_NAME).exists()
    copy = second_copy.read(second_copy.path_of(path))
    if has_metadata and (identity := identity_file.parse_identity(copy)) and is_single_host(identity, meta_dir):
        second_copy.replace_damaged(path, copy)
        return [path]
    if not has_metadata and may_found and path.exists():
        path.unlink()  # The power failed during the first start, before anything was stored.
        return [path]
    return []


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
