"""Metrics for client traffic: HTTP requests, writes, points and queries."""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client.core import SummaryMetricFamily

from dsdbd.http.api.metrics.families import counter, counters, gauge, gauges

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from prometheus_client.core import Metric

    from dsdbd.cluster.statistics import StatisticsRow


def request_families(http: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the HTTP request metrics, from the ``httpd`` statistics."""
    yield gauge("dsdb_http_active_requests", "Client requests in progress.", http["reqActive"])
    yield counter(
        "dsdb_http_login_failures_total",
        "Requests rejected with 401 because of missing or wrong credentials.",
        http["authFail"],
    )
    yield counter(
        "dsdb_http_write_bytes_total",
        "Bytes received in write request bodies, before decompression.",
        http["writeReqBytes"],
    )
    yield counter("dsdb_http_query_bytes_total", "Bytes sent in query responses.", http["queryRespBytes"])
    yield counters(
        "dsdb_points_total",
        "Points that clients wrote over HTTP: stored, dropped (in a partial write) or failed (with their whole "
        "request).",
        "outcome",
        {
            "stored": http["pointsWrittenOK"],
            "dropped": http["pointsWrittenDropped"],
            "failed": http["pointsWrittenFail"],
        },
    )


def write_families(writes: Mapping[str, float]) -> Iterator[Metric]:
    """Yield metrics for the writes that this node coordinated, from the ``write`` statistics."""
    yield counters(
        "dsdb_writes_total",
        "Writes that this node coordinated: ok, partial (some points were dropped), error (nothing was stored) "
        "or unknown (too few owners responded in time; the points may have been stored).",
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


def top_families(statistics: Iterable[StatisticsRow]) -> Iterator[Metric]:
    """Yield the ten measurements and the ten writers with the highest current write rates."""
    measurements, writers = (
        {tuple(one.tags.values()): one.values["pointsPerSecond"] for one in statistics if one.name == name}
        for name in ("topMeasurements", "topWriters")
    )
    yield gauges(
        "dsdb_top_measurement_points_per_second",
        "Write rate of the ten measurements that received the most points through this node in the last ten seconds.",
        "database measurement",
        measurements,
    )
    yield gauges(
        "dsdb_top_writer_points_per_second",
        "Write rate of the ten users (or unauthenticated addresses and listeners) that wrote the most points in "
        "the last ten seconds.",
        "writer",
        writers,
    )


def query_families(queries: Mapping[str, float]) -> Iterator[Metric]:
    """Yield metrics for client queries on this node, from the ``queryExecutor`` statistics."""
    yield gauge("dsdb_queries_running", "Queries that are currently running.", queries["queriesActive"])
    yield SummaryMetricFamily(
        "dsdb_query_seconds",
        "Query duration, until the response was sent or the query was cancelled.",
        count_value=int(queries["queriesFinished"]),
        sum_value=queries["queryDurationNs"] / 1e9,
    )
    yield counters(
        "dsdb_queries_aborted_total",
        "Queries that did not complete: killed (KILL QUERY), timed_out (query-timeout) or refused "
        "(max-concurrent-queries).",
        "reason",
        {
            "killed": queries["queriesKilled"],
            "timed_out": queries["queriesTimedOut"],
            "refused": queries["queriesRefused"],
        },
    )
