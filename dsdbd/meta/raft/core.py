"""The Raft algorithm from pysyncobj, with the library's bugs fixed. It runs on the Raft thread.

``RaftCore`` overrides private methods of pysyncobj 0.3.17 by their mangled names, and each override documents the bug
that it fixes. tests/sim runs this class under thousands of crashes, power cuts and partitions.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NoReturn

import structlog

from dsdbd.errors import CorruptData, DSDBError
from dsdbd.meta.raft import library
from dsdbd.meta.raft.api import RaftTimings, Role, StateMachine
from dsdbd.meta.raft.faults import DISK_FULL, ApplyFailed, RaftStopped, is_disk_full, storage_error
from dsdbd.meta.raft.library import FAIL_REASON, LEADER, LONG_AGO_S, Node, TCPNode, monotonic_s
from dsdbd.meta.raft.log.disk_space import DiskSpace
from dsdbd.meta.raft.log.journal import Journal
from dsdbd.meta.raft.log.membership import Change, encode_change, members_before, parse_change, recover
from dsdbd.meta.raft.log.records import count_payload
from dsdbd.meta.raft.log.snapshot import SnapshotHeader, SnapshotStore
from dsdbd.meta.raft.prevote import PreVote, Step
from dsdbd.meta.raft.transport.messages import Message, drop_known_entries

_INITIAL_INDEX: Final = 1
"""The index of the no-op entry that pysyncobj writes into every new Raft log."""
_MAX_VOTERS_THAT_NEED_ALL: Final = 2
log = structlog.get_logger("raft")

COMPACT_ENTRIES: Final = 5000
CHUNK_BYTES: Final = 1 << 20
ANNOUNCE_COMMIT_S: Final = 0.001
"""How long a new commit index waits to be piggybacked on an append before it is sent in its own message."""
NEVER_S: Final = float("inf")

Callback = Callable[[Any, int], None]


class RaftCore(library.SyncObj):  # type: ignore[misc]  # the library is untyped
    """One Raft node. ``transport`` is a peers.PeerTransport or a simulated transport.

    Raises CorruptData or OSError if the journal does not follow on from the snapshot.
    """

    _SyncObj__raftLeader: Any
    _SyncObj__raftElectionDeadline: float
    _SyncObj__raftCommitIndex: int
    _SyncObj__newAppendEntriesTime: float

    def __init__(
        self,
        self_address: str,
        data_dir: Path,
        machine: StateMachine,
        transport: Any,
        *,
        journal: Journal,
        timings: RaftTimings,
        disk_space: DiskSpace,
        compact_entries: int = COMPACT_ENTRIES,
        snapshot_in_background: bool = True,
    ) -> None:
        self.self_address = self_address
        self.machine = machine
        self.timings = timings
        self.journal = journal
        self.fatal: DSDBError | None = None
        self.abstains = False
        """Whether the node abstains from Raft elections because its directory was restored from an outdated copy.

        Such a node could otherwise vote twice in one term, or for a candidate that lacks committed entries.
        """
        self.on_role: Callable[[int, int], None] | None = None
        self._network: Any = transport
        self.disk_space = disk_space
        self._ack_snapshot: int | None = None
        self._sent_index = self._announced_commit = self._forwarded_index = 0
        self.announce_commit_at_s = NEVER_S
        self._leader_contact_s, self._resend_s, self._started_s = LONG_AGO_S, LONG_AGO_S, monotonic_s()
        self.prevote = PreVote(self_address, timings.election_timeout_s)
        self._reported_removed = False
        self._load_complete = False
        self._compacted_bytes = journal.size_bytes
        self._compactions = journal.compactions
        self.store = SnapshotStore(
            data_dir / "raft.snap", self, chunk_bytes=CHUNK_BYTES, in_background=snapshot_in_background
        )
        stored = self.store.read()
        recovery = recover(self_address, journal.base_members, stored[0] if stored else None, journal[:])
        journal.deleteEntriesTo(recovery.drop_entries)
        self.is_voter = self_address in recovery.members
        self._removal_index = recovery.removal_index
        configuration = library.make_configuration(timings, compact_entries=compact_entries, chunk_bytes=CHUNK_BYTES)
        configuration.journalFile = journal
        configuration.fullDumpFile = str(self.store.path)
        configuration.onStateChanged = self._role_changed
        others = [TCPNode(member) for member in recovery.members if member != self_address]
        transport.attach(self, others)
        self._starting = True
        self._led_term = -1
        self.voters: tuple[str, ...] = ()
        super().__init__(TCPNode(self_address), others, configuration, transport=transport)
        self._SyncObj__serializer = self.store
        self._publish_voters()
        self._campaign_soon()
        if recovery.members == {self_address}:
            # A sole voter becomes the leader immediately.
            self._SyncObj__raftElectionDeadline = 0

    # --- commands

    def submit(self, command: bytes, callback: Callback) -> None:
        """Queue a command for the Raft log.

        An empty command is a read barrier: it is committed but not applied, and its result is its log index as a u64.
        """
        if self.is_leader and not self.disk_space.admits(command):
            callback(None, DISK_FULL)
            return
        self._applyCommand(command, callback, library.ENTRY_COMMAND)

    def change_members(self, change: Change, callback: Callback) -> None:
        """Queue a membership change."""
        self._applyCommand(encode_change(change), callback, library.ENTRY_MEMBERSHIP)

    def forget(self, callback: Callback) -> None:
        """Discard the callback of a command that was forwarded to the leader but got no response.

        pysyncobj would otherwise keep the callback forever.
        """
        waiting = self._SyncObj__commandsWaitingReply
        for request_id in [key for key, value in waiting.items() if value is callback]:
            del waiting[request_id]

    def not_sent(self, request_id: int) -> None:
        """Fail a command that could not be forwarded to the leader."""
        callback = self._SyncObj__commandsWaitingReply.pop(request_id, None)
        if callback is not None:
            callback(None, FAIL_REASON.MISSING_LEADER)

    def _SyncObj__doApplyCommand(self, command: bytes) -> Any:  # noqa: N802
        """Apply a committed Raft entry, catching errors because pysyncobj would retry a failing command forever."""
        if command[0] != library.ENTRY_COMMAND:
            # A membership change takes effect when it is appended; the library's code versions are never used.
            return None
        index = self.raftLastApplied + 1
        if len(command) == 1:
            return count_payload(index)
        try:
            return self.machine.apply(index, command[1:])
        except Exception as error:
            log.exception("state machine failed on a command, which has no effect", index=index)
            return ApplyFailed(index, error)

    # --- snapshots

    def dump_state(self) -> bytes:
        """Return the state machine's state, for the snapshot store."""
        return self.machine.dump()

    def load_state(self, state: bytes) -> None:
        """Replace the state machine's state, for the snapshot store."""
        self.machine.load(state)

    def wants_snapshot(self, header: SnapshotHeader) -> bool:
        """Return True if a snapshot from the leader must replace the log (Raft, section 7).

        The library always deletes the log, including entries that this node has acknowledged. This method keeps the log
        if it already contains the snapshot's last entry, and acknowledges exactly up to that entry.
        """
        entry = header.entry
        held = self.journal.at(entry.log_index)
        self._ack_snapshot = None
        if (held is not None and held.term == entry.term) or entry.log_index <= self.raftLastApplied:
            self._ack_snapshot = entry.log_index + 1
            self._SyncObj__raftCommitIndex = max(self.raftCommitIndex, entry.log_index)
            return False
        return True

    def _SyncObj__loadDumpFile(self, clearJournal: bool) -> None:  # noqa: N802, N803
        """Load the stored Raft snapshot, and treat a failure as fatal.

        pysyncobj would ignore the failure and still acknowledge the snapshot to the leader.
        """
        if clearJournal and self._ack_snapshot is not None:
            return
        self._load_complete = False
        super()._SyncObj__loadDumpFile(clearJournal)
        if not self._load_complete:
            self._fail(
                storage_error("the Raft snapshot could not be loaded", CorruptData("see the daemon log for the reason"))
            )
        if not self._starting:
            voted, self.is_voter = self.is_voter, self.self_address in self.store.voters
            # The entry that removed this voter may have been compacted away, but the snapshot lists the voters.
            self._reported_removed = not self.is_voter and (voted or self._reported_removed)
            self._publish_voters()
        applied = self.raftLastApplied
        self._SyncObj__raftCommitIndex = max(self.raftCommitIndex, applied)
        waiting = self._SyncObj__commandsWaitingCommit
        self._fail_waiting([index for index in waiting if index <= applied])

    def _SyncObj__onSetCodeVersion(self, version: int) -> None:  # noqa: N802
        """Record that a snapshot was loaded; pysyncobj calls this method as the last step of loading."""
        self._load_complete = True
        super()._SyncObj__onSetCodeVersion(version)

    # --- membership

    def _SyncObj__updateClusterConfiguration(self, nodes: list[Node]) -> None:  # noqa: N802
        """Adopt the voters from a snapshot, except at startup, when the log has a newer configuration."""
        if not self._starting:
            super()._SyncObj__updateClusterConfiguration(nodes)

    def _SyncObj__changeCluster(self, request: list[Any]) -> bool:  # noqa: N802
        """Allow only one membership change at a time, because concurrent changes could create disjoint majorities.

        pysyncobj has such a check, but it is unreachable code.
        """
        if any(parse_change(entry.command) for entry in self.journal.after(self.raftCommitIndex)):
            return False
        if self._SyncObj__noopIDx is None:
            return False
        return bool(super()._SyncObj__changeCluster(request))

    def _SyncObj__doChangeCluster(self, request: list[Any], reverse: bool = False) -> bool:  # noqa: N802
        """Apply a membership change, or revert it when its entry is rolled back."""
        operation, address = request[0], request[1]
        if address != self.self_address:
            changed = bool(super()._SyncObj__doChangeCluster((operation, address), reverse))
            self._publish_voters()
            return changed
        if self.is_leader:
            # A leader is removed only after it has transferred the leadership.
            return False
        self.is_voter = (operation == "add") != reverse
        self._reported_removed = False
        self._removal_index = None
        if not self.is_voter:
            self._removal_index = next(
                (e.log_index for e in self.journal.after(0) if parse_change(e.command) == Change("rem", address)), None
            )
        self._publish_voters()
        log.info("vote gained" if self.is_voter else "vote lost", address=self.self_address)
        return False

    def told_not_a_member(self) -> None:
        """Record that the leader has reported that this node is not a member."""
        self._reported_removed = True

    # --- elections

    def _SyncObj__connectedToAnyone(self) -> bool:  # noqa: N802
        """Return True to start an election; pysyncobj calls this method exactly when the election timer fires."""
        if not self._leader_alive():
            # Do this even on a node that cannot campaign, which would otherwise report its last leader forever.
            self._lose_leader()
        if not self.is_voter:
            return False
        others = self._SyncObj__otherNodes
        if not others:
            return True
        if self.abstains or not self.disk_space.has():
            return False
        self._lose_leader()
        self.prevote.transferring = self.prevote.transferring or bool(self._SyncObj__transferInProgress)
        step = self.prevote.poll(monotonic_s(), self._SyncObj__generateRaftTimeout() / 2)
        if step is Step.ASK:
            last = self.journal.last
            question = {"type": "prevote", "last_log_index": last.log_index, "last_log_term": last.term}
            for node in list(others):
                self._network.send(node, {**question, "round": self.prevote.round})
        return step is Step.CAMPAIGN

    def _lose_leader(self) -> None:
        """Forget an unresponsive leader, to which pysyncobj would otherwise keep forwarding commands."""
        if self._SyncObj__raftLeader is not None:
            self._SyncObj__raftLeader = None
            self._SyncObj__onLeaderChanged()

    def peer_lost(self, node: Node) -> None:
        """Shorten the election timeout if the lost connection was to the leader.

        This is safe because nodes that still hear from the leader reject the vote request.
        """
        if self.is_leader or self._SyncObj__raftLeader != node:
            return
        self._lose_leader()
        self._leader_contact_s = LONG_AGO_S
        self._campaign_soon()

    def _campaign_soon(self) -> None:
        spread_s = self._SyncObj__generateRaftTimeout() - self.timings.election_timeout_s
        soon_s = monotonic_s() + 0.05 * self.timings.election_timeout_s + 0.45 * spread_s
        self._SyncObj__raftElectionDeadline = min(self._SyncObj__raftElectionDeadline, soon_s)

    def _step_down(self, term: int) -> None:
        log.info("newer term seen, stepping down", address=self.self_address, term=term)
        self._SyncObj__setCurrentTerm(term, None)
        self._SyncObj__setState(library.FOLLOWER)
        self._lose_leader()

    def _role_changed(self, old: int, new: int) -> None:
        if old == LEADER and new != LEADER:
            self._SyncObj__raftElectionDeadline = monotonic_s() + self._SyncObj__generateRaftTimeout()
            self._fail_waiting(list(self._SyncObj__commandsWaitingCommit))
            self.announce_commit_at_s = NEVER_S
        if new == LEADER:
            self._led_term = self.raftCurrentTerm
            self._network.dismiss_provisional()
        self.prevote.reset()
        if new != library.CANDIDATE:
            self.prevote.transferring = False
        if self.on_role is not None:
            self.on_role(old, new)

    def _fail_waiting(self, indexes: list[int]) -> None:
        """Fail the proposals at the given log indexes with an unknown outcome.

        pysyncobj would leave their callers waiting.
        """
        for index in indexes:
            for _, callback in self._SyncObj__commandsWaitingCommit.pop(index):
                callback(None, FAIL_REASON.UNKNOWN_OUTCOME)

    # --- messages

    def outgoing(self, message: Message) -> Message | None:
        """Prepare a message for sending, or return None if it must not be sent.

        The journal is synced before any acknowledgement or vote is sent.
        """
        if self.fatal is not None:
            return None
        kind = message["type"]
        if kind in ("next_node_idx", "request_vote", "response_vote"):
            self._sync()
        message = dict(message)
        if kind == "apply_command_response":
            # The proposer is on another node, and waits until that node learns that the entry is committed.
            self._forwarded_index = message.get("log_idx", self._forwarded_index)
        if kind == "next_node_idx" and message["success"] and self._ack_snapshot is not None:
            message["next_node_idx"], self._ack_snapshot = self._ack_snapshot, None
        # Add the term, which the library's acknowledgements lack, so that a late one from an older term is ignored.
        message["rt"] = self.raftCurrentTerm
        if kind == "request_vote" and self.prevote.transferring:
            message["transfer"] = True
        return message

    def incoming(self, node: Node, message: Message) -> bool:
        """Handle a validated Raft message, and return True if pysyncobj should also process it."""
        if self.fatal is not None:
            return False
        match message["type"]:
            case "prevote" | "request_vote" if self.abstains or self._is_new_learner():
                return False
            case "prevote":
                self._respond_to_prevote(node, message)
                return False
            case "prevote_ok":
                if node in self._SyncObj__otherNodes and not self.is_leader:
                    self.prevote.grant(node.id, message["round"], len(self.voters), monotonic_s())
                return False
            case "request_vote":
                # A node that has a live leader does not vote for another candidate (Raft thesis, 4.2.3). Without one,
                # it also votes for candidates outside its own configuration, because their configuration may be newer.
                return bool(message.get("transfer")) or not self._leader_alive()
            case "response_vote":
                return node in self._SyncObj__otherNodes
            case "append_entries":
                return self._admit_append(node, message)
            case "next_node_idx":
                if message["rt"] > self.raftCurrentTerm:
                    self._step_down(message["rt"])
                    return False
                if message["rt"] == self.raftCurrentTerm and node in self._SyncObj__raftMatchIndex:
                    self._take_acknowledgement(node, message)
                return False
            case "apply_command":
                # The first byte is the type of the log entry.
                if self.is_leader and not self.disk_space.admits(message["command"][1:]):
                    answer = {"type": "apply_command_response", "request_id": message["request_id"]}
                    self._network.send(node, {**answer, "error": DISK_FULL})
                    return False
        return True

    def _respond_to_prevote(self, node: Node, message: Message) -> None:
        last = self.journal.last
        theirs, mine = (message["last_log_term"], message["last_log_index"]), (last.term, last.log_index)
        willing = theirs > mine or (theirs == mine and self.prevote.yields_to(node.id, monotonic_s()))
        if willing and not self._leader_alive():
            self._network.send(node, {"type": "prevote_ok", "round": message["round"]})

    def _admit_append(self, node: Node, message: Message) -> bool:
        if message["term"] < self.raftCurrentTerm:
            # The library does not respond, so the stale leader would never learn of the newer term.
            refusal = {"type": "next_node_idx", "next_node_idx": 0, "reset": False, "success": False}
            self._network.send(node, refusal)
            return False
        self._leader_contact_s = monotonic_s()
        if "prevLogIdx" not in message:
            # A snapshot chunk does not verify the log, so cap the commit index. The library would otherwise commit the
            # log's unverified tail.
            message["commit_index"] = min(message["commit_index"], self.raftCommitIndex)
            return True
        if message["entries"] and not self.disk_space.has():
            # If the disk is full, treat the message as a heartbeat, so that no entry is stored or acknowledged.
            message["entries"] = []
        if drop_known_entries(message, self._term_at):
            self._acknowledge_known(node, message)
            return False
        return True

    def _term_at(self, index: int) -> int | None:
        entry = self.journal.at(index)
        return None if entry is None else entry.term

    def _acknowledge_known(self, node: Node, message: Message) -> None:
        """Acknowledge an AppendEntries message whose entries this node already has, without truncating the log.

        pysyncobj receives the message as an empty heartbeat, with the commit index capped at the last entry that is
        known to match the leader's log.
        """
        verified = message["prevLogIdx"]
        kept = {key: message[key] for key in ("type", "term", "rt")}
        commit_index = min(message["commit_index"], verified)
        self._SyncObj__onMessageReceived(node, {**kept, "commit_index": commit_index, "serialized": None})
        answer = {"type": "next_node_idx", "next_node_idx": verified + 1, "reset": False, "success": True}
        self._network.send(node, answer)

    def _take_acknowledgement(self, node: Node, message: Message) -> None:
        """Pass a follower's acknowledgement to pysyncobj, without letting it resend entries that are in flight."""
        next_index = self._SyncObj__raftNextIndex
        sent = next_index.get(node, 0)
        self._SyncObj__onMessageReceived(node, message)
        if message["success"] and not message["reset"] and node in next_index:
            next_index[node] = max(next_index[node], sent)
        elif next_index.get(node, sent) < sent and monotonic_s() >= self._resend_s:
            # The follower is missing entries: resend them now, once for all appends in flight.
            self._resend_s, self._sent_index = monotonic_s() + self.timings.append_period_s, 0

    # --- the tick

    def _onTick(self, timeToWait: float = 0.0) -> None:  # noqa: N802, N803
        """Run one Raft tick. Raises RaftStopped after a fatal error."""
        if self.fatal is not None:
            raise RaftStopped
        if self.is_leader and self._majority_responds(self.timings.leader_lease_s):
            self._append_and_send()
        # The library's tick counts the leader towards the commit majority, so sync the leader's log first.
        self._sync()
        self._bound_journal()
        super()._onTick(timeToWait)
        self._starting = False
        if self.is_leader and self.raftCommitIndex != self._announced_commit:
            self._announce_commit()
        if self._SyncObj__raftState != library.CANDIDATE and not self._SyncObj__transferInProgress:
            self.prevote.transferring = False

    def _append_and_send(self) -> None:
        """Append the commands proposed since the last tick, and send them in one message.

        Followers write them in parallel with the leader (thesis 10.2.1), which is safe because an append promises
        nothing about the sender's own log. If the leader crashes before its sync, it gets the entries back from the
        next leader.
        """
        try:
            self._checkCommandsToApply()
        except OSError as error:
            # The earlier entries are intact. Keep sending heartbeats, so that a full disk does not cause a loss of
            # leadership.
            self.storage_failed(error)
            if self.fatal is not None:
                raise RaftStopped from error
        if self.journal.last.log_index != self._sent_index or self.announce_commit_at_s <= monotonic_s():
            self._SyncObj__sendAppendEntries()

    def _SyncObj__sendAppendEntries(self) -> None:  # noqa: N802
        """Send every peer its missing entries, and record the last index and commit index that were sent."""
        self._sent_index, self._announced_commit = self.journal.last.log_index, self.raftCommitIndex
        self.announce_commit_at_s = NEVER_S
        super()._SyncObj__sendAppendEntries()

    def _announce_commit(self) -> None:
        """Send the commit index to followers: immediately if a proposer is waiting, otherwise after a delay."""
        if self._forwarded_index > self._announced_commit:
            self._SyncObj__sendAppendEntries()
        elif self.announce_commit_at_s == NEVER_S:
            self.announce_commit_at_s = monotonic_s() + ANNOUNCE_COMMIT_S

    def _bound_journal(self) -> None:
        """Compact the journal when it exceeds a size limit, because 5,000 large commands could exceed a gigabyte."""
        if self.journal.compactions != self._compactions:
            self._compactions, self._compacted_bytes = self.journal.compactions, self.journal.size_bytes
        elif self.journal.size_bytes - self._compacted_bytes > library.JOURNAL_GROWTH_BYTES:
            self.forceLogCompaction()

    def _SyncObj__deleteEntriesTo(self, index: int) -> None:  # noqa: N802
        """Remove the log entries that a snapshot covers.

        If the disk is full, the entries are kept, which is harmless.
        """
        try:
            super()._SyncObj__deleteEntriesTo(index)
        except OSError as error:
            if not is_disk_full(error):
                raise
            log.error("Raft journal not compacted", path=str(self.journal.path), reason=str(error))

    def _sync(self) -> None:
        try:
            self.journal.sync()
        except OSError as error:
            self._fail(storage_error(f"the Raft journal {self.journal.path} could not be synced", error))

    def _SyncObj__setCurrentTerm(self, term: int, vote: str | None) -> None:  # noqa: N802
        """Persist the term and vote. A failure is fatal, because the node could otherwise vote twice."""
        try:
            super()._SyncObj__setCurrentTerm(term, vote)
        except OSError as error:
            self._fail(storage_error(f"the vote could not be stored in the Raft journal {self.journal.path}", error))

    def storage_failed(self, error: OSError) -> None:
        """Handle a failed journal write. A full disk is recoverable; any other error is fatal."""
        if is_disk_full(error):
            self.disk_space.ran_out()
            log.error("no disk space for the Raft journal", path=str(self.journal.path), reason=str(error))
        elif self.fatal is None:
            self.fatal = storage_error(f"the Raft journal {self.journal.path} could not be written", error)

    def _fail(self, error: DSDBError) -> NoReturn:
        self.fatal = error
        raise RaftStopped(error.message)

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
            return self._reported_removed
        return self._reported_removed or (
            self._removal_index is not None and self._removal_index <= self.raftCommitIndex
        )

    @property
    def has_quorum(self) -> bool:
        """Whether this node is a leader that can reach a majority, or a follower that receives heartbeats."""
        if self.is_leader:
            return self._majority_responds(self.timings.election_timeout_s)
        return self._SyncObj__raftLeader is not None and self._leader_alive()

    def vote_is_certain(self) -> bool:
        """Return True if the log entry that made this node a voter is committed and so cannot be rolled back."""
        own = Change("add", self.self_address)
        return self.is_voter and not any(
            parse_change(e.command) == own for e in self.journal.after(self.raftCommitIndex)
        )

    def has_applied_all(self) -> bool:
        """Return True if it is certain, without asking another node, that every committed command has been applied.

        Among one or two voters, nothing commits without this node's log. An entry that it has appended as the leader
        can be committed by the other voter only together with an entry of a later term.
        """
        if not self.is_voter or max(len(self.voters), len(self.committed_voters())) > _MAX_VOTERS_THAT_NEED_ALL:
            return False
        pending = list(self.journal.after(self.raftLastApplied))
        are_own = self.raftLastApplied >= self.raftCommitIndex and all(one.term == self._led_term for one in pending)
        return are_own or all(len(one.command) == 1 for one in pending)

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
        """Return True if no leader has contacted this node for so long that the other voters may not know it."""
        since_s = max(self._leader_contact_s, self._started_s)
        return not self.is_leader and monotonic_s() - since_s > self.timings.dead_after_s

    def match_index(self, node: Node) -> int | None:
        """Return the highest log index that ``node`` is known to hold, or None if this node is not the leader."""
        return self._SyncObj__raftMatchIndex.get(node) if self.is_leader else None

    def lag_of(self, node: Node) -> int | None:
        """Return how many log entries ``node`` is behind the leader.

        Returns None if this node is not the leader or has not received an acknowledgement from ``node``.
        """
        held = self.match_index(node)
        return None if held is None or held <= _INITIAL_INDEX else max(0, self.journal.last.log_index - held)

    def progress(self, node: Node) -> tuple[object, ...]:
        """Return a summary of the replication state, to compare before and after a message from ``node``.

        If the summary has changed, the message created work and the Raft loop needs to run.
        """
        commit_index = self._SyncObj__raftCommitIndex
        # Acknowledgements below the commit index cannot commit anything new, so they must not change the fingerprint.
        held = max(self._SyncObj__raftMatchIndex.get(node, 0), commit_index)
        return self.journal.last, self._sent_index, commit_index, held, self.fatal

    def has_work(self) -> bool:
        """Return True if the Raft loop must run now, to apply committed entries or to sync the leader's log."""
        return self.raftLastApplied < self.raftCommitIndex or (self.is_leader and self.journal.has_unsynced)

    def is_at_rest(self) -> bool:
        """Return True if this node leads alone and has no work until a command or a connection arrives."""
        is_alone = self.is_leader and not self._others and not self._network.links
        return is_alone and not self.has_work() and not self.store.is_writing and self.journal.is_commit_written

    def tick_delay_s(self) -> float:
        """Return how long an idle node may wait before it must send a heartbeat or check the election timer."""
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
        self.journal.copy_if(self.voters == (self.self_address,))
        self.store.is_copied = self.journal.is_copied

    def _is_new_learner(self) -> bool:
        """Return whether this node is a Raft learner that has not received any log entry yet.

        No leader can have made such a node a voter (see ``lag_of``), so it must not vote. A candidate that asks for its
        vote has an outdated configuration, with an earlier node at the same address, and could win against the real
        leader.
        """
        return not self.is_voter and self.journal.last.log_index <= _INITIAL_INDEX

    def _majority_responds(self, window_s: float) -> bool:
        now_s, last_s = monotonic_s(), self._SyncObj__lastResponseTime
        others = self._others
        answering = sum(1 for voter in others if last_s.get(voter, LONG_AGO_S) > now_s - window_s)
        return 2 * (1 + answering) > 1 + len(others)

    def _leader_alive(self) -> bool:
        window_s = self.timings.election_timeout_s
        if self.is_leader:
            return self._majority_responds(window_s)
        return monotonic_s() - self._leader_contact_s < window_s
