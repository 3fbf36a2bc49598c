"""Decides whether a node with empty directories may replace the member that is registered at its address.

The replacement is a new member with new IDs, because it has neither the Raft votes nor the points of the lost node. The
leader drops the lost node first, and the ``replication`` job then assigns the missing replicas.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.cluster.membership.disk_memory import probe
from dsdbd.errors import MembershipRejected, Unavailable
from dsdbd.meta.refusals import shard_list
from dsdbd.meta.state import hosts, lookups

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import DataNode


async def require_other_replicas(node: LocalNode, lost: DataNode) -> None:
    """Check that a running node with open storage owns each shard of ``lost``, and of the processes that it leads.

    The owners are probed now, because another owner may also have just lost its volume. Raises MembershipRejected if a
    shard has no other owner, and Unavailable if its other owners are not available.
    """
    state = node.metadata.state
    gone = {lost.id} if lost.first_uuid else hosts.process_ids(state, lost.id)
    shards = [place.shard for place in lookups.stored_shards(state) if not gone.isdisjoint(place.shard.owners)]
    advice = (
        "Mount the previous volume if it still exists, and never erase it: it may have the only copy of some points. "
        f"If it is permanently lost, run DROP DATA SERVER {lost.id} FORCE on a member, which gives up the points that "
        "only this node had, and restore them from a backup."
    )
    if sole := [shard.id for shard in shards if len(shard.owners) == 1]:
        raise MembershipRejected(
            f"this node has empty directories and cannot replace data node {lost.id}, which had the only replica of "
            f"these shards: {shard_list(sole)}. {advice}"
        )
    others = [one for one in state.data_nodes if one.id not in gone]
    responses = await asyncio.gather(*(probe(node, one.tcp_addr) for one in others))
    serving = {
        one.id
        for one, response in zip(others, responses, strict=True)
        if response is not None and response.uuid == one.uuid and response.serves
    }
    if unavailable := [shard.id for shard in shards if serving.isdisjoint(shard.owners)]:
        raise Unavailable(
            f"this node cannot replace data node {lost.id} until another owner of these shards is available: "
            f"{shard_list(unavailable)}. Start the other owners with their volumes; SHOW SHARDS lists them"
        )
