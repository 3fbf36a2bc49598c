"""Self-monitoring: each node periodically stores its metrics, so that their history can be queried."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.errors import DSDBError
from dsdbd.services.monitor_database import MonitorDatabase
from dsdbd.services.monitored_shards import MonitoredShards
from dsdbd.storage import Durability

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.metrics.node_metrics import NodeMetrics
    from dsdbd.coordinator.writes.points_writer import PointsWriter

log = structlog.get_logger("monitor")
_SLEW_S = 0.02
"""A delay added to the metrics timer to allow for clock slewing.

Without it, the timer could wake early and store the metrics of the same interval twice.
"""
_NO_HISTORY = frozenset(
    (
        "detector",
        "dropped",
        "goneCoordinators",
        "replication",
        "retention",
        "rowReads",
        "shardPrecreation",
        "sizeRetention",
        "sql",
    )
)
"""The statistics that appear in SHOW STATS but are not stored in ``_internal``."""


class Monitor:
    """The ``[monitor]`` service. Timestamps are multiples of the interval, so samples from all nodes align.

    A sample is skipped if it cannot be stored, or if the previous sample is still being written.
    """

    def __init__(self, node: LocalNode, storage: LocalStore, figures: NodeMetrics, writer: PointsWriter) -> None:
        self._node = node
        self._storage = storage
        self._metrics = figures
        self._database = MonitorDatabase(node, writer)
        self._interval_ns = int(node.config.monitor.store_interval_s * 1e9)
        self._shards = MonitoredShards(node.config.meta.dir, figures.storage)
        self._fails = False

    async def run(self) -> None:
        """Store metrics periodically until cancelled. Returns immediately if ``store-enabled`` is false."""
        if self._node.config.monitor.store_enabled:
            # Give a new cluster time to form, so that the database is created with the right replication factor.
            await asyncio.sleep(self._interval_ns / 1e9)
        while self._node.config.monitor.store_enabled:
            now_ns = self._node.clock.now_ns()
            due_ns = now_ns - now_ns % self._interval_ns + self._interval_ns
            await asyncio.sleep((due_ns - now_ns) / 1e9 + _SLEW_S)
            reason = self._skip_reason() or await self._store(due_ns)
            if bool(reason) != self._fails:
                self._fails = bool(reason)
                log.info("figures of this node are " + ("not stored" if reason else "stored again"), reason=reason)

    def _skip_reason(self) -> str:
        """Return the reason not to store the node's metrics in this interval, or an empty string."""
        if not self._node.metadata.has_leader():
            return "the meta nodes have no leader"
        if any(self._node.disks.is_short(name) for name in ("data", "wal")):
            return "a disk is full"
        return self._storage.waiting

    async def _store(self, time_ns: int) -> str:
        """Store one sample of the metrics, and return an error message, or an empty string on success."""
        try:
            found = await self._metrics.gather(every_shard=False)
            has_history = self._node.config.monitor.store_database in self._node.metadata.state.databases
            closing = await self._shards.closing_rows(found, has_history)
            # The next sample replaces a lost one, but the rows that close a series are written only once.
            durability = Durability.SYNCED if closing else Durability.EXPENDABLE
            rows = [one for one in found if one.name not in _NO_HISTORY] + closing
            await self._database.store(rows, time_ns, durability)
            await self._shards.note_stored(found)
        except DSDBError as error:
            return error.message
        except OSError as error:
            return str(error)
        return ""
