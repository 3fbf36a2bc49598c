"""A hybrid logical clock (Kulkarni et al., 2014) that issues row versions as single nanosecond values.

This module performs no I/O.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from dsdbd.model.versions import NODE_BITS, NODES

if TYPE_CHECKING:
    from collections.abc import Collection

RESERVE_NS = 2_000_000_000
"""How far the stored ceiling is ahead of the newest version. After a crash, versions resume at the ceiling."""
BEHIND_NS = 3_000_000_000
"""How far a new write's version may lag behind the newest version that an owner has seen.

The allowance ends once the owner has known the newer version for this long. With correct clocks, a batch waits less
than this for its coordinator's disk (one second) and for a connection.
"""
_STEP_S = 0.25
"""The resolution at which the arrival times of versions are recorded."""
AHEAD_NS = 5_000_000_000
"""How far a version may be ahead of the wall clock before a warning is logged.

The limit exceeds the jump that a restart after a crash causes, so a larger lead means that some node's clock was ahead.
Such versions are harmless and need no action once that clock has been corrected.
"""
FAR_NS = 24 * 3_600 * 10**9
"""How far a node's clock may be ahead of all peers before the node stops issuing write versions.

All later writes would otherwise inherit the clock error.
"""
NO_VERSION = (1 << 63) - 1
"""The sentinel returned when no version may be issued. It is higher than any ceiling."""


class HybridLogicalClock:
    """Issues strictly increasing versions that stay close to the wall clock and exceed every version seen.

    A value written after another value was received is therefore newer, regardless of clock skew. The lowest bits hold
    the node ID, so two nodes never issue the same version.

    ``ceiling`` is an upper bound on the versions issued before startup, or 0 if unknown. A version may be sent only
    once the ceiling on stable storage covers it, so that a restart resumes above it regardless of the wall clock.
    """

    def __init__(self, ceiling: int = 0) -> None:
        self._last = ceiling
        self._ceiling = ceiling

    @property
    def last(self) -> int:
        """The newest version issued or observed."""
        return self._last

    def next(self, now_ns: int, node: int = 0) -> int:
        """Return a version for a batch that ``node`` coordinates, at most 1 us before the wall-clock time ``now_ns``.

        Only the lowest ten bits of ``node`` are used.
        """
        tick = max((self._last >> NODE_BITS) + 1, now_ns >> NODE_BITS)
        self._last = tick << NODE_BITS | node & NODES - 1
        return self._last

    def observe(self, version: int) -> None:
        """Advance the clock to a version issued by another coordinator.

        There is no limit on how far the clock advances: an acknowledged write must remain older than every later write.
        """
        self._last = max(self._last, version)

    def is_reserved(self, version: int) -> bool:
        """Return True if ``version`` does not exceed the version ceiling on stable storage."""
        return version <= self._ceiling

    def wanted_ceiling(self) -> int | None:
        """Return the next ceiling to store, or None if the current ceiling is still far enough ahead."""
        if self._last + RESERVE_NS // 2 <= self._ceiling:
            return None
        return self._last + RESERVE_NS

    def reserve(self, ceiling: int) -> None:
        """Record that ``ceiling`` has been written to stable storage."""
        self._ceiling = max(self._ceiling, ceiling)


def is_far_ahead(readings: Collection[tuple[float, float]], jumped_s: float) -> bool:
    """Return True if this node's wall clock is too far ahead of all peers to issue versions.

    ``readings`` holds, for each live peer, the monotonic time of its last clock reading and the seconds by which its
    clock is ahead of the local clock. ``jumped_s`` is the time of the last local clock jump, or -infinity. Readings
    from before the jump are ignored, and the clock is not trusted until a newer reading exists.
    """
    fresh = [ahead_s for read_s, ahead_s in readings if read_s >= jumped_s]
    return bool(readings) and all(ahead_s * 1e9 < -FAR_NS for ahead_s in fresh)


class VersionFloor:
    """Tracks the lowest version that an owner accepts for a new write.

    The owners that acknowledged a write have seen its version. Regardless of the clocks, at least one owner therefore
    rejects a later write whose version is lower by more than BEHIND_NS, or lower at all once the higher version has
    been known for BEHIND_NS. All times are monotonic.
    """

    def __init__(self, seen: int) -> None:
        """Initialize the floor with ``seen``, an upper bound on the versions seen before startup."""
        self._before = seen
        self._lately: deque[tuple[float, int]] = deque()

    def note(self, now_s: float, last: int) -> None:
        """Record the newest version issued or observed; call this whenever that version increases."""
        if self._lately and now_s - self._lately[-1][0] < _STEP_S:
            self._lately[-1] = (self._lately[-1][0], last)
            return
        self._forget(now_s)
        self._lately.append((now_s, last))

    def look(self, now_s: float) -> int:
        """Return the lowest acceptable version at the monotonic time ``now_s``."""
        self._forget(now_s)
        return max(self._before, self._lately[-1][1] - BEHIND_NS) if self._lately else self._before

    def _forget(self, now_s: float) -> None:
        while self._lately and self._lately[0][0] <= now_s - BEHIND_NS / 1e9:
            self._before = self._lately.popleft()[1]


class SettledVersions:
    """Finds the version below which all writes are at least ``settle_s`` old, even if the wall clock is wrong."""

    def __init__(self, settle_s: float) -> None:
        self._settle_s = settle_s
        self._seen: deque[tuple[float, int]] = deque()

    def look(self, now_s: float, now_ns: int, last: int) -> int:
        """Return the version below which all writes are at least ``settle_s`` seconds old.

        ``last`` is the newest version issued or observed, and ``now_s`` is the monotonic time. Call this method
        frequently.
        """
        if not self._seen or now_s - self._seen[-1][0] >= self._settle_s / 4:
            self._seen.append((now_s, last))
        while len(self._seen) > 1 and self._seen[1][0] <= now_s - self._settle_s:
            self._seen.popleft()
        seen_s, version = self._seen[0]
        return max(now_ns - int(self._settle_s * 1e9), version + 1 if seen_s <= now_s - self._settle_s else 0)
