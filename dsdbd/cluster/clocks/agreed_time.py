"""Computes the time from a majority of node clocks, so that irreversible actions never trust one host.

This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection

TOLERANCE_NS = 60 * 10**9
"""The maximum difference between node clocks that are considered to agree on the time.

A minute is precise enough, because decisions based on the agreed time, such as retention, span hours or days.
"""
CLOCK_SETTLE_S = 600.0
"""The time after which a clock that was wrong at boot is assumed to have been synchronized."""
_WRONG_NS, _RIGHT_NS = 10**9, 10**8
"""The offsets from the cluster time above which a node starts, and below which it stops, correcting its clock.

The gap between the two thresholds prevents flapping.
"""


class AgreedTime(NamedTuple):
    """The cluster time according to a majority of the node clocks.

    ``now_ns`` is the latest time that a majority of the members' clocks have reached. ``is_certain`` is True if a
    majority is within the tolerance of that time, not merely past it; it is False, for example, if the clocks of a
    two-node cluster disagree. Actions that may run late but never early can use ``now_ns`` in either case.
    """

    now_ns: int
    is_certain: bool


class StableClock:
    """Tracks how long the wall clock has run without being stepped."""

    def __init__(self) -> None:
        self._begin_ns: int | None = None
        self._since_s = 0.0

    def look(self, now_ns: int, now_s: float) -> float:
        """Return the seconds since the wall clock was last stepped, or since the first call if it never was.

        ``now_s`` is the current monotonic time.
        """
        begin_ns = now_ns - int(now_s * 1e9)
        if self._begin_ns is None or abs(begin_ns - self._begin_ns) > TOLERANCE_NS:
            self._since_s = now_s
        self._begin_ns = begin_ns
        return now_s - self._since_s


def agreed_time(clocks_ns: Collection[int], members: int) -> AgreedTime | None:
    """Return the cluster time computed from the clock readings ``clocks_ns``.

    Returns None unless a majority of ``members`` have provided a reading. A minority of wrong clocks cannot move the
    result outside the range of the remaining clocks.
    """
    majority = members // 2 + 1
    if len(clocks_ns) < majority:
        return None
    now_ns = sorted(clocks_ns, reverse=True)[majority - 1]
    same = sum(abs(clock_ns - now_ns) <= TOLERANCE_NS for clock_ns in clocks_ns)
    return AgreedTime(now_ns, same >= majority)


def correction_ns(off_ns: int, current_ns: int) -> int:
    """Return the correction to apply to a clock that is ``off_ns`` behind its peers, or 0 if the offset is small.

    The threshold is lower while a correction (``current_ns``) is already in effect, which prevents flapping.
    """
    return off_ns if abs(off_ns) > (_RIGHT_NS if current_ns else _WRONG_NS) else 0
