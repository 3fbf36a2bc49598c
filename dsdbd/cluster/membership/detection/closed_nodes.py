"""Determines which data nodes temporarily receive no new shards or replicas."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector


def closed_nodes(node: LocalNode, detector: FailureDetector) -> tuple[int, ...]:
    """Return the sorted IDs of the data nodes that are down, paused or low on disk space."""
    paused = (one.id for one in lookups.paused_nodes(node.metadata.state, node.clock.now_ns()))
    return tuple(sorted({*detector.down(), *full_nodes(node, detector), *paused}))


def full_nodes(node: LocalNode, detector: FailureDetector) -> set[int]:
    """Return the IDs of the data nodes that are known to be low on disk space."""
    found = detector.full()
    if node.data_id is not None and node.disks.is_short("data", "wal"):
        found.add(node.data_id)
    return found
