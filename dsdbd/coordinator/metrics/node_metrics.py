"""Collects all metrics of a node."""

from __future__ import annotations

import asyncio
import gc
import os
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from dsdbd.cluster.statistics import StatisticsRow
from dsdbd.coordinator.metrics.storage_metrics import StorageMetrics

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.writes.replica_writer import WriteStats
    from dsdbd.query_tracking.running_queries import RunningQueries

_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


class NodeMetrics:
    """The metrics of one node. Counters accumulate from startup, and gauges report the current value."""

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        detector: FailureDetector,
        writes: WriteStats,
        queries: RunningQueries,
    ) -> None:
        self._node = node
        self._detector = detector
        self._writes = writes
        self._queries = queries
        self.storage = StorageMetrics(node, storage)
        node.siblings.serve("statistics", self._own)

    async def gather_service(self, *, with_shards: bool = True) -> list[StatisticsRow]:
        """Return the metrics of every process of the service, with a ``process`` tag if there are several."""
        siblings, own = self._node.siblings, await self._own(with_shards)
        if not siblings.others:
            return own
        found = await siblings.ask("statistics", list[tuple[str, dict[str, str], dict[str, Any]]], with_shards)
        return [
            StatisticsRow(name, {**tags, "process": str(number)}, values)
            for number in sorted((siblings.number, *found))
            for name, tags, values in found.get(number, own)
        ]

    async def _own(self, with_shards: bool) -> list[StatisticsRow]:
        return await self.gather() if with_shards else self.counters()

    async def gather(self, *, every_shard: bool = True) -> list[StatisticsRow]:
        """Return all metrics. Without ``every_shard``, the older shards of a policy are summed. Raises OSError."""
        return self.services() + await asyncio.to_thread(
            lambda: self.storage.engine() + self.storage.databases(every_shard)
        )

    def counters(self) -> list[StatisticsRow]:
        """Return all metrics except per-database and per-shard metrics, sorted by name. Call on the event loop."""
        return sorted(self.services() + self.storage.engine(), key=lambda figures: figures.name)

    def services(self) -> list[StatisticsRow]:
        """Return the service, process, disk and peer metrics. Call on the event loop."""
        return [
            StatisticsRow("write", {}, self._writes.figures()),
            StatisticsRow("queryExecutor", {}, self._queries.stats()),
            *self._node.statistics.figures(),
            StatisticsRow("runtime", {}, _runtime()),
            StatisticsRow("process", {}, self._process()),
            StatisticsRow("cluster", {}, self._cluster()),
            *self._raft(),
            *self._disks(),
            *(StatisticsRow("peer", {"peer": address}, values) for address, values in self._detector.figures().items()),
        ]

    def _process(self) -> dict[str, float]:
        return {
            "loopLagSeconds": self._node.loop_lag.longest_s,
            "processorSeconds": time.process_time(),
            "uptimeSeconds": self._node.uptime_s,
        }

    def _cluster(self) -> dict[str, int]:
        state, raft = self._node.metadata.state, self._node.metadata.raft
        return {
            "dataNodes": len(state.data_nodes),
            "isLeader": int(raft is not None and raft.status().role == "leader"),
            "metaNodes": len(state.meta_nodes),
            "metadataIndex": state.index,
            "nodesDown": len(self._detector.down_reasons().keys() - self._node.paused_nodes().values()),
        }

    def _raft(self) -> Iterator[StatisticsRow]:
        raft = self._node.metadata.raft
        # After an address change, a node rejoins as a learner with an empty Raft log, so its indexes would appear to
        # decrease.
        if raft is not None and (status := raft.status()).is_voter:
            values = {
                "appliedIndex": status.applied_index,
                "commitIndex": status.commit_index,
                "fsyncs": status.fsyncs,
                "journalBytes": status.journal_bytes,
                "term": status.term,
            }
            yield StatisticsRow("raft", {}, values)

    def _disks(self) -> Iterator[StatisticsRow]:
        for directory, disk in self._node.disks.disks.items():
            values = {"free": disk.space.free, "reserve": disk.reserve, "total": disk.space.total}
            yield StatisticsRow("disk", {"directory": directory}, values)


def memory_metrics() -> dict[str, int]:
    """Return the memory usage of the process, using the names of the equivalent Go memstats fields."""
    sizes = Path("/proc/self/statm").read_text().split()
    resident, reserved = int(sizes[1]) * _PAGE_BYTES, int(sizes[0]) * _PAGE_BYTES
    collections = sum(generation["collections"] for generation in gc.get_stats())
    return {"Alloc": resident, "HeapAlloc": resident, "HeapSys": reserved, "NumGC": collections, "Sys": reserved}


def _runtime() -> dict[str, int]:
    memory = memory_metrics()
    tasks = threading.active_count() + len(asyncio.all_tasks())
    return {**memory, "HeapInUse": memory["HeapAlloc"], "NumGoroutine": tasks}
