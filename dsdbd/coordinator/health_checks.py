"""Cluster health checks, and the readiness check that load balancers use for this node.

Each component registers its own checks in ``LocalNode.health``. This module contains the cluster-wide checks.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd.cluster.health import FAIL, WARN, Check
from dsdbd.cluster.secrets.health import rejected_secret
from dsdbd.config import readable_secret_warnings
from dsdbd.meta.refusals import shard_list
from dsdbd.meta.state import authentication, backups, hosts, lookups
from dsdbd.meta.state.layout import cached_per_layout

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.cluster_files import ClusterFiles
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.meta_state import MetaState

PEER_CHECK_NAMES = frozenset(("peers", "partition", "shards", "authentication", "backup", "machines", "tls", "slow"))
"""The names of the health checks that concern other nodes.

They are left out of each node's own status report, because ``dsdb status`` checks these conditions cluster-wide.
"""
_REPORT_DELAY_S = 2.0
"""How long a node must be down before the reports of the other nodes can be expected to mention it."""


class ShardCounts(NamedTuple):
    """Availability counts for the live shards of a cluster, given the data nodes that are down.

    ``unavailable`` lists the IDs of shards with no reachable owner. ``under_replicated`` lists shards with fewer
    reachable owners than the replication factor. ``unwritable`` lists any other shards that have too few reachable
    owners for the retention policy's consistency level, because owners are paused. ``unreadable`` lists the shards
    whose reachable owners are too few for the retention policy's read consistency level.
    """

    groups: int
    total: int
    unavailable: Sequence[int]
    under_replicated: Sequence[int]
    reads_to_spare: int | None = None
    writes_to_spare: int | None = None
    unwritable: Sequence[int] = ()
    unreadable: Sequence[int] = ()

    def failures_tolerated(self) -> dict[str, int | None]:
        """Return how many more host failures the cluster can tolerate for reads and for writes.

        Both values are None if there are no shards.
        """
        return {"reads": self.reads_to_spare, "writes": self.writes_to_spare}

    def problems(self) -> list[str]:
        """Return a message for administrators about each kind of shard problem."""
        found = []
        if self.unavailable:
            found.append(f"{_have(self.unavailable)} no reachable owner: {shard_list(self.unavailable)}")
        if self.under_replicated:
            have = _have(self.under_replicated)
            found.append(
                f"{have} fewer reachable replicas than the replication factor: {shard_list(self.under_replicated)}"
            )
        if self.unwritable:
            found.append(
                f"{_have(self.unwritable)} too few reachable owners for the consistency level of the retention policy, "
                f"so writes fail until the paused node is started: {shard_list(self.unwritable)}"
            )
        if self.unreadable:
            found.append(
                f"{_have(self.unreadable)} too few reachable owners for the READ CONSISTENCY of the retention policy, "
                f"so queries fail until more owners are started: {shard_list(self.unreadable)}"
            )
        return found


def _have(shards: Sequence[int]) -> str:
    return "1 shard has" if len(shards) == 1 else f"{len(shards)} shards have"


@cached_per_layout
def count_shards(state: MetaState, down: Collection[int], paused: Collection[int] = ()) -> ShardCounts:
    """Count shards by availability. A replica on a ``paused`` node does not count as missing.

    This function has no side effects and iterates over all shards.
    """
    groups, total = set(), 0
    unavailable: list[int] = []
    under_replicated: list[int] = []
    unwritable: list[int] = []
    unreadable: list[int] = []
    reads: list[int] = []
    writes: list[int] = []
    most = hosts.count(state.data_nodes)
    host_of = hosts.by_id(state)
    paused_hosts = {node.host for node in state.data_nodes if node.id in paused}
    for place in lookups.all_shards(state):
        groups.add(place.group.id)
        total += 1
        owners = place.shard.owners
        # A paused node receives no new replicas, so do not count a replica as missing if only a paused node could hold
        # it.
        wanted = min(place.policy.replica_n, most - len(paused_hosts.difference(map(host_of.get, owners))))
        reachable = sum(owner not in down for owner in owners)
        reads.append(reachable - (len(owners) // 2 + 1 if place.policy.read_consistency == "quorum" else 1))
        if reachable and reads[-1] < 0:
            unreadable.append(place.shard.id)
        writes.append(reachable - _needed(place.policy.consistency, len(owners)))
        if not reachable:
            unavailable.append(place.shard.id)
        elif sum(owner not in down or owner in paused for owner in owners) < wanted:
            under_replicated.append(place.shard.id)
        elif writes[-1] < 0 and any(owner in paused for owner in owners):
            unwritable.append(place.shard.id)
    least = min(reads, default=None), min(writes, default=None)
    return ShardCounts(len(groups), total, unavailable, under_replicated, *least, unwritable, unreadable)


def _needed(consistency: str | None, owners: int) -> int:
    """Return how many owners must be reachable for a write at the retention policy's default consistency level.

    A quorum write to a shard with two owners needs only one, because a hint on a third node counts as the second
    acknowledgement.
    """
    return {"all": owners, "quorum": owners // 2 + 1 if owners > 2 else 1}.get(consistency or "", 1)


@cached_per_layout
def _count_without_quorum(state: MetaState, down: Collection[int]) -> int:
    """Count the replicated shards to which a quorum write fails if the given data nodes are unreachable."""
    replicated = (place.shard.owners for place in lookups.all_shards(state) if len(place.shard.owners) > 1)
    return sum(sum(one not in down for one in owners) < _needed("quorum", len(owners)) for owners in replicated)


class HealthChecks:
    """Checks the health of the cluster from this node's point of view."""

    def __init__(
        self, node: LocalNode, storage: LocalStore, detector: FailureDetector, cluster_files: ClusterFiles
    ) -> None:
        self._node = node
        self.cluster_files = cluster_files
        self._storage = storage
        self._detector = detector
        node.health.register(self._checks)

    @property
    def lacks_disk(self) -> bool:
        """Whether this node's data or WAL directory is unusable."""
        return self._storage.lacks_disk

    def _checks(self) -> Iterator[Check]:
        node = self._node
        if not node.is_member:
            yield Check("membership", FAIL, f"not a member of a cluster yet: {node.progress.waiting}")
        if node.metadata.backend is not None and not node.metadata.has_leader():
            yield Check("leader", WARN if self._detector.expects_leader() else FAIL, self.no_leader())
        for problem in (*node.warnings, *readable_secret_warnings(node.config)):
            yield Check("configuration", WARN, problem)
        yield from self._peer_checks()
        for problem in authentication.problems(node.metadata.state):
            yield Check("authentication", WARN, problem)
        for problem in self._detector.protection_gaps():
            yield Check("tls", WARN, problem)
        if problem := self.cluster_files.problem():
            yield Check("machines", WARN, problem)
        for problem in backups.problems(node.metadata.state, node.clock.now_ns()):
            yield Check("backup", WARN, problem)
        raft = node.metadata.raft
        peers = () if raft is None else raft.status().peers
        for peer, reason in node.refused_peers.current({peer.address for peer in peers if peer.connected}).items():
            yield Check("refused", WARN, f"{peer}: {reason}")

    def _peer_checks(self) -> Iterator[Check]:
        """Yield warnings about unreachable nodes and the shards that they affect."""
        silent = self._detector.down_reasons()
        if not silent:
            return
        state, paused = self._node.metadata.state, self._node.paused_nodes()
        if self._detector.is_cut_off() and silent.keys() - paused.values():
            reached, others = self._detector.reached_hosts()
            unit = "hosts" if hosts.have_siblings(state) else "nodes"
            yield Check(
                "partition",
                WARN,
                f"this node can reach only {reached} of {others} other {unit}: either the network is "
                "partitioned or the remaining nodes are down",
            )
        for address, reason in sorted(silent.items()):
            if address not in paused.values():
                yield Check("peers", WARN, f"{address} is down: {reason}")
        down = self._detector.down()
        for problem in count_shards(state, down, paused).problems() if down else ():
            yield Check("shards", WARN, problem)

    def no_leader(self) -> str:
        """Return a message that explains why there is no Raft leader and lists any unreachable meta nodes."""
        raft = self._node.metadata.raft
        if raft is None:
            return "no meta node reports a leader; metadata cannot be changed, but stored points can still be queried"
        status = raft.status()
        if status.removed:
            return (
                "this node is no longer a voter and will shortly receive the metadata from the current voters; "
                "no action is required"
            )
        if not status.is_voter:
            return (
                f"this node is not a voter and has no contact with a leader; known voters: {', '.join(status.voters)}"
            )
        missing = [peer.address for peer in status.peers if not peer.connected and peer.address in status.voters]
        have = len(status.voters) - len(missing)
        message = f"the meta nodes have no leader: {have} of {len(status.voters)} voters are reachable"
        if not missing:
            return f"{message}; an election is in progress"
        return f"{message}; start the missing nodes or check the network: {', '.join(missing)}"

    def why_not_ready(self, purpose: str) -> str:
        """Return the reason why this node is not ready for requests, or an empty string if it is ready.

        ``purpose`` is ``write`` or ``query``.
        """
        node = self._node
        if not node.is_member:
            return node.progress.waiting
        if reason := rejected_secret(node):
            return reason
        if self._storage.waiting:
            return self._storage.waiting
        if not node.metadata.state.index:
            # A node that is still catching up on metadata rejects every request (``MetadataCatchUp``), even if it knows
            # the leader.
            return "this node has no metadata yet" if node.metadata.has_leader() else "no leader has been elected"
        if node.creates_admin and not lookups.has_admin(node.metadata.state):
            return "the first administrator has not been created yet"
        if purpose == "write":
            if not self._detector.expects_leader():
                return self.no_leader() if node.metadata.leader() else "no leader has been elected"
            store = self._storage.opened
            return next(iter([] if store is None else store.log_problems()), "") or self._why_not_replicating()
        if self._detector.is_cut_off() and count_shards(node.metadata.state, self._detector.down()).unavailable:
            return "this node cannot reach most other nodes, and some shards have no reachable owner"
        return ""

    def _why_not_replicating(self) -> str:
        """Return the reason why this node cannot replicate writes although other nodes can, or "".

        Dead and hung nodes affect every node equally, so they must not take any node out of a load balancer.
        """
        detector, state = self._detector, self._node.metadata.state
        down = {one for one in detector.down() if (detector.down_for_s(one) or 0) >= _REPORT_DELAY_S}
        if not down:
            return ""
        has_no_data_node = len(down) == len(state.data_nodes)
        silent = {one.tcp_addr for one in state.nodes if one.uuid in detector.silent_peers()}
        others = hosts.other_addresses(state, self._node.uuid)
        has_no_peer = bool(others) and others <= silent
        is_isolated = has_no_data_node or has_no_peer or detector.is_cut_off()
        if not (is_isolated and detector.one_way_peers()):
            failing = _count_without_quorum(state, down)
            if all(_count_without_quorum(state, theirs) >= failing for theirs in detector.unreachable_from_peers()):
                return ""
        addresses = ", ".join(one.tcp_addr for one in state.data_nodes if one.id in down)
        return (
            f"this node cannot replicate writes, because it cannot reach {addresses}, of which at least one is "
            "running: check the firewall rules and the name resolution for this node's outgoing connections"
        )
