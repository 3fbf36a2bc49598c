"""The totals of the statements of one shape, which can be merged across shapes and nodes. Performs no I/O."""

from __future__ import annotations

import heapq
import math
from collections.abc import Iterable

import msgspec

from dsdbd.limits import MAX_QUERY_SHAPES

Key = tuple[str, str, str, str]
"""The language, database, user and shape."""
OTHERS = "(other statements)"
"""The shape under which the totals of evicted shapes are kept."""
_BUCKETS_PER_DOUBLING = 8
_SHORTEST_S = 1e-6
_LOAD_PERIOD_S = 300.0


class Totals(msgspec.Struct, gc=False):
    """``first_s`` and ``last_s`` are the times at which the first and the last call ended."""

    first_s: float
    last_s: float
    errors: int = 0
    total_s: float = 0.0
    max_s: float = 0.0
    recent_s: float = 0.0
    """The sum of the durations at ``last_s``, in which each call's weight decays exponentially with its age."""
    buckets: dict[int, int] = {}
    """The number of calls by the logarithm of their duration."""

    def add(self, duration_s: float, now_s: float, *, failed: bool) -> None:
        """Count a call."""
        self.errors += failed
        self.total_s += duration_s
        self.max_s = max(self.max_s, duration_s)
        self.recent_s = self.recent_s * math.exp((self.last_s - now_s) / _LOAD_PERIOD_S) + duration_s
        self.last_s = now_s
        bucket = int(math.log2(1 + duration_s / _SHORTEST_S) * _BUCKETS_PER_DOUBLING)
        self.buckets[bucket] = self.buckets.get(bucket, 0) + 1

    def absorb(self, other: Totals) -> None:
        """Add the calls of ``other``."""
        last_s = max(self.last_s, other.last_s)
        self.recent_s = (self.load(last_s) + other.load(last_s)) * _LOAD_PERIOD_S
        self.first_s, self.last_s = min(self.first_s, other.first_s), last_s
        self.errors += other.errors
        self.total_s += other.total_s
        self.max_s = max(self.max_s, other.max_s)
        for bucket, calls in other.buckets.items():
            self.buckets[bucket] = self.buckets.get(bucket, 0) + calls

    def shifted(self, by_s: float) -> Totals:
        """Return a copy for a clock that is ahead by ``by_s``."""
        return msgspec.structs.replace(
            self, first_s=self.first_s + by_s, last_s=self.last_s + by_s, buckets=self.buckets.copy()
        )

    @property
    def calls(self) -> int:
        """The number of calls, including those that failed."""
        return sum(self.buckets.values())

    def load(self, now_s: float) -> float:
        """Return the average number of calls that were running, like the five-minute load average of a host."""
        return self.recent_s * math.exp((self.last_s - now_s) / _LOAD_PERIOD_S) / _LOAD_PERIOD_S

    def p99_s(self) -> float:
        """Return the duration that 99 % of the calls did not exceed, within 5 %."""
        slower = self.calls // 100
        if not slower:
            return self.max_s
        for bucket in sorted(self.buckets, reverse=True):
            slower -= self.buckets[bucket]
            if slower < 0:
                break
        return min(self.max_s, (math.exp2((bucket + 0.5) / _BUCKETS_PER_DOUBLING) - 1) * _SHORTEST_S)


def merged(entries: Iterable[tuple[Key, Totals]]) -> dict[Key, Totals]:
    """Combine the totals that have equal keys. The given totals are modified."""
    result: dict[Key, Totals] = {}
    for key, totals in entries:
        if (known := result.setdefault(key, totals)) is not totals:
            known.absorb(totals)
    return result


def trimmed(entries: dict[Key, Totals], now_s: float) -> dict[Key, Totals]:
    """If there is no room for another shape, move the cheapest quarter of the shapes to ``OTHERS``.

    Some shapes are kept for their load alone, because a new shape cannot compete with totals of many months.
    """
    if len(entries) < MAX_QUERY_SHAPES:
        return entries
    kept = set(heapq.nlargest(MAX_QUERY_SHAPES // 4, entries, key=lambda key: entries[key].total_s))
    kept.update(heapq.nlargest(MAX_QUERY_SHAPES // 2, entries.keys() - kept, key=lambda key: entries[key].load(now_s)))
    return merged((key if key in kept else (key[0], "", "", OTHERS), totals) for key, totals in entries.items())
