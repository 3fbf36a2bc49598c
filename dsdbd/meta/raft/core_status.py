"""Status of a Raft core: role, voters, quorum, progress. Any thread may read it; only the Raft thread changes it."""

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
    """The part of RaftCore that reads; RaftCore adds the methods that change something.

    It is a base class because the library's state is in private attributes of this very object.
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
        """Whether this node believes that it leads."""
        return bool(self._SyncObj__raftState == LEADER)

    @property
    def role(self) -> Role:
        """The node's role."""
        if not self.is_voter:
            return "learner"
        return ("follower", "candidate", "leader")[self._SyncObj__raftState]

    @property
    def leader(self) -> str | None:
        """Address of the leader; None when this node knows none."""
        node = self._SyncObj__raftLeader
        return None if node is None else str(node.id)

    @property
    def removed(self) -> bool:
        """Whether the committed configuration of the cluster had this node once, and has it no longer."""
        if self.is_voter:
            return self._told_removed
        return self._told_removed or (self._removal_index is not None and self._removal_index <= self.raftCommitIndex)

    @property
    def has_quorum(self) -> bool:
        """Whether this node leads and a majority answers, or it follows a leader that sends heartbeats."""
        if self.is_leader:
            return self._majority_answers(self.timings.election_timeout_s)
        return self._SyncObj__raftLeader is not None and self._leader_alive()

    def vote_is_certain(self) -> bool:
        """Whether this node is a voter by a committed entry, and not only by one that may be rolled back."""
        own = Change("add", self.self_address)
        return self.is_voter and not any(
            parse_change(e.command) == own for e in self.journal.after(self.raftCommitIndex)
        )

    def has_open_change(self) -> bool:
        """Whether a membership change is not committed yet."""
        return any(parse_change(entry.command) for entry in self.journal.after(self.raftCommitIndex))

    def is_removing(self, address: str) -> bool:
        """Return whether the log has an uncommitted entry that removes the voter ``address``."""
        removal = Change("rem", address)
        return any(parse_change(entry.command) == removal for entry in self.journal.after(self.raftCommitIndex))

    def committed_voters(self) -> tuple[str, ...]:
        """Return the voters without the effect of a membership change that may still be rolled back."""
        return self.voters_at(self.raftCommitIndex)

    def is_isolated(self) -> bool:
        """Whether no leader was heard for so long that the peers which should dial this node may not know it."""
        since_s = max(self._leader_contact_s, self._started_s)
        return not self.is_leader and monotonic_s() - since_s > self.timings.dead_after_s

    def match_index(self, node: Node) -> int | None:
        """Highest log index that ``node`` is known to hold; None unless this node leads."""
        return self._SyncObj__raftMatchIndex.get(node) if self.is_leader else None

    def lag_of(self, node: Node) -> int | None:
        """Return how many entries ``node`` lacks; None unless this node leads and ``node`` has acknowledged one."""
        held = self.match_index(node)
        return None if held is None or held <= _INITIAL_INDEX else max(0, self.journal.last.log_index - held)

    def progress(self, node: Node) -> tuple[object, ...]:
        """Values of which at least one changes when a message of ``node`` gives the next tick something to do."""
        commit_index = self._SyncObj__raftCommitIndex
        # A node whose log ends before the commit index cannot commit anything new.
        held = max(self._SyncObj__raftMatchIndex.get(node, 0), commit_index)
        return self.journal.last, self._sent_index, commit_index, held, self.fatal

    def has_work(self) -> bool:
        """Whether a tick is due at once: entries are to be applied, or the leader's own appends to be synced."""
        return self.raftLastApplied < self.raftCommitIndex or (self.is_leader and self.journal.has_unsynced)

    def tick_delay_s(self) -> float:
        """Time until the next tick is due when nothing happens: for a heartbeat, or to check the election timer."""
        period_s = self.timings.append_period_s
        if not self.is_leader:
            return period_s
        return min(period_s, max(0.005, self._SyncObj__newAppendEntriesTime - monotonic_s() + 0.001))

    def voters_at(self, index: int) -> tuple[str, ...]:
        """The voters as of the entry ``index``; later entries must still be in the log."""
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
