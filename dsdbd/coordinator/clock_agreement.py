"""Decides whether a node's clock can be trusted for irreversible actions, such as deleting expired data."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta.state import hosts

if TYPE_CHECKING:
    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector


def clock_disagreement(detector: FailureDetector) -> str:
    """Return the reason why no majority of nodes agrees on the time.

    The result is empty if a majority agrees or the cluster has only one host.
    """
    agreed = detector.clocks.agreed_time()
    if agreed is None:
        return "too few nodes are reachable to verify the time, and a single clock may be wrong"
    if not agreed.is_certain:
        problems = "; ".join(detector.clocks.problems())
        return f"a majority of the nodes do not agree on the time: {problems}; synchronize the clocks"
    return ""


def clock_problem(node: LocalNode, detector: FailureDetector, versions: VersionClock) -> str:
    """Return the reason why the clock cannot be trusted, or an empty string.

    A single host distrusts its clock after a recent jump. A cluster requires a majority of its clocks to agree.
    """
    if not hosts.other_addresses(node.metadata.state, node.uuid) and versions.has_jumped():
        return (
            "this host's clock may be wrong: within the last ten minutes, either the clock was changed, or this "
            "node started with a clock that differed from the time of the last write by more than a day"
        )
    return clock_disagreement(detector)
