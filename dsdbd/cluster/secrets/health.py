"""Health checks that detect peers that reject the cluster secret and cluster files with a different secret."""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.health import FAIL, Check
from dsdbd.cluster.rpc.secret import secret_encoding_warning
from dsdbd.cluster.secrets.cluster_file import stale_file_warnings

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("daemon")


def rejected_secret(node: LocalNode) -> str:
    """Return the cause and the remedy if the cluster rejects this member's secret, otherwise an empty string."""
    leader = node.metadata.leader() if node.metadata.has_leader() else ""
    peers = node.peers.secret_verdicts.rejecting(leader) if node.is_member else []
    if not peers:
        return ""
    source = node.config.secret_source
    remedy = (
        'run "dsdb node invite" on a member that has the current secret, and restart this node with the flags that '
        "the command prints"
        if not source
        else f"copy the secret of a member to {source}, and restart this node"
    )
    return (
        f"this node's cluster secret is rejected by {', '.join(peers)}, probably because the secret was renewed "
        f"without this node. To resolve this, {remedy}. The node keeps its data"
    )


def register_checks(node: LocalNode) -> None:
    """Register the cluster secret health checks with ``/health``.

    A secret renewal reports stale cluster files in its own response. The health warning appears after the next restart
    and remains until the file is updated.
    """
    node.health.register(lambda: [Check("secret", FAIL, reason)] if (reason := rejected_secret(node)) else [])
    for warning in stale_file_warnings(node):
        log.warning(warning)
        node.health.register_warnings("configuration", lambda: stale_file_warnings(node))
    for warning in _encoding_warnings(node):
        log.warning(warning)
        node.health.register_warnings("configuration", lambda: _encoding_warnings(node))


def _encoding_warnings(node: LocalNode) -> list[str]:
    """Return a warning while the secret file is not plain text; a renewal replaces the file."""
    warning = secret_encoding_warning(node.config.meta.cluster_secret_file, node.config.meta.dir)
    return [warning] if warning else []
