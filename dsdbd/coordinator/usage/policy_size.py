"""Measures the shards of retention policies for MAX SIZE."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.errors import DSDBError
from dsdbd.replication.transfer.file_client import sizes_at
from dsdbd.system.disk.free_space import size_text
from dsdbd.text.sizes import size_literal

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import RetentionPolicy


async def replica_sizes(node: LocalNode, policies: Iterable[RetentionPolicy]) -> tuple[dict[int, int], list[str]]:
    """Return the size of each shard's largest reachable replica, and the addresses of the owners that did not respond.

    A size consists of the shard's segments and of its WAL records that have not been flushed.
    """
    owned: dict[int, list[int]] = {}
    for shard in (shard for policy in policies for group in policy.shard_groups for shard in group.shards):
        for owner in shard.owners:
            owned.setdefault(owner, []).append(shard.id)
    sizes: dict[int, int] = {}
    silent: list[str] = []

    async def ask(address: str, shard_ids: list[int]) -> None:
        try:
            response = await sizes_at(node.peers, address, shard_ids, only_points=True)
        except DSDBError:
            silent.append(address)
        else:
            sizes.update({key: max(size, sizes.get(key, 0)) for key, size in response.sizes.items()})

    await asyncio.gather(
        *(ask(one.tcp_addr, owned[one.id]) for one in node.metadata.state.data_nodes if one.id in owned)
    )
    return sizes, sorted(silent)


def oversize_message(database: str, policy: RetentionPolicy, current_bytes: int) -> str:
    """Return the warning about a retention policy whose current shard group alone exceeds the limit."""
    assert policy.size_limit is not None
    return (
        f"the current shard group of {database}.{policy.name} has {size_text(current_bytes)}, which exceeds MAX SIZE "
        f"{size_literal(policy.size_limit.max_bytes)}; it is not deleted, but all earlier points are, and it will be "
        "too once it has ended. Raise the limit, or shorten the SHARD DURATION"
    )
