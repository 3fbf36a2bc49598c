"""Metrics about the node itself: version, health, event loop, certificates, backups and leader tasks."""

from __future__ import annotations

import platform
from collections import Counter
from typing import TYPE_CHECKING

from dsdbd.http.api.metrics.families import counter, counters, each, gauge, gauges
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from prometheus_client.core import Metric

    from dsdbd.coordinator.services import Services
    from dsdbd.http.api.metrics.families import FiguresByTag

_TASKS = {
    "cq": "continuous_queries",
    "downsampling": "downsampling",
    "dropped": "dropped_cleanup",
    "removals": "removals",
    "replication": "replication_factor",
    "retention": "retention",
    "shardPrecreation": "shard_precreation",
    "votes": "votes",
}
"""Maps each service that runs only on the leader to its value of the ``task`` label."""


def state_families(services: Services) -> Iterator[Metric]:
    """Yield the node's version, advertised address, readiness, health problems, loop lag and clock correction."""
    node = services.node
    yield gauges(
        "dsdb_build_info",
        "Always 1; the labels contain the DSDB and Python versions.",
        "version python_version",
        {(VERSION, platform.python_version()): 1},
    )
    yield gauges(
        "dsdb_node_info",
        "Always 1; the label contains this node's address as it appears in the peer label on other nodes.",
        "peer",
        {node.addresses.tcp: 1},
    )
    yield gauges(
        "dsdb_ready",
        "1 if /ready reports that this node can serve this type of request.",
        "requests",
        {purpose: not services.health.why_not_ready(purpose) for purpose in ("write", "query")},
    )
    yield gauges(
        "dsdb_health_problems",
        "Problems that /health currently reports, by check and status (warn, fail); absent for checks that pass.",
        "check status",
        Counter((check.name, check.status) for check in node.health.failed()),
    )
    yield gauge(
        "dsdb_loop_lag_seconds",
        "Longest delay of the event loop in the last 10 to 20 seconds.",
        node.loop_lag.longest_s,
    )
    yield gauge(
        "dsdb_clock_correction_seconds",
        "Offset added to the host's clock because it disagrees with the majority of the other nodes.",
        node.clock.correction_ns / 1e9,
    )


def certificate_families(certificates: FiguresByTag) -> Iterator[Metric]:
    """Yield the expiry time of each TLS certificate that the node presents to clients."""
    yield gauges(
        "dsdb_certificate_expiry_timestamp_seconds",
        "Expiry time of a certificate in use.",
        "path",
        each(certificates, "validUntil"),
    )


def backup_families(counted: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the time of the last successful backup, from the ``backup`` statistics."""
    yield gauge(
        "dsdb_backup_last_success_timestamp_seconds",
        "Time of the last successful backup, either scheduled or taken through this node since it started.",
        counted["lastCompleted"] or None,
    )


def task_families(counted: FiguresByTag) -> Iterator[Metric]:
    """Yield metrics for the leader-only tasks that this node has run, from the statistics of all services."""
    tasks = {task: counted[service] for service, task in _TASKS.items() if service in counted}
    yield counters(
        "dsdb_leader_task_runs_total",
        "Runs of the leader's background tasks.",
        "task",
        {task: values["checks"] for task, values in tasks.items()},
    )
    yield counters(
        "dsdb_leader_task_errors_total",
        "Failed runs of the leader's background tasks, which are retried.",
        "task",
        {task: values["errors"] for task, values in tasks.items()},
    )
    if "cq" in counted:
        yield counters(
            "dsdb_continuous_queries_total",
            "Runs of continuous queries by outcome.",
            "outcome",
            {"ok": counted["cq"]["queryOk"], "error": counted["cq"]["queryFail"]},
        )
    if "retention" in counted:
        deleted = counted["retention"]["shardsDeleted"]
        yield counter(
            "dsdb_retention_deleted_shards_total", "Expired shards deleted by retention enforcement.", deleted
        )


def subscription_families(counted: Mapping[str, float]) -> Iterator[Metric]:
    """Yield metrics for writes forwarded to subscriptions, from the ``subscriber`` statistics."""
    yield counters(
        "dsdb_subscription_points_total",
        "Points for subscription destinations: sent, or dropped because a queue was full.",
        "outcome",
        {"sent": counted["pointsWritten"], "dropped": counted["pointsDropped"]},
    )
    yield counter(
        "dsdb_subscription_failures_total", "Failed requests to subscription destinations.", counted["writeFailures"]
    )
