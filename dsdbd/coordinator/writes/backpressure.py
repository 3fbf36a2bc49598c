"""Slows writers down while the node is short of memory, before it rejects their writes."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.cluster.local_node import LocalNode

_POLL_INTERVAL_S = 0.02


async def wait_for_memory(node: LocalNode, must_wait: Callable[[], bool] = lambda: False) -> None:
    """Wait while the memory budget is exhausted or ``must_wait`` is true, for at most half of a write's timeout.

    Raises Overloaded if the budget is still exhausted then.
    """
    cluster = node.config.cluster
    deadline_s = time.monotonic() + min(cluster.write_timeout_s, cluster.shard_writer_timeout_s) / 2
    while (is_exhausted := node.memory.is_exhausted()) or must_wait():
        if time.monotonic() > deadline_s:
            if is_exhausted:
                raise node.memory.rejection("the points were not stored")
            return
        await asyncio.sleep(_POLL_INTERVAL_S)
