"""Measure how the cost of a request and the capacity of a cluster change with the number of nodes.

    python -m benchmarks.scale [--sizes 1,3,12] [--workloads agent-write] [--passes counts] [--top 30] [--quota 0.12]

Real daemons store two replicas of 240 hosts with 21 series each. Requests go to the nodes in turn, for the hosts in
random order, and every response is verified. Queries read daily shard groups. In the skew workload, one host with 5,040
series sends half of the requests and rows, as it did in the previous shard group. In new-skew, there is no previous
group. "Few" and "many" are 2 and 16 concurrent requests per node; for SQL and fleet queries, they are 2 and 16 in
total. Bulk writes and remote writes have 2 and 50 in total, which is the default limit of Prometheus. There are three
passes:

counts  Requests between nodes and bytecodes, for sequential requests. The daemons run in a tracing launcher, without
        heartbeats, self-monitoring and routine repair. Background work is not counted; "one idle second" shows what
        remains of it. SQL workers are included, except for threads that DuckDB starts.
idle    CPU time, requests and memory per node with default settings, once, after the data has been loaded.
cpu     CPU time with default settings, from the kernel's clocks of the daemons and their SQL workers. Each node's idle
        usage is measured in every round and subtracted. The sizes take turns while the other clusters are suspended,
        and the report shows medians. Capacity is a projection: it assumes one core per node, and no other limit.
        Bulk writes are measured until the nodes are idle again, so that every size pays for its flushes.
        --quota compares it with a real rate; all quotas together must leave CPU time for the client.
        Processes that share a core evict each other from the CPU caches, which makes larger clusters look slower.
        --processes 12 gives every size that handicap, by running twelve single nodes or four clusters of three nodes.
        These clusters share the requests and the connections, so that each process has the same load at every size.

With --one-service, a size is the number of processes of one service, which stores one replica and has one client port.
The counts pass is skipped. The supervisor is not measured, because it does not take part in requests.

The order of the hosts repeats, so the caches are equally warm at every size. Above 12 nodes, the default workloads are
only host-panel, week-panel and agent-write, because the heartbeats alone can use most of a small host's CPU time.

Prints Markdown tables and writes scale.json and scale.md. Exits with status 1 if a request failed.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
import tempfile
import time
from pathlib import Path

from benchmarks._program import machine, names_from, stop_servers_on_signal, write_results
from benchmarks.scale.counts import count
from benchmarks.scale.deployment import deploy
from benchmarks.scale.report import report
from benchmarks.scale.results import Results
from benchmarks.scale.timing import Round, idle_cores, measure_idle
from benchmarks.scale.workloads import WORKLOADS, Workload, workloads

_PASSES = ("counts", "idle", "cpu")
_LEVELS = ("few", "many")
_EVERYDAY = ("host-panel", "week-panel", "agent-write")
_MAX_SIZE_FOR_ALL_WORKLOADS = 12
_RESUME_S = 1.5
"""The time for resumed nodes to notice the pause and to probe each other."""


def _sizes(text: str) -> list[int]:
    return sorted({int(size) for size in text.split(",")})


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sizes", type=_sizes, default="1,3,6,7,12,24", help="numbers of nodes (default: %(default)s)")
    parser.add_argument("--workloads", type=names_from(WORKLOADS), help=", ".join(WORKLOADS))
    for name, known in (("--passes", _PASSES), ("--connections", _LEVELS)):
        parser.add_argument(name, type=names_from(known), default=tuple(known), help=", ".join(known))
    parser.add_argument("--fleet", type=int, default=1, help="factor for the number of hosts")
    parser.add_argument("--rounds", type=int, default=3, help="rounds of the cpu pass")
    parser.add_argument("--length", type=float, default=1.0, help="factor for the number of requests in the cpu pass")
    parser.add_argument("--idle-s", type=float, default=10.0, help="duration of the idle pass for each size")
    parser.add_argument("--quota", type=float, help="also measure the rate with this many cores per node; needs root")
    parser.add_argument("--processes", type=int, default=1, help="run as many clusters of a size as fit this number")
    parser.add_argument("--one-service", action="store_true", help="sizes are values of the processes setting")
    parser.add_argument("--top", type=int, default=0, help="list this many functions with the most bytecodes")
    parser.add_argument("--address", default="127.0.0.1", help="loopback address on which the nodes listen")
    parser.add_argument("--out", type=Path, default=Path("var/bench"), help="directory for the results")
    options = parser.parse_args()
    if min(*options.sizes, options.fleet, options.rounds, options.length, options.idle_s) <= 0:
        parser.error("--sizes, --fleet, --rounds, --length and --idle-s must be positive")
    if options.quota is not None and not 0 < options.quota * max(*options.sizes, options.processes) < (
        os.cpu_count() or 1
    ):
        parser.error("--quota must be positive, and the quotas of all nodes must fit into the cores of this host")
    return options


def _workloads(options: argparse.Namespace, size: int) -> list[Workload]:
    default = WORKLOADS if size <= _MAX_SIZE_FOR_ALL_WORKLOADS else _EVERYDAY
    return [workloads(options.fleet)[name] for name in options.workloads or default]


def _time_clusters(root: Path, options: argparse.Namespace, results: Results) -> None:
    """Run the idle and cpu passes, which share their clusters."""
    with contextlib.ExitStack() as stack:
        deployments = []
        for size in options.sizes:
            with results.step(f"starting size {size}"):
                copies = max(options.processes // size, 1)
                deployment = stack.enter_context(
                    deploy(
                        root / str(size),
                        size,
                        _workloads(options, size),
                        copies,
                        one_service=options.one_service,
                        host=options.address,
                    )
                )
                with deployment.running():
                    if "idle" in options.passes:
                        measure_idle(deployment, options.idle_s, results)
                deployments.append(deployment)
        for number in range(options.rounds if "cpu" in options.passes else 0):
            deployments.reverse()
            for deployment in deployments:
                with results.step(f"round {number + 1}, size {deployment.size}"), deployment.running():
                    time.sleep(_RESUME_S if deployment.size > 1 else 0)
                    deployment.wait_healthy()
                    current = Round(deployment, idle_cores(deployment), options.length, options.quota, results)
                    for workload in deployment.workloads:
                        for level in options.connections:
                            current.measure(workload, level)


def main() -> None:
    options = _parse_options()
    stop_servers_on_signal()
    where, results = machine(), Results()
    try:
        with tempfile.TemporaryDirectory(prefix="scale-") as directory:
            for size in options.sizes if "counts" in options.passes and not options.one_service else ():
                with results.step(f"counting size {size}"):
                    count(Path(directory, f"counts{size}"), options.address, size, _workloads(options, size), results)
            if {"idle", "cpu"} & set(options.passes):
                _time_clusters(Path(directory), options, results)
    finally:  # An interrupted run reports what it has measured.
        title = f"{where['processors']} cores, load average {where['load_average']:.1f} before the run, {where['date']}"
        document = {"machine": where, "samples": results.samples, "failures": results.failures}
        write_results(options.out, "scale", document, f"{title}\n\n{report(results, options.sizes, options.top)}")
    sys.exit(1 if results.failures else 0)


if __name__ == "__main__":
    main()
