"""Handles the secret in the cluster file, which new nodes adopt and which becomes stale after a renewal."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.secret import FILE_NAME, check_secret, store_secrets
from dsdbd.config import cluster_file_secret
from dsdbd.errors import ConfigError
from dsdbd.system.disk.durable_files import write_atomic

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.config import ClusterFile

_ADOPTED_NAME = "cluster.secret.adopted"
"""The name of the file that holds a hash of the last secret that this node adopted from a cluster file."""


def is_new_to_node(file: ClusterFile, meta_dir: Path) -> bool:
    """Return True if the cluster file contains a secret that this node has never had.

    If the node had that secret before, its current secret comes from a renewal or an invitation and takes precedence.
    """
    own = meta_dir / FILE_NAME
    if not file.secret or not own.exists():
        return bool(file.secret)
    return own.read_bytes().strip() != file.secret.encode() and not _was_adopted(file, meta_dir)


def adopt_secret(file: ClusterFile, meta_dir: Path, *, is_new_node: bool) -> None:
    """Store the secret from the cluster file as this node's cluster secret. Raises SecretError.

    Use this only on a node that does not belong to a cluster with other members.
    """
    if not file.secret:
        return
    secret = file.secret.encode()
    check_secret(secret, file.path, file.path.stat().st_mode)
    own = meta_dir / FILE_NAME
    if not own.exists() or (is_new_node and is_new_to_node(file, meta_dir)):
        store_secrets(meta_dir, [secret])
    if own.read_bytes().strip() == secret and not _was_adopted(file, meta_dir):
        try:
            write_atomic(meta_dir / _ADOPTED_NAME, _hash(file), mode=0o600)
        except OSError:
            return  # a full disk must not prevent startup; the next startup writes the file


def _was_adopted(file: ClusterFile, meta_dir: Path) -> bool:
    adopted = meta_dir / _ADOPTED_NAME
    return adopted.exists() and adopted.read_bytes() == _hash(file)


def _hash(file: ClusterFile) -> bytes:
    return hashlib.sha256(file.secret.encode()).hexdigest().encode() + b"\n"


def current_file_secret(file: ClusterFile) -> str:
    """Return the secret that the cluster file contains now, or the secret read at startup if it is unreadable."""
    try:
        return cluster_file_secret(file.path)
    except ConfigError:
        return file.secret


def stale_file_advice(node: LocalNode) -> str:
    """Return advice for a joining node whose secret is rejected; empty if the secret is not from a cluster file."""
    file = node.config.cluster_file
    if file is None or not file.secret or node.config.secret_source:
        return ""
    return (
        f'if the cluster has renewed its secret, {file.path} is stale: set "secret" in that file to the '
        f"contents of a member's {FILE_NAME}, and restart this node"
    )


def stale_file_warnings(node: LocalNode) -> list[str]:
    """Return a warning if the cluster file contains a secret that this node does not accept."""
    config, file = node.config, node.config.cluster_file
    if file is None or config.secret_source:
        return []
    if current_file_secret(file).encode() in (b"", *node.peers.security.secrets):
        return []
    warning = (
        f"the secret in {file.path} is not this node's secret. If the node is ready, the file is stale and new nodes "
        f'cannot join with it: set secret in the file to the output of "sudo cat {config.meta.dir / FILE_NAME}"'
    )
    return [warning]
