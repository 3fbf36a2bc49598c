"""The tombstone grace period, which keeps a tombstone while a late write that it masks can still arrive.

Late writes come from hints, which each node retains according to its own settings. Nodes therefore exchange their
maximum hint lifetimes, and the longest one applies. Tombstones are retained until every node has reported its lifetime.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd import limits
from dsdbd.cluster.membership.detection.peer_state import NOT_REPORTED_S
from dsdbd.replication.handoff.queue import FILE_AGE_S

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

NEVER_NS = 1 << 62
"""An effectively infinite tombstone grace period, used while writes of any age can still arrive."""
_MARGIN_S = 3600.0
"""The margin added to the tombstone grace period for writes that are delayed by a paused process or a slow clock."""


def hint_lifetime_s(node: LocalNode) -> float:
    """Return the maximum age of a hint that this node may deliver, or 0 if hinted handoff is disabled."""
    settings = node.config.hinted_handoff
    if not settings.enabled:
        return 0.0
    # A hint can be older than the newest hint in its file, and a file is retained until the next purge.
    return settings.max_age_s + FILE_AGE_S + settings.purge_interval_s + _MARGIN_S


class TombstoneGrace:
    """Computes how late a write can arrive at this node. Thread-safe."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector

    def grace_ns(self) -> int:
        """Return the tombstone grace period: the longest time that a write can take to reach this node.

        The time is measured from when the coordinator assigns the write's version.
        """
        others = self._node.members - {self._node.uuid}
        if not others:
            return limits.LATE_BATCH_NS
        others_s = self._detector.max_hint_age_s(others)
        if others_s == NOT_REPORTED_S:
            return NEVER_NS
        return max(limits.LATE_BATCH_NS, int(max(others_s, hint_lifetime_s(self._node)) * 1e9))

    def machine_grace_ns(self) -> int:
        """Return the tombstone grace period for use with ages that are measured by this host's clock.

        The period is extended by the amount by which the host's clock is ahead of the cluster time.
        """
        agreed_ns = self._detector.clocks.agreed_now_ns()
        return NEVER_NS if agreed_ns is None else self.grace_ns() + max(0, self._node.clock.host_ns() - agreed_ns)
