"""Keeps writes within the memory budget by throttling writers and rejecting writes that do not fit."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

from dsdbd.errors import TOO_LARGE, BodyTooLarge
from dsdbd.model.point_sets import count_series_and_columns
from dsdbd.system.memory.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.model.columns import Points
    from dsdbd.system.memory.memory_budget import MemoryBudget

_POLL_INTERVAL_S = 0.02
_SERIES_BYTES, _FIELD_BYTES = 600, 2_500
"""The estimated peak memory that a write needs for each new series and for each new field, respectively.

The estimates include flushing and metadata.
"""


def check_cardinality(memory: MemoryBudget, points: Sequence[Points]) -> None:
    """Raise BodyTooLarge if a single write could exceed the memory limit of the series index.

    The limit is otherwise checked only between writes.
    """
    series, fields = count_series_and_columns(points)
    share_bytes = memory.limit_bytes(Share.SERIES)
    for count, size_bytes, what in ((series, _SERIES_BYTES, "series"), (fields, _FIELD_BYTES, "fields")):
        if count * size_bytes > share_bytes:
            raise BodyTooLarge(
                f"{TOO_LARGE}: with a {memory}, this node accepts at most {share_bytes // size_bytes} different {what} "
                f"per request, and this request has {count}; send smaller batches"
            )


async def wait_for_memory(node: LocalNode, must_wait: Callable[[], bool] = lambda: False) -> None:
    """Wait while the memory budget is exhausted or ``must_wait`` is true, for at most half the write timeout.

    Raises Overloaded if the budget is still exhausted after the wait.
    """
    cluster = node.config.cluster
    deadline_s = time.monotonic() + min(cluster.write_timeout_s, cluster.shard_writer_timeout_s) / 2
    while (is_exhausted := node.memory.is_exhausted()) or must_wait():
        if time.monotonic() > deadline_s:
            if is_exhausted:
                raise node.memory.rejection("the points were not stored")
            return
        await asyncio.sleep(_POLL_INTERVAL_S)
