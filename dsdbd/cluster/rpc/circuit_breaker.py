"""Circuit breaker: stops sending requests to a peer that fails them. Pure; the time is an argument.

After several failures in a row the circuit is open for a while, which grows with every further failure: the peer gets
no load, and no client waits for it. Then one request is let through as a trial.
"""

from __future__ import annotations

import msgspec

from dsdbd.cluster.load.backoff import Backoff

FAILURES_TO_OPEN = 3
"""Failures in a row that open the circuit: one or two also happen to a peer that is merely busy."""
FIRST_PAUSE_S = 1.0
LONGEST_PAUSE_S = 2.0
"""Bounds how long a recovered peer gets no requests, where no probe shows it. One request in so long is no load, and on
a link that loses packets many others get through."""
_BACKOFF = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S)


class CircuitBreaker(msgspec.Struct):
    """For one peer and kind of traffic. Closed: all requests pass. Open: none does. Half-open: one does, as a trial."""

    failures: int = 0
    pauses: int = 0
    """How many pauses in a row have begun; each is longer than the one before."""
    open_until_s: float = float("-inf")
    trial: bool = False
    """Whether the trial is under way."""
    openings: int = 0
    """How often the circuit was opened."""

    @property
    def is_closed(self) -> bool:
        """Whether all requests pass."""
        return self.failures < FAILURES_TO_OPEN

    def allows(self, now_s: float) -> bool:
        """Whether a request may be sent now; where the circuit is not closed that request is the trial."""
        if self.refuses(now_s):
            return False
        self.trial = not self.is_closed
        return True

    def refuses(self, now_s: float) -> bool:
        """Whether a request would be refused now; changes nothing."""
        return not self.is_closed and (self.trial or now_s < self.open_until_s)

    def left_s(self, now_s: float) -> float:
        """Seconds until the next trial; 0 where a request may be sent."""
        return 0.0 if self.is_closed else max(0.0, self.open_until_s - now_s)

    def succeeded(self) -> None:
        """The peer has answered."""
        self.failures, self.pauses, self.trial = 0, 0, False
        self.open_until_s = float("-inf")

    def failed(self, now_s: float) -> None:
        """The peer has not answered. Requests from before the circuit was opened do not prolong the pause."""
        was_trial, self.trial = self.trial, False
        self.failures += 1
        if self.failures == FAILURES_TO_OPEN:
            self.openings += 1
        elif not was_trial:
            return
        self.pauses += 1
        self.open_until_s = now_s + _BACKOFF.pause_s(self.pauses)

    def gave_up(self) -> None:
        """Note a request that counts neither way: its caller cancelled it, or the peer's process has exited."""
        self.trial = False

    def healed(self) -> None:
        """A probe shows that the peer answers: requests pass, and the next failure opens the circuit again."""
        self.failures, self.trial = min(self.failures, FAILURES_TO_OPEN - 1), False
        self.pauses, self.open_until_s = 0, float("-inf")
