"""Collects all metrics of a node and encodes them as Prometheus asks for them."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING

from prometheus_client import PROCESS_COLLECTOR, generate_latest
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4, choose_encoder
from prometheus_client.registry import Collector

from dsdbd.http.api.metrics import cluster, inputs, memory, node, replicas, requests, storage
from dsdbd.http.api.metrics.released_names import released_families
from dsdbd.http.server.request_metrics import REQUESTS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from prometheus_client.core import Metric

    from dsdbd.cluster.statistics import Figures
    from dsdbd.coordinator.services import Services
    from dsdbd.http.api.metrics.families import FiguresByTag


_DISK_WAIT_S = 2.0
"""Prometheus gives up after ten seconds, and would say that the whole node is down."""


class MetricsPage:
    """Makes the page of one node; use it on the event loop."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._gathering: asyncio.Task[list[Figures]] | None = None

    async def render(self, accept: str, *, names: bool) -> tuple[bytes, str]:
        """The page and its content type, for a header ``Accept``: text, or OpenMetrics for those who ask for it.

        ``names``: with those of databases and users.
        """
        encode, content_type = _encoder(accept)
        services, figures = self._services, await self._figures()
        now = list(_now(services))
        state, down = services.node.metadata.state, services.detector.down()
        shards = cluster.shard_families(state, down, services.node.clock.now_ns())
        lasting = itertools.chain(shards, _of_figures(services, figures, names=names))
        return await asyncio.to_thread(encode, _Page(itertools.chain(now, lasting))), content_type

    async def _figures(self) -> list[Figures]:
        """All figures, without those of the storage while its disk fails or does not answer."""
        # One thread at most waits for the disk, however many pages are asked for.
        task = self._gathering = self._gathering or asyncio.create_task(self._services.figures.gather())
        await asyncio.wait([task], timeout=_DISK_WAIT_S)
        if task.done() and self._gathering is task:
            self._gathering = None
        if not task.done() or isinstance(task.exception(), OSError):
            return self._services.figures.services()
        return task.result()


def _now(services: Services) -> Iterator[Metric]:
    """Metrics that have to be read on the event loop."""
    yield from node.state_families(services)
    yield from cluster.metadata_families(services)
    limit = services.node.config.data.series_limit
    yield from storage.series_families(services.writer.admission.rejected_points, limit)
    yield from REQUESTS.collect()


def _of_figures(services: Services, figures: Sequence[Figures], *, names: bool) -> Iterator[Metric]:
    """Metrics made of figures that do not change any more. Any thread may do it."""
    counted = {one.name: one.values for one in figures if not one.tags}
    peers = _by_tag(figures, "peer", "peer")
    yield from memory.memory_families(services.node.memory)
    yield from requests.request_families(counted["httpd"])
    yield from requests.write_families(counted["write"])
    yield from requests.query_families(counted["queryExecutor"])
    yield from inputs.input_families(figures)
    yield from storage.disk_families(_by_tag(figures, "disk", "directory"))
    if "storage" in counted:
        yield from storage.store_families(counted["storage"])
    if names:
        yield from storage.database_families(figures)
        yield from requests.top_families(figures)
    yield from cluster.peer_families(peers)
    if "handoff" in counted:
        yield from replicas.hint_families(services, counted["handoff"])
    if "antiEntropy" in counted:
        yield from replicas.repair_families(counted["antiEntropy"])
    if "transfer" in counted:
        yield from replicas.copy_families(counted["transfer"])
    yield from node.certificate_families(_by_tag(figures, "certificate", "path"))
    yield from node.backup_families(counted["backup"])
    yield from node.task_families(counted)
    if "subscriber" in counted:
        yield from node.subscription_families(counted["subscriber"])
    yield from released_families(counted, peers)


def _by_tag(figures: Iterable[Figures], name: str, tag: str) -> FiguresByTag:
    """The values of the figures with a name, by one of their tags."""
    return {one.tags[tag]: one.values for one in figures if one.name == name}


class _Page(Collector):
    """Metrics for an encoder, with those of the process, whose files are read in its thread."""

    def __init__(self, found: Iterable[Metric]) -> None:
        self._found = found

    def collect(self) -> Iterator[Metric]:
        yield from self._found
        yield from PROCESS_COLLECTOR.collect()


def _encoder(accept: str) -> tuple[Callable[[Collector], bytes], str]:
    try:
        return choose_encoder(accept)
    except (TypeError, ValueError):
        # The library compares a version that is no number.
        return generate_latest, CONTENT_TYPE_PLAIN_0_0_4
