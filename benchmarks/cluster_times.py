"""Measure a cluster's startup time, join time, failover time after kill -9, and the CPU usage of idle nodes.

    python -m benchmarks.cluster_times [--rounds 5] [--idle-s 10]

Starts real daemons on loopback in a temporary directory and prints one line per result.
"""

from __future__ import annotations

import argparse
import os
import statistics
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks._cluster import cpu_s, print_line
from benchmarks._program import stop_servers_on_signal
from benchmarks.tsbs.systems import compile_modules
from tests.live.daemons import Cluster, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Daemon


def median_max(values_s: list[float]) -> str:
    """Format the median and the maximum of a list of durations."""
    return f"median {statistics.median(values_s):.2f} s, max {max(values_s):.2f} s ({len(values_s)} rounds)"


def start_times(root: Path, rounds: int) -> list[float]:
    """Return, for each round, the seconds from process start until a new single node reports ``/ready``."""
    taken_s: list[float] = []
    for number in range(rounds):
        single = Cluster(root / f"single{number}")
        try:
            began_s = time.monotonic()
            single.add().start()
            taken_s.append(time.monotonic() - began_s)
        finally:
            single.close()
    return taken_s


def join_times(daemons: list[Daemon]) -> tuple[list[float], list[float]]:
    """Return the seconds until each joining node is ready, from process start and from the ``listening`` event."""
    whole_s: list[float] = []
    own_s: list[float] = []
    for daemon in daemons:
        began_s = time.monotonic()
        daemon.start(wait=False)
        wait_until(lambda daemon=daemon: "listening" in daemon.log, "it listens", pause_s=0.005)
        listening_s = time.monotonic()
        daemon.wait_ready()
        whole_s.append(time.monotonic() - began_s)
        own_s.append(time.monotonic() - listening_s)
    return whole_s, own_s


def failover_times(cluster: Cluster, rounds: int) -> list[float]:
    """Return, for each round, the seconds from kill -9 of the leader until another node is the leader."""
    taken_s: list[float] = []
    for _ in range(rounds):
        leader = cluster.leader()
        rest = [daemon for daemon in cluster.running() if daemon is not leader]
        began_s = time.monotonic()
        leader.kill()
        wait_until(lambda rest=rest: any(daemon.is_leader() for daemon in rest), "a new leader", 30, 0.01)
        taken_s.append(time.monotonic() - began_s)
        leader.start()
        cluster.wait_servers(3)
    return taken_s


def idle_shares(cluster: Cluster, idle_s: float) -> list[float]:
    """Return the CPU usage of each idle node, as a percentage of one core."""
    time.sleep(3)
    before = [cpu_s(daemon) for daemon in cluster.running()]
    began_s = time.monotonic()
    time.sleep(idle_s)
    elapsed_s = time.monotonic() - began_s
    after = [cpu_s(daemon) for daemon in cluster.running()]
    return [100 * (late - early) / elapsed_s for early, late in zip(before, after, strict=True)]


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--idle-s", type=float, default=10.0)
    options = parser.parse_args()
    stop_servers_on_signal()
    compile_modules()
    print_line(f"initial load average: {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        print_line("single node, process start to ready:", median_max(start_times(root, options.rounds)))
        cluster = Cluster(root / "cluster")
        try:
            first = cluster.add().start()
            whole_s, own_s = join_times([cluster.add(join=[first.meta_address]) for _ in range(2)])
            cluster.wait_servers(3)
            print_line("join, process start to ready:", median_max(whole_s))
            print_line("join, listening to ready:", median_max(own_s))
            print_line("leader election after kill -9:", median_max(failover_times(cluster, options.rounds)))
            shares = idle_shares(cluster, options.idle_s)
            print_line("idle CPU usage per node:", ", ".join(f"{share:.1f} %" for share in shares))
        finally:
            cluster.close()


if __name__ == "__main__":
    main()
