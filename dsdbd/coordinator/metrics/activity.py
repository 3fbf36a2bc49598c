"""Current node activity for ``dsdb top``: ten-second rates, running queries, top measurements and writers."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.cluster.membership.messages import NodeActivity, WriteRate
from dsdbd.coordinator.metrics.node_metrics import memory_metrics
from dsdbd.coordinator.writes.recent_points import SLICE_S, SLICES
from dsdbd.system.clock import until_next_period_s
from dsdbd.system.process.control_group import cpu_count

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.statistics import TaggedCounters
    from dsdbd.coordinator.writes.points_writer import PointsWriter
    from dsdbd.query_tracking.running_queries import RunningQueries

_MAX_REPORTED_RATES = 50
"""How many of its busiest measurements and writing clients a node reports to ``dsdb top``.

The write rates are then summed across nodes.
"""
_MAX_RATES_IN_STATISTICS = 10
"""How many of the busiest measurements and writing clients appear in the node's statistics.

Each of them creates a series in the ``_internal`` database.
"""
_RATE = "pointsPerSecond"
_MAX_QUERIES = 100


class _Counters(NamedTuple):
    """A timestamped sample of the node's write, query and CPU counters, which accumulate from startup."""

    at_s: float
    points: int
    writes: int
    queries: int
    processor_s: float


class Activity:
    """Measures a node's current write and query load for ``dsdb top``. Must be used on the event loop."""

    def __init__(self, node: LocalNode, writer: PointsWriter, queries: RunningQueries) -> None:
        self._node = node
        self._writer = writer
        self._queries = queries
        self._counters = deque([self._read()], maxlen=SLICES + 1)
        node.statistics.register_tagged("topMeasurements", self._top_measurements)
        node.statistics.register_tagged("topWriters", self._top_writers)

    async def run(self) -> None:
        """Sample the node's activity counters every two seconds to compute recent rates, until cancelled."""
        while True:
            await asyncio.sleep(until_next_period_s(SLICE_S))
            self._counters.append(self._read())
            self._writer.recent.end_slice(self._counters[-1].at_s - self._counters[-2].at_s)

    def _read(self) -> _Counters:
        writes = self._writer.stats
        queries = self._queries.stats()["queriesExecuted"]
        return _Counters(self._node.clock.monotonic_s(), writes.point_req, writes.req, queries, time.process_time())

    def _top_measurements(self) -> TaggedCounters:
        rates = self._writer.recent.measurements.rates(_MAX_RATES_IN_STATISTICS)
        return [({"database": name[0], "measurement": name[1]}, {_RATE: rate}) for name, rate in rates.items()]

    def _top_writers(self) -> TaggedCounters:
        rates = self._writer.recent.senders.rates(_MAX_RATES_IN_STATISTICS)
        return [({"writer": name}, {_RATE: rate}) for name, rate in rates.items()]

    def now(self) -> NodeActivity:
        """Return a snapshot of the node's current activity."""
        first, last = self._counters[0], self._counters[-1]
        took_s = last.at_s - first.at_s or 1.0
        spaces = [disk.space for disk in self._node.disks.disks.values()]
        free, total, *_ = min(spaces, key=lambda space: space.free / max(space.capacity, 1), default=(0, 0, 0))
        recent = self._writer.recent
        return NodeActivity(
            uptime_s=self._node.uptime_s,
            points=(last.points - first.points) / took_s,
            writes=(last.writes - first.writes) / took_s,
            queries=(last.queries - first.queries) / took_s,
            processor=(last.processor_s - first.processor_s) / took_s,
            processors=cpu_count(),
            memory_bytes=memory_metrics()["Alloc"],
            memory_total_bytes=self._node.memory.total_bytes,
            disk_free_bytes=free,
            disk_total_bytes=total,
            running=self._queries.stats()["queriesActive"],
            oldest_queries=tuple(self._queries.listed(self._node.clock.monotonic_s(), _MAX_QUERIES)),
            measurements=tuple(
                WriteRate(*name, rate) for name, rate in recent.measurements.rates(_MAX_REPORTED_RATES).items()
            ),
            senders=tuple(
                WriteRate("", name, rate) for name, rate in recent.senders.rates(_MAX_REPORTED_RATES).items()
            ),
            slow_queries=self._queries.slow.slowest(self._node.clock.monotonic_s()),
        )
