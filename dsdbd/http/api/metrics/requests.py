"""Metrics for client traffic: HTTP requests, writes, points and queries."""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client.core import SummaryMetricFamily

from dsdbd.http.api.metrics.families import counter, counters, gauge, gauges

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from prometheus_client.core import Metric

    from dsdbd.cluster.statistics import Figures


def request_families(http: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the HTTP request metrics, from the ``httpd`` statistics."""
    yield gauge("dsdb_http_active_requests", "Requests of clients that are being answered now.", http["reqActive"])
    yield counter(
        "dsdb_http_login_failures_total", "Requests refused with 401: no user or a wrong password.", http["authFail"]
    )
    yield counter(
        "dsdb_http_write_bytes_total", "Bytes of the bodies of writes, packed as they came.", http["writeReqBytes"]
    )
    yield counter("dsdb_http_query_bytes_total", "Bytes of the answers to queries.", http["queryRespBytes"])
    yield counters(
        "dsdb_points_total",
        "Points that clients wrote over HTTP: stored, dropped beside others that were stored, or failed with their "
        "whole request.",
        "outcome",
        {
            "stored": http["pointsWrittenOK"],
            "dropped": http["pointsWrittenDropped"],
            "failed": http["pointsWrittenFail"],
        },
    )


def write_families(writes: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the metrics of the writes that this node coordinated, from the ``write`` statistics."""
    yield counters(
        "dsdb_writes_total",
        "Writes that this node coordinated: ok, partial (some of their points were dropped), error (nothing was "
        "stored), unknown (too few owners answered in time, points may be stored).",
        "outcome",
        {
            "ok": writes["writeOk"] - writes["writePartial"],
            "partial": writes["writePartial"],
            "error": writes["writeError"],
            "unknown": writes["writeTimeout"],
        },
    )
    yield counters(
        "dsdb_replica_points_total",
        "Points that this node, as a coordinator, sent to the owners of their shards: to itself or to other nodes.",
        "place",
        {"local": writes["pointReqLocal"], "remote": writes["pointReqRemote"]},
    )


def top_families(figures: Iterable[Figures]) -> Iterator[Metric]:
    """Yield the ten measurements and the ten writers with the highest current write rates."""
    measurements, writers = (
        {tuple(one.tags.values()): one.values["pointsPerSecond"] for one in figures if one.name == name}
        for name in ("topMeasurements", "topWriters")
    )
    yield gauges(
        "dsdb_top_measurement_points_per_second",
        "The ten measurements that got the most points through this node in the last ten seconds.",
        "database measurement",
        measurements,
    )
    yield gauges(
        "dsdb_top_writer_points_per_second",
        "The ten users, or addresses and listeners without a user, that wrote the most points in the last ten seconds.",
        "writer",
        writers,
    )


def query_families(queries: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the metrics of client queries on this node, from the ``queryExecutor`` statistics."""
    yield gauge("dsdb_queries_running", "Queries that run now.", queries["queriesActive"])
    yield SummaryMetricFamily(
        "dsdb_query_seconds",
        "Durations of queries until their answer was sent or they were ended.",
        count_value=int(queries["queriesFinished"]),
        sum_value=queries["queryDurationNs"] / 1e9,
    )
    yield counters(
        "dsdb_queries_aborted_total",
        "Queries that got no answer: killed by KILL QUERY, timed_out after query-timeout, refused because "
        "max-concurrent-queries ran.",
        "reason",
        {
            "killed": queries["queriesKilled"],
            "timed_out": queries["queriesTimedOut"],
            "refused": queries["queriesRefused"],
        },
    )
