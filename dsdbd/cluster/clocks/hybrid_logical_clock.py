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
"""How far ahead of the newest write version the clock's upper bound (its ceiling) is stored on disk.

After a crash, the clock resumes at the stored ceiling, so write versions never go backwards.
"""
BEHIND_NS = 3_000_000_000
"""How far the version (timestamp) of a new write may lag behind the newest version that a shard owner has seen.

The owner rejects a write that lags further. The allowance ends once the owner has known the newer version for this
long. With correct clocks, a write is delayed less than this by its coordinator's disk (one second) and by connecting to
the owner.
"""
_STEP_S = 0.25
"""The resolution at which a node records when it first saw each newer write version."""
AHEAD_NS = 5_000_000_000
"""How far a write version may be ahead of the wall clock before a warning is logged.

The limit exceeds the jump that a restart after a crash causes, so a larger lead means that some node's clock was ahead.
Such versions are harmless and need no action once that clock has been corrected.
"""
FAR_NS = 24 * 3_600 * 10**9
"""How far a node's clock may be ahead of all peers before the node stops issuing write versions.

All later writes would otherwise inherit the clock error.
"""
NO_VERSION = (1 << 63) - 1
"""The sentinel that the clock returns instead of a write version when it must not issue one.

The value exceeds any upper bound that the clock stores on disk, so it is never sent with a write.
"""


class HybridLogicalClock:
    """Issues strictly increasing versions that stay close to the wall clock and exceed every version seen.

    A value written after another value was received is therefore newer, regardless of clock skew. The lowest bits hold
    the node ID, so two nodes never issue the same version.

    ``ceiling`` is an upper bound on the versions issued before startup, or 0 if unknown. A version may be sent only
    once the ceiling on stable storage covers it, so that a restart resumes above it regardless of the wall clock.
    ``lead_ns`` raises each new ceiling further, so that it is stored less often.
    """

    def __init__(self, ceiling: int = 0, lead_ns: int = 0) -> None:
        self._last = ceiling
        self._ceiling = ceiling
        self._lead_ns = lead_ns

    @property
    def ceiling(self) -> int:
        """The upper bound on write versions that is on stable storage."""
        return self._ceiling

    @property
    def last(self) -> int:
        """The newest write version that this clock has issued or received from another node."""
        return self._last

    def next(self, now_ns: int, node: int = 0) -> int:
        """Return the version (hybrid logical timestamp) for a new write that ``node`` coordinates.

        The version is at most 1 us before the wall-clock time ``now_ns``. It includes only the lowest ten bits of the
        node ID.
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
        """Return True if a write version is within the upper bound stored on disk, and so may be sent."""
        return version <= self._ceiling

    def wanted_ceiling(self) -> int | None:
        """Return the next upper bound on write versions to store on disk, or None if the stored bound suffices."""
        if self._last + RESERVE_NS // 2 <= self._ceiling:
            return None
        return self._last + RESERVE_NS + self._lead_ns

    def reserve(self, ceiling: int) -> None:
        """Record that ``ceiling``, an upper bound on the write versions to be issued, is now on stable storage."""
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
    """Tracks the lowest version (hybrid logical timestamp) that a shard owner accepts for a new write.

    This keeps a coordinator with a slow clock from ordering a new write before an acknowledged one. The owners that
    acknowledged a write have seen its version. Regardless of the clocks, at least one owner therefore rejects a later
    write whose version is lower by more than BEHIND_NS, or lower at all once the higher version has been known for
    BEHIND_NS. All times are monotonic.
    """

    def __init__(self, seen: int) -> None:
        """Start tracking from ``seen``, an upper bound on the write versions that this node saw before startup."""
        self._before = seen
        self._lately: deque[tuple[float, int]] = deque()

    def note(self, now_s: float, last: int) -> None:
        """Record the newest write version issued or observed; call this whenever that version increases."""
        if self._lately and now_s - self._lately[-1][0] < _STEP_S:
            self._lately[-1] = (self._lately[-1][0], last)
            return
        self._forget(now_s)
        self._lately.append((now_s, last))

    def look(self, now_s: float) -> int:
        """Return the lowest version that a new write may have at the monotonic time ``now_s``."""
        self._forget(now_s)
        return max(self._before, self._lately[-1][1] - BEHIND_NS) if self._lately else self._before

    def _forget(self, now_s: float) -> None:
        while self._lately and self._lately[0][0] <= now_s - BEHIND_NS / 1e9:
            self._before = self._lately.popleft()[1]


class SettledVersions:
    """Finds a write version such that all writes with lower versions are at least ``settle_s`` seconds old.

    Such writes are no longer in flight, so repair can compare them. The result holds even if the wall clock is wrong.
    """

    def __init__(self, settle_s: float) -> None:
        self._settle_s = settle_s
        self._seen: deque[tuple[float, int]] = deque()

    def look(self, now_s: float, now_ns: int, last: int) -> int:
        """Return a write version such that all writes with lower versions are at least ``settle_s`` seconds old.

        ``last`` is the newest version issued or observed, and ``now_s`` is the monotonic time. Call this method
        frequently, because it samples ``last`` over time.
        """
        if not self._seen or now_s - self._seen[-1][0] >= self._settle_s / 4:
            self._seen.append((now_s, last))
        while len(self._seen) > 1 and self._seen[1][0] <= now_s - self._settle_s:
            self._seen.popleft()
        seen_s, version = self._seen[0]
        return max(now_ns - int(self._settle_s * 1e9), version + 1 if seen_s <= now_s - self._settle_s else 0)
