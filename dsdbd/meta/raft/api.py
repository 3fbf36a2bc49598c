"""The public types of the Raft package: the state machine, timings, status and proposal error."""

from __future__ import annotations

from typing import Literal, Protocol

import msgspec

Role = Literal["leader", "follower", "candidate", "learner"]


class StateMachine(Protocol):
    """The replicated state; every method is called on the Raft thread, never concurrently."""

    def apply(self, index: int, command: bytes) -> bytes:
        """Apply the committed ``command`` at log position ``index`` and return the result for the proposer.

        The method must be deterministic and must not raise: it may not use a clock, randomness or I/O. The same command
        may appear in the log twice, so the state machine must detect duplicates by their request IDs.
        """
        ...

    def dump(self) -> bytes:
        """Serialize the whole state. This must be fast, because it blocks the Raft thread."""
        ...

    def load(self, blob: bytes) -> None:
        """Replace the whole state with the output of ``dump``, which may come from another node."""
        ...


class RaftTimings(msgspec.Struct, frozen=True):
    """Raft timeouts in seconds, which must be the same on all voters."""

    election_timeout_s: float = 1.0
    """The election timeout. A node campaigns after a random time of 1 to 2 times this value without a leader."""
    leader_lease_s: float = 0.8
    """The time without contact with a majority after which a leader steps down."""
    append_period_s: float = 0.1
    """The leader's heartbeat interval while idle. Writes never wait for a heartbeat.

    A tenth of the election timeout is enough. An idle node then uses 0.9 to 1.1% of a core, compared with 1.6 to 2.1%
    at 50 ms.
    """

    def validate(self) -> None:
        """Raise ValueError if the timings allow two leaders at once, or an election between two heartbeats."""
        if not self.append_period_s > 0:
            raise ValueError(f"the append period must be positive, not {self.append_period_s} s")
        if not self.election_timeout_s > 3 * self.append_period_s:
            raise ValueError(
                f"the election timeout ({self.election_timeout_s} s) must be more than three heartbeat intervals "
                f"({self.append_period_s} s); otherwise one lost heartbeat would start an election"
            )
        if not self.append_period_s < self.leader_lease_s < self.election_timeout_s:
            raise ValueError(
                f"the leader lease ({self.leader_lease_s} s) must be between the append period "
                f"({self.append_period_s} s) and the election timeout ({self.election_timeout_s} s), or there "
                "could be two leaders at once"
            )

    @property
    def dead_after_s(self) -> float:
        """The period of inactivity after which a connection is closed and reopened."""
        return max(5.0, 2.5 * self.election_timeout_s)


class PeerStatus(msgspec.Struct, frozen=True):
    """The state of another voter, as known to this node."""

    address: str
    connected: bool
    last_contact_s: float | None
    """The seconds since data was last received from the peer, or None if there was none since startup."""
    match_index: int | None
    """The highest log index that the peer has acknowledged; None unless this node is the leader."""


class RaftStatus(msgspec.Struct, frozen=True):
    """The state of a Raft node and its view of the cluster. The fields may come from consecutive ticks."""

    self_address: str
    role: Role
    leader: str | None
    term: int
    commit_index: int
    applied_index: int
    last_index: int
    voters: tuple[str, ...]
    is_voter: bool
    has_quorum: bool
    """Whether this node is a leader that can reach a majority, or a follower that receives heartbeats."""
    removed: bool
    """Whether the cluster has removed this node, or the leader reports that it is not a member."""
    peers: tuple[PeerStatus, ...]
    journal_bytes: int
    fsyncs: int
    tick_lag_max_s: float
    """The longest delay of the Raft thread's timer in the last 10 to 20 seconds."""
    snapshot_index: int
    """The log index of the stored snapshot, or 0 if there is no snapshot."""


class NotCommitted(Exception):
    """A proposed command was not acknowledged as committed.

    If ``outcome_unknown`` is set, the command may still commit and must be retried with the same request ID. Otherwise
    it will never commit and can be retried as a new request.
    """

    def __init__(self, reason: str, *, outcome_unknown: bool) -> None:
        super().__init__(reason)
        self.reason = reason
        self.outcome_unknown = outcome_unknown
