"""Creates the next shard group of each active retention policy before the first write needs it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.detection.closed_nodes import closed_nodes
from dsdbd.services import shard_groups
from dsdbd.services.leader_job import LeaderJob

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.partitioning.advisor import PartitionAdvisor

log = structlog.get_logger("shard-precreation")


class Precreation(LeaderJob):
    """The ``[shard-precreation]`` job, which prevents writes from stalling while a new shard group is created."""

    name = "shardPrecreation"
    _counters = ("groupsCreated",)

    def __init__(self, node: LocalNode, detector: FailureDetector, partitions: PartitionAdvisor) -> None:
        super().__init__(node, detector, node.config.shard_precreation.check_interval_s)
        self._partitions = partitions
        self._advance_ns = int(node.config.shard_precreation.advance_period_s * 1e9)

    async def run_once(self) -> None:
        """Create every shard group that is due."""
        now_ns, away = self.agreed_now_ns(), closed_nodes(self._node, self._detector)
        for command in shard_groups.next_groups(self._node.metadata.state, now_ns, self._advance_ns, away):
            if await self.propose(await self._partitions.complete(command)):
                self.counters["groupsCreated"] += 1
                log.info("shard group created ahead of time", database=command.database, policy=command.policy)
