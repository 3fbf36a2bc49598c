"""Removes drained nodes from the cluster, which is the last step of ``dsdb node remove`` and ``replace``."""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.errors import MembershipRejected, NothingChanged
from dsdbd.meta.state import hosts, lookups
from dsdbd.replication.transfer.operations import OperationRequest, ShardOperations
from dsdbd.services.leader_job import LeaderJob

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.admission import Admission
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

log = structlog.get_logger("services")
_INTERVAL_S = 2.0


class Removals(LeaderJob):
    """The leader job that completes node removals, even if the node that accepted the request has crashed."""

    name = "removals"
    _counters = ("nodesRemoved",)

    def __init__(self, node: LocalNode, detector: FailureDetector, membership: Admission) -> None:
        self._operations = ShardOperations(node, detector, membership)
        self._logged_reasons: dict[int, str] = {}
        super().__init__(node, detector, _INTERVAL_S)

    def _may_doze(self) -> bool:
        return True

    def has_work(self) -> bool:
        """Return True if a node that is marked for removal no longer owns any shards."""
        return bool(self._ready())

    def _ready(self) -> list[int]:
        state = self._node.metadata.state
        leaving = [node.id for node in state.data_nodes if node.leaves and not node.first_uuid]
        return [
            node_id
            for node_id in leaving
            if not any(lookups.shards_owned(state, one) for one in hosts.process_ids(state, node_id))
        ]

    async def run_once(self) -> None:
        """Remove drained nodes. A voter that is needed for quorum remains until it can be removed safely."""
        ready = self._ready()
        self._logged_reasons = {node_id: reason for node_id, reason in self._logged_reasons.items() if node_id in ready}
        for node_id in ready:
            try:
                done = (await self._operations.apply(OperationRequest("remove", node_id)))["done"]
            except (MembershipRejected, NothingChanged) as error:
                if self._logged_reasons.get(node_id) != error.message:
                    log.warning("node cannot leave yet", data_node=node_id, reason=error.message)
                self._logged_reasons[node_id] = error.message
                continue
            if done:
                self.counters["nodesRemoved"] += 1
                log.info("node removed: its shards have moved", data_node=node_id)
