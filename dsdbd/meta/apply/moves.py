"""Handlers that start, complete and cancel shard transfers.

A transfer exists only as an entry in the metadata. The receiving node finds itself in ``Shard.incoming``, copies the
shard and proposes CompleteMove. The entry survives a crash of any node, so the transfer is resumed afterwards.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_MOVES_PER_COMMAND
from dsdbd.meta.apply.handler import change_shard
from dsdbd.meta.commands import CancelMoves
from dsdbd.meta.refusals import move_impossible, move_not_found, shard_not_found, too_many_moves
from dsdbd.meta.state import IncomingCopy, Shard, hosts, lookups
from dsdbd.meta.state.changes import change_shards, with_copy_complete

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import BeginMoves, CompleteMove, SetBalancing, ShardMove
    from dsdbd.meta.state import MetaState

    Change = Callable[[Shard], Shard]


def begin_moves(state: MetaState, command: BeginMoves, context: Context) -> Applied:
    """Record each shard transfer as pending. If any transfer cannot start, reject the whole command."""
    if len(command.moves) > MAX_MOVES_PER_COMMAND:
        raise too_many_moves(MAX_MOVES_PER_COMMAND)
    moves: dict[int, list[ShardMove]] = {}
    for move in command.moves:
        moves.setdefault(move.shard_id, []).append(move)
    nodes = {node.id: node.draining for node in state.data_nodes}
    excluded = {node.id for node in state.data_nodes if node.pinned or not state.balancing}
    host_of = hosts.by_id(state)
    found: set[int] = set()

    def begin(shard: Shard) -> Shard:
        found.add(shard.id)
        for move in moves[shard.id]:
            if reason := _obstacle(shard, move, nodes) or host_obstacle(shard, host_of, move.node_id, move.replaces):
                raise move_impossible(shard.id, move.node_id, reason)
            if command.is_automatic and excluded & {move.node_id, move.replaces}:
                raise move_impossible(shard.id, move.node_id, "automatic balancing was turned off")
            copy = IncomingCopy(move.node_id, move.replaces, context.now_ns, command.is_automatic)
            shard = replace(shard, incoming=(*shard.incoming, copy))
        return shard

    state = change_shards(state, moves.keys().__contains__, begin)
    if missing := sorted(moves.keys() - found):
        raise shard_not_found(missing[0])
    return state, None


def complete_move(state: MetaState, command: CompleteMove, _context: Context) -> Applied:
    """Complete a shard transfer by making the receiving node an owner and removing any owner that it replaces."""

    def complete(shard: Shard) -> Shard:
        if command.node_id in shard.owners:
            return shard
        if all(copy.node != command.node_id for copy in shard.incoming):
            raise move_not_found(shard.id, command.node_id)
        moved = with_copy_complete(shard, command.node_id)
        if state.feature_level < 6:
            return moved
        former = {*shard.former_owners, *shard.owners}.difference(moved.owners)
        return replace(moved, former_owners=tuple(node.id for node in state.data_nodes if node.id in former))

    return change_shard(state, command.shard_id, complete), None


def cancel_moves(state: MetaState, command: CancelMoves, _context: Context) -> Applied:
    """Cancel the matching shard transfers. Shard owners are unaffected, because they change only on completion."""

    def matches(shard: Shard, copy: IncomingCopy) -> bool:
        if command.only_automatic and not copy.is_automatic:
            return False
        wanted = (command.node_id, command.shard_id, command.replaces)
        actual = (copy.node, shard.id, copy.replaces)
        return all(number in (0, own) for number, own in zip(wanted, actual, strict=True))

    def cancel(shard: Shard) -> Shard:
        left = tuple(copy for copy in shard.incoming if not matches(shard, copy))
        return shard if len(left) == len(shard.incoming) else replace(shard, incoming=left)

    return change_shards(state, lambda shard_id: command.shard_id in (0, shard_id), cancel), None


def set_balancing(state: MetaState, command: SetBalancing, context: Context) -> Applied:
    """Turn automatic balancing on or off, for one host or for the cluster."""
    if command.node_id:
        pinned, ids = not command.is_on, hosts.process_ids(state, command.node_id)
        nodes = tuple(replace(one, pinned=pinned) if one.id in ids else one for one in state.data_nodes)
        state = replace(state, data_nodes=nodes)
    else:
        state = replace(state, balancing=command.is_on)
    return (state, None) if command.is_on else cancel_moves(state, CancelMoves(only_automatic=True), context)


def host_obstacle(shard: Shard, host_of: dict[int, str], node_id: int, replaces: int = 0) -> str:
    """Return a reason if a new replica on a node would be the second one on its host, and otherwise ""."""
    for other in lookups.write_targets(shard):
        if other not in (node_id, replaces) and host_of.get(other) == host_of[node_id]:
            return f"data node {other} on the same host already has a replica"
    return ""


def _obstacle(shard: Shard, move: ShardMove, draining: dict[int, bool]) -> str:
    """Return the reason why a transfer cannot start, or "" if it can."""
    if move.node_id not in draining:
        return "there is no such data node"
    if draining[move.node_id]:
        return "the node is draining"
    if move.node_id in shard.owners:
        return "the node is an owner of it already"
    if any(copy.node == move.node_id for copy in shard.incoming):
        return "the node is taking a copy already"
    if move.replaces and move.replaces not in shard.owners:
        return f"node {move.replaces}, which it should replace, is no owner of it"
    if move.replaces and any(copy.replaces == move.replaces for copy in shard.incoming):
        return f"node {move.replaces} is being replaced by another one already"
    return ""
