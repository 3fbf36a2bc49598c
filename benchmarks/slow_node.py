"""Measure how much one slow node delays writes and reads through the other nodes.

    python -m benchmarks.slow_node [--nodes 3] [--replicas 3] [--seconds 20] [--faults disk,network] [--follower]

Starts real daemons in the sandbox of the fault campaign, so it needs root, iptables and a C compiler. The slow node is
the Raft leader unless ``--follower`` is given. Each of its syncs takes 0.8 s, or each packet between it and a peer is
delayed by 0.6 s in both directions. One client sends writes and queries to the other nodes in turn. The p99 latency,
from 5 s after the start of the fault, is compared with the p99 just before the fault. The target is a ratio of 2.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlencode

from benchmarks._cluster import DATABASE, create_database, print_line
from benchmarks._program import names_from, stop_servers_on_signal
from benchmarks.tsbs.client import Connection
from tests.fault.machine import netns, sandbox
from tests.live.daemons import Cluster, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Daemon

_SLOW_SYNCS = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static int sync_late(long call, int fd) {
    const char *flag = getenv("SLOW_SYNC_FLAG");
    if (flag && access(flag, F_OK) == 0) usleep(800000);
    return syscall(call, fd);
}
int fsync(int fd) { return sync_late(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_late(SYS_fdatasync, fd); }
"""
_FAULTS = ("disk", "network")
_GRACE_S = 5.0
_ROUND_S = 0.04
_BODY = "\n".join(f"m,host=h{host} value=1" for host in range(20)).encode()
_SQL = "SELECT sum(value) FROM m WHERE time > now() - INTERVAL '3 seconds'"
_REQUESTS = {
    "write": f"/write?db={DATABASE}",
    "InfluxQL": "/query?" + urlencode({"db": DATABASE, "q": "SELECT sum(value) FROM m WHERE time > now() - 3s"}),
    "PromQL": f"/prometheus/{DATABASE}/api/v1/query?" + urlencode({"query": "sum(sum_over_time(m[3s]))"}),
    "SQL": "/sql?" + urlencode({"db": DATABASE, "q": _SQL}),
}


def measure(nodes: list[Daemon], seconds: float) -> tuple[dict[str, list[float]], int]:
    """Return the latencies of each kind of request in milliseconds, and the number of failed or stale responses."""
    end_s, taken_ms, failed = time.monotonic() + seconds, defaultdict(list), 0
    with contextlib.ExitStack() as stack:
        connections = itertools.cycle([stack.enter_context(Connection(one.host, one.http_port)) for one in nodes])
        while (round_s := time.monotonic()) < end_s:
            connection = next(connections)
            for kind, path in _REQUESTS.items():
                began_s = time.monotonic()
                response = (
                    connection.post(path, _BODY) if kind == "write" else connection.get(path + "&allow_stale=false")
                )
                taken_ms[kind].append((time.monotonic() - began_s) * 1e3)
                failed += response.status >= 300
            time.sleep(max(0.0, round_s + _ROUND_S - time.monotonic()))
    return taken_ms, failed


def compare(cluster: Cluster, network: netns.Network, fault: str, options: argparse.Namespace) -> None:
    """Print the latencies before and during one fault, and the time to recover from it."""
    leader = cluster.leader()
    slow = next(node for node in cluster.daemons if (node is leader) != options.follower)
    others, flag = [node for node in cluster.daemons if node is not slow], Path(slow.environ["SLOW_SYNC_FLAG"])
    measure(others, _GRACE_S)
    normal, _ = measure(others, options.seconds)
    if fault == "disk":
        flag.touch()
    else:
        network.delay(cluster.daemons.index(slow) + 1, 600)
    began_s = time.monotonic()
    _, failed_early = measure(others, _GRACE_S)
    print_line(
        f"slow {fault}: measuring from {time.monotonic() - began_s:.1f} s; {failed_early} requests failed before"
    )
    impaired, failed = measure(others, options.seconds)
    is_named = f"node {slow.address} is slow" in str(others[0].status()["problems"])
    for kind, taken_ms in impaired.items():
        before_ms, during_ms = (
            statistics.quantiles(one, n=100, method="inclusive")[-1] for one in (normal[kind], taken_ms)
        )
        print_line(
            f"  {kind:8} p99 {before_ms:6.1f} -> {during_ms:6.1f} ms, ratio {during_ms / before_ms:.2f}",
            f"({len(taken_ms)} requests, slowest {max(taken_ms):.0f} ms)",
        )
    print_line(f"  failed requests: {failed}; named by the status: {is_named}; is the leader: {slow.is_leader()}")
    flag.unlink(missing_ok=True)
    network.heal()
    began_s = time.monotonic()
    wait_until(lambda: others[0].status()["status"] == "pass", "the status passes", 60, 0.2)
    print_line(f"  the status passes {time.monotonic() - began_s:.1f} s after the fault")


def run_in_sandbox(work: Path, options: argparse.Namespace) -> None:
    """Start the cluster and measure each fault."""
    sandbox.enter(work, 1 << 20)
    library, cluster, network = str(work / "slow.so"), Cluster(work), netns.Network()
    sandbox.command("cc", "-shared", "-fPIC", "-xc", "-", "-o", library, data=_SLOW_SYNCS)
    secret = work / "secret"
    secret.touch(0o600)
    secret.write_text(os.urandom(32).hex())
    network.open()
    with contextlib.closing(cluster):
        for _ in range(options.nodes):
            number = network.add()
            cluster.add(
                host=netns.address(number),
                http_port=8088,
                meta_port=8091,
                prefix=network.inside(number),
                join=[node.meta_address for node in cluster.daemons[:1]],
                settings={"meta": [f'cluster-secret-file = "{secret}"']},
                environ={"LD_PRELOAD": library, "SLOW_SYNC_FLAG": str(work / f"slow{number}")},
            ).start()
        cluster.wait_servers(options.nodes)
        create_database(cluster.daemons, options.replicas)
        for node in cluster.daemons:
            measure([node], _ROUND_S)  # starts the SQL worker
        for fault in options.faults:
            compare(cluster, network, fault, options)


def main() -> int:
    """Run the benchmark in a sandbox and print its report."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--replicas", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=20, help="the duration of each measurement")
    parser.add_argument("--faults", type=names_from(_FAULTS), default=_FAULTS)
    parser.add_argument("--follower", action="store_true", help="slow down a follower instead of the Raft leader")
    parser.add_argument("--work", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.work:
        run_in_sandbox(options.work, options)
        return 0
    if reason := sandbox.missing():
        sys.exit(f"this benchmark cannot run: {reason}")
    stop_servers_on_signal()
    with tempfile.TemporaryDirectory() as work:
        code = sandbox.run(
            "benchmarks.slow_node", [*sys.argv[1:], "--work", work], Path(work), 400 + 4 * options.seconds
        )
        sys.stdout.write(Path(work, "output").read_text())
    return code


if __name__ == "__main__":
    sys.exit(main())
