"""Collects all metrics of a node and encodes them in the format that Prometheus requests."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING

from prometheus_client import PROCESS_COLLECTOR, generate_latest
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4, choose_encoder
from prometheus_client.registry import Collector

from dsdbd.http.api.metrics import cluster, inputs, memory, node, processes, replicas, requests, storage
from dsdbd.http.api.metrics.released_names import released_families
from dsdbd.http.server.request_metrics import REQUESTS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from prometheus_client.core import Metric

    from dsdbd.cluster.statistics import StatisticsRow
    from dsdbd.coordinator.services import Services
    from dsdbd.http.api.metrics.families import FiguresByTag


_DISK_WAIT_S = 2.0
"""How long a scrape waits for storage statistics.

It must be well below Prometheus's 10-second scrape timeout, after which Prometheus reports the whole node as down.
"""


class MetricsPage:
    """Renders a node's ``/metrics`` response. Must be used on the event loop."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._gathering: asyncio.Task[list[StatisticsRow]] | None = None

    async def render(self, accept: str, *, names: bool) -> tuple[bytes, str]:
        """Return the response body and its content type: OpenMetrics if ``accept`` requests it, otherwise plain text.

        If ``names`` is true, metrics that reveal database and user names are included.
        """
        encode, content_type = _encoder(accept)
        siblings = self._services.node.siblings
        if not siblings.others:
            return await asyncio.to_thread(encode, await self._own(names=names)), content_type
        numbers = list(siblings.roster.addresses)
        own, others = await asyncio.gather(
            self.export(names=names), siblings.ask("metrics", list[processes.Family], names)
        )
        page = processes.ServicePage({siblings.number: own, **others}, numbers)
        return await asyncio.to_thread(encode, page), content_type

    async def export(self, *, names: bool) -> list[processes.Family]:
        """Return the metrics of this process for the process that answers a scrape."""
        return await asyncio.to_thread(processes.exported, await self._own(names=names))

    async def _own(self, *, names: bool) -> Collector:
        services, statistics = self._services, await self._gather_statistics()
        now = list(_event_loop_families(services))
        state, down = services.node.metadata.state, services.detector.down()
        shards = cluster.shard_families(state, down, services.node.clock.now_ns())
        lasting = itertools.chain(shards, _snapshot_families(services, statistics, names=names))
        return _Page(itertools.chain(now, lasting))

    async def _gather_statistics(self) -> list[StatisticsRow]:
        """Return all statistics, omitting the storage statistics if the disk fails or hangs."""
        # Concurrent scrapes share one task, so that at most one thread blocks on the disk.
        task = self._gathering = self._gathering or asyncio.create_task(
            self._services.figures.gather(every_shard=False)
        )
        await asyncio.wait([task], timeout=_DISK_WAIT_S)
        if task.done() and self._gathering is task:
            self._gathering = None
        if not task.done() or isinstance(task.exception(), OSError):
            return self._services.figures.services()
        return task.result()


def _event_loop_families(services: Services) -> Iterator[Metric]:
    """Yield the metrics that must be read on the event loop."""
    yield from node.state_families(services)
    yield from cluster.metadata_families(services)
    limit = services.node.config.data.series_limit
    yield from storage.series_families(services.writer.admission.rejected_points, limit)
    yield from REQUESTS.collect()


def _snapshot_families(services: Services, statistics: Sequence[StatisticsRow], *, names: bool) -> Iterator[Metric]:
    """Yield the metrics that are derived from a snapshot of the statistics. Safe to call from any thread."""
    counted = {one.name: one.values for one in statistics if not one.tags}
    peers = _by_tag(statistics, "peer", "peer")
    yield from memory.memory_families(services.node.memory)
    yield from requests.request_families(counted["httpd"])
    yield from requests.write_families(counted["write"])
    yield from requests.query_families(counted["queryExecutor"])
    yield from inputs.input_families(statistics)
    yield from storage.disk_families(_by_tag(statistics, "disk", "directory"))
    if "storage" in counted:
        yield from storage.store_families(counted["storage"])
    if names:
        yield from storage.database_families(statistics)
        yield from requests.top_families(statistics)
    yield from cluster.peer_families(peers)
    if "handoff" in counted:
        yield from replicas.hint_families(services, counted["handoff"])
    if "antiEntropy" in counted:
        yield from replicas.repair_families(counted["antiEntropy"])
    if "transfer" in counted:
        yield from replicas.transfer_families(counted["transfer"])
    yield from node.certificate_families(_by_tag(statistics, "certificate", "path"))
    yield from node.backup_families(counted["backup"])
    yield from node.task_families(counted)
    if "subscriber" in counted:
        yield from node.subscription_families(counted["subscriber"])
    yield from released_families(counted, peers)


def _by_tag(statistics: Iterable[StatisticsRow], name: str, tag: str) -> FiguresByTag:
    """Return the values of the statistics called ``name``, keyed by the value of ``tag``."""
    return {one.tags[tag]: one.values for one in statistics if one.name == name}


class _Page(Collector):
    """A Prometheus collector that returns the given metrics plus the process metrics.

    The process metrics are read in the thread that encodes the response.
    """

    def __init__(self, found: Iterable[Metric]) -> None:
        self._found = found

    def collect(self) -> Iterator[Metric]:
        yield from self._found
        yield from PROCESS_COLLECTOR.collect()


def _encoder(accept: str) -> tuple[Callable[[Collector], bytes], str]:
    try:
        return choose_encoder(accept)
    except (TypeError, ValueError):
        # The client library raises an exception if the version in the Accept header is not numeric.
        return generate_latest, CONTENT_TYPE_PLAIN_0_0_4
