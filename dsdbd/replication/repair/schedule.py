"""The schedule of anti-entropy: when to compare which replicas, and whether a replica is complete. Pure."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdbd.cluster.load.backoff import Backoff
from dsdbd.replication.repair.comparison import Pair, peers_for_majority, tombstone_id
from dsdbd.storage.blocks.tombstone import Tombstone

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence


MAX_VERSION = (1 << 63) - 1
"""Greater than any version."""
COST_SHARE = 400
"""A comparison of one second is not repeated for this many. With three replicas a node makes digests of one for both
others and is asked by both: one percent of a processor."""
PAIRS_PER_S = 100
"""Where a node has more pairs of replicas than this times the interval, each is compared less often."""
SELDOM = 30
"""How many times as long the pause is for shards that always change and matter less than the work for them."""
_SOON_COST_SHARE = 10
_SOON_TURNS = 3
"""The same for the first comparisons after a difference was found."""
HANDOFF_TURNS = 10
"""Comparisons that leave a difference to the other node's hints while these do not get fewer."""
_MOST_HANDOFF_TURNS = 600
SOON_S = 1.0
"""The pause after a comparison that failed or found hints under way; it doubles up to the interval."""
_LONGEST_PAUSE_S = 1024.0


class _PairState(msgspec.Struct):
    """The state of this node's replica of a shard compared with the replica of one other owner.

    ``complete``: this replica holds every value of the other one, as far as is known. ``equal``: the other one holds no
    more and no less. ``suspicions``: how often there was reason to doubt either. ``is_suspect``: no full comparison has
    settled the last suspicion yet. ``urgent``: compare without a pause. ``failures``: comparisons in a row that failed
    or found a difference. ``shared_tombstones``: ids of this replica's tombstones that the other one has, too.
    ``left_to_handoff``: how often a difference was left to the hints that the other node still delivers;
    ``queued_bytes``: of these hints at the last comparison; ``stalled_turns``: comparisons since they got fewer.
    """

    due_s: float
    complete: bool = False
    equal: bool = False
    suspicions: int = 0
    is_suspect: bool = True
    urgent: bool = False
    failures: int = 0
    left_to_handoff: int = 0
    stalled_turns: int = 0
    queued_bytes: int = 0
    shared_tombstones: frozenset[int] = msgspec.field(default_factory=frozenset)


class ComparisonResult(NamedTuple):
    """The result of comparing two replicas, in the terms of ``_PairState``.

    ``suspicions``: the count when the comparison began. ``bounded``: values just written were left out. ``took_s``:
    processor time.
    """

    complete: bool
    equal: bool
    took_s: float
    shared_tombstones: frozenset[int]
    suspicions: int = 0
    bounded: bool = False


