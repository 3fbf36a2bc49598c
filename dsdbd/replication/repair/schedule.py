"""Schedules anti-entropy comparisons, and tracks whether each replica is up to date. Performs no I/O."""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdbd.cluster.load.backoff import Backoff
from dsdbd.replication.repair.comparison import Pair, peers_for_majority, tombstone_id
from dsdbd.storage.blocks.tombstone import Tombstone

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence


MAX_VERSION = (1 << 63) - 1
"""An upper bound on all write versions."""
COST_SHARE = 400
"""The minimum delay before anti-entropy compares two replicas again, as a multiple of the last CPU time spent.

With three replicas, a node computes digests for its two peers and serves both of their requests, so this limits
comparisons to 1% of one CPU.
"""
UNCHANGED_PAIRS_PER_INTERVAL = 100
"""How many equal, unchanged pairs of replicas are compared per interval. If there are more, they take turns."""
LOW_PRIORITY_INTERVAL_FACTOR = 30
"""The factor by which the anti-entropy interval is longer for shards that change too often to compare frequently."""
_SOON_COST_SHARE = 10
_SOON_TURNS = 3
"""How many anti-entropy comparisons run at a shorter interval after two replicas were found to differ.

``_SOON_COST_SHARE`` determines the shorter interval.
"""
HANDOFF_TURNS = 10
"""How many times anti-entropy postpones a repair while a peer's hint queue for this node is not shrinking."""
_MAX_HANDOFF_DEFERRALS = 600
INITIAL_RETRY_DELAY_S = 1.0
"""The initial delay before anti-entropy retries a replica comparison that failed or found undelivered hints.

Each failure doubles the delay, up to the regular comparison interval.
"""
_MAX_BACKOFF_S = 1024.0


class _PairState(msgspec.Struct):
    """The state of the comparison between a local replica and one other owner's replica.

    ``complete`` means that the local replica is believed to have every value of the remote replica, and ``equal`` that
    both have the same values. ``suspicions`` counts the events that cast doubt on either flag, and ``is_suspect`` is
    True until a full comparison follows the latest such event. ``urgent`` requests a comparison without delay.
    ``failures`` counts consecutive comparisons that failed or found a difference. ``shared_tombstones`` holds the IDs
    of local tombstones that the remote replica also has.

    ``left_to_handoff`` counts how often a repair was deferred because the peer is still delivering hints.
    ``queued_bytes`` is the size of those hints at the last comparison, and ``stalled_turns`` counts the comparisons
    since that size last decreased.

    ``has_changed`` is True if either replica has changed since the last result. Otherwise, an equal pair waits for its
    ``turn``, and ``due_if_changed_s`` is the earlier due time that applies after a change.
    """

    due_s: float
    turn: int = 0
    has_changed: bool = False
    due_if_changed_s: float = math.inf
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
    """The result of comparing two replicas. The fields have the same meaning as in ``_PairState``.

    ``suspicions`` is the count at the start of the comparison. ``bounded`` is True if the newest values were excluded.
    ``took_s`` is the CPU time spent.
    """

    complete: bool
    equal: bool
    took_s: float
    shared_tombstones: frozenset[int]
    suspicions: int = 0
    bounded: bool = False


def newest_first(ends_ns: Mapping[int, int], suspect: Collection[int], max_shards: int) -> Iterator[list[int]]:
    """Split shards, given with their end times, into the requests of one round of comparisons.

    A peer responds only when it has the digests of all requested shards, and reads may be waiting for the ``suspect``
    ones. The first request therefore covers the suspect shards of one end time, and each later request twice as many.
    """
    request: list[int] = []
    ends: set[int] = set()
    max_ends = 1
    for shard in sorted(ends_ns, key=lambda shard: -ends_ns[shard]):
        if len(request) == max_shards or (len(ends) == max_ends and ends_ns[shard] not in ends):
            yield request
            request, ends, max_ends = [], set(), 2 * max_ends
        request.append(shard)
        if shard in suspect:
            ends.add(ends_ns[shard])
    if request:
        yield request


