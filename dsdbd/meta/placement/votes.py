"""Chooses which meta nodes are Raft voters. This module performs no I/O.

In a cluster with one or two meta nodes, all of them are voters. A cluster with three or four has three voters, and a
larger cluster has five. Three voters tolerate one failure and five tolerate two; more would only slow down changes.
Voters are spread across zones, and a voter that stays down is replaced by a live node.
"""

from __future__ import annotations

import enum
from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

import msgspec

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence


class Presence(enum.Enum):
    """Whether a node is up, briefly down, or down for so long that it is considered lost."""

    THERE = "there"
    AWAY = "away"
    LOST = "lost"


class Candidate(msgspec.Struct, frozen=True):
    """A meta node that is eligible to be a voter."""

    address: str
    zone: str = ""
    presence: Presence = Presence.THERE


class VoteChange(NamedTuple):
    """A promotion of a node to voter (``votes`` is True) or a demotion."""

    address: str
    votes: bool


def wanted_votes(count: int) -> int:
    """Return the desired number of voters for ``count`` meta nodes."""
    return count if count < 3 else 3 if count < 5 else 5


def failures_tolerated(voters: int, live: int) -> int:
    """Return how many more voters can fail before the quorum is lost; negative if it is already lost."""
    return live - (voters // 2 + 1)


def next_change(candidates: Sequence[Candidate], voters: Collection[str], leader: str) -> VoteChange | None:
    """Return the next step towards the best set of voters, or None if no change is needed.

    Each step changes one voter, preserves a live majority and never demotes the leader. A replacement is promoted
    before the node that it replaces is demoted.
    """
    voting = [one for one in candidates if one.address in voters]
    spare = [one for one in candidates if one.address not in voters and one.presence is Presence.THERE]
    kept = [one for one in voting if one.presence is not Presence.LOST]
    present = sum(one.presence is not Presence.LOST for one in candidates)
    # Keep three voters even if one of three nodes is lost: its vote does no harm, and is useful when the node returns.
    size = wanted_votes(max(present, min(3, len(candidates))))
    by_zone = Counter(one.zone for one in kept)
    best = min(spare, key=lambda one: (by_zone[one.zone], one.address), default=None)
    fullest = max(by_zone.values(), default=0)
    if best is not None and (len(kept) < size or (len(voting) <= size and fullest - by_zone[best.zone] > 1)):
        return VoteChange(best.address, votes=True)
    if len(voting) <= size:
        return None
    weakest = max(
        (one for one in voting if one.address != leader),
        key=lambda one: (one.presence is Presence.LOST, by_zone[one.zone], one.presence is Presence.AWAY, one.address),
    )
    live = sum(one.presence is Presence.THERE for one in voting if one is not weakest)
    return VoteChange(weakest.address, votes=False) if failures_tolerated(len(voting) - 1, live) >= 0 else None
