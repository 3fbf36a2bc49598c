"""The read-only view of a Raft core: role, voters, quorum and progress. Any thread may read it."""

from __future__ import annotations

from typing import Any, Final

from dsdbd.errors import DSDBError
from dsdbd.meta.raft import library
from dsdbd.meta.raft.api import RaftTimings, Role
from dsdbd.meta.raft.library import LEADER, LONG_AGO_S, Node, TCPNode, monotonic_s
from dsdbd.meta.raft.log.journal import Journal
from dsdbd.meta.raft.log.membership import Change, members_before, parse_change

_INITIAL_INDEX: Final = 1
"""Index of the no-op entry that the library writes into every new log."""


class CoreStatus(library.SyncObj):  # type: ignore[misc]  # the library is untyped
    """The read-only methods of RaftCore, which adds the methods that change state.

    This is a base class because the library keeps its state in private attributes of the same object.
    """

    _SyncObj__raftLeader: Any
    _SyncObj__raftElectionDeadline: float
    _SyncObj__raftCommitIndex: int
    _SyncObj__newAppendEntriesTime: float
    self_address: str
    timings: RaftTimings
    journal: Journal
    fatal: DSDBError | None
    is_voter: bool
    voters: tuple[str, ...]
    _others: tuple[Node, ...]
    _told_removed: bool
    _removal_index: int | None
    _leader_contact_s: float
    _started_s: float
    _sent_index: int

    @property
    def is_leader(self) -> bool:
        """Whether this node believes that it is the leader."""
        return bool(self._SyncObj__raftState == LEADER)

    @property
    def role(self) -> Role:
        """The node's Raft role: leader, follower, candidate or learner."""
        if not self.is_voter:
            return "learner"
        return ("follower", "candidate", "leader")[self._SyncObj__raftState]

    @property
    def leader(self) -> str | None:
        """The leader's address, or None if no leader is known."""
        node = self._SyncObj__raftLeader
        return None if node is None else str(node.id)

    @property
    def removed(self) -> bool:
        """Whether this node has been removed from the cluster's committed Raft configuration."""
        if self.is_voter:
            return self._told_removed
        return self._told_removed or (self._removal_index is not None and self._removal_index <= self.raftCommitIndex)

    @property
    def has_quorum(self) -> bool:
        """Whether this node is a leader that can reach a majority, or a follower that receives heartbeats."""
        if self.is_leader:
            return self._majority_answers(self.timings.election_timeout_s)
        return self._SyncObj__raftLeader is not None and self._leader_alive()

    def vote_is_certain(self) -> bool:
        """Return True if this node is a voter through a committed entry, which cannot be rolled back."""
        own = Change("add", self.self_address)
        return self.is_voter and not any(
            parse_change(e.command) == own for e in self.journal.after(self.raftCommitIndex)
        )

    def has_open_change(self) -> bool:
        """Return True if the log contains an uncommitted membership change."""
        return any(parse_change(entry.command) for entry in self.journal.after(self.raftCommitIndex))

    def is_removing(self, address: str) -> bool:
        """Return whether the log has an uncommitted entry that removes the voter ``address``."""
        removal = Change("rem", address)
        return any(parse_change(entry.command) == removal for entry in self.journal.after(self.raftCommitIndex))

    def committed_voters(self) -> tuple[str, ...]:
        """Return the voters without the effect of a membership change that may still be rolled back."""
        return self.voters_at(self.raftCommitIndex)

    def is_isolated(self) -> bool:
        """Return True if no leader has made contact for so long that peers may not know about this node."""
        since_s = max(self._leader_contact_s, self._started_s)
        return not self.is_leader and monotonic_s() - since_s > self.timings.dead_after_s

    def match_index(self, node: Node) -> int | None:
        """Return the highest log index that ``node`` is known to hold, or None if this node is not the leader."""
        return self._SyncObj__raftMatchIndex.get(node) if self.is_leader else None

    def lag_of(self, node: Node) -> int | None:
        """Return how many entries ``node`` is behind, or None if this node is not leader or has no acknowledgement."""
        held = self.match_index(node)
        return None if held is None or held <= _INITIAL_INDEX else max(0, self.journal.last.log_index - held)

    def progress(self, node: Node) -> tuple[object, ...]:
        """Return a fingerprint that changes whenever a message from ``node`` creates work for the next tick."""
        commit_index = self._SyncObj__raftCommitIndex
        # A node whose log ends before the commit index cannot commit anything new.
        held = max(self._SyncObj__raftMatchIndex.get(node, 0), commit_index)
        return self.journal.last, self._sent_index, commit_index, held, self.fatal

    def has_work(self) -> bool:
        """Return True if a tick is due now, to apply committed entries or to sync the leader's appends."""
        return self.raftLastApplied < self.raftCommitIndex or (self.is_leader and self.journal.has_unsynced)

    def tick_delay_s(self) -> float:
        """Return the idle time until the next tick, which sends a heartbeat or checks the election timer."""
        period_s = self.timings.append_period_s
        if not self.is_leader:
            return period_s
        return min(period_s, max(0.005, self._SyncObj__newAppendEntriesTime - monotonic_s() + 0.001))

    def voters_at(self, index: int) -> tuple[str, ...]:
        """Return the voters as of the entry ``index``; all later entries must still be in the log."""
        return tuple(sorted(members_before(self.voters, self.journal.after(index))))

    def _publish_voters(self) -> None:
        addresses = [node.id for node in self._SyncObj__otherNodes]
        self._others = tuple(TCPNode(address) for address in addresses)
        self.voters = tuple(sorted([*addresses, self.self_address] if self.is_voter else addresses))

    def _is_new_learner(self) -> bool:
        """Return whether this node is a learner that has not received any entry yet.

        No leader has added such a node (see ``lag_of``). A candidate that asks for its vote has an outdated
        configuration, with an earlier node at the same address, and could win against the real leader.
        """
        return not self.is_voter and self.journal.last.log_index <= _INITIAL_INDEX

    def _majority_answers(self, window_s: float) -> bool:
        now_s, last_s = monotonic_s(), self._SyncObj__lastResponseTime
        others = self._others
        answering = sum(1 for voter in others if last_s.get(voter, LONG_AGO_S) > now_s - window_s)
        return 2 * (1 + answering) > 1 + len(others)

    def _leader_alive(self) -> bool:
        window_s = self.timings.election_timeout_s
        if self.is_leader:
            return self._majority_answers(window_s)
        return monotonic_s() - self._leader_contact_s < window_s
