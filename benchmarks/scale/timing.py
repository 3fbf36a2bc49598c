"""The timing pass: CPU time, capacity and idle cost, on unmodified daemons with default settings."""

from __future__ import annotations

import time
from dataclasses import dataclass
from statistics import mean, median
from typing import TYPE_CHECKING

from benchmarks.scale.meters import NODE_ROUTES, CpuMeter, served_requests, stored_rows
from benchmarks.scale.quota import cpu_quota
from benchmarks.tsbs.processes import usage
from benchmarks.tsbs.systems import ServerFailed

if TYPE_CHECKING:
    from collections.abc import Sequence

    from benchmarks.scale.deployment import Deployment
    from benchmarks.scale.results import Results
    from benchmarks.scale.workloads import Workload

_HEAVY_REQUESTS = 24
_DRAIN_S = 0.03
_BASELINE_WINDOW_S = 0.5
_QUIET_CORES, _QUIET_WINDOWS, _MAX_BASELINE_WINDOWS = 0.1, 5, 40
_QUOTA_S = 4.0
_IDLE_FLUSH_S = 7.0
"""The time after the last write by which a node has started to flush a large amount of rows."""


def measure_idle(deployment: Deployment, seconds: float, results: Results) -> None:
    """Record the mean cost of a node while no client sends requests."""

    def readings() -> list[tuple[float, float]]:
        return [(served_requests(node, NODE_ROUTES) / node.processes, time.perf_counter()) for node in deployment.nodes]

    time.sleep(seconds / 2)  # Let the background work after the last write finish.
    before, meter = readings(), CpuMeter(deployment.pids)
    time.sleep(seconds)
    elapsed_s, used_s = meter.read()
    rates = [
        (end - start) / (end_s - start_s) for (start, start_s), (end, end_s) in zip(before, readings(), strict=True)
    ]
    results.add("CPU, ms/s", deployment.size, idle=mean(used_s) / elapsed_s * 1000)
    results.add("CPU of the busiest node, ms/s", deployment.size, idle=max(used_s) / elapsed_s * 1000)
    results.add("requests/s, without Raft", deployment.size, idle=mean(rates))
    results.add("RSS, MiB", deployment.size, idle=mean(usage(pid).rss_bytes for pid in deployment.pids) / 2**20)


def idle_cores(deployment: Deployment) -> list[float]:
    """Return each node's CPU usage without requests: the median of several heartbeat periods.

    Resumed nodes first compare their replicas. That work must be over, or it would be subtracted from the requests.
    """
    windows = []
    for _ in range(_MAX_BASELINE_WINDOWS):
        meter = CpuMeter(deployment.pids)
        time.sleep(_BASELINE_WINDOW_S)
        elapsed_s, used_s = meter.read()
        windows.append([cpu_s / elapsed_s for cpu_s in used_s])
        if len(windows) >= _QUIET_WINDOWS and max(map(max, windows[-_QUIET_WINDOWS:])) < _QUIET_CORES:
            break
    return [median(node) for node in zip(*windows[-_QUIET_WINDOWS:], strict=True)]


@dataclass(frozen=True)
class Round:
    """One round on one cluster. ``length`` multiplies the number of requests, and ``quota`` is in cores per node."""

    deployment: Deployment
    idle_cores: Sequence[float]
    length: float
    quota: float | None
    results: Results

    def measure(self, workload: Workload, level: str) -> None:
        """Record the cost of a workload with few or many connections."""
        deployment, size, row = self.deployment, self.deployment.size, f"{workload.name}, {level}"
        connections = workload.connections(len(deployment.pids))[level]
        count = _HEAVY_REQUESTS if workload.is_heavy else workload.variants
        if workload.name == "bulk-write":
            count = max(count, connections)  # With more rows, all nodes would flush at once, and overload the host.
        elif not (workload.is_heavy and workload.rows):
            count = max(count, 2 * connections)
        count = max(1, round(count * self.length))
        # The flushes of bulk writes cost as much as the requests, and a fast cluster would leave them for later.
        settles = workload.name == "bulk-write" and self.length >= 1
        if not (settles and deployment.is_warm(workload)):
            deployment.warm_up(workload, count, connections)
            if settles:
                self._settle()
        nodes = deployment.nodes if workload.name == "skew" and deployment.nodes[0].processes == 1 else []
        before = [stored_rows(node, workload.database) for node in nodes]
        _, costs_s = self._send(workload, count, connections, settles=settles)
        busiest_s = sum(max(costs_s[at : at + size]) for at in range(0, len(costs_s), size))
        self.results.add(row, size, cpu_ms=sum(costs_s) * 1000, capacity=1 / busiest_s)
        self.results.add(row, size, imbalance=busiest_s * size / sum(costs_s))
        if rows := [stored_rows(node, workload.database) - old for node, old in zip(nodes, before, strict=True)]:
            self.results.add("skew, stored values", size, imbalance=max(rows) / mean(rows))
        if self.quota:
            usages = zip(self.idle_cores, costs_s, strict=True)
            projected = min((self.quota - idle) / cost_s for idle, cost_s in usages if cost_s > 0)
            with cpu_quota(deployment.pids, self.quota):
                rate, _ = self._send(workload, max(2 * connections, round(projected * _QUOTA_S)), connections)
            self.results.add(row, size, quota_rate=rate * size / len(costs_s), quota_ratio=rate / projected)

    def _settle(self) -> None:
        """Wait until the nodes have flushed and hashed the written rows."""
        time.sleep(_IDLE_FLUSH_S)
        idle_cores(self.deployment)

    def _send(
        self, workload: Workload, count: int, connections: int, *, settles: bool = False
    ) -> tuple[float, list[float]]:
        """Return the requests per second, and each node's CPU seconds per request without its idle cost."""
        requests = self.deployment.next_requests(workload, count)
        time.sleep(_DRAIN_S)
        meter = CpuMeter(self.deployment.pids)
        responses = self.deployment.balancer.send(requests, connections)
        time.sleep(_DRAIN_S)  # A write is acknowledged before its second replica has stored it.
        elapsed_s, used_s = meter.read()
        rate = len(requests) / (elapsed_s - _DRAIN_S)
        if settles:
            self._settle()
            elapsed_s, used_s = meter.read()
        for response in responses:
            workload.verify(response)
        nodes = zip(used_s, self.idle_cores, strict=True)
        costs_s = [(cpu_s - idle * elapsed_s) / len(requests) for cpu_s, idle in nodes]
        if sum(costs_s) <= 0:
            raise ServerFailed(f"{workload.name}: the idle cost hides the cost of the requests; the host is overloaded")
        return rate, costs_s