class RepairSchedule:
    """Tracks the due time and last result of each replica comparison. Times are monotonic, in seconds."""

    def __init__(self, interval_s: float) -> None:
        self._interval_s = interval_s
        self._backoff = Backoff(INITIAL_RETRY_DELAY_S, min(interval_s, _MAX_BACKOFF_S))
        self._states: dict[Pair, _PairState] = {}
        self._others: dict[int, tuple[int, ...]] = {}
        self._seldom: Collection[int] = ()
        self._is_initialized = False
        self._turns = itertools.count()
        self._due: dict[int, dict[float, set[int]]] = {}
        """The shards by peer and due time. Due times are rounded, so there are few of them."""
        self._unequal: set[Pair] = set()
        self._unclean: set[int] = set()
        self._unverified: set[int] = set()
        self.after_outage: set[int] = set()
        """The shards that have not been clean since this node last lost contact with a peer."""

    def set_pairs(self, others: Mapping[int, Sequence[int]], now_s: float, seldom: Collection[int] = ()) -> None:
        """Set the replicas to compare: the local shards, each with its other owners.

        The first call must use up-to-date metadata. ``seldom`` lists the shards that are compared less often while
        their replicas are equal.
        """
        self._seldom = seldom
        before, after = self._others, dict(zip(others, map(tuple, others.values()), strict=True))
        changed = [shard for shard, nodes in after.items() if before.get(shard) != nodes]
        for pair in ((shard, node) for shard in changed for node in after[shard]):
            if pair not in self._states:
                # Replicas created after startup are initially consistent: they are either empty or fully transferred.
                # A new peer does not vouch for a local replica that was already behind.
                complete = self._is_initialized and pair[0] not in self._unclean
                self._states[pair] = _PairState(now_s, next(self._turns), complete=complete, is_suspect=not complete)
                self._set_due(pair, now_s)
                self._unequal.add(pair)
        # Other threads read both dictionaries, so the states must exist before the pairs are published.
        self._others = after
        changed += before.keys() - after.keys()
        for shard in changed:
            for node in {*before.get(shard, ())}.difference(after.get(shard, ())):
                self._clear_due((shard, node))
                self._unequal.discard((shard, node))
                del self._states[shard, node]
        self._unclean = self._unclean.difference(changed) | {shard for shard in changed if not self.is_clean(shard)}
        self._unverified = self._unclean & (self._unverified if self._is_initialized else self._unclean)
        self.after_outage &= self._unclean
        self._is_initialized = True

    def _set_due(self, pair: Pair, due_s: float) -> None:
        self._clear_due(pair)
        self._states[pair].due_s, self._states[pair].due_if_changed_s = due_s, math.inf
        self._due.setdefault(pair[1], {}).setdefault(due_s, set()).add(pair[0])

    def _clear_due(self, pair: Pair) -> None:
        times, due_s = self._due.get(pair[1], {}), self._states[pair].due_s
        if due_s in times:
            times[due_s].discard(pair[0])
            if not times[due_s]:
                del times[due_s]

    def _set_outcome(self, pair: Pair, *, complete: bool, equal: bool) -> None:
        state, shard = self._states[pair], pair[0]
        state.complete, state.equal = complete, equal
        if equal:
            self._unequal.discard(pair)
        else:
            self._unequal.add(pair)
        if self.is_clean(shard):
            self._unclean.discard(shard)
            self._unverified.discard(shard)
            self.after_outage.discard(shard)
        else:
            self._unclean.add(shard)

    def _pairs_of(self, shards: Iterable[int]) -> list[tuple[Pair, _PairState]]:
        return [((shard, node), self._states[shard, node]) for shard in shards for node in self._others.get(shard, ())]

    def due(self, now_s: float, without: Collection[int] = ()) -> dict[int, list[int]]:
        """Return the shards that are due for comparison with each node, except for the nodes in ``without``."""
        found = {
            node: sorted(shard for due_s, shards in times.items() if due_s <= now_s for shard in shards)
            for node, times in self._due.items()
            if node not in without
        }
        return {node: shards for node, shards in found.items() if shards}

    def note_change(self, shard: int) -> None:
        """Record that a replica of a shard has changed, so that the shard is compared at the regular interval."""
        for pair, state in self._pairs_of([shard]):
            state.has_changed = True
            if state.due_if_changed_s < state.due_s:
                self._set_due(pair, state.due_if_changed_s)

    def suspect(
        self, now_s: float, *, shards: Collection[int] | None = None, node: int | None = None, lightly: bool = False
    ) -> None:
        """Record that local replicas may differ from those of other owners, and schedule an immediate comparison.

        ``shards`` and ``node`` select the shards and the other owner, and None means all. If ``lightly`` is true, the
        local replica is still considered complete until the comparison.
        """
        for pair, state in self._pairs_of(self._others if shards is None else shards):
            if node in (None, pair[1]):
                self._set_due(pair, now_s)
                state.failures = state.left_to_handoff = state.stalled_turns = 0
                state.urgent = True
                self._mark_suspect(pair, complete=state.complete and lightly)
        if shards is None and not lightly:
            self.after_outage = set(self._unclean)

    def suspect_after_failed_write(self, shard: int, now_s: float) -> None:
        """Schedule an early comparison of a replica that rejected a write or delete that peers may have stored."""
        for pair, state in self._pairs_of([shard]):
            if state.complete:
                self._set_due(pair, min(state.due_s, now_s + self._pause_s(state)))
            self._mark_suspect(pair, complete=False)

    def _mark_suspect(self, pair: Pair, *, complete: bool) -> None:
        self._set_outcome(pair, complete=complete, equal=False)
        state = self._states[pair]
        state.suspicions += 1
        state.is_suspect = True

    def suspicions(self, pair: Pair) -> int:
        """Return how many events have suggested that a local replica may differ from another owner's replica.

        ``record_result`` uses the count to detect such an event during a comparison.
        """
        state = self._states.get(pair)
        return 0 if state is None else state.suspicions

    def needs_full_comparison(self, pair: Pair) -> bool:
        """Return True if the next comparison of two replicas must include the newest writes.

        Routine comparisons skip these writes because they may be in flight. They are included if some may have been
        missed.
        """
        state = self._states.get(pair)
        return state is None or state.is_suspect

    def record_result(self, pair: Pair, result: ComparisonResult, now_s: float) -> None:
        """Record the result of comparing a local replica with another owner's replica.

        If a new sign of a difference appeared during the comparison, the replicas must still be compared again.
        """
        state = self._states.get(pair)
        if state is None:
            return
        urgent, state.urgent = state.urgent, False
        if result.suspicions != state.suspicions:
            if not urgent:
                self.record_failure(pair, now_s)
            return
        state.is_suspect = state.is_suspect and result.bounded
        state.shared_tombstones = result.shared_tombstones
        self._set_outcome(pair, complete=result.complete and not state.is_suspect, equal=result.equal)
        state.left_to_handoff = state.stalled_turns = 0
        # If the remote replica is missing values, it must pull them first. This node then compares again.
        interval_s = self._interval_s * (LOW_PRIORITY_INTERVAL_FACTOR if pair[0] in self._seldom else 1)
        wait_s = interval_s if result.equal else self._pause_s(state)
        share = COST_SHARE if result.equal or state.failures >= _SOON_TURNS else _SOON_COST_SHARE
        state.failures = 0 if result.equal else state.failures + 1
        due_s = now_s + max(wait_s, share * result.took_s)
        if result.equal:
            # Round the due time, so that pairs become due together and share a request.
            grain_s = self._interval_s / 10
            due_s = math.floor(due_s / grain_s) * grain_s
        waits = result.equal and state.complete and not state.has_changed
        self._set_due(pair, self._next_turn_s(state, due_s) if waits else due_s)
        state.has_changed, state.due_if_changed_s = False, due_s

    def _next_turn_s(self, state: _PairState, earliest_s: float) -> float:
        """Return the time at which an unchanged pair is next compared."""
        turns = math.ceil(len(self._states) / UNCHANGED_PAIRS_PER_INTERVAL)
        if turns == 1:
            return earliest_s
        first = math.ceil(earliest_s / self._interval_s)
        return (first + (state.turn - first) % turns) * self._interval_s

    def record_failure(self, pair: Pair, now_s: float) -> None:
        """Record a failed comparison, and schedule a retry with exponential backoff."""
        state = self._states.get(pair)
        if state is not None:
            self._set_due(pair, now_s + self._pause_s(state))
            state.failures += 1

    def _pause_s(self, state: _PairState) -> float:
        return self._backoff.pause_s(state.failures + 1)

    def record_difference(self, pair: Pair) -> None:
        """Record that two replicas differ, so the local replica may be missing values."""
        if pair in self._states:
            self._set_outcome(pair, complete=False, equal=False)

    def leave_to_handoff(self, pair: Pair, queued_bytes: int, now_s: float) -> bool:
        """Return True if a repair should be deferred because the peer is about to deliver hints to this node."""
        state = self._states.get(pair)
        if state is None or not queued_bytes:
            return False
        state.stalled_turns = 0 if queued_bytes < state.queued_bytes else state.stalled_turns + 1
        state.queued_bytes = queued_bytes
        state.left_to_handoff += 1
        if state.stalled_turns > HANDOFF_TURNS or state.left_to_handoff > _MAX_HANDOFF_DEFERRALS:
            return False
        self._set_due(pair, now_s + INITIAL_RETRY_DELAY_S)
        return True

    def next_due_s(self, without: Collection[int] = ()) -> float | None:
        """Return the time of the next comparison with a node that is not in ``without``, or None if there is none."""
        return min((min(times) for node, times in self._due.items() if times and node not in without), default=None)

    def is_clean(self, shard: int) -> bool:
        """Return True if the local replica was up to date with a majority of the owners when last compared.

        The majority includes this node. This method is thread-safe.
        """
        others = self._others.get(shard)
        if others is None:
            return self._is_initialized  # the shard has just been created
        missing = peers_for_majority((0, *others))
        for node in others:
            if (state := self._states.get((shard, node))) is not None:
                missing -= state.complete
        return missing <= 0

    def all_clean(self) -> bool:
        """Return True if every local replica is up to date with a majority of its owners."""
        return self._is_initialized and not self._unclean

    def unclean(self) -> Collection[int] | None:
        """Return the shards that are not known to be up to date, or None if the shards are not known yet."""
        return self._unclean if self._is_initialized else None

    def waiting_only_for(self, nodes: set[int]) -> list[int]:
        """Return the shards that are not known to be up to date, and whose other owners are all among ``nodes``."""
        return [shard for shard in self._unclean if nodes.issuperset(self._others[shard])]

    def record_complete(self, shard: int) -> None:
        """Record that a replica has everything that the other owners have. Its comparisons remain due."""
        for pair, _ in self._pairs_of([shard]):
            self._set_outcome(pair, complete=True, equal=False)

    def unverified(self) -> Collection[int] | None:
        """Return the shards that have not been clean since startup, or None if the shards are not known yet."""
        return self._unverified if self._is_initialized else None

    def unequal_count(self) -> int:
        """Return the number of (shard, other owner) pairs whose replica is not known to equal the local replica."""
        return len(self._unequal)

    def settled_tombstone_version(self, shard: int, known: Iterable[Tombstone]) -> int:
        """Return the write version up to which a shard's tombstones are known to exist on all other owners.

        Newer tombstones must not be purged yet. Returns 0 if unknown. This method is thread-safe.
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
