"""A host with several processes in an in-process cluster. The test takes the part of the supervisor."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from dsdbd.config import HostProcess
from dsdbd.errors import ProcessRetired
from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from tests.inprocess.cluster import InProcessCluster, Node


class Host:
    """The processes of one service. All of them advertise the client address of the first."""

    def __init__(self, cluster: InProcessCluster, join: Host | None = None, **options: Any) -> None:
        self._cluster, self._options = cluster, options
        self.first = cluster.add(join=[join.first.meta_address] if join else [], **options)
        self.processes: list[Node] = [self.first]

    def start(self, count: int, *, wait: bool = True) -> Host:
        """Kill any running processes, and start ``count`` processes and the surplus ones."""
        self.kill()
        shared = {"meta": ["enabled = false"], "http": [f'advertise-address = "{self.first.address}"']}
        options = self._options | {"settings": self._options.get("settings", {}) | shared}
        while len(self.processes) < count:
            self.processes.append(self._cluster.add(join=[self.first.address], **options))
        for number, node in enumerate(self.processes, 1):
            node.host_process = HostProcess(number, count)
            node.start(wait=wait and number <= count)
        return self

    def kill(self) -> None:
        for node in self.processes:
            node.kill()

    def wait_retired(self) -> None:
        """Wait until the surplus processes have stopped, and forget them."""
        while (last := self.processes[-1]).host_process.is_surplus:
            wait_until(lambda: last.exit_code is not None, f"{last} has stopped", 120)
            assert last.exit_code == ProcessRetired.exit_code, last.log[-2000:]
            self.processes.pop()

    @property
    def ids(self) -> list[int]:
        """The data node IDs of the processes, which must be running."""
        return [node.call(lambda services: services.node.data_id) for node in self.processes]


def start_hosts(cluster: InProcessCluster, *counts: int, **options: Any) -> list[Host]:
    """Start a cluster of hosts with the given numbers of processes."""
    first = Host(cluster, **options).start(counts[0])
    hosts = [first, *(Host(cluster, first, **options).start(count) for count in counts[1:])]
    cluster.barrier()
    return hosts
