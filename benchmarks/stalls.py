"""Measure event loop stalls and Raft elections on three nodes under full load.

    python -m benchmarks.stalls [--seconds 60] [--hosts 100] [--connections 2]

Starts real daemons on loopback, with a replication factor of 3. One process writes batches of 5,000 rows at ``quorum``
as fast as they are accepted. A second process sends Time Series Benchmark Suite queries to the other two nodes in turn.
A third process only sleeps and measures the host's own scheduling delay, because every wake-up is late when there are
more processes than CPUs. Prints one line per result.
"""

from __future__ import annotations

import argparse
import itertools
import os
import re
import statistics
import tempfile
import time
import urllib.parse
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks._cluster import DATABASE, cpu_s, create_database, print_line, start_process, write_at_full_speed
from benchmarks._program import stop_servers_on_signal
from benchmarks.tsbs.client import Connection
from benchmarks.tsbs.generator import Workload
from benchmarks.tsbs.queries import queries
from tests.live.daemons import Cluster

if TYPE_CHECKING:
    from multiprocessing.connection import Connection as Pipe

    from tests.live.daemons import Daemon

_KINDS = ("single-groupby-1-1-1", "double-groupby-1", "double-groupby-all", "high-cpu-all", "cpu-max-all-8")
_GAUGES = ("dsdb_loop_lag_seconds", "dsdb_raft_tick_lag_seconds", "dsdb_raft_term")


@dataclass
class GaugeMaxima:
    """The maximum value of each lag gauge of one node, and all Raft terms that the node has reported."""

    worst_s: dict[str, float] = field(default_factory=dict)
    terms: set[int] = field(default_factory=set)

    def update(self, daemon: Daemon) -> None:
        """Read the node's metrics and update the maxima."""
        text = daemon.get("/metrics", timeout_s=60).body.decode()
        for name in _GAUGES:
            found = re.search(rf"^{name} (\S+)$", text, re.MULTILINE)
            assert found is not None, name
            value = float(found[1])
            if name == "dsdb_raft_term":
                self.terms.add(int(value))
            else:
                self.worst_s[name] = max(value, self.worst_s.get(name, 0.0))


def run_queries(pipe: Pipe, addresses: list[str], workload: Workload, seconds: float) -> None:
    """Send queries to the nodes in turn for ``seconds``. Runs in a child process."""
    end_s = time.monotonic() + seconds
    taken_s: list[float] = []
    failed = 0
    asked = [query for kind in _KINDS for query in queries(kind, workload, 20)]
    opened = [Connection(*_split(address)) for address in addresses]
    for query, connection in zip(itertools.cycle(asked), itertools.cycle(opened), strict=False):
        began_s = time.monotonic()
        if began_s > end_s:
            break
        response = connection.get("/query?" + urllib.parse.urlencode({"db": DATABASE, "q": query.influxql}))
        failed += response.status != 200 or b'"error"' in response.body[-500:]
        taken_s.append(time.monotonic() - began_s)
    pipe.send({"asked": len(taken_s), "failed": failed, "median_s": statistics.median(taken_s), "max_s": max(taken_s)})


def measure_wakeup_delay(pipe: Pipe, seconds: float) -> None:
    """Measure the worst wake-up delay of a process that only sleeps. Runs in a child process."""
    end_s, worst_s = time.monotonic() + seconds, 0.0
    while (before_s := time.monotonic()) < end_s:
        time.sleep(0.25)
        worst_s = max(worst_s, time.monotonic() - before_s - 0.25)
    pipe.send(worst_s)


def _split(address: str) -> tuple[str, int]:
    host, port = address.rsplit(":", 1)
    return host, int(port)


def measure(cluster: Cluster, options: argparse.Namespace) -> None:
    """Write and query concurrently for the configured time, and print the results."""
    nodes = cluster.grow(3)
    create_database(nodes, 3)
    workload = Workload(options.hosts, 360)
    writer = start_process(write_at_full_speed, nodes[0].address, workload, options.connections, options.seconds)
    assert writer[1].recv() == "ready"
    writer[1].send("go")
    others = [node.address for node in nodes[1:]]
    asker = start_process(run_queries, others, Workload(options.hosts, 720), options.seconds)
    idler = start_process(measure_wakeup_delay, options.seconds)
    maxima = [GaugeMaxima() for _ in nodes]
    before_s = [cpu_s(node) for node in nodes]
    end_s = time.monotonic() + options.seconds
    while time.monotonic() < end_s:
        for node, seen in zip(nodes, maxima, strict=True):
            seen.update(node)
        time.sleep(1)
    loaded, asked, late_s = writer[1].recv(), asker[1].recv(), idler[1].recv()
    used_s = [cpu_s(node) - before for node, before in zip(nodes, before_s, strict=True)]
    for process, _ in (writer, asker, idler):
        process.join()
    rows, elapsed_s = loaded["rows"], loaded["elapsed_s"]
    print_line(
        f"written at quorum: {rows / elapsed_s:,.0f} rows/s, p99 {loaded['p99_ms']:.0f} ms, {loaded['retries']} retries"
    )
    print_line(f"queries: {asked['asked']}, failed {asked['failed']}, median {asked['median_s'] * 1e3:.0f} ms")
    print_line(f"CPU time of the three nodes: {sum(used_s) / rows * 1e6:.1f} µs per row, including queries")
    for number, seen in enumerate(maxima, 1):
        lags = ", ".join(f"{name} {value * 1e3:.0f} ms" for name, value in seen.worst_s.items())
        print_line(f"node {number}: maximum delays: {lags}")
    print_line(f"maximum wake-up delay of an idle process: {late_s * 1e3:.0f} ms")
    print_line(f"elections: {len(set().union(*(seen.terms for seen in maxima))) - 1}")


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=60.0)
    parser.add_argument("--hosts", type=int, default=100)
    parser.add_argument("--connections", type=int, default=2)
    options = parser.parse_args()
    stop_servers_on_signal()
    print_line(f"initial load average: {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")
    with tempfile.TemporaryDirectory() as name:
        cluster = Cluster(Path(name))
        try:
            measure(cluster, options)
        finally:
            cluster.close()


if __name__ == "__main__":
    main()
