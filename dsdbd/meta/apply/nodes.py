"""Handlers that register, update and remove nodes. Meta and data nodes get their IDs from one counter."""

from __future__ import annotations

from functools import reduce
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_REMOVED_NODES
from dsdbd.meta.apply.databases import with_lowered_replication
from dsdbd.meta.apply.dropped import sole_replica_shards, without_owner
from dsdbd.meta.apply.moves import cancel_moves
from dsdbd.meta.commands import CancelMoves
from dsdbd.meta.placement import shard_owners
from dsdbd.meta.refusals import Refusal, refusal, shards_not_replicated
from dsdbd.meta.results import ClusterInitialized, NodeRegistered, ShardsOrphaned
from dsdbd.meta.state import ROLE_SWITCHED_OFF, DataNode, MetaNode, Node, QueryNode, Role, Tombstone, hosts
from dsdbd.meta.state.changes import with_copy_complete, with_database, with_policy, without_node
from dsdbd.meta.state.lookups import replica_hosts
from dsdbd.meta.state.open_join import OpenJoin
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import (
        CreateDataNode,
        CreateMetaNode,
        CreateProcess,
        CreateQueryNode,
        DropDataNode,
        DropMetaNode,
        InitCluster,
        PauseNode,
        RaiseFeatureLevel,
        SetDraining,
        SetProcesses,
        SetZone,
        UpdateDataNode,
        UpdateMetaNode,
    )
    from dsdbd.meta.state import MetaState, RetentionPolicy, Shard, ShardGroup

    AnyCreate = CreateMetaNode | CreateDataNode | CreateQueryNode | CreateProcess
    AnyUpdate = UpdateMetaNode | UpdateDataNode


def init_cluster(state: MetaState, command: InitCluster, _context: Context) -> Applied:
    """Set the cluster ID; reject the command if a different ID is already set."""
    if state.cluster_id and state.cluster_id != command.cluster_id:
        raise Refusal(
            "foreign_cluster",
            f"this cluster has id {state.cluster_id}, the request is for cluster {command.cluster_id}",
        )
    if not state.cluster_id:
        state = replace(state, open_join=OpenJoin(command.join_policy))
    return replace(state, cluster_id=command.cluster_id), ClusterInitialized(command.cluster_id)


def raise_feature_level(state: MetaState, command: RaiseFeatureLevel, _context: Context) -> Applied:
    """Raise the feature level, which selects the rules by which later commands are applied."""
    return replace(state, feature_level=max(state.feature_level, command.level)), None


def create_meta_node(state: MetaState, command: CreateMetaNode, _context: Context) -> Applied:
    """Register a meta node; an already registered UUID keeps its ID."""
    return _create(state, Role.META, command)


def create_data_node(state: MetaState, command: CreateDataNode, _context: Context) -> Applied:
    """Register a data node; an already registered UUID keeps its ID."""
    return _create(state, Role.DATA, command)


def create_process(state: MetaState, command: CreateProcess, _context: Context) -> Applied:
    """Register a further process, which inherits the zone, the pause and the drain of its host."""
    first = _first_process(state, command.first_uuid)
    is_known = any(node.uuid == command.uuid for node in state.data_nodes)
    state, result = _create(state, Role.DATA, command, first.uuid)
    if is_known:
        return state, result
    *others, new = state.data_nodes
    new = replace(first, id=new.id, uuid=new.uuid, http_addr=new.http_addr, tcp_addr=new.tcp_addr)
    draining = first.draining or command.process > first.processes
    new = replace(new, first_uuid=first.uuid, process=command.process, draining=draining)
    return replace(state, data_nodes=(*others, new)), result


def set_processes(state: MetaState, command: SetProcesses, context: Context) -> Applied:
    """Set the number of processes of a host, which starts or stops the drain of the processes with higher numbers."""
    first = _first_process(state, command.first_uuid)
    for node in hosts.processes(state, first.id):
        state = _with_changes(state, Role.DATA, node.uuid, {"processes": command.count})
        if (draining := first.draining or node.process > command.count) != node.draining:
            state = _with_drain(state, node, context, draining=draining, leaves=first.leaves)
    return state, None


