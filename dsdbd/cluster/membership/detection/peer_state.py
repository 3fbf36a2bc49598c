"""Derives a peer's liveness and clock skew from its responses to probes. This module performs no I/O.

A peer is down if it has not responded for a while or refuses connections, and up as soon as it responds. A peer that
still sends its own requests is treated as busy and gets a longer timeout. Time during which the local process was
paused is not counted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping

PROBE_PERIOD_S = 0.5
SILENT_S = 1.4
"""The time without a probe response after which a peer is considered down."""
UNREACHABLE_S = 1.25
"""The time without a response after which a peer is reported as unreachable, even if it still sends requests.

The report takes up to one tick and two probe periods to reach that peer, which must learn of it within three seconds.
"""
HEARD_S = 1.0
"""How long after its last request a peer is assumed to be running. Every node probes twice a second."""
WEDGED_S = 5.0
"""The time without a probe response after which a peer is considered down even though it still sends requests."""
_CALLING_S = 2.0
"""How long a peer must keep sending requests, and the longest gap between them, to prove that it is working."""
MAX_REFUSED_CONNECTIONS = 2
"""The number of consecutive refused connections after which a peer is immediately considered down."""
PAUSED_S = SILENT_S - PROBE_PERIOD_S
"""How long this process must stall before peers may have considered the node down and stopped writing to it."""
LAG_S = 0.3
"""The timer delay above which the process is assumed to have been paused or starved of CPU."""
NOT_REPORTED_S = -1.0
"""The placeholder for a peer's hint retention time until the peer has reported its setting."""
UNKNOWN = -1
"""The ``clear_index`` of a node that may still have files of shards that it no longer owns.

The node either has such files, has not opened its storage, or has not yet responded to a probe.
"""
CLOCK_WARN_S = 1.0
"""The clock skew above which a warning is raised. Retention, shard groups and write order depend on the clocks."""


class PeerState(msgspec.Struct):
    """The liveness state of one peer. ``since_s`` is the time of its last transition between up and down."""

    seen_s: float
    since_s: float
    heard_s: float = float("-inf")
    is_down: bool = False
    refused: int = 0
    reason: str = ""
    clock_ahead_s: float = 0.0
    """The peer's clock offset in seconds (positive if ahead), excluding the uncertainty due to round-trip time."""
    first_request_s: float = float("-inf")
    last_request_s: float = float("-inf")
    is_unanswered: bool = False
    """Whether the peer gets no timely responses from this node, for example because all nodes are overloaded."""
    delay_s: float = 0.0
    """The last round-trip time if the link is slow, and otherwise 0. It extends the timeouts."""

    @classmethod
    def begin(cls, now_s: float) -> PeerState:
        """Return the initial state of a peer, which counts as up until it is found to be unreachable."""
        return cls(seen_s=now_s, since_s=now_s)

    def record_response(self, now_s: float) -> bool:
        """Record a response and return True if the peer was down."""
        self.seen_s = now_s
        self.refused = 0
        self.reason = ""
        was_down, self.is_down = self.is_down, False
        if was_down:
            self.since_s = now_s
        return was_down

    def heard(self, now_s: float) -> None:
        """Record traffic from the peer that is not a probe response."""
        self.heard_s = max(self.heard_s, now_s)

    def requested(self, now_s: float) -> None:
        """Record a request from the peer."""
        if now_s - self.last_request_s > _CALLING_S:
            self.first_request_s = now_s
        self.last_request_s = now_s
        self.heard(now_s)

    def is_one_way(self, now_s: float) -> bool:
        """Return True if the peer is down but keeps sending requests, unlike a peer that hangs or is just starting."""
        calling_s = self.last_request_s - max(self.first_request_s, self.since_s)
        return self.is_down and not self.is_unanswered and now_s - self.last_request_s <= _CALLING_S <= calling_s

    def is_heard(self, now_s: float) -> bool:
        """Return True if the peer has sent traffic recently and is therefore likely to respond."""
        return now_s - self.heard_s < HEARD_S

    def failed(self, reason: str, *, refused: bool) -> None:
        """Record a failed probe; ``refused`` is True if the connection was refused."""
        self.reason = reason
        self.refused = self.refused + 1 if refused else 0

    def paused(self, gap_s: float, now_s: float) -> None:
        """Exclude a stall of the local process from the peer's timeout, since no response could be received."""
        self.seen_s = max(self.seen_s, min(self.seen_s + gap_s, now_s))
        self.heard_s = max(self.heard_s, min(self.heard_s + gap_s, now_s))

    def tick(self, now_s: float) -> bool:
        """Check the timeouts and return True if the peer has just gone down."""
        longest_s = WEDGED_S if self.is_heard(now_s) else SILENT_S + self.delay_s
        if self.is_down or (now_s - self.seen_s < longest_s and self.refused < MAX_REFUSED_CONNECTIONS):
            return False
        self.is_down = True
        self.since_s = now_s
        self.clock_ahead_s = 0.0
        return True


class Ticks(msgspec.Struct):
    """Detects pauses of the local process from the gaps between periodic ticks.

    ``now_s`` may stop while the host is suspended, whereas ``elapsed_s`` keeps running. Peer timeouts use ``now_s``,
    because a suspended process cannot receive responses. Pauses use ``elapsed_s``, because peers kept running.
    """

    period_s: float
    ticked_s: float = float("inf")
    elapsed_s: float = float("inf")

    def late_s(self, now_s: float) -> float:
        """Return the seconds by which the periodic timer is overdue, which indicates a stall of the process."""
        return now_s - self.ticked_s - self.period_s

    def was_paused(self, elapsed_s: float) -> bool:
        """Return True if the process was paused long enough for peers to consider it down."""
        return elapsed_s - self.elapsed_s > PAUSED_S

    def tick(self, now_s: float, elapsed_s: float) -> None:
        """Record that the periodic timer has fired at the given clock readings."""
        self.ticked_s, self.elapsed_s = now_s, elapsed_s


def clock_ahead_s(sent_ns: int, received_ns: int, peer_ns: int) -> float:
    """Return the seconds by which a peer's clock is ahead (positive) or behind (negative).

    The split of the round trip between the two directions is unknown, so only the offset outside the interval from
    ``sent_ns`` to ``received_ns`` is counted.
    """
    if peer_ns > received_ns:
        return (peer_ns - received_ns) / 1e9
    return min(0.0, (peer_ns - sent_ns) / 1e9)


def clock_problems(ahead_s: Mapping[str, float]) -> list[str]:
    """Return clock skew warnings, given how far each peer's clock is ahead of this node's clock.

    If most peers are off in the same direction, the warning blames this node's clock.
    """
    off = {name: value for name, value in ahead_s.items() if abs(value) > CLOCK_WARN_S}
    for sign, words in ((1, "behind"), (-1, "ahead of")):
        same = [value for value in off.values() if value * sign > 0]
        if len(same) > 1 and 2 * len(same) > len(ahead_s):
            least = min(map(abs, same))
            return [
                (f"this node's clock is {least:.1f}s {words} the clocks of {len(same)} of {len(ahead_s)} other nodes")
            ]
    return [
        f"the clock of {name} is {abs(value):.1f}s {'ahead of' if value > 0 else 'behind'} this node's"
        for name, value in sorted(off.items())
    ]
