"""Puts the shards that UNDROP moved between two backups where they were at a point in time. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.coordinator.backup.manifest import RetiredRecord

if TYPE_CHECKING:
    from dsdbd.coordinator.backup.manifest import Manifest
    from dsdbd.meta.state import UndropMove


def next_moves(later: Manifest, at_ns: int) -> dict[int, UndropMove]:
    """Return the first move of each shard after ``at_ns``, by shard ID."""
    return {number: one for one in reversed(later.past.undrops) if one.at_ns > at_ns for number in one.shards}


def rewound(later: Manifest, at_ns: int) -> Manifest:
    """Return the later backup with the shards that moved after ``at_ns`` as retired shards of their previous places."""
    moves = next_moves(later, at_ns)
    retired = [one for one in later.past.retired if one.shard.id not in moves]
    retired += [
        RetiredRecord(replace(one, database=move.source[0], policy=move.source[1]), move.live_until_ns)
        for one in later.stored_shards
        if (move := moves.get(one.id)) and move.live_from_ns <= at_ns
    ]
    shards = [one for one in later.shards if one.id not in moves]
    return replace(later, shards=shards, history=replace(later.past, retired=retired))


def advanced(earlier: Manifest, later: Manifest, at_ns: int) -> Manifest:
    """Return the earlier backup with the moves up to ``at_ns``, and without the shards that awaited UNDROP then."""
    policies = {(owner.name, one.name) for owner in (*earlier.databases, *later.databases) for one in owner.policies}
    shards = {one.id: one for one in earlier.shards}
    for move in later.past.undrops:
        if earlier.taken_ns < move.at_ns <= at_ns:
            for number in shards.keys() & move.shards:
                shards[number] = replace(shards[number], database=move.target[0], policy=move.target[1])
                if move.target not in policies:
                    del shards[number]
    for number, move in next_moves(later, at_ns).items():
        if move.live_until_ns is not None and move.live_until_ns <= at_ns:
            shards.pop(number, None)
    return replace(earlier, shards=list(shards.values()))
