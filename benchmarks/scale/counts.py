"""The counting pass: requests between nodes and bytecodes, on a cluster without background traffic."""

from __future__ import annotations

import json
import os
import signal
import time
from collections import Counter
from typing import TYPE_CHECKING

from benchmarks.scale import launcher
from benchmarks.scale.deployment import deploy
from benchmarks.scale.meters import DATA_ROUTES, served_requests
from benchmarks.tsbs.processes import process_family
from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from benchmarks.scale.deployment import Deployment
    from benchmarks.scale.results import Results
    from benchmarks.scale.workloads import Workload

_SETTINGS = {
    "anti-entropy": ['check-interval = "24h"'],
    "cluster": [f'{name}-timeout = "50s"' for name in ("write", "shard-writer", "shard-mapper")],
}
_LIGHT_REQUESTS = 48
_HEAVY_REQUESTS = 6
_DRAIN_S = 0.1
"""The time for the last write to reach its second replica."""


def count(root: Path, address: str, size: int, workloads: Sequence[Workload], results: Results) -> None:
    """Start an instrumented cluster, and record the counts of each workload."""
    root.mkdir()
    options = {"host": address, "prefix": launcher.command(root), "monitored": False, "settings": _SETTINGS}
    with deploy(root, size, workloads, **options) as deployment:
        for pid in deployment.pids:
            os.kill(pid, signal.SIGUSR1)
        time.sleep(launcher.HEARTBEAT_PERIOD_S if size > 1 else 0)
        for workload in workloads:
            _count_workload(root, deployment, workload, results)
        _toggle_counting(root, deployment)
        time.sleep(1)
        _record_bytecodes("one idle second", size, _toggle_counting(root, deployment), 1, results)


def _count_workload(root: Path, deployment: Deployment, workload: Workload, results: Results) -> None:
    def data_requests() -> float:
        return sum(served_requests(node, DATA_ROUTES) for node in deployment.nodes)

    size = deployment.size
    requests = _HEAVY_REQUESTS if workload.is_heavy else _LIGHT_REQUESTS
    deployment.warm_up(workload, requests, 2)
    time.sleep(_DRAIN_S)
    before = data_requests()
    _toggle_counting(root, deployment)
    sent = deployment.run(workload, requests, 1)
    time.sleep(_DRAIN_S)
    _record_bytecodes(workload.name, size, _toggle_counting(root, deployment), sent, results)
    after = data_requests()
    results.add(workload.name, size, requests=(after - before) / sent)
    if not workload.rows:  # Concurrent writes share their requests to other nodes.
        connections = workload.connections(size)["many"]
        sent = deployment.run(workload, connections, connections)
        time.sleep(_DRAIN_S)
        results.add(f"{workload.name}, many", size, requests=(data_requests() - after) / sent)


def _record_bytecodes(row: str, size: int, counts: Counter[str], requests: int, results: Results) -> None:
    results.add(row, size, bytecodes=counts.total() / requests)
    results.profiles[f"{row}, size {size}"] = [(name, total / requests) for name, total in counts.most_common()]


def _toggle_counting(root: Path, deployment: Deployment) -> Counter[str]:
    """Start or stop counting in all nodes and SQL workers, and return the bytecodes by function."""
    files = {pid: root / str(pid) for node in deployment.pids for pid in process_family(node)}
    for pid, file in files.items():
        file.write_text("")
        os.kill(pid, signal.SIGUSR2)
    wait_until(lambda: all(file.read_text().endswith("\n") for file in files.values()), "all processes have reported")
    counts: Counter[str] = Counter()
    for file in files.values():
        for name, total in json.loads(file.read_text()):
            counts[name] += total
    return counts
