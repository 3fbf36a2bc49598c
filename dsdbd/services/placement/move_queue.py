"""Releases the moves of a balancing plan a few at a time, and tracks their progress. This module performs no I/O."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from dsdbd.limits import MAX_MOVES_PER_COMMAND, SMALL_RESTORE_BYTES
from dsdbd.meta.commands import ShardMove
from dsdbd.meta.state import lookups
from dsdbd.meta.state.layout import cached_per_layout

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.meta.state import MetaState

MAX_SMALL_MOVES = 8
"""A node sends or receives one shard at a time, or up to this many if they total at most ``SMALL_RESTORE_BYTES``."""


@cached_per_layout
def pending_moves(state: MetaState) -> dict[ShardMove, bool]:
    """Return all pending transfers, and for each whether automatic balancing started it."""
    return {
        ShardMove(place.shard.id, one.node, one.replaces): one.is_automatic
        for place in lookups.stored_shards(state)
        for one in place.shard.incoming
    }


class MoveQueue:
    """The planned moves that have not started, the shard sizes, and the number of moves that have started."""

    def __init__(self) -> None:
        self.waiting: list[ShardMove] = []
        self.sizes: Mapping[int, int] = {}
        self.started = 0

    def unfinished(self, state: MetaState) -> list[ShardMove]:
        """Return the running and the waiting moves of automatic balancing."""
        return [move for move, is_automatic in pending_moves(state).items() if is_automatic] + self.waiting

    def take(self, state: MetaState) -> tuple[ShardMove, ...]:
        """Remove and return the moves that may start now. The moves of one shard run in order, one at a time."""
        counts: Counter[int] = Counter()
        sizes: Counter[int] = Counter()
        busy: set[int] = set()

        def occupy(move: ShardMove) -> None:
            for node_id in (move.node_id, move.replaces):
                counts[node_id] += 1
                sizes[node_id] += self.sizes.get(move.shard_id, 0)

        def fits(move: ShardMove, node_id: int) -> bool:
            is_small = sizes[node_id] + self.sizes.get(move.shard_id, 0) <= SMALL_RESTORE_BYTES
            return not counts[node_id] or (is_small and counts[node_id] < MAX_SMALL_MOVES)

        for move in pending_moves(state):
            occupy(move)
            busy.add(move.shard_id)
        taken: list[ShardMove] = []
        planned, self.waiting = self.waiting, []
        for move in planned:
            is_free = move.shard_id not in busy and len(taken) < MAX_MOVES_PER_COMMAND
            if is_free and fits(move, move.node_id) and fits(move, move.replaces):
                occupy(move)
                taken.append(move)
            else:
                self.waiting.append(move)
            busy.add(move.shard_id)
        return tuple(taken)
