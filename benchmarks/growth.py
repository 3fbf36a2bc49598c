"""Grows a cluster from three to seven nodes under writes, without any command, and measures the resulting balance."""

from __future__ import annotations

import argparse
import random
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.live.daemons import Cluster, Daemon, wait_until

HOSTS, WEEK_NS = 500, 604_800 * 10**9


def write(node: Daemon, times_ns: list[int]) -> bool:
    """Write a point for every host and time, and return True if the write was acknowledged."""
    lines = (f"cpu,host=h{host} v={random.random()} {at_ns}" for at_ns in times_ns for host in range(HOSTS))
    try:
        return node.write("\n".join(lines), db="d").status == 204
    except OSError:
        return False


def keep_writing(nodes: list[Daemon], stop: threading.Event) -> list[tuple[bool, float]]:
    """Write through each node in turn, and return the outcome and duration of every write."""
    results: list[tuple[bool, float]] = []
    while not stop.wait(0.25):
        started_s = time.monotonic()
        results.append((write(nodes[len(results) % len(nodes)], [time.time_ns()]), time.monotonic() - started_s))
    return results


def spread(loads: list[float]) -> str:
    """Format the lowest and the highest load relative to the mean."""
    mean = sum(loads) / len(loads)
    return f"{min(loads) / mean:.2f} to {max(loads) / mean:.2f} of the mean"


def grow(cluster: Cluster, nodes: list[Daemon]) -> None:
    """Add four nodes, and print how balancing proceeds."""
    first, started_s = nodes[0], time.monotonic()
    for node in [cluster.add(join=[first.meta_address]).start(wait=False) for _ in range(4)]:
        node.wait_ready()
        nodes.append(node)
    for state in ("moving", "balanced"):
        wait_until(lambda: balancing_state(first) == state, state, 1800, 0.5)  # noqa: B023
        print(f"{state}: {time.monotonic() - started_s:.0f} s after the new processes started", flush=True)
    before = [node.metric("dsdb_storage_points_total") for node in nodes]
    time.sleep(20)
    after = [node.metric("dsdb_storage_points_total") for node in nodes]
    print("current writes:", spread([new - old for new, old in zip(after, before, strict=True)]))
    rows = first.get("/cluster/nodes").json["nodes"]
    print("bytes:", spread([row["bytes"] for row in rows]), f"({sum(row['bytes'] for row in rows) / 1e6:.0f} MB)")
    moves = sum(node.log.count("shard copy complete") for node in nodes[3:])
    print(f"moves: {moves} of {sum(row['shards'] for row in rows)} replicas")


def balancing_state(node: Daemon) -> str:
    """Return the state of balancing, or an empty string if the leader did not respond."""
    return str((node.get("/cluster/status").json["balancing"] or {}).get("state", ""))


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--weeks", type=int, default=26, help="weeks of history, with 100,000 points each")
    parser.add_argument("--replicas", type=int, default=3)
    options, stop = parser.parse_args(), threading.Event()
    with tempfile.TemporaryDirectory() as root, ThreadPoolExecutor(1) as pool:
        cluster = Cluster(Path(root))
        try:
            nodes = cluster.grow(3)
            nodes[0].rows(f"CREATE DATABASE d WITH REPLICATION {options.replicas}")
            for week in range(1, options.weeks + 1):
                start_ns = time.time_ns() - week * WEEK_NS
                assert write(nodes[0], [start_ns + second * 10**9 for second in range(200)])
            writer = pool.submit(keep_writing, nodes, stop)
            grow(cluster, nodes)
            stop.set()
            outcomes, seconds = zip(*writer.result(), strict=True)
            print(f"writes: {outcomes.count(False)} of {len(outcomes)} failed; the slowest took {max(seconds):.2f} s")
            counts = {node.rows("SELECT count(v) FROM cpu", db="d")[0][1] for node in nodes}
            print("points:", *counts, "found of", HOSTS * (200 * options.weeks + sum(outcomes)))
        finally:
            stop.set()
            cluster.close()


if __name__ == "__main__":
    main()
