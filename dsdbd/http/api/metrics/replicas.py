"""Metrics for hinted handoff, anti-entropy repair and shard transfers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.api.metrics.families import counter, gauge, gauges

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from prometheus_client.core import Metric

    from dsdbd.coordinator.services import Services


def hint_families(services: Services, counted: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the hinted handoff metrics, from the ``handoff`` statistics in ``counted``."""
    node, settings = services.node, services.node.config.hinted_handoff
    yield counter(
        "dsdb_hints_stored_total", "Writes and deletes queued as hints for a node that missed them.", counted["kept"]
    )
    yield counter("dsdb_hints_delivered_total", "Hints delivered to their target node.", counted["delivered"])
    yield counter(
        "dsdb_hints_dropped_total",
        "Hints discarded because their shards were dropped before delivery.",
        counted["dropped"],
    )
    yield counter(
        "dsdb_hints_refused_total",
        "Hints that the target node rejected; these hints are quarantined.",
        counted["refused"],
    )
    yield counter(
        "dsdb_hints_expired_files_total",
        "Hint files deleted before delivery because they exceeded max-age.",
        counted["expired"],
    )
    yield gauges(
        "dsdb_hints_bytes",
        "Size of the hints queued for a peer.",
        "peer",
        {
            peer.tcp_addr: services.handoff.queued_bytes(peer.id)
            for peer in node.metadata.state.data_nodes
            if peer.id != node.data_id
        },
    )
    yield gauge("dsdb_hints_max_bytes", "Maximum size of the hint queue for one peer.", settings.max_size_bytes)
    yield gauge("dsdb_hints_oldest_seconds", "Age of the oldest queued hint.", counted["oldestSeconds"])
    yield gauge("dsdb_hints_max_age_seconds", "Age at which undelivered hints are deleted.", settings.max_age_s)
    yield gauge("dsdb_hints_quarantined_bytes", "Size of the quarantined hints.", counted["asideBytes"])
    yield gauge(
        "dsdb_hints_missing_shards",
        "Replicas on other nodes that are missing points for which no hint exists; anti-entropy repairs them.",
        counted["lostShards"],
    )


def repair_families(counted: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the anti-entropy repair metrics, from the ``antiEntropy`` statistics."""
    yield counter(
        "dsdb_repair_comparisons_total", "Comparisons between a local and a remote replica.", counted["compared"]
    )
    yield counter("dsdb_repair_differences_total", "Comparisons that found a difference.", counted["different"])
    yield counter("dsdb_repair_failures_total", "Comparisons and repairs that failed.", counted["failed"])
    yield counter("dsdb_repair_points_total", "Points copied from other replicas.", counted["rows"])
    yield counter("dsdb_repair_deletions_total", "Tombstones copied from other replicas.", counted["deletions"])
    yield counter("dsdb_repair_bytes_total", "Bytes received for repair.", counted["bytes"])
    yield gauge(
        "dsdb_repair_unequal_shards", "Local shards that currently differ from another replica.", counted["unequal"]
    )


def transfer_families(counted: Mapping[str, float]) -> Iterator[Metric]:
    """Yield metrics for shard transfers to this node, from the ``transfer`` statistics."""
    yield counter("dsdb_copy_shards_total", "Shards copied to this node.", counted["shards"])
    yield counter("dsdb_copy_files_total", "Files copied to this node.", counted["files"])
    yield counter("dsdb_copy_bytes_total", "Bytes copied to this node.", counted["bytes"])
    yield counter("dsdb_copy_failures_total", "Failed shard transfers, which are retried.", counted["failures"])
