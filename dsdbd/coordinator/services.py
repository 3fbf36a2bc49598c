"""A container for a node's services, used by the HTTP API, statement execution and background jobs."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.admission import Admission
    from dsdbd.cluster.membership.cluster_files import ClusterFiles
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.cluster.membership.voters import Voters
    from dsdbd.cluster.own_vote import OwnVote
    from dsdbd.cluster.secrets.invitations import Invitations
    from dsdbd.cluster.secrets.keyring import Keyring
    from dsdbd.coordinator.cluster_status import ClusterStatus
    from dsdbd.coordinator.continuous.late_writes import LateWrites
    from dsdbd.coordinator.events.exchange import EventExchange
    from dsdbd.coordinator.events.journal import EventJournal
    from dsdbd.coordinator.health_checks import HealthChecks
    from dsdbd.coordinator.metrics.activity import Activity
    from dsdbd.coordinator.metrics.node_metrics import NodeMetrics
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.coordinator.schema_changes.service import SchemaChanges
    from dsdbd.coordinator.writes.deletes import Deleter
    from dsdbd.coordinator.writes.points_writer import PointsWriter
    from dsdbd.query_tracking.query_stats import QueryStats
    from dsdbd.query_tracking.running_queries import RunningQueries
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.service import AntiEntropy
    from dsdbd.replication.repair.tombstone_grace import TombstoneGrace
    from dsdbd.replication.transfer.receiver import ShardReceiver
    from dsdbd.replication.transfer.restoration import LostReplicas


class Services(msgspec.Struct, frozen=True):
    """All services of a node. Every service exists from startup, even before the node joins a cluster."""

    node: LocalNode
    marks: DiskMarks
    storage: LocalStore
    detector: FailureDetector
    versions: VersionClock
    grace: TombstoneGrace
    handoff: HintedHandoff
    repair: AntiEntropy
    transfer: ShardReceiver
    lost_replicas: LostReplicas
    own_vote: OwnVote
    voters: Voters
    cluster_files: ClusterFiles
    membership: Admission
    invitations: Invitations
    keyring: Keyring
    writer: PointsWriter
    late_writes: LateWrites
    event_exchange: EventExchange
    event_journal: EventJournal
    deleter: Deleter
    schema_changes: SchemaChanges
    reader: SelectExecutor
    queries: RunningQueries
    query_stats: QueryStats
    health: HealthChecks
    activity: Activity
    status: ClusterStatus
    figures: NodeMetrics
