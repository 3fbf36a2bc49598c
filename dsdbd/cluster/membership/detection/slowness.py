"""Decides which peers are persistently slower than the others. This module performs no I/O.

Only operations of a fixed, small size are timed: probes and syncs of one block. The size of batches and queries
therefore has no influence. Delays that a busy event loop explains are not counted.
"""

from __future__ import annotations

import statistics
from collections import deque
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

SLOW_SYNC_S = 0.1
SLOW_ROUND_TRIP_S = 0.2
"""The durations below which a disk or a link is never slow."""
FACTOR = 4.0
"""How many times longer than the median node a slow node takes."""
WINDOW_S = 1.5
"""How long every operation must have been slow."""
RECOVERY_S = 2.0
"""How long a slow node must have been normal before it returns."""
_LOOP_ITERATIONS = 3
"""How often a timed operation waits for a busy event loop."""


class Latency(NamedTuple):
    """The shortest recent duration, without the delays of busy event loops, and the longest one, with them."""

    least_s: float
    most_s: float


class LatencyWindow:
    """The newest durations of one operation: at least two, which span at least ``WINDOW_S``."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float, float]] = deque()
        self.latency: Latency | None = None
        """None until the first operation has finished. ``least_s`` is 0 until the window is full."""

    def record(self, began_s: float, now_s: float, lag_s: float) -> None:
        """Record an operation, during which event loops were late by ``lag_s``."""
        samples = self._samples
        samples.append((began_s, max(0.0, now_s - began_s - _LOOP_ITERATIONS * lag_s), now_s - began_s))
        while len(samples) > 2 and now_s - samples[1][0] >= WINDOW_S:
            samples.popleft()
        starts_s, net_s, gross_s = zip(*samples, strict=True)
        is_full = len(samples) > 1 and now_s - starts_s[0] >= WINDOW_S
        self.latency = Latency(min(net_s) if is_full else 0.0, max(gross_s))


def _outliers(latencies: Mapping[str, Latency], floor_s: float, known: Collection[str]) -> dict[str, float]:
    """Return the latency of the nodes that are much slower than the median, and hence of at most half of the nodes.

    A node is first compared with the worst durations of the others, because a common slowdown does not begin and end
    everywhere at once. A ``known`` outlier is compared with their best durations, so that noise does not clear it.
    """
    found = {uuid: one.least_s for uuid, one in latencies.items() if one.least_s >= floor_s}
    if not found:
        return found
    best_s, worst_s = map(statistics.median_low, zip(*latencies.values(), strict=True))
    return {uuid: one_s for uuid, one_s in found.items() if one_s >= FACTOR * (best_s if uuid in known else worst_s)}


class SlowNodes:
    """The nodes that this node considers slow. ``reasons`` maps their UUIDs to a description and advice."""

    def __init__(self) -> None:
        self.reasons: dict[str, str] = {}
        self._seen_s: dict[str, float] = {}

    def judge(self, syncs: Mapping[str, Latency], round_trips: Mapping[str, Latency], now_s: float) -> None:
        """Update ``reasons`` from the latencies of the running nodes."""
        found = {
            uuid: f"a round trip to it takes {one_s:.1f}s; check its network"
            for uuid, one_s in _outliers(round_trips, SLOW_ROUND_TRIP_S, self.reasons).items()
        } | {
            uuid: f"a sync takes {one_s:.1f}s; check the disk of its WAL directory"
            for uuid, one_s in _outliers(syncs, SLOW_SYNC_S, self.reasons).items()
        }
        seen_s = self._seen_s | dict.fromkeys(found, now_s)
        self._seen_s = {uuid: at_s for uuid, at_s in seen_s.items() if now_s - at_s < RECOVERY_S}
        self.reasons = {uuid: found.get(uuid) or self.reasons[uuid] for uuid in self._seen_s}