def _first_process(state: MetaState, uuid: str) -> DataNode:
    first = next((node for node in state.data_nodes if node.uuid == uuid and not node.first_uuid), None)
    if first is None or state.feature_level < hosts.LEVEL:
        raise refusal("node_not_found")
    return first


def create_query_node(state: MetaState, command: CreateQueryNode, _context: Context) -> Applied:
    """Register a query node; an already registered UUID keeps its ID."""
    return _create(state, Role.QUERY, command)


def update_meta_node(state: MetaState, command: UpdateMetaNode, _context: Context) -> Applied:
    """Change a meta node's addresses."""
    return _update(state, Role.META, command)


def update_data_node(state: MetaState, command: UpdateDataNode, _context: Context) -> Applied:
    """Change a data node's addresses."""
    return _update(state, Role.DATA, command)


def drop_meta_node(state: MetaState, command: DropMetaNode, context: Context) -> Applied:
    """Remove a meta node, unless it is the only remaining meta node."""
    node = next((node for node in state.meta_nodes if node.id == command.id), None)
    if node is None:
        raise refusal("node_not_found")
    if len(state.meta_nodes) == 1:
        raise refusal("final_node")
    left = tuple(other for other in state.meta_nodes if other.id != node.id)
    return _with_tombstone(replace(state, meta_nodes=left), node, Role.META, command.reason, context), None


def drop_data_node(state: MetaState, command: DropDataNode, context: Context) -> Applied:
    """Remove a data node or query node from the cluster and from the owners of every shard."""
    if query := next((node for node in state.query_nodes if node.id == command.id), None):
        others = tuple(node for node in state.query_nodes if node is not query)
        state = _with_tombstone(replace(state, query_nodes=others), query, Role.QUERY, command.reason, context)
        return state, ShardsOrphaned(())
    node = next((node for node in state.data_nodes if node.id == command.id), None)
    if node is None:
        raise refusal("node_not_found")
    gone = [node] if node.first_uuid else hosts.processes(state, node.id)
    left = tuple(other for other in state.data_nodes if other not in gone)
    if not left and not command.force:
        raise refusal("final_node")
    removal = _NodeRemoval([one.id for one in gone], [one.id for one in left], command.orphan_owners, context.now_ns)
    for database in state.databases.values():
        changed = database
        for policy in database.policies.values():
            if (without := removal.from_policy(policy)) is not policy:
                changed = with_policy(changed, without)
        if changed is not database:
            state = with_database(state, changed)
    last_copies = [shard_id for shard_id, _ in removal.orphans]
    last_copies += [shard_id for one in gone for shard_id in sole_replica_shards(state, one.id)]
    if last_copies and not command.force:
        raise shards_not_replicated(last_copies)
    state = replace(state, data_nodes=left)
    for one in reversed(gone):
        state = _with_tombstone(without_owner(state, one.id), one, Role.DATA, command.reason, context)
    return state, ShardsOrphaned(tuple(removal.orphans))


def set_draining(state: MetaState, command: SetDraining, context: Context) -> Applied:
    """Start or stop draining all processes of a data node's host.

    Starting cancels the shard transfers to the node, and stopping cancels the transfers that would replace its
    replicas.
    """
    if not (processes := hosts.processes(state, command.node_id)):
        raise refusal("node_not_found")
    if command.draining and all(node.draining or node in processes for node in state.data_nodes):
        raise refusal("last_taking_node")
    leaves = command.draining and command.leaves
    for node in processes:
        state = _with_drain(state, node, context, draining=command.draining or node.is_surplus, leaves=leaves)
    if command.lowers_replication:
        state = with_lowered_replication(state, replica_hosts(state))
    return state, None


