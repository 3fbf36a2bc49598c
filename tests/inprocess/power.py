"""An in-process cluster whose nodes can lose power."""

from __future__ import annotations

import shutil
import time
from typing import TYPE_CHECKING, Any

from tests.helpers.disk import Crash, Disk, write_image
from tests.inprocess.cluster import InProcessCluster, Node

if TYPE_CHECKING:
    from pathlib import Path


class ClusterWithDisks(InProcessCluster):
    """A cluster that tracks what each node has synced since its first start."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.disks: dict[Node, Disk] = {}

    def add(self, root: Path | None = None, **options: Any) -> Node:
        node = super().add(root, **options)
        self.disks[node] = Disk(node.root)
        node.on_sync = lambda descriptor: self.disks[node].sync(descriptor)
        return node

    def slow_down(self, node: Node, seconds: float, pattern: str = "*") -> None:
        """Delay a node's syncs of the paths that match ``pattern``, to expose any response that does not wait."""
        self.disks[node].before_sync = lambda path: path.match(pattern) and time.sleep(seconds)

    def holders(self, text: str, directory: str) -> set[Node]:
        """Return the nodes that have ``text`` on stable storage in a file under ``directory``, such as ``wal``."""
        return {
            node
            for node, disk in self.disks.items()
            for name, content in self.scheduler.run(disk.image)
            if name.startswith(f"{directory}/") and content and text.encode() in content
        }

    def cut_power(self, *nodes: Node, crash: Crash = Crash.POWER) -> None:
        """Kill the nodes, and keep only what a crash of all of them at this moment would leave. Logs are kept."""
        images = self.scheduler.run(lambda: [self.disks[node].image(crash) for node in nodes])
        for node, image in zip(nodes, images, strict=True):
            node.kill()
            log = node.log
            self.disks[node].close()
            shutil.rmtree(node.root)
            node.root.mkdir()
            write_image(image, node.root)
            node.log_path.write_text(log)
            self.disks[node] = Disk(node.root)

    def restart(self, *nodes: Node) -> None:
        """Start stopped nodes together, and wait until all of them are ready."""
        for node in nodes:
            node.start(wait=False)
        for node in nodes:
            node.wait_ready()

    def close(self) -> None:
        try:
            super().close()
        finally:
            for disk in self.disks.values():
                disk.close()
