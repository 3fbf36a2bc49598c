"""Measure the cost of replication: CPU time, node failures, remote reads, node replacement and encryption.

    python -m benchmarks.replication [--only cpu,switch,owner,copy] [--seconds 10] [--hosts 100] [--copy-rows 5000000]

Starts real daemons on loopback and prints one line per result. The parts are:

    cpu      total CPU time per row, on one node and on three nodes with three replicas at quorum
    switch   one of three nodes is paused, and then one is killed, during quorum writes and queries
    owner    the same queries on the owner of all shards, and on a node without shards
    copy     a killed node is replaced by a new node during writes
    secrecy  quorum writes to three nodes, with and without encryption between the nodes
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import statistics
import tempfile
import threading
import time
import urllib.parse
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks._cluster import (
    DATABASE,
    WRITE_PATH,
    cpu_s,
    create_database,
    print_line,
    start_process,
    write_at_full_speed,
)
from benchmarks._program import stop_servers_on_signal
from benchmarks.tsbs.bodies import moved
from benchmarks.tsbs.client import BadAnswer, Connection
from benchmarks.tsbs.generator import Workload, cpu_bodies
from benchmarks.tsbs.loader import Load, Target, endless
from benchmarks.tsbs.queries import queries
from tests.live.daemons import Cluster, request, wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from multiprocessing.connection import Connection as Pipe

    from benchmarks.tsbs.bodies import Body
    from tests.live.daemons import Daemon

_NORMAL = 2.0
"""Writes are back to normal when the p99 of half a second is at most this multiple of the p99 before the fault."""
_WINDOW_S = 0.5
_PARTS = ("cpu", "switch", "owner", "copy", "secrecy")


def wait_until_idle(nodes: list[Daemon]) -> None:
    """Wait until the nodes use almost no CPU time, so that delayed replication and flushes are also measured."""
    deadline_s = time.monotonic() + 60
    while time.monotonic() < deadline_s:
        before_s = sum(map(cpu_s, nodes))
        time.sleep(1)
        if sum(map(cpu_s, nodes)) - before_s < 0.05 * len(nodes):
            return


def cost_per_row(nodes: list[Daemon], options: argparse.Namespace) -> tuple[float, float]:
    """Run a write load, and return the total CPU time per row in microseconds and the rows per second."""
    before_s = sum(map(cpu_s, nodes))
    process, pipe = start_process(
        write_at_full_speed, nodes[0].address, Workload(options.hosts, 360), 2, options.seconds
    )
    assert pipe.recv() == "ready"
    pipe.send("go")
    stats = pipe.recv()
    process.join()
    wait_until_idle(nodes)
    return (sum(map(cpu_s, nodes)) - before_s) / stats["rows"] * 1e6, stats["rows"] / stats["elapsed_s"]


def measure_cpu(root: Path, options: argparse.Namespace) -> None:
    """Measure the CPU time of the same load on one node, and on three nodes with three replicas."""
    found: list[float] = []
    for count in (1, 3):
        cluster = Cluster(root / f"cpu{count}")
        try:
            nodes = cluster.grow(count) if count > 1 else [cluster.add().start()]
            create_database(nodes, count)
            cost_us, rate = cost_per_row(nodes, options)
        finally:
            cluster.close()
        found.append(cost_us)
        print_line(f"cpu: {count} node(s), {count} replica(s): {cost_us:.2f} µs/row, {rate:,.0f} rows/s acknowledged")
    print_line(f"cpu: three replicas at quorum use {found[1] / found[0]:.2f} times the CPU time of one node")


def measure_encryption(root: Path, options: argparse.Namespace) -> None:
    """Measure the throughput and CPU time of the same load with and without encryption between nodes."""
    secret = root / "secret"
    secret.write_text("the secret of all nodes of a benchmark")
    secret.chmod(0o600)
    clusters = {mode: Cluster(root / f"secrecy-{mode}") for mode in ("never", "always")}
    found: dict[str, list[tuple[float, float]]] = {mode: [] for mode in clusters}
    try:
        for mode, cluster in clusters.items():
            settings = {"meta": [f'cluster-secret-file = "{secret}"'], "cluster": [f'encryption = "{mode}"']}
            create_database(cluster.grow(3, settings=settings), 3)
        for _ in range(options.rounds):
            for mode, cluster in clusters.items():
                found[mode].append(cost_per_row(cluster.daemons, options))
    finally:
        for cluster in clusters.values():
            cluster.close()
    cost_us = {mode: statistics.median(cost for cost, _ in pairs) for mode, pairs in found.items()}
    rate = {mode: statistics.median(rows for _, rows in pairs) for mode, pairs in found.items()}
    for mode in clusters:
        print_line(f"secrecy: encryption {mode}: {cost_us[mode]:.2f} µs/row, {rate[mode]:,.0f} rows/s acknowledged")
    print_line(
        f"secrecy: encrypted writes use {cost_us['always'] / cost_us['never']:.2f} times the CPU time and reach "
        f"{rate['always'] / rate['never']:.2f} times the throughput"
    )


@dataclass
class Sample:
    """The start time, duration and outcome of one request."""

    began_s: float
    took_s: float
    good: bool


class RequestLoop:
    """A thread that sends requests sequentially and records a sample for each. Failed requests are retried."""

    def __init__(self, node: Daemon, make: Callable[[int], tuple[str, bytes | None]], pause_s: float) -> None:
        self.samples: list[Sample] = []
        self._node, self._make, self._pause_s = node, make, pause_s
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> list[Sample]:
        """Stop the thread and return its samples."""
        self._stopped.set()
        self._thread.join()
        return self.samples

    def _run(self) -> None:
        number, connection = 0, None
        while not self._stopped.is_set():
            path, body = self._make(number)
            began_s = time.monotonic()
            try:
                if connection is None:
                    connection = Connection(self._node.host, self._node.http_port, 30.0)
                response = connection.get(path) if body is None else connection.post(path, body)
                good = response.status in (200, 204) and b'"error"' not in response.body[-500:]
            except (OSError, BadAnswer):
                good = False
                if connection is not None:
                    connection.close()
                connection = None
            self.samples.append(Sample(began_s, time.monotonic() - began_s, good))
            number += good
            self._stopped.wait(self._pause_s)
        if connection is not None:
            connection.close()


def ms(values_s: list[float], share: float) -> float:
    """Return a percentile of the durations in milliseconds, or 0 if the list is empty."""
    return float(np.percentile(values_s, share)) * 1e3 if values_s else 0.0


def back_to_normal_s(samples: list[Sample], fault_s: float, normal_ms: float) -> float:
    """Return the seconds from the fault to the end of the last window with a failure or an elevated p99 latency."""
    last_s = 0.0
    windows: dict[int, list[Sample]] = {}
    for sample in samples:
        if sample.began_s >= fault_s:
            windows.setdefault(int((sample.began_s - fault_s) / _WINDOW_S), []).append(sample)
    for number, window in windows.items():
        slow = ms([sample.took_s for sample in window], 99) > _NORMAL * normal_ms
        if slow or not all(sample.good for sample in window):
            last_s = max(last_s, (number + 1) * _WINDOW_S)
    return last_s


def report_switch(what: str, fault_s: float, end_s: float, writes: list[Sample], reads: list[Sample]) -> None:
    """Print the write and read latencies and the failure counts for one fault."""
    before = [one.took_s for one in writes if one.began_s < fault_s]
    during = [one for one in writes if fault_s <= one.began_s < end_s]
    asked = [one for one in reads if fault_s <= one.began_s < end_s]
    failed_writes, failed_reads = (sum(not one.good for one in some) for some in (during, asked))
    normal_ms = ms(before, 99)
    print_line(
        f"switch: node {what}: writes at quorum p99 {ms([one.took_s for one in during], 99):.0f} ms, "
        f"max {ms([one.took_s for one in during], 100):.0f} ms (p99 before: {normal_ms:.0f} ms), "
        f"{failed_writes} of {len(during)} failed, recovered in {back_to_normal_s(during, fault_s, normal_ms):.1f} s"
    )
    print_line(
        f"switch: node {what}: reads p99 {ms([one.took_s for one in asked], 99):.0f} ms "
        f"({ms([one.took_s for one in reads if one.began_s < fault_s], 99):.0f} ms before), "
        f"{failed_reads} of {len(asked)} failed"
    )


def measure_switch(root: Path, options: argparse.Namespace) -> None:
    """Measure writes and reads through two of three nodes while the third is paused, then killed."""
    cluster = Cluster(root / "switch")
    try:
        nodes = cluster.grow(3)
        create_database(nodes, 3)
        bodies = list(cpu_bodies(Workload(options.hosts, 60), 200))
        for body in bodies:
            assert nodes[0].write(bytes(body.data), db=DATABASE, consistency="all").status == 204
        asked = [one.influxql for one in queries("single-groupby-1-1-1", Workload(options.hosts, 360), 20)]
        for what in ("paused", "killed"):
            leader = cluster.leader()
            victim = next(node for node in nodes if node is not leader)
            others = [node for node in nodes if node is not victim]
            writers = [
                RequestLoop(node, lambda n: (WRITE_PATH, bytes(bodies[n % len(bodies)].data)), 0.02) for node in others
            ]
            readers = [RequestLoop(node, lambda n: (_query_path(asked[n % len(asked)]), None), 0.02) for node in others]
            time.sleep(options.seconds / 2)
            fault_s = time.monotonic()
            assert victim.process is not None
            if what == "paused":
                os.kill(victim.process.pid, signal.SIGSTOP)
            else:
                victim.kill()
            time.sleep(options.seconds)
            end_s = time.monotonic()
            writes = [sample for caller in writers for sample in caller.stop()]
            reads = [sample for caller in readers for sample in caller.stop()]
            if what == "paused":
                os.kill(victim.process.pid, signal.SIGCONT)
                wait_until(lambda: nodes[0].status()["status"] == "pass", "all is well again", 60)
            report_switch(what, fault_s, end_s, writes, reads)
    finally:
        cluster.close()


def _query_path(text: str) -> str:
    return "/query?" + urllib.parse.urlencode({"db": DATABASE, "q": text})


def measure_owner(root: Path, options: argparse.Namespace) -> None:
    """Measure the same queries on the owner of all shards and on a node without the data role, in turn."""
    cluster = Cluster(root / "owner")
    try:
        owner = cluster.add().start()
        other = cluster.add(join=[owner.meta_address], settings={"data": ["enabled = false"]}).start()
        create_database([owner, other], 1)
        workload = Workload(options.hosts, 1_440)
        for body in cpu_bodies(workload, 5_000):
            assert owner.write(bytes(body.data), db=DATABASE).status == 204
        for kind in ("single-groupby-1-1-1", "cpu-max-all-8", "double-groupby-1", "double-groupby-all"):
            taken: dict[str, list[float]] = {"owner": [], "other": []}
            for one in queries(kind, workload, 20):
                for name, node in (("owner", owner), ("other", other)):
                    with Connection(node.host, node.http_port) as connection:
                        connection.get("/ping")
                        began_s = time.perf_counter()
                        response = connection.get(_query_path(one.influxql))
                        taken[name].append(time.perf_counter() - began_s)
                    assert response.status == 200 and b'"error"' not in response.body[-500:], response.body[:200]
            here, there = (statistics.median(taken[name]) * 1e3 for name in ("owner", "other"))
            print_line(
                f"owner: {kind}: {here:.1f} ms on an owner, {there:.1f} ms on a non-owner, ratio {there / here:.2f}"
            )
    finally:
        cluster.close()


def measure_copy(root: Path, options: argparse.Namespace) -> None:
    """Measure how long it takes to replace one of three nodes during writes."""
    cluster = Cluster(root / "copy")
    try:
        nodes = cluster.grow(3, settings={"transfer": ['max-throughput = "0"']} if options.unlimited else {})
        create_database(nodes, 3)
        filled = fill(nodes, options)
        wait_until_idle(nodes)
        lost = nodes[2]
        rows = {row["tcp_addr"]: row["data_id"] for row in nodes[0].status()["nodes"]}
        lost_id = rows[lost.address]
        lost.kill()
        fresh = cluster.add(join=[nodes[0].meta_address], settings=lost.settings).start()
        wait_until(lambda: fresh.address in {row["tcp_addr"] for row in nodes[0].status()["nodes"]}, "it is a member")
        fresh_id = next(row["data_id"] for row in nodes[0].status()["nodes"] if row["tcp_addr"] == fresh.address)
        bodies = list(cpu_bodies(following_workload(filled), 500))
        process, pipe = start_process(
            write_at_rate, nodes[0].address, bodies, following_workload(filled), options.live_rate
        )
        assert pipe.recv() == "ready"
        writer = RequestLoop(nodes[1], small_bodies(filled), 0.01)
        pipe.send("go")
        time.sleep(options.seconds)
        used_s = {node.address: cpu_s(node) for node in (*nodes[:2], fresh)}
        began_s = time.monotonic()
        apply_change(nodes[0], {"op": "replace", "node": lost_id, "to": fresh_id})
        wait_until(lambda: nodes[0].status()["moves"]["copies"] > 0, "it has begun", 60)
        found = wait_for_copies(nodes[0], began_s)
        used_s = {node.address: cpu_s(node) - used_s[node.address] for node in (*nodes[:2], fresh)}
        pipe.send("stop")
        stats = pipe.recv()
        process.join()
        report_copy(found, used_s.values(), [lost.root / "data", fresh.root / "data"])
        report_write_latency(writer.stop(), began_s, found, stats)
    finally:
        cluster.close()


@dataclass
class CopyTimes:
    """The size of the transferred files, and the seconds until the transfer and the ownership change completed."""

    file_bytes: int
    files_s: float
    owners_s: float


def wait_for_copies(node: Daemon, began_s: float) -> CopyTimes:
    """Wait until all shard transfers are complete, and return their size and duration."""
    sizes: dict[int, int] = {}
    files_s, deadline_s = 0.0, time.monotonic() + 1_800
    while time.monotonic() < deadline_s:
        moves = node.get("/cluster/moves").json["moves"]
        sizes.update({one["shard"]: one["total_bytes"] for one in moves if one["total_bytes"]})
        if any(one["state"] in ("waiting", "copying", "failed") for one in moves):
            files_s = time.monotonic() - began_s
        if not moves:
            return CopyTimes(sum(sizes.values()), files_s, time.monotonic() - began_s)
        time.sleep(0.2)
    raise AssertionError("the shard transfer did not finish")


def report_copy(times: CopyTimes, used_s: Iterable[float], directories: list[Path]) -> None:
    """Print the results of the shard transfer.

    ``directories`` contains the data directories of the lost node and of its replacement.
    """
    size_mb = times.file_bytes / 1e6
    on_disk = [sum(one.stat().st_size for one in there.rglob("*.parquet")) / 1e6 for there in directories]
    print_line(
        f"copy: {size_mb:.0f} MB of files copied in {times.files_s:.1f} s, {size_mb / times.files_s:.0f} MB/s, "
        f"ownership after {times.owners_s:.1f} s, {size_mb / times.owners_s:.0f} MB/s, with concurrent writes"
    )
    print_line(
        f"copy: CPU time of the two owners and the new node: "
        f"{', '.join(f'{used:.1f}' for used in used_s)} s; disk usage: lost node {on_disk[0]:.0f} MB, "
        f"new node {on_disk[1]:.0f} MB"
    )


def report_write_latency(samples: list[Sample], began_s: float, times: CopyTimes, stats: dict[str, Any]) -> None:
    """Print the write latency before and during the shard transfer."""
    before = [one.took_s for one in samples if one.began_s < began_s]
    during = [one.took_s for one in samples if began_s <= one.began_s < began_s + times.owners_s]
    print_line(
        f"copy: live writes at quorum: median {ms(before, 50):.1f} ms before, {ms(during, 50):.1f} ms during, "
        f"{ms(during, 50) / ms(before, 50):.2f} times; p99 {ms(before, 99):.0f} and {ms(during, 99):.0f} ms; "
        f"{stats['rows'] / stats['elapsed_s']:,.0f} rows/s, "
        f"{sum(not one.good for one in samples)} of {len(samples)} failed"
    )


def fill(nodes: list[Daemon], options: argparse.Namespace) -> Workload:
    """Write ``--copy-rows`` rows without repeated values, which would compress to very small files."""
    workload = Workload(options.hosts, -(-options.copy_rows // options.hosts))
    for number, body in enumerate(cpu_bodies(workload, 5_000)):
        response = nodes[number % 3].write(bytes(body.data), timeout_s=60, db=DATABASE, consistency="quorum")
        assert response.status == 204, response
    return workload


def following_workload(filled: Workload, offset_ns: int = 0) -> Workload:
    """Return a workload whose timestamps follow the stored rows, as live writes would."""
    return Workload(filled.hosts, 360, start_ns=filled.end_ns + offset_ns, seed=filled.seed + 1)


def write_at_rate(pipe: Pipe, address: str, bodies: list[Body], workload: Workload, rate: float) -> None:
    """Write to one node at a fixed rate until a message arrives on the pipe. Runs in a child process."""
    host, port = address.rsplit(":", 1)
    pipe.send("ready")
    pipe.recv()
    load = Load(Target(host, int(port), WRITE_PATH), endless(bodies, workload.end_ns - workload.start_ns), 2, rate)
    pipe.recv()
    pipe.send(load.stop().figures())


def small_bodies(filled: Workload) -> Callable[[int], tuple[str, bytes | None]]:
    """Return a function that builds request number N, with one row per host and timestamps that increase with N."""
    workload = following_workload(filled, 10**9)
    bodies = list(cpu_bodies(workload, workload.hosts))
    span_ns = workload.end_ns - workload.start_ns
    return lambda number: (
        WRITE_PATH,
        bytes(moved(bodies[number % len(bodies)], number // len(bodies) * span_ns).data),
    )


def apply_change(node: Daemon, change: dict[str, Any]) -> None:
    """Apply a cluster change such as a node replacement. Raise AssertionError with the reason if it is rejected."""
    response = request("POST", node.url("/cluster/apply"), json.dumps(change).encode(), timeout_s=60)
    assert response.status == 200, response.body


def main() -> None:
    """Run the selected parts and print the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default=",".join(_PARTS), help="comma-separated parts to run: " + ", ".join(_PARTS))
    parser.add_argument("--seconds", type=float, default=10.0)
    parser.add_argument("--hosts", type=int, default=100)
    parser.add_argument("--copy-rows", type=int, default=5_000_000, help="rows to store before the node is replaced")
    parser.add_argument(
        "--live-rate", type=float, default=5_000.0, help="rows per second written during the replacement"
    )
    parser.add_argument("--rounds", type=int, default=3, help="repetitions of the secrecy part")
    parser.add_argument("--unlimited", action="store_true", help="do not throttle shard transfers")
    options = parser.parse_args()
    stop_servers_on_signal()
    print_line(f"initial load average: {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")
    measures = {
        "cpu": measure_cpu,
        "switch": measure_switch,
        "owner": measure_owner,
        "copy": measure_copy,
        "secrecy": measure_encryption,
    }
    with tempfile.TemporaryDirectory() as name:
        for part in options.only.split(","):
            measures[part](Path(name), options)


if __name__ == "__main__":
    main()