class RepairSchedule:
    """When to compare which pair of replicas, and the last result of each. Times are seconds of a monotonic clock."""

    def __init__(self, interval_s: float) -> None:
        self._interval_s = interval_s
        self._backoff = Backoff(SOON_S, min(interval_s, _LONGEST_PAUSE_S))
        self._states: dict[Pair, _PairState] = {}
        self._others: dict[int, tuple[int, ...]] = {}
        self._seldom: Collection[int] = ()
        self._begun = False

    def set_pairs(self, others: Mapping[int, Sequence[int]], now_s: float, seldom: Collection[int] = ()) -> None:
        """Set the shards of this node, each with its other owners; the first time from newest metadata.

        ``seldom``: those of them whose equal replicas are compared less often.
        """
        self._seldom = seldom
        wanted = [(shard, node) for shard, nodes in others.items() for node in nodes]
        for pair in wanted:
            if pair not in self._states:
                # Replicas created while this node runs begin equal: empty, or complete after a move.
                self._states[pair] = _PairState(now_s, complete=self._begun, is_suspect=not self._begun)
        # Other threads read both: the states of these pairs have to exist before.
        self._others = {shard: tuple(nodes) for shard, nodes in others.items()}
        for pair in self._states.keys() - set(wanted):
            del self._states[pair]
        self._begun = True

    def due(self, now_s: float) -> dict[int, list[int]]:
        """The comparisons due now: shards by the node to compare them with."""
        found: dict[int, list[int]] = {}
        for (shard, node), state in self._states.items():
            if state.due_s <= now_s:
                found.setdefault(node, []).append(shard)
        return found

    def suspect(
        self, now_s: float, *, shards: Collection[int] | None = None, node: int | None = None, lightly: bool = False
    ) -> None:
        """Compare pairs at once, because what is known of them may be wrong: these shards or all, one node or all.

        ``lightly``: this replica still counts as complete until then.
        """
        for (shard, other), state in self._states.items():
            if (shards is None or shard in shards) and node in (None, other):
                state.due_s = now_s
                state.failures = state.left_to_handoff = state.stalled_turns = 0
                state.urgent = True
                complete = state.complete
                self._mark_suspect(state)
                state.complete = complete and lightly

    def suspect_refusing(self, shard: int, now_s: float) -> None:
        """Compare a replica soon that refused a write or deletion which other owners may have stored."""
        for other in self._others.get(shard, ()):
            state = self._states.get((shard, other))
            if state is not None:
                if state.complete:
                    state.due_s = min(state.due_s, now_s + self._pause_s(state))
                self._mark_suspect(state)

    @staticmethod
    def _mark_suspect(state: _PairState) -> None:
        state.complete = state.equal = False
        state.suspicions += 1
        state.is_suspect = True

    def suspicions(self, pair: Pair) -> int:
        """How often there was reason to doubt a pair; ``record_result`` compares it with the count at the end."""
        state = self._states.get(pair)
        return 0 if state is None else state.suspicions

    def needs_full_comparison(self, pair: Pair) -> bool:
        """Whether the next comparison must include the newest values: those just written may be the lost ones."""
        state = self._states.get(pair)
        return state is None or state.is_suspect

    def record_result(self, pair: Pair, result: ComparisonResult, now_s: float) -> None:
        """Record the result of a comparison; a suspicion that came up while it ran remains."""
        state = self._states.get(pair)
        if state is None:
            return
        urgent, state.urgent = state.urgent, False
        if result.suspicions != state.suspicions:
            if not urgent:
                self.record_failure(pair, now_s)
            return
        state.is_suspect = state.is_suspect and result.bounded
        state.complete, state.equal, state.shared_tombstones = (
            result.complete and not state.is_suspect,
            result.equal,
            result.shared_tombstones,
        )
        state.left_to_handoff = state.stalled_turns = 0
        # Where the other replica misses values it has to pull them first; this node then compares once more.
        interval_s = max(self._interval_s, len(self._states) / PAIRS_PER_S) * (SELDOM if pair[0] in self._seldom else 1)
        wait_s = interval_s if result.equal else self._pause_s(state)
        share = COST_SHARE if result.equal or state.failures >= _SOON_TURNS else _SOON_COST_SHARE
        state.failures = 0 if result.equal else state.failures + 1
        state.due_s = now_s + max(wait_s, share * result.took_s)
        if result.equal:
            # Pairs that are due together share a request.
            grain_s = self._interval_s / 10
            state.due_s = math.floor(state.due_s / grain_s) * grain_s

    def record_failure(self, pair: Pair, now_s: float) -> None:
        """Record that a comparison failed; the next one follows after a growing pause."""
        state = self._states.get(pair)
        if state is not None:
            state.due_s = now_s + self._pause_s(state)
            state.failures += 1

    def _pause_s(self, state: _PairState) -> float:
        return self._backoff.pause_s(state.failures + 1)

    def record_difference(self, pair: Pair) -> None:
        """Record that the replicas differ: this one may miss values."""
        state = self._states.get(pair)
        if state is not None:
            state.complete = state.equal = False

    def leave_to_handoff(self, pair: Pair, queued_bytes: int, now_s: float) -> bool:
        """Whether to leave a difference, for a while, to the hints that the other node is about to deliver."""
        state = self._states.get(pair)
        if state is None or not queued_bytes:
            return False
        state.stalled_turns = 0 if queued_bytes < state.queued_bytes else state.stalled_turns + 1
        state.queued_bytes = queued_bytes
        state.left_to_handoff += 1
        if state.stalled_turns > HANDOFF_TURNS or state.left_to_handoff > _MOST_HANDOFF_TURNS:
            return False
        state.due_s = now_s + SOON_S
        return True

    def next_due_s(self) -> float | None:
        """When the next comparison is due; None while there is nothing to compare."""
        return min((state.due_s for state in self._states.values()), default=None)

    def is_clean(self, shard: int) -> bool:
        """Whether this node's replica held all that a majority of the owners, itself included, held when last compared.

        Any thread may call it.
        """
        others = self._others.get(shard)
        if others is None:
            return self._begun  # created a moment ago
        missing = peers_for_majority((0, *others))
        for node in others:
            if (state := self._states.get((shard, node))) is not None:
                missing -= state.complete
        return missing <= 0

    def all_clean(self) -> bool:
        """Whether the replicas of all shards of this node are clean."""
        return all(map(self.is_clean, self._others))

    def unequal_count(self) -> int:
        """The number of pairs that are not known to be equal."""
        return sum(not state.equal for state in self._states.values())

    def settled_tombstone_version(self, shard: int, known: Iterable[Tombstone]) -> int:
        """The version up to which every other owner has the tombstones of this node's replica; 0 for none.

        Any thread may call it.
        """
        others = self._others.get(shard)
        if others is None:
            return 0
        states = [self._states.get((shard, node)) for node in others]
        if any(state is None for state in states):
            return 0
        shared_tombstones = [state.shared_tombstones for state in states if state is not None]
        unshared = [one.version for one in known if not all(tombstone_id(one) in each for each in shared_tombstones)]
        return min(unshared, default=MAX_VERSION + 1) - 1
