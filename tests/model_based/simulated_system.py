"""The system under test on the in-process cluster, where many nodes and long waits are cheap."""

from __future__ import annotations

import contextlib
import shutil
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_cli
from tests.live.daemons import request, wait_until
from tests.model_based.system import DATABASE, TIMEOUT_S, Difference, System

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from dsdbd.meta.state import MetaState


@dataclass(eq=False, repr=False, kw_only=True)
class SimulatedNode(Node):
    """An in-process node with the interface of ``system.Node``."""

    repeated: dict[str, bytes] = field(default_factory=dict)

    def __str__(self) -> str:
        return self.root.name

    def send(self, method: str, path: str, body: bytes | None = None, **params: str) -> tuple[int, bytes]:
        response = request(method, self.url(path, db=DATABASE, **params), body, timeout_s=TIMEOUT_S)
        return response.status, response.body

    def disconnect(self) -> None:
        """Do nothing, because each request has its own connection."""


class SimulatedSystem(System):
    """Adds backups and downsampling. The nodes have no maintenance port, but flush when they are stopped."""

    def back_up(self, node: SimulatedNode) -> None:
        shutil.rmtree(self._cluster.root / "backup", ignore_errors=True)
        self._run_tool(node, "backup")

    def restore(self, node: SimulatedNode, database: str) -> None:
        self._run_tool(node, "restore", *(() if database == DATABASE else ("-newdb", database)))

    def _metadata(self, node: SimulatedNode) -> MetaState:
        return node.call(lambda services: services.node.metadata.state)  # Not all of these nodes are voters.

    def _run_tool(self, node: SimulatedNode, *words: str) -> None:
        self.trace.append(f"  {node}: dsdb {' '.join(words)}")
        done = run_cli(*words, "-host", node.address, "-database", DATABASE, self._cluster.root / "backup")
        if done.returncode:
            raise Difference(done.stdout + done.stderr)

    def downsample(self, node: SimulatedNode, policy: str) -> None:
        """Replace all points of a retention policy with summaries."""
        self.execute(node, f"ALTER RETENTION POLICY {policy} ON {DATABASE} DOWNSAMPLE TO 1h AFTER 1d")
        wait_until(
            lambda: [one["pending"] for one in node.status()["downsampling"]] == [0],
            "all is downsampled",
            TIMEOUT_S,
            0.2,
        )
        self._cluster.barrier()


@contextlib.contextmanager
def simulated_system(root: Path, nodes: int, trace: list[str]) -> Iterator[SimulatedSystem]:
    settings = {
        "retention": ['check-interval = "1s"'],
        "data": ["query-log-enabled = false"],
        "http": ["log-enabled = false"],
    }
    with InProcessCluster(root) as cluster:
        for number in range(1, nodes + 1):
            join = [first.meta_address for first in cluster.daemons[:1]]
            node = SimulatedNode(root / f"node{number}", cluster=cluster, join=join, settings=settings, monitored=False)
            cluster.daemons.append(node)
            node.start(wait=number == 1)
        system = SimulatedSystem(cluster, trace)
        system.wait_available()
        yield system