def _with_drain(state: MetaState, node: DataNode, context: Context, *, draining: bool, leaves: bool) -> MetaState:
    state = _with_changes(state, Role.DATA, node.uuid, {"draining": draining, "leaves": leaves})
    contrary = CancelMoves(node_id=node.id) if draining else CancelMoves(replaces=node.id)
    return cancel_moves(state, contrary, context)[0]


def set_zone(state: MetaState, command: SetZone, _context: Context) -> Applied:
    """Set the zone of a node."""
    return _with_all_roles(state, command.uuid, zone=command.zone), None


def pause_node(state: MetaState, command: PauseNode, _context: Context) -> Applied:
    """Start, extend or end the maintenance pause of a node."""
    return _with_all_roles(state, command.uuid, paused_until_ns=command.until_ns), None


def _with_all_roles(state: MetaState, uuid: str, **changes: str | int) -> MetaState:
    if not any(node.uuid == uuid for node in state.nodes):
        raise refusal("node_not_found")
    for role in Role:
        state = _with_changes(state, role, uuid, changes)
    for sibling in [node for node in state.data_nodes if node.first_uuid == uuid]:
        state = _with_changes(state, Role.DATA, sibling.uuid, changes)
    return state


class _NodeRemoval:
    """Removes nodes from the owners of all shards, and collects the shards that lose their last replica."""

    def __init__(self, gone: Sequence[int], left: Sequence[int], preferred: Mapping[int, int], now_ns: int) -> None:
        self.orphans: list[tuple[int, int | None]] = []
        self._gone = gone
        self._left = left
        self._preferred = preferred
        self._now_ns = now_ns

    def from_policy(self, policy: RetentionPolicy) -> RetentionPolicy:
        groups = [self._from_group(group) for group in policy.shard_groups]
        if all(new is old for new, old in zip(groups, policy.shard_groups, strict=True)):
            return policy
        return replace(
            policy,
            shard_groups=tuple(group for group in groups if group.deleted_at_ns is None),
            deleted_groups=(
                *policy.deleted_groups,
                *(group for group in groups if group.deleted_at_ns is not None),
            ),
        )

    def _from_group(self, group: ShardGroup) -> ShardGroup:
        shards = [reduce(without_node, self._gone, shard) for shard in group.shards]
        if all(new is old for new, old in zip(shards, group.shards, strict=True)):
            return group
        for position, shard in enumerate(shards):
            if not shard.owners:
                shards[position] = self._with_new_owner(shard, [other.owners for other in shards])
        if not self._left:
            # No data node is left, so delete the shard group. A later write creates a new group for the interval.
            return replace(group, shards=tuple(shards), deleted_at_ns=self._now_ns)
        return replace(group, shards=tuple(shards))

    def _with_new_owner(self, shard: Shard, owner_lists: list[tuple[int, ...]]) -> Shard:
        """Assign an owner to an ownerless shard, preferring a node that has already received part of it."""
        preferred = self._preferred.get(shard.id) or next((copy.node for copy in shard.incoming), None)
        chosen = shard_owners.choose_new_owner(owner_lists, self._left, preferred)
        self.orphans.append((shard.id, chosen))
        if chosen is None:
            return shard
        if any(copy.node == chosen for copy in shard.incoming):
            return with_copy_complete(shard, chosen)
        return replace(shard, owners=(chosen,))


def _create(state: MetaState, role: Role, command: AnyCreate, host: str = "") -> Applied:
    if any(node.uuid == command.uuid for node in _nodes(state, role)):
        return _change_addresses(state, role, command)
    _reject_removed(state, role, command.uuid)
    _reject_taken_address(state, command, host)
    number = state.max_node_id + 1
    state = replace(state, max_node_id=number)
    addresses = command.uuid, command.http_addr, command.tcp_addr
    if role is not Role.QUERY:
        # A node that takes another role is no longer a query node.
        left = tuple(node for node in state.query_nodes if node.uuid != command.uuid)
        state = replace(state, query_nodes=left) if len(left) < len(state.query_nodes) else state
    name, kind = _LISTS[role]
    return replace(state, **{name: (*_nodes(state, role), kind(number, *addresses))}), NodeRegistered(number)


