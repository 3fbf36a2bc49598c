"""The pre-vote phase of an election (Ongaro's thesis, section 9.6) as a small state machine.

This module performs no I/O.

When its election timer fires, a node first checks whether a majority would vote for it, without incrementing the term.
A partitioned node therefore rejoins with its old term and does not depose the leader.
"""

from __future__ import annotations

from enum import Enum


class Step(Enum):
    """The next step for a node whose election timer has fired."""

    WAIT = "wait"
    ASK = "ask"
    CAMPAIGN = "campaign"


class PreVote:
    """Tracks one node's pre-vote rounds. All times are seconds on the same clock."""

    def __init__(self, self_address: str, election_timeout_s: float) -> None:
        self._self = self_address
        self._timeout_s = election_timeout_s
        self._granted: set[str] = set()
        self._next_round_s = 0.0
        self._asked_s = -1e9
        self._won_until_s = 0.0
        self.round = 0
        self.transferring = False
        """Whether leadership is being transferred to this node, in which case voters ignore the live leader."""

    def poll(self, now_s: float, pause_s: float) -> Step:
        """Return the next step for a node whose election timer has fired.

        ASK starts a new round of pre-vote requests. The next round starts no earlier than ``pause_s`` later, which
        should be randomized.
        """
        if self.transferring or now_s < self._won_until_s:
            self._won_until_s = 0.0
            return Step.CAMPAIGN
        if now_s < self._next_round_s:
            return Step.WAIT
        self._asked_s, self._next_round_s = now_s, now_s + pause_s
        self.round += 1
        self._granted = {self._self}
        return Step.ASK

    def yields_to(self, address: str, now_s: float) -> bool:
        """Return True if this node lets ``address`` campaign first when their logs are equal.

        Two simultaneous candidates would split the vote and waste a timeout, so the lower address yields.
        """
        return address > self._self or now_s - self._asked_s > self._timeout_s / 10

    def grant(self, address: str, round_: int, voters: int, now_s: float) -> None:
        """Count a pre-vote; the node may campaign once it has a majority of ``voters``."""
        if round_ != self.round:
            return
        self._granted.add(address)
        if 2 * len(self._granted) > voters:
            self._won_until_s = now_s + self._timeout_s
            self._granted = set()

    def ask_again(self) -> None:
        """Allow the next round of pre-vote requests to start without delay."""
        self._next_round_s = 0.0

    def reset(self) -> None:
        """Discard the result of a successful pre-vote round, because the node's role has changed."""
        self._won_until_s = 0.0
