"""A circuit breaker that stops sending requests to a failing peer. The caller supplies the time.

After several consecutive failures the circuit opens for a period that grows with each further failure, so the peer gets
no load and clients do not wait for it. One trial request is then let through.
"""

from __future__ import annotations

import msgspec

from dsdbd.cluster.load.backoff import Backoff

FAILURES_TO_OPEN = 3
"""The number of consecutive failures that opens the circuit. A peer that is merely busy can fail once or twice."""
FIRST_PAUSE_S = 1.0
LONGEST_PAUSE_S = 2.0
"""The maximum time that the circuit stays open if no probe detects that the peer has recovered.

One trial request per interval adds negligible load, and on a lossy link many requests would succeed.
"""
_BACKOFF = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S)


class CircuitBreaker(msgspec.Struct):
    """The circuit breaker for one kind of traffic to one peer.

    When closed it passes all requests, when open it passes none, and when half-open it passes one trial request.
    """

    failures: int = 0
    pauses: int = 0
    """The number of consecutive open periods, which determines the backoff."""
    open_until_s: float = float("-inf")
    trial: bool = False
    """Whether a trial request is in flight."""
    openings: int = 0
    """The number of times that the circuit has opened."""

    @property
    def is_closed(self) -> bool:
        """Whether the circuit is closed, so that all requests pass."""
        return self.failures < FAILURES_TO_OPEN

    def allows(self, now_s: float) -> bool:
        """Return True if a request may be sent now. If the circuit is not closed, that request is the trial request."""
        if self.refuses(now_s):
            return False
        self.trial = not self.is_closed
        return True

    def refuses(self, now_s: float) -> bool:
        """Return True if a request would be rejected now, without changing any state."""
        return not self.is_closed and (self.trial or now_s < self.open_until_s)

    def left_s(self, now_s: float) -> float:
        """Return the seconds until the open circuit allows a trial request, or 0 if a request may be sent now."""
        return 0.0 if self.is_closed else max(0.0, self.open_until_s - now_s)

    def succeeded(self) -> None:
        """Record a response from the peer, which closes the circuit."""
        self.failures, self.pauses, self.trial = 0, 0, False
        self.open_until_s = float("-inf")

    def failed(self, now_s: float) -> None:
        """Record a failed request. Requests sent before the circuit opened do not extend the open period."""
        was_trial, self.trial = self.trial, False
        self.failures += 1
        if self.failures == FAILURES_TO_OPEN:
            self.openings += 1
        elif not was_trial:
            return
        self.pauses += 1
        self.open_until_s = now_s + _BACKOFF.pause_s(self.pauses)

    def gave_up(self) -> None:
        """Record a request that is neither a success nor a failure: it was cancelled, or the peer has exited."""
        self.trial = False

    def healed(self) -> None:
        """Close the circuit after a successful probe; after an outage, one more failure reopens it."""
        self.failures, self.trial = min(self.failures, FAILURES_TO_OPEN - 1), False
        self.pauses, self.open_until_s = 0, float("-inf")
