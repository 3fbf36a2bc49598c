"""Metrics that were renamed after version 0.1.0, exported under their old names for existing dashboards.

These names are covered by the compatibility guarantee and must not be removed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.api.metrics.families import gauges

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from prometheus_client.core import Metric

    from dsdbd.http.api.metrics.families import FiguresByTag

_SERVICES = (
    "antiEntropy",
    "cq",
    "detector",
    "goneCoordinators",
    "handoff",
    "httpd",
    "replication",
    "retention",
    "shardPrecreation",
    "subscriber",
    "transfer",
)


def released_families(counted: FiguresByTag, peers: FiguresByTag) -> Iterator[Metric]:
    """Yield the version 0.1.0 metrics as labelled gauges, from the statistics of all services and peers."""
    writes = counted["write"]
    outcomes = {"ok": "writeOk", "partial": "writePartial", "error": "writeError", "unknown": "writeTimeout"}
    places = {"local": "pointReqLocal", "remote": "pointReqRemote"}
    yield gauges("dsdb_write_requests", "See also dsdb_writes_total.", "outcome", _renamed(writes, outcomes))
    yield gauges("dsdb_write_points", "See also dsdb_replica_points_total.", "place", _renamed(writes, places))
    yield gauges("dsdb_queries", "See also dsdb_query_seconds and others.", "name", counted["queryExecutor"])
    services = {name: counted[name] for name in _SERVICES if name in counted}
    yield gauges(
        "dsdb_services",
        "Counters for each service; each counter is also exported as a separate metric.",
        "service name",
        _flat(services),
    )
    yield gauges("dsdb_peer", "See also dsdb_peer_up and others.", "peer name", _flat(peers))
    yield gauges("dsdb_store", "See also dsdb_storage_head_bytes and others.", "name", counted.get("storage", {}))


def _renamed(statistics: Mapping[str, float], names: Mapping[str, str]) -> dict[str, float]:
    return {label: statistics[name] for label, name in names.items()}


def _flat(statistics: FiguresByTag) -> dict[tuple[str, str], float]:
    return {(tag, name): value for tag, values in statistics.items() for name, value in values.items()}
