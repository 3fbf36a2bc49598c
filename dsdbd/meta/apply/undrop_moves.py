"""Maintains ``MetaState.undrops``, from which a point-in-time restore learns where shards were before an UNDROP."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_UNDROP_MOVES
from dsdbd.meta.state import DroppedKind, UndropMove, lookups

if TYPE_CHECKING:
    from dsdbd.meta.state import DroppedObject, MetaState


def with_moves(before: MetaState, after: MetaState, entry: DroppedObject, now_ns: int) -> MetaState:
    """Log the shards that the UNDROP of ``entry`` has revived or renamed."""
    if after.feature_level < 4:
        return after
    targets = {one.shard.id: (one.database.name, one.policy.name) for one in lookups.stored_shards(after)}
    restored = {one.shard.id for one in lookups.shards_of(entry.content)}
    live = {one.shard.id for one in lookups.all_shards(before)}
    moves: dict[UndropMove, list[int]] = {}
    for database, policy, _, shard in lookups.stored_shards(before):
        source = database.name, policy.name
        move = UndropMove(now_ns, source, targets.get(shard.id, source))
        if shard.id in restored and entry.kind is not DroppedKind.RAW_POINTS:
            # Expired shard groups share one entry, which has only the time of the first expiry.
            move = replace(move, live_until_ns=now_ns if entry.kind is DroppedKind.GROUPS else entry.dropped_ns)
        elif move.target == source:
            continue
        elif shard.id in live:
            move = replace(move, live_from_ns=entry.dropped_ns, live_until_ns=now_ns)
        moves.setdefault(move, []).append(shard.id)
    log = [*after.undrops, *(replace(move, shards=tuple(ids)) for move, ids in moves.items())]
    if len(log) > MAX_UNDROP_MOVES:
        log = log[-MAX_UNDROP_MOVES:]
        log[0] = UndropMove(log[0].at_ns, ("", ""), ("", ""))
    return replace(after, undrops=tuple(log))
