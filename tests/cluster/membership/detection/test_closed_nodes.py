"""Nodes that are paused or have a full disk temporarily receive no shards."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.cluster.membership.detection.closed_nodes import closed_nodes
from dsdbd.meta.state import DataNode
from dsdbd.system.disk.free_space import Disk, Space
from tests.helpers.lone_node import lone_node, services_of, state_of

if TYPE_CHECKING:
    from pathlib import Path


def test_paused_nodes_and_those_with_a_full_disk_are_closed(tmp_path: Path) -> None:
    async def check() -> None:
        node = lone_node(tmp_path, state_of())
        detector = services_of(node).detector
        ends_ns = {2: node.clock.now_ns() + 10**12, 3: node.clock.now_ns()}
        others = (DataNode(one, f"u{one}", "", "", paused_until_ns=until_ns) for one, until_ns in ends_ns.items())
        node.metadata.state = state_of(data_nodes=tuple(others))
        assert closed_nodes(node, detector) == (2,)
        node.disks.disks["data"] = Disk((tmp_path,), Space(free=1, total=100), reserve=5)
        assert closed_nodes(node, detector) == (1, 2)

    asyncio.run(check())
