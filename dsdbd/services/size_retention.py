"""Deletes the oldest shard groups of the retention policies that exceed their MAX SIZE."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import structlog

from dsdbd.coordinator.usage.policy_size import replica_sizes, size_warning
from dsdbd.meta.commands import DeleteShardGroup
from dsdbd.meta.state import lookups
from dsdbd.meta.state.size_limits import excess_of, size_limits
from dsdbd.replication.transfer.messages import Measure
from dsdbd.services.leader_job import LeaderJob

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state import RetentionPolicy

log = structlog.get_logger("retention")
_INTERVAL_S, _CLUSTER_INTERVAL_S = 0.5, 2.0
_PAUSE_FACTOR = 10
"""The least pause between two checks, as a multiple of the duration of the faster of the last two."""


class SizeRetention(LeaderJob):
    """The job that enforces size limits. Like ``Retention``, it only changes the metadata.

    A single node wakes it whenever a limited policy has written a fraction of its limit (``storage.wal.allowances``).
    """

    name = "sizeRetention"
    _counters = ("groupsDeleted",)
    _needs_barrier = False  # Each command names the limit that it enforces.

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        super().__init__(node, detector, _INTERVAL_S)
        self._keep_ns = int(node.config.data.keep_dropped_s * 1e9)
        self._took_s = (0.0, 0.0)
        self._oversized: dict[tuple[str, str], str] = {}
        node.health.register_warnings("retention", self._warnings)

    def _may_doze(self) -> bool:
        return True

    async def _pause(self, pause_s: float) -> None:
        least_s = _INTERVAL_S if self._node.is_alone and self.has_work() else _CLUSTER_INTERVAL_S
        await super()._pause(max(pause_s, least_s, _PAUSE_FACTOR * min(self._took_s)))

    def has_work(self) -> bool:
        """Return True if any retention policy has a size limit."""
        return bool(size_limits(self._node.metadata.state))

    async def run_once(self) -> None:
        """Measure the limited retention policies, and delete their excess."""
        state, began_s = self._node.metadata.state, time.monotonic()
        policies = {key: lookups.policy(state, *key) for key in size_limits(state)}
        sizes, _ = await replica_sizes(self._node, policies.values(), Measure.SEGMENTS)
        self._took_s = self._took_s[1], time.monotonic() - began_s
        self._oversized = {key: message for key, message in self._oversized.items() if key in policies}
        for (database, _), policy in policies.items():
            await self._enforce(database, policy, sizes)

    async def _enforce(self, database: str, policy: RetentionPolicy, sizes: Mapping[int, int]) -> None:
        assert policy.size_limit is not None
        excess, max_bytes = excess_of(policy, sizes, self.agreed_now_ns()), policy.size_limit.max_bytes
        if excess.groups:  # Points that were written twice or deleted must not displace the history.
            sizes, _ = await replica_sizes(self._node, [policy], Measure.NEEDED)
            excess = excess_of(policy, sizes, self.agreed_now_ns())
        self._oversized.pop((database, policy.name), None)
        if warning := size_warning(database, policy, excess):
            self._oversized[database, policy.name] = warning
        for group, size_bytes in excess.groups:
            keep_ns = self._keep_ns if group.id in excess.restorable else 0
            if not await self.propose(DeleteShardGroup(database, policy.name, group.id, keep_ns, max_bytes)):
                return
            self.counters["groupsDeleted"] += 1
            log.info(
                "shard group deleted for size",
                database=database,
                policy=policy.name,
                group=group.id,
                bytes=size_bytes,
                kept=keep_ns > 0,
            )

    def _warnings(self) -> list[str]:
        limits = size_limits(self._node.metadata.state) if self._is_leader() else {}
        return [message for key, message in self._oversized.items() if key in limits]
