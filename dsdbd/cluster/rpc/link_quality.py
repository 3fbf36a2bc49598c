"""Packet loss and round-trip time of the link to one peer. Pure.

The figures are the kernel's (``tcp_info``), so that a busy program on either side is not taken for a bad network.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

WINDOW_S = 2.5
"""Lost packets are reported for so long."""
LEAST_RESENT = 2
SOON_S = 1.0
LEAST_RESENT_SOON = 3
"""So many in a shorter time count as well, on a link that carried much before without a loss."""
RESENT_SHARE = 0.05
"""Of the packets sent; a few are lost on good networks, too."""
LATE_S = 0.02
"""A shorter round trip is never called slow."""
LATE_FACTOR = 4.0
"""A round trip is slow when it takes so many times the usual."""
LATE_LEAST = 2
"""New connections in a row that must show it."""
CONFIRMING_RTT_S = 0.1
"""A single new connection this slow confirms a suspicion, because a further probe would delay the report."""
DOUBT_S = 0.01
"""On older connections more than this only raises suspicion: kernels may delay an acknowledgement by 40 ms, until a
busy program answers. A new connection is acknowledged at once."""
_USUAL_DOUBLES_S = 3600.0
"""The usual round-trip time rises so fast, because networks are rebuilt, and falls at once."""
_LEAST_USUAL_S = 1e-5


class LinkReading(NamedTuple):
    """Figures of a connection since it was opened; ``rtt_s`` is smoothed: an eighth of each new value counts.

    ``needless``: packets that were resent although the first had arrived, as the peer reports them (RFC 2883). A busy
    machine acknowledges late, and the kernel then resends packets that were not lost.
    """

    connection: int
    rtt_s: float
    resent: int
    sent: int
    needless: int = 0


class LinkQuality:
    """The link to one peer by repeated readings; the first of each round is that of the probe's connection."""

    def __init__(self) -> None:
        self._known: dict[int, LinkReading] = {}
        self._lost: deque[tuple[float, int, int]] = deque()
        self._late = 0
        self._now_s = 0.0
        self.is_doubtful = False
        """Whether the next probe should use a new connection."""
        self.usual_s = 0.0
        """The shortest recent round-trip time, 0 while nothing is known."""
        self.rtt_s = 0.0
        """The same of the newest connection."""

    def look(self, now_s: float, pulse: Sequence[LinkReading], others: Sequence[LinkReading] = ()) -> None:
        """Take in readings: of the probes' connections, whose packets come one by one, and of others."""
        known, self._known = self._known, {}
        resent = sent = 0
        for reading in (*pulse, *others):
            before = known.get(reading.connection)
            if before is None or any(then > now for then, now in zip(before[2:], reading[2:], strict=True)):
                before = LinkReading(reading.connection, 0.0, 0, 0)
            # A needless packet is reported a little later than it is sent, so this may be below 0.
            resent += reading.resent - before.resent - (reading.needless - before.needless)
            sent += reading.sent - before.sent
            self._known[reading.connection] = reading
        for reading in pulse:
            self._time(reading, known.get(reading.connection), now_s - self._now_s if self._now_s else 0.0)
        self._now_s = now_s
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
            # The first value of a connection is not smoothed.
            self.rtt_s = reading.rtt_s
            weight = LATE_LEAST if self.is_doubtful and self.rtt_s >= CONFIRMING_RTT_S else 1
            self.is_doubtful = self.rtt_s >= max(LATE_S, LATE_FACTOR * self.usual_s)
            self._late = self._late + weight if self.is_doubtful else 0
            return
        # There may have been two values since: then this is no more than the newest.
        newest_s = before.rtt_s + 4 * (reading.rtt_s - before.rtt_s)
        if newest_s >= max(DOUBT_S, LATE_FACTOR * self.usual_s):
            self.is_doubtful = True

    def begin_anew(self) -> None:
        """The peer is up again: packets that were lost meanwhile say nothing about the link now."""
        self._lost.clear()
        self._late = 0

    @property
    def lost(self) -> tuple[int, int]:
        """Packets that were resent recently, and all that were sent."""
        return self._lost_within(WINDOW_S)

    def _lost_within(self, age_s: float) -> tuple[int, int]:
        late = [one for one in self._lost if self._now_s - one[0] <= age_s]
        return max(0, sum(resent for _, resent, _ in late)), sum(sent for _, _, sent in late)

    def problem(self) -> str:
        """What is wrong with the link; empty where nothing is."""
        for age_s, least in ((WINDOW_S, LEAST_RESENT), (SOON_S, LEAST_RESENT_SOON)):
            resent, sent = self._lost_within(age_s)
            if resent >= least and resent >= RESENT_SHARE * sent:
                return f"packets are lost on the way: {resent} of the last {sent} had to be sent again"
        if self._late >= LATE_LEAST:
            return (
                f"the way is slow: {self.rtt_s * 1e3:.0f} ms there and back, it used to be {self.usual_s * 1e3:.3g} ms"
            )
        return ""
