"""Metrics for the listeners of other protocols, such as Graphite."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.api.metrics.families import counters, gauges

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from prometheus_client.core import Metric

    from dsdbd.cluster.statistics import StatisticsRow

_LABELS = "input bind proto"
_OUTCOMES = {"stored": "pointsTx", "dropped": "pointsDropped", "unreadable": "pointsParseFail"}


def input_families(statistics: Iterable[StatisticsRow]) -> Iterator[Metric]:
    """Yield traffic metrics for each listener, which is identified by the ``proto`` tag in its statistics."""
    listeners = {
        (one.name, one.tags["bind"], one.tags["proto"]): one.values for one in statistics if "proto" in one.tags
    }

    def each(name: str) -> dict[tuple[str, str, str], float]:
        return {key: values[name] for key, values in listeners.items() if name in values}

    yield counters(
        "dsdb_input_points_total",
        "Points received by a listener: stored, dropped (could not be stored) or unreadable (could not be parsed).",
        f"{_LABELS} outcome",
        {(*key, outcome): value for outcome, name in _OUTCOMES.items() for key, value in each(name).items()},
    )
    yield counters("dsdb_input_bytes_total", "Bytes received by a listener.", _LABELS, each("bytesRx"))
    yield counters(
        "dsdb_input_lost_packets_total",
        "Datagrams that the kernel dropped because the socket's receive buffer was full.",
        _LABELS,
        each("packetsLost"),
    )
    yield counters(
        "dsdb_input_failures_total",
        "Failed attempts to store received points; most are retried.",
        _LABELS,
        each("batchesTxFail"),
    )
    yield gauges("dsdb_input_connections", "Open connections from agents.", _LABELS, each("connsActive"))
