"""Combines the metrics of a service's processes into one page.

Each sample gets a ``process`` label. A sum would decrease when one process restarts, which Prometheus would take for a
counter reset and report as a burst.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from dsdbd.http.api.metrics.families import gauges

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

_HOST_WIDE = (
    "dsdb_build_info",
    "dsdb_node_info",
    "dsdb_node_paused",
    "dsdb_meta_nodes",
    "dsdb_data_nodes",
    "dsdb_query_nodes",
    "dsdb_cluster_shards",
    "dsdb_raft_",
    "dsdb_disk_",
    "dsdb_certificate_",
    "dsdb_hints_max_bytes",
    "dsdb_series_limit",
)
"""The prefixes of the gauges that appear once and without the label, so that joins on ``instance`` keep working."""


class Family(NamedTuple):
    """A metric in the form that processes exchange. A sample consists of its name, labels and value."""

    name: str
    text: str
    kind: str
    samples: list[tuple[str, dict[str, str], float]]


def exported(page: Collector) -> list[Family]:
    """Return the metrics of one process."""
    return [
        Family(one.name, one.documentation, one.type, [(it.name, it.labels, float(it.value)) for it in one.samples])
        for one in page.collect()
    ]


class ServicePage(Collector):
    """The metrics of the processes that have answered, out of the processes with the given ``numbers``."""

    def __init__(self, answers: Mapping[int, list[Family]], numbers: Sequence[int]) -> None:
        self._answers = answers
        self._numbers = numbers

    def collect(self) -> Iterator[Metric]:
        """Yield each metric once, with the samples of all processes."""
        merged: dict[tuple[str, str], Metric] = {}
        for number, families in sorted(self._answers.items()):
            for family in families:
                is_host_wide = family.name.startswith(_HOST_WIDE)
                if is_host_wide and (family.name, family.kind) in merged:
                    continue
                metric = merged.setdefault((family.name, family.kind), Metric(family.name, family.text, family.kind))
                for name, labels, value in family.samples:
                    metric.add_sample(name, labels if is_host_wide else {**labels, "process": str(number)}, value)
        yield from merged.values()
        up = {str(number): float(number in self._answers) for number in sorted(self._numbers)}
        yield gauges("dsdb_process_up", "Whether a process of the service has reported its metrics.", "process", up)
