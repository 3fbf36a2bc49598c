"""Compares the digest of this node's cluster file (``-cluster``) with the digests that peers report."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.config import cluster_file_digest
from dsdbd.errors import ConfigError

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

log = structlog.get_logger("membership")
_LOOK_EVERY_S = 2.0
_MAX_NAMED = 3


class ClusterFiles:
    """Tracks the digest of this node's cluster file and reports nodes whose file differs."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        file = node.config.cluster_file
        self.digest = "" if file is None else file.digest
        """The digest of the cluster file, or "" if the node has none."""

    def problem(self) -> str:
        """Return a warning that lists the nodes whose cluster files differ, or "" if all files match."""
        return difference({self._node.addresses.tcp: self.digest, **self._detector.cluster_files()})

    async def run(self) -> None:
        """Reread the cluster file when it changes, and log if peers have a different file; runs until cancelled."""
        said, seen = "", 0
        file = self._node.config.cluster_file
        while True:
            await self._node.idleness.pause(_LOOK_EVERY_S)
            if file is not None:
                try:
                    changed = file.path.stat().st_mtime_ns
                    if changed != seen:
                        self.digest = await asyncio.to_thread(cluster_file_digest, file.path)
                        seen = changed
                except (OSError, ConfigError):
                    pass  # partly written or missing: keep the previous digest
            problem = self.problem()
            if problem not in (said, ""):
                log.warning("cluster files differ", reason=problem)
            said = problem


def difference(digests: Mapping[str, str]) -> str:
    """Return a warning that lists the nodes whose cluster file differs from most nodes', or "" if all match."""
    groups: dict[str, list[str]] = {}
    for address, digest in sorted(digests.items()):
        if digest:
            groups.setdefault(digest, []).append(address)
    if len(groups) < 2:
        return ""
    most = max(groups.values(), key=len)
    others = [address for group in groups.values() if group is not most for address in group]
    return (
        f"the cluster file on {_names(others)} differs from the file on {_names(most)}: copy the correct file to "
        "all hosts"
    )


def _names(addresses: Collection[str]) -> str:
    named = list(addresses)[:_MAX_NAMED]
    further = len(addresses) - len(named)
    return ", ".join(named) + (f" and {further} more" if further else "")