def _update(state: MetaState, role: Role, command: AnyUpdate) -> Applied:
    if not any(node.uuid == command.uuid for node in _nodes(state, role)):
        _reject_removed(state, role, command.uuid)
        raise refusal("node_not_found")
    return _change_addresses(state, role, command)


def _change_addresses(state: MetaState, role: Role, command: AnyCreate | AnyUpdate) -> Applied:
    _reject_taken_address(state, command, hosts.by_uuid(state)[command.uuid])
    changes = {"http_addr": command.http_addr, "tcp_addr": command.tcp_addr}
    number = next(node.id for node in _nodes(state, role) if node.uuid == command.uuid)
    return _with_changes(state, role, command.uuid, changes), NodeRegistered(number)


def _with_changes(state: MetaState, role: Role, uuid: str, changes: Mapping[str, str | int]) -> MetaState:
    """Return the state with ``changes`` applied to a node's registration in ``role``, if it has one."""
    nodes = _nodes(state, role)
    if not any(node.uuid == uuid for node in nodes):
        return state
    changed = tuple(replace(node, **changes) if node.uuid == uuid else node for node in nodes)
    return replace(state, **{_LISTS[role][0]: changed})


_LISTS: Mapping[Role, tuple[str, type[Node]]] = {
    Role.META: ("meta_nodes", MetaNode),
    Role.DATA: ("data_nodes", DataNode),
    Role.QUERY: ("query_nodes", QueryNode),
}


def _nodes(state: MetaState, role: Role) -> tuple[Node, ...]:
    return state.nodes_by_role[role]


def _reject_removed(state: MetaState, role: Role, uuid: str) -> None:
    for stone in state.tombstones:
        returns = state.feature_level >= 2 and stone.reason == ROLE_SWITCHED_OFF
        if stone.uuid == uuid and stone.role is role and not returns:
            when = time_text(stone.removed_at_ns)
            # Both roles share one identity, so the directory must be kept while the node has the other role.
            other = Role.DATA if role is Role.META else Role.META
            held = [f"run {other.drop_statement(node.id)}, " for node in _nodes(state, other) if node.uuid == uuid]
            # Results are replicated, so at feature level 0 the message must match version 0.1.0 exactly.
            aside = "empty its metadata and data directories"
            if state.feature_level:
                aside = "move its meta, data, wal and hh directories to another place"
            raise Refusal(
                "node_removed",
                f"{role.value} node {stone.id} ({stone.tcp_addr}) was removed from the cluster at {when}: "
                f"{''.join(held)}{aside}, then join again as a new node",
            )


def _reject_taken_address(state: MetaState, command: AnyCreate | AnyUpdate, host: str) -> None:
    """Reject an address that is registered to another UUID, which indicates a lost disk or a misconfiguration.

    The processes of ``host`` share their client address.
    """
    wanted, host_of = (command.http_addr, command.tcp_addr), hosts.by_uuid(state)
    taken: list[str] = []
    remedies: list[str] = []
    for role in Role:
        for node in _nodes(state, role):
            both = [address for address in wanted if address in (node.http_addr, node.tcp_addr)]
            is_shared = host_of[node.uuid] == host and node.tcp_addr != command.tcp_addr
            if node.uuid != command.uuid and both and not is_shared:
                taken.append(f"{role.value} node {node.id} has address {both[0]}")
                remedies.append(role.drop_statement(node.id))
    if taken:
        lost = "mount its disk, or if that is lost" if state.feature_level else "if its disk was wiped"
        raise Refusal(
            "node_exists",
            f"node already exists: {', '.join(taken)} under another identity; {lost}, run "
            f"{' and '.join(remedies)}, then join again",
        )


def _with_tombstone(state: MetaState, node: Node, role: Role, reason: str, context: Context) -> MetaState:
    stone = Tombstone(node.id, node.uuid, role, node.http_addr, node.tcp_addr, context.now_ns, reason)
    return replace(state, tombstones=(*state.tombstones, stone)[-MAX_REMOVED_NODES:])
