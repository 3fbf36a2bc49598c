"""Cluster metrics from this node's point of view: leader, metadata, peers and under-replicated shards."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.health_checks import count_shards
from dsdbd.http.api.metrics.families import counters, each, gauge, gauges
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from prometheus_client.core import Metric

    from dsdbd.coordinator.services import Services
    from dsdbd.http.api.metrics.families import FiguresByTag
    from dsdbd.meta.state import MetaState


def metadata_families(services: Services) -> Iterator[Metric]:
    """Yield the Raft and metadata metrics. The ``dsdb_raft_`` metrics are 0 on a node that is not a voter."""
    metadata = services.node.metadata
    status = None if metadata.raft is None else metadata.raft.status()
    yield gauge("dsdb_leader_known", "1 if this node knows the current Raft leader.", metadata.has_leader())
    yield gauge(
        "dsdb_raft_is_leader",
        "1 if this node is the Raft leader.",
        status is not None and status.role == "leader",
    )
    yield gauge("dsdb_raft_term", "Raft term, which increases with each election.", status.term if status else 0)
    yield gauge("dsdb_raft_commit_index", "Raft commit index.", status.commit_index if status else 0)
    yield gauge("dsdb_raft_journal_bytes", "Size of the Raft log.", status.journal_bytes if status else 0)
    yield gauge(
        "dsdb_raft_tick_lag_seconds", "Longest recent delay of the Raft thread.", status.tick_lag_max_s if status else 0
    )
    state = metadata.state
    yield gauge(
        "dsdb_metadata_applied_index",
        "Index of the last metadata change that this node applied; lower than on other nodes if this node lags.",
        state.index,
    )
    paused = lookups.paused_nodes(state, services.node.clock.now_ns())
    yield gauge(
        "dsdb_pause_end_timestamp_seconds",
        "Time at which this node's maintenance pause ends; 0 if the node is not paused.",
        max((one.paused_until_ns // 10**9 for one in paused if one.uuid == services.node.uuid), default=0),
    )
    addresses = set(services.node.paused_nodes().values())
    yield gauges(
        "dsdb_node_paused",
        "1 if the node is paused for maintenance, otherwise 0; reported for every member of the cluster.",
        "peer",
        {one.tcp_addr: one.tcp_addr in addresses for one in state.nodes},
    )
    yield gauge("dsdb_meta_nodes", "Registered meta nodes.", len(state.meta_nodes))
    yield gauge("dsdb_data_nodes", "Registered data nodes.", len(state.data_nodes))
    yield gauge("dsdb_query_nodes", "Registered query-only nodes.", len(state.query_nodes))


def shard_families(state: MetaState, down: Collection[int], now_ns: int) -> Iterator[Metric]:
    """Yield the cluster's total, unavailable and under-replicated shard counts, given the data nodes that are down."""
    shards = count_shards(state, down, {one.id for one in lookups.paused_nodes(state, now_ns)})
    yield gauge("dsdb_cluster_shards", "Number of shards in the cluster.", shards.total)
    yield gauge(
        "dsdb_cluster_shards_unavailable",
        "Shards that cannot be read because none of their owners is reachable from this node.",
        len(shards.unavailable),
    )
    yield gauge(
        "dsdb_cluster_shards_underreplicated",
        "Shards with fewer reachable or paused owners than the replication factor of their retention policy.",
        len(shards.under_replicated),
    )


def peer_families(peers: FiguresByTag) -> Iterator[Metric]:
    """Yield the metrics for each peer, labelled with its node-to-node address."""
    yield gauges("dsdb_peer_up", "1 if the peer is reachable from this node.", "peer", each(peers, "up"))
    yield counters("dsdb_peer_downs_total", "Times that the peer was marked down.", "peer", each(peers, "downs"))
    yield gauges(
        "dsdb_peer_silence_seconds", "Time since the peer last responded.", "peer", each(peers, "seenSecondsAgo")
    )
    yield gauges(
        "dsdb_peer_round_trip_seconds", "Network round-trip time to the peer.", "peer", each(peers, "roundTripSeconds")
    )
    yield gauges(
        "dsdb_peer_clock_ahead_seconds",
        "How far the peer's clock is ahead of this node's clock, after allowing for the probe's latency.",
        "peer",
        each(peers, "clockAheadSeconds"),
    )
    yield gauges(
        "dsdb_peer_resent_packets",
        "Packets retransmitted to the peer in the last 2.5 seconds, excluding spurious retransmissions.",
        "peer",
        each(peers, "packetsResentLately"),
    )
    yield gauges(
        "dsdb_peer_open_circuits",
        "Open circuit breakers: request types that are temporarily not sent to the peer after consecutive failures.",
        "peer",
        each(peers, "breakersOpen"),
    )
    yield counters(
        "dsdb_peer_circuit_openings_total",
        "Times that a circuit breaker for the peer opened.",
        "peer",
        each(peers, "breakerOpenings"),
    )
