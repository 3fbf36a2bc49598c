"""Measures the shards of retention policies for MAX SIZE."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.errors import DSDBError
from dsdbd.replication.transfer.file_client import sizes_at
from dsdbd.replication.transfer.messages import Measure
from dsdbd.system.disk.free_space import size_text
from dsdbd.text.sizes import size_literal

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import RetentionPolicy
    from dsdbd.meta.state.size_limits import Excess

_TOLERATED_FACTOR = 1.1
"""Some future points, such as forecasts, are no reason for a warning."""


async def replica_sizes(
    node: LocalNode, policies: Iterable[RetentionPolicy], measure: Measure
) -> tuple[dict[int, int], list[str]]:
    """Return the size of each shard's largest reachable replica, and the addresses of the owners that did not respond.

    Unflushed rows do not count, because their size in the WAL can be sixty times that of their segments.
    """
    owned: dict[int, list[int]] = {}
    for shard in (shard for policy in policies for group in policy.shard_groups for shard in group.shards):
        for owner in shard.owners:
            owned.setdefault(owner, []).append(shard.id)
    sizes: dict[int, int] = {}
    silent: list[str] = []

    async def ask(address: str, shard_ids: list[int]) -> None:
        try:
            response = await sizes_at(node.peers, address, shard_ids, measure)
        except DSDBError:
            silent.append(address)
        else:
            sizes.update({key: max(size, sizes.get(key, 0)) for key, size in response.sizes.items()})

    await asyncio.gather(
        *(ask(one.tcp_addr, owned[one.id]) for one in node.metadata.state.data_nodes if one.id in owned)
    )
    return sizes, sorted(silent)


def size_warning(database: str, policy: RetentionPolicy, excess: Excess) -> str:
    """Return why a retention policy remains larger than its limit, or an empty string."""
    if (limit := policy.size_limit) is None:
        return ""
    name, clause = f"{database}.{policy.name}", f"MAX SIZE {size_literal(limit.max_bytes)}"
    if (current_bytes := excess.remaining_bytes - excess.future_bytes) > limit.max_bytes:
        return (
            f"the current shard group of {name} has {size_text(current_bytes)}, which exceeds {clause}; it is not "
            "deleted, but all earlier points are, and it will be too once it has ended. Raise the limit, or shorten "
            "the SHARD DURATION"
        )
    if excess.remaining_bytes > limit.max_bytes * _TOLERATED_FACTOR:
        return (
            f"{name} exceeds {clause}, because it has {size_text(excess.future_bytes)} of points with future "
            "timestamps, which do not count; check the clocks of this host and of the clients"
        )
    return ""
