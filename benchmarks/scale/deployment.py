"""A running cluster with the databases of the selected workloads."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from typing import TYPE_CHECKING, Any

from benchmarks.scale import fleet
from benchmarks.scale.traffic import Balancer
from benchmarks.scale.workloads import HISTORY
from benchmarks.tsbs.systems import ServerFailed
from tests.live.daemons import Cluster, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

    from benchmarks.scale.workloads import Workload
    from tests.live.daemons import Daemon

_TIMEOUT_S = 90.0
_CHECKS = ("leader", "partition", "peers", "shards", "handoff")


class Deployment:
    """The nodes of one or more independent clusters of ``size`` nodes, which share the requests equally."""

    def __init__(self, nodes: list[Daemon], size: int, workloads: Sequence[Workload]) -> None:
        self.nodes = nodes
        self.size = size
        self.pids = [pid for node in nodes if node.process for pid in node.process_ids().values() or [node.process.pid]]
        self.workloads = workloads
        self.balancer = Balancer(nodes)
        self._next_ms = 0
        self._warm: set[Workload] = set()

    def load(self) -> None:
        """Create the databases, the history, and the series of each write workload."""
        first = self.nodes[0]
        databases = sorted({workload.database for workload in self.workloads})
        for name in databases:
            # With this duration, a shard group covers one day by default.
            first.rows(f"CREATE DATABASE {name} WITH {'DURATION 30d ' if name == HISTORY else ''}REPLICATION 2")
        hosts = max((workload.variants for workload in self.workloads if workload.database == HISTORY), default=0)
        for body in fleet.history(hosts) if hosts else ():
            if (answer := first.write(body, db=HISTORY, consistency="all")).status != 204:
                raise ServerFailed(f"cannot load the history: {answer.body[:300]!r}")
        for workload in self.workloads:
            if workload.name == "skew":
                earlier = workload.requests(workload.variants, fleet.END_MS - fleet.WEEK_MS)
                for response in self.balancer.send(earlier, self.size):
                    workload.verify(response)
            if not workload.rows:
                self.run(workload, 1, 1)
                self.run(workload, workload.variants, workload.connections(self.size)["few"])

    def next_requests(self, workload: Workload, count: int) -> list[bytes]:
        """Return at least ``count`` requests: the same number for each node."""
        count += -count % len(self.pids)
        start_ms = max(self._next_ms, int(time.time() * 1000))
        self._next_ms = start_ms + count
        return workload.requests(count, start_ms)

    def run(self, workload: Workload, count: int, connections: int) -> int:
        """Send at least ``count`` requests, verify the responses, and return their number."""
        responses = self.balancer.send(self.next_requests(workload, count), connections)
        for response in responses:
            workload.verify(response)
        return len(responses)

    def is_warm(self, workload: Workload) -> bool:
        """Return whether ``warm_up`` has been called for a workload."""
        return workload in self._warm

    def warm_up(self, workload: Workload, count: int, connections: int) -> None:
        """Open connections and start SQL workers. The first call also fills the caches for ``count`` requests."""
        self.run(workload, connections if workload in self._warm else count, connections)
        self._warm.add(workload)

    def wait_healthy(self) -> None:
        """Wait until every node knows a leader, reaches all peers, and has no hints."""

        def is_healthy(node: Daemon) -> bool:
            return all(check["name"] not in _CHECKS for check in node.get("/health").json["checks"])

        wait_until(lambda: all(map(is_healthy, self.nodes)), "the cluster is healthy", _TIMEOUT_S, 0.2)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Let the nodes run, and then suspend them, so that they use no CPU time while another cluster is measured."""
        self._signal(signal.SIGCONT)
        try:
            yield
        finally:
            self._signal(signal.SIGSTOP)

    def _signal(self, number: signal.Signals) -> None:
        # A running supervisor would replace its suspended processes.
        for pid in {*self.pids, *(node.process.pid for node in self.nodes if node.process)}:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)


@contextlib.contextmanager
def deploy(
    root: Path, size: int, workloads: Sequence[Workload], copies: int = 1, *, one_service: bool = False, **options: Any
) -> Iterator[Deployment]:
    """Start and load ``copies`` clusters, and kill them afterwards. The options are those of ``Daemon``."""
    if "PYTEST_VERSION" not in os.environ:
        options["environ"] = {"PYTHONDONTWRITEBYTECODE": ""}  # Otherwise, every node may compile the source again.
    with contextlib.ExitStack() as stack:
        nodes: list[Daemon] = []
        for copy in range(copies):
            cluster = stack.enter_context(contextlib.closing(Cluster(root / str(copy))))
            _start(cluster, size, workloads, {**options, "processes": size if one_service else 1})
            nodes += cluster.daemons
        deployment = Deployment(nodes, size, workloads)
        with contextlib.closing(deployment.balancer):
            yield deployment


def _start(cluster: Cluster, size: int, workloads: Sequence[Workload], options: dict[str, Any]) -> None:
    first = cluster.add(**options).start()
    for node in [
        cluster.add(join=[first.meta_address], **options).start(wait=False) for _ in range(size - first.processes)
    ]:
        node.wait_ready(_TIMEOUT_S)
    if first.processes == 1:
        cluster.wait_servers(size, _TIMEOUT_S)
    deployment = Deployment(cluster.daemons, size, workloads)
    with contextlib.closing(deployment.balancer):
        deployment.wait_healthy()
        deployment.load()
