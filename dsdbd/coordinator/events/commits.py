"""Records the joins, removed replicas, expiries and purges among the metadata commands that this node commits."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta import commands
from dsdbd.meta.state import INTERNAL_DATABASE, lookups
from dsdbd.text.sizes import size_literal
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import MetaState, ShardGroup


def record_commit(node: LocalNode, command: commands.Command, before: MetaState) -> None:
    """Record a successful command, given the metadata from before its proposal."""
    match command:
        case (
            commands.CreateMetaNode()
            | commands.CreateDataNode()
            | commands.CreateProcess()
            | commands.CreateQueryNode()
        ):
            if all(one.uuid != command.uuid for one in before.nodes):
                record_join(node, command.uuid, command.tcp_addr)
        case commands.RemoveShardOwner(shard_id, node_id):
            if (place := node.shards.get(shard_id)) and (owner := lookups.data_node(before, node_id)):
                database, address = place.database.name, owner.tcp_addr
                message = f"A replica of shard {shard_id} of {database}.{place.policy.name} was removed from {address}."
                node.events.record("shard_move", message, node=address, database=database)
        case commands.DeleteShardGroup() if command.database != INTERNAL_DATABASE or command.max_bytes:
            _record_expiry(node, command, before)
        case commands.FreeDropped():
            for one in lookups.restorable_objects(before):
                if one.id in command.ids and one.content.name != INTERNAL_DATABASE:
                    message = f"UNDROP can no longer restore the {one.kind.value} {lookups.dropped_name(one)}."
                    node.events.record("purge", message, database=one.content.name)
        case _:
            pass


def record_join(node: LocalNode, uuid: str, address: str) -> None:
    """Record a new member. Both the leader and the member do so, because either may run an older version."""
    node.events.record("node_join", f"Node {address} joined the cluster.", key=uuid, node=address)


def _record_expiry(node: LocalNode, command: commands.DeleteShardGroup, before: MetaState) -> None:
    policy = lookups.find_policy(before, command.database, command.policy)
    group = next((one for one in (() if policy is None else policy.shard_groups) if one.id == command.id), None)
    if group is not None:
        cause = f", because the policy exceeded MAX SIZE {size_literal(command.max_bytes)}" if command.max_bytes else ""
        record_group(node, "retention", command.database, command.policy, group, "expired" + cause)


def record_group(node: LocalNode, kind: str, database: str, policy: str, group: ShardGroup, outcome: str) -> None:
    """Record what has happened to the points of a shard group."""
    period = f"from {time_text(group.start_ns)} to {time_text(group.end_ns)}"
    message = f"The points of {database}.{policy} {period} {outcome} (shard group {group.id})."
    node.events.record(kind, message, database=database)
