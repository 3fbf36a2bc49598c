"""Tracks packet loss and round-trip time on the link to one peer. This module performs no I/O.

The statistics come from the kernel (``tcp_info``), so that a busy process is not mistaken for a bad network.
"""

from __future__ import annotations

from collections import deque
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

WINDOW_S = 2.5
"""How long packet loss continues to be reported."""
LEAST_RESENT = 2
SOON_S = 1.0
LEAST_RESENT_SOON = 3
"""The number of TCP retransmissions within ``SOON_S`` seconds at which a link is reported as lossy.

This threshold applies even if earlier traffic had no losses.
"""
RESENT_SHARE = 0.05
"""The fraction of packets that must be retransmitted to report loss; healthy networks also lose a few."""
LATE_S = 0.02
"""The round-trip time below which a link is never reported as slow."""
LATE_FACTOR = 4.0
"""The factor by which a round trip must exceed the usual round-trip time to count as slow."""
LATE_LEAST = 2
"""The number of consecutive new connections to a peer that must be slow before the link is reported as slow."""
CONFIRMING_RTT_S = 0.1
"""The round-trip time at which a single new connection confirms a slow link, without waiting for more probes."""
DOUBT_S = 0.01
"""The round-trip time above which an established connection is suspected, but not yet reported, to be slow.

Kernels may delay an acknowledgement by 40 ms while a process is busy, whereas a new connection is acknowledged
immediately.
"""
_USUAL_DOUBLES_S = 3600.0
"""The minimum time in which a link's baseline round-trip time can double. Decreases take effect immediately."""
_LEAST_USUAL_S = 1e-5
_resent = itemgetter(1)


class LinkReading(NamedTuple):
    """The cumulative TCP statistics of a connection; ``rtt_s`` is smoothed with a weight of 1/8 per sample.

    ``needless`` counts spurious retransmissions, as reported by the peer (RFC 2883). A busy host acknowledges late,
    which makes the kernel retransmit packets that were not lost.
    """

    connection: int
    rtt_s: float
    resent: int
    sent: int
    needless: int = 0


class LinkQuality:
    """Estimates the quality of the link to one peer from periodic TCP statistics."""

    def __init__(self) -> None:
        self._known: dict[int, LinkReading] = {}
        self._lost: deque[tuple[float, int, int]] = deque()
        self._late = 0
        self.checked_s = 0.0
        """The time of the latest statistics."""
        self.is_doubtful = False
        """Whether the next probe should use a new connection."""
        self.usual_s = 0.0
        """The shortest recent round-trip time, or 0 if there is no sample yet."""
        self.rtt_s = 0.0
        """The round-trip time of the newest connection."""

    def look(self, now_s: float, pulse: Sequence[LinkReading], others: Sequence[LinkReading] = ()) -> None:
        """Update the packet loss and latency estimates from the TCP statistics of the connections to the peer.

        ``pulse`` holds the statistics of the failure detector's connections.
        """
        known, self._known = self._known, {}
        resent = sent = 0
        for reading in (*pulse, *others):
            before, self._known[reading.connection] = known.get(reading.connection), reading
            if before == reading:
                continue
            if before is None or any(then > now for then, now in zip(before[2:], reading[2:], strict=True)):
                before = LinkReading(reading.connection, 0.0, 0, 0)
            # The count may be negative, because a spurious retransmission is reported slightly after it is sent.
            resent += reading.resent - before.resent - (reading.needless - before.needless)
            sent += reading.sent - before.sent
        for reading in pulse:
            self._time(reading, known.get(reading.connection), now_s - self.checked_s if self.checked_s else 0.0)
        self.checked_s = now_s
        if sent or resent:
            self._lost.append((now_s, resent, sent))
        while self._lost and now_s - self._lost[0][0] > WINDOW_S:
            self._lost.popleft()

    def _time(self, reading: LinkReading, before: LinkReading | None, pause_s: float) -> None:
        if not reading.rtt_s or (before is not None and reading.rtt_s == before.rtt_s):
            return
        usual_s = self.usual_s * 2 ** (pause_s / _USUAL_DOUBLES_S) if self.usual_s else reading.rtt_s
        self.usual_s = max(_LEAST_USUAL_S, min(usual_s, reading.rtt_s))
        if before is None or not before.rtt_s:
            # The first round-trip time sample of a connection is not smoothed.
            self.rtt_s = reading.rtt_s
            weight = LATE_LEAST if self.is_doubtful and self.rtt_s >= CONFIRMING_RTT_S else 1
            self.is_doubtful = self.rtt_s >= max(LATE_S, LATE_FACTOR * self.usual_s)
            self._late = self._late + weight if self.is_doubtful else 0
            return
        # Assume two samples since the last reading, so that the estimate does not exceed the newest sample.
        newest_s = before.rtt_s + 4 * (reading.rtt_s - before.rtt_s)
        if newest_s >= max(DOUBT_S, LATE_FACTOR * self.usual_s):
            self.is_doubtful = True

    def reset(self) -> None:
        """Reset the statistics when the peer is back up, because losses during the outage are irrelevant."""
        self._lost.clear()
        self._late = 0

    @property
    def is_suspect(self) -> bool:
        """Whether the link may be slow or has recently retransmitted a packet."""
        return self.is_doubtful or self._has_losses()

    def _has_losses(self) -> bool:
        return any(map(_resent, self._lost))

    @property
    def lost(self) -> tuple[int, int]:
        """The number of recently retransmitted packets and the total number recently sent."""
        return self._lost_within(WINDOW_S)

    def _lost_within(self, age_s: float) -> tuple[int, int]:
        late = [one for one in self._lost if self.checked_s - one[0] <= age_s]
        return max(0, sum(resent for _, resent, _ in late)), sum(sent for _, _, sent in late)

    def problem(self) -> str:
        """Return a description of the link's packet loss or high latency, or "" if the link is healthy."""
        for age_s, least in ((WINDOW_S, LEAST_RESENT), (SOON_S, LEAST_RESENT_SOON)) if self._has_losses() else ():
            resent, sent = self._lost_within(age_s)
            if resent >= least and resent >= RESENT_SHARE * sent:
                return f"packet loss: {resent} of the last {sent} packets were retransmitted"
        if self._late >= LATE_LEAST:
            return (
                f"high latency: the round-trip time is {self.rtt_s * 1e3:.0f} ms, up from {self.usual_s * 1e3:.3g} ms"
            )
        return ""
