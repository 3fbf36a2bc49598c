"""A Raft node that runs the core on a dedicated thread and offers coroutines to other event loops."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar

from dsdbd import limits
from dsdbd.errors import BodyTooLarge, CorruptData, DSDBError, MetaRejected
from dsdbd.meta.raft.api import NotCommitted, PeerStatus, RaftStatus, RaftTimings, StateMachine
from dsdbd.meta.raft.core import RaftCore
from dsdbd.meta.raft.faults import DISK_FULL, ApplyFailed, storage_error
from dsdbd.meta.raft.library import FAIL_REASON, TCPNode, fail_reason_name, monotonic_s
from dsdbd.meta.raft.log.directory_lock import DirectoryLock
from dsdbd.meta.raft.log.disk_space import BallastFile, DiskSpace
from dsdbd.meta.raft.log.journal import Journal
from dsdbd.meta.raft.log.membership import Change, check_address
from dsdbd.meta.raft.thread import LoopThread
from dsdbd.meta.raft.ticker import Ticker
from dsdbd.meta.raft.transport.connection import Connections
from dsdbd.meta.raft.transport.dialing import DialLoop
from dsdbd.meta.raft.transport.handshake import Credentials
from dsdbd.meta.raft.transport.peers import PeerTransport
from dsdbd.system.disk.free_space import space_of

if TYPE_CHECKING:
    from dsdbd.system.tls.link_security import LinkSecurity

REPEAT_AFTER_S: Final = 60.0
_MAX_REMEMBERED: Final = 256
_T = TypeVar("_T")

CAUGHT_UP_ENTRIES: Final = 16
"""The maximum number of log entries by which a learner may lag when it is promoted to voter.

A voter that lags further could stall commits.
"""
_POLL_S: Final = 0.02
_CERTAIN: Final = frozenset(
    (
        FAIL_REASON.QUEUE_FULL,
        FAIL_REASON.MISSING_LEADER,
        FAIL_REASON.NOT_LEADER,
        FAIL_REASON.REQUEST_DENIED,
        FAIL_REASON.DISCARDED,
        DISK_FULL,
    )
)
"""The pysyncobj failure codes that guarantee that a proposed command will never commit."""


class ReportLimiter:
    """Limits repeated warnings: each distinct message is allowed once a minute, and their number is capped."""

    def __init__(self) -> None:
        self._reported_s: dict[Hashable, float] = {}

    def allow(self, key: Hashable, now_s: float) -> bool:
        """Return True if the warning identified by ``key`` may be reported at ``now_s``, and record the report."""
        told_s = self._reported_s.get(key)
        if told_s is not None and now_s - told_s < REPEAT_AFTER_S:
            return False
        self._reported_s.pop(key, None)
        if len(self._reported_s) >= _MAX_REMEMBERED:
            oldest = next(iter(self._reported_s))
            if now_s - self._reported_s[oldest] < REPEAT_AFTER_S:
                return False
            del self._reported_s[oldest]
        self._reported_s[key] = now_s
        return True


class ReplyQueue:
    """Collects the results of proposals on the Raft thread, and delivers them with one wake-up per event loop.

    Results are delivered after each iteration of the Raft loop, when the applied index in the node's status is
    consistent with them.
    """

    def __init__(self) -> None:
        self._ready: dict[asyncio.AbstractEventLoop, list[tuple[asyncio.Future[Any], Any]]] = {}

    def put(self, loop: asyncio.AbstractEventLoop, future: asyncio.Future[Any], value: object) -> None:
        """Set the result of ``future``, which belongs to ``loop``, at the next ``flush``."""
        self._ready.setdefault(loop, []).append((future, value))

    def flush(self) -> None:
        """Deliver all queued results to their event loops."""
        if not self._ready:
            return
        ready, self._ready = self._ready, {}
        for loop, answers in ready.items():
            if not loop.is_closed():
                loop.call_soon_threadsafe(self._settle_all, answers)

    @staticmethod
    def _settle_all(answers: list[tuple[asyncio.Future[Any], Any]]) -> None:
        for future, value in answers:
            if not future.done():
                future.set_result(value)


class RaftNode:
    """A Raft voter or learner.

    ``bootstrap`` lists the voters for the first startup only. If it lists just this node, the node creates a cluster;
    if it omits this node, the node joins as a learner. The state machine and callbacks run on the Raft thread, and the
    coroutines may be awaited on any event loop.

    ``on_fatal`` is called once if the node stops after an error that should also stop the daemon. ``on_refused``
    reports a peer with the wrong cluster, secret or address, at most once a minute per message. ``creates`` identifies
    commands that create objects, which are rejected first as the disk fills.
    """

    def __init__(
        self,
        *,
        self_address: str,
        data_dir: Path,
        bootstrap: Sequence[str],
        machine: StateMachine,
        cluster_id: str,
        security: LinkSecurity,
        timings: RaftTimings | None = None,
        on_fatal: Callable[[DSDBError], None],
        on_refused: Callable[[str, str], None] | None = None,
        creates: Callable[[bytes], bool] = lambda _: False,
        abstains: bool = False,
        locate: Callable[[str], str] = lambda address: address,
    ) -> None:
        """Configure the Raft node without starting it.

        If ``abstains`` is set, the node does not vote until ``vote_again`` is called, because its directory was
        restored from an outdated copy. ``locate`` maps a voter's address to its current address and may be called on
        any thread. A node whose address has changed participates under its previous address until the Raft
        configuration is updated.
        """
        self.timings = timings or RaftTimings()
        self.timings.validate()
        for address in (self_address, *bootstrap):
            check_address(address)
        if not bootstrap:
            raise ValueError("the bootstrap list has no voters; pass this node's own address to create a cluster")
        self.self_address = self_address
        self._data_dir = data_dir
        self._bootstrap = tuple(bootstrap)
        self._machine = machine
        self._cluster_id = cluster_id
        self._on_fatal = on_fatal
        self._on_refused = on_refused
        self._creates = creates
        self._abstains = abstains
        self._security = security
        self._refusals = ReportLimiter()
        self._lock = DirectoryLock(data_dir / "raft.lock")
        self._thread = LoopThread("raft")
        self._locate = locate
        self._transport = PeerTransport(self_address)
        self._replies = ReplyQueue()
        self._pending: dict[object, Callable[[Any, int], None]] = {}
        self._running = False
        self._core: Any = None
        self._connections: Connections
        self._dialing: DialLoop
        self._ticker: Ticker

    # --- lifecycle

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The Raft thread's loop; valid from ``start`` to ``stop``."""
        return self._thread.loop

    def protocol_factory(self) -> asyncio.Protocol:
        """Create the protocol for an accepted connection whose preamble has been read; call this on ``loop``."""
        return self._connections.accept()

    async def start(self) -> None:
        """Load and apply the log on disk, then accept connections.

        Raises StorageCorrupt or StorageFull if the journal or snapshot cannot be used, and IdentityError if another
        process is using the directory.
        """
        self._lock.acquire()
        try:
            await self._thread.start()
            await self._on_raft_thread(self._load)
        except BaseException:
            await self._thread.stop()
            self._lock.release()
            raise

    def _load(self) -> None:
        try:
            journal = Journal(self._data_dir / "raft.journal", first_members=self._first_members(), may_copy=True)
            try:
                self._core = RaftCore(
                    self.self_address,
                    self._data_dir,
                    self._machine,
                    self._transport,
                    journal=journal,
                    timings=self.timings,
                    disk_space=DiskSpace(
                        lambda: space_of(self._data_dir).free, self._creates, BallastFile(self._data_dir / "raft.spare")
                    ),
                )
                self._core.abstains = self._abstains
                self._core.doTick(0)
            except BaseException:
                journal.abandon()
                raise
        except Exception as error:
            fatal = self._core.fatal if self._core is not None else None
            if fatal is None and not isinstance(error, OSError | CorruptData):
                raise
            raise fatal or storage_error("Raft cannot start", error) from error
        self._connections = Connections(self._credentials, self._transport, self._report_refusal)
        self._transport.dials_all = self._locate(self.self_address) != self.self_address
        self._dialing = DialLoop(self._connections, self._security, self.timings.dead_after_s, self._locate)
        self._ticker = Ticker(self._core, self._replies.flush, self._fail)
        self._transport.on_activity = self._ticker.kick
        self._transport.on_wanted = self._dialing.start
        self._connections.on_opened = self._dialing.resume
        self._transport.open_for_messages = True
        self._running = True
        self._ticker.start()
        self._dialing.start()

    def _credentials(self) -> Credentials:
        return Credentials(self.self_address, self._cluster_id, self._security.secret, self._security.secrets[1:])

    def _first_members(self) -> tuple[str, ...]:
        """Return the initial voters for a new journal.

        A snapshot without a journal is an error, because the record of this node's votes has been lost.
        """
        snapshot = self._data_dir / "raft.snap"
        if snapshot.exists() and not (self._data_dir / "raft.journal").exists():
            raise CorruptData(f"{snapshot} exists, but the Raft journal in the same directory is missing")
        return self._bootstrap

    def vote_again(self) -> None:
        """Resume voting, now that this node has every entry that was committed before it started."""
        self._core.abstains = False

    async def stop(self) -> None:
        """Close all connections and files and stop the thread; idempotent. Waiting callers receive NotCommitted."""
        if not self._thread.running:
            return
        await self._on_raft_thread_async(self._shut_down)
        await self._thread.stop()
        self._lock.release()

    async def _shut_down(self) -> None:
        if self._core is None:
            return
        self._running = False
        self._ticker.stop()
        await self._dialing.stop()
        self._connections.close_all()
        self._fail_pending()
        self._core.store.wait()
        self._close_journal()

    def _close_journal(self) -> None:
        try:
            self._core.journal.close()
        except OSError as error:
            # The error loses no acknowledged entry, because entries are synced before they are acknowledged.
            self._core.storage_failed(error)

    def _fail(self) -> None:
        """Stop serving after a fatal error, and report it to the daemon."""
        self._running = False
        self._transport.open_for_messages = False
        self._connections.close_all()
        self._fail_pending()
        self._on_fatal(self._core.fatal)

    # --- cross-thread calls

    async def _on_raft_thread(self, function: Callable[[], _T]) -> _T:
        async def call() -> _T:
            return function()

        return await self._on_raft_thread_async(call)

    async def _on_raft_thread_async(self, function: Callable[[], Awaitable[_T]]) -> _T:
        async def call() -> _T:
            return await function()

        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call(), self._thread.loop))

    async def _commit(self, submit: Callable[[Callable[[Any, int], None]], None], timeout_s: float) -> Any:
        """Run ``submit`` on the Raft thread and wait for its callback; raises NotCommitted."""
        if not self._running:
            raise NotCommitted("STOPPED", outcome_unknown=False)
        here = asyncio.get_running_loop()
        answer: asyncio.Future[tuple[Any, int]] = here.create_future()
        key = object()

        def callback(result: Any, reason: int) -> None:
            if self._pending.pop(key, None) is not None:
                self._replies.put(here, answer, (result, reason))

        def go() -> None:
            self._pending[key] = callback
            if not self._running or len(self._pending) > limits.MAX_RAFT_PROPOSALS:
                callback(None, FAIL_REASON.QUEUE_FULL)
                self._replies.flush()
                return
            submit(callback)
            self._ticker.kick()

        def give_up() -> None:
            if self._pending.pop(key, None) is not None:
                self._core.forget(callback)

        self._thread.call_soon(go)
        try:
            async with asyncio.timeout(timeout_s):
                result, reason = await answer
        except TimeoutError:
            raise NotCommitted("TIMEOUT", outcome_unknown=True) from None
        finally:
            if not answer.done() or answer.cancelled():
                self._thread.call_soon(give_up)
        if reason != FAIL_REASON.SUCCESS:
            name = "DISK_FULL" if reason == DISK_FULL else fail_reason_name(reason)
            raise NotCommitted(name, outcome_unknown=reason not in _CERTAIN)
        return result

    def _fail_pending(self) -> None:
        for callback in list(self._pending.values()):
            callback(None, FAIL_REASON.UNKNOWN_OUTCOME)
        self._replies.flush()

    # --- commands

    async def propose(self, command: bytes, timeout_s: float) -> bytes:
        """Commit ``command``, forwarding it to the leader if necessary, and return the state machine's result.

        When this method returns, the local state machine has applied the command. Raises NotCommitted, BodyTooLarge,
        ValueError if the command is empty, or MetaRejected if the state machine raised an exception.
        """
        if not command:
            raise ValueError("the empty command is reserved for barriers")
        if len(command) > limits.MAX_COMMAND_BYTES:
            raise BodyTooLarge(
                f"a metadata command of {len(command)} bytes exceeds the limit of {limits.MAX_COMMAND_BYTES}; split it"
            )
        answer = await self._commit(lambda done: self._core.submit(command, done), timeout_s)
        if isinstance(answer, ApplyFailed):
            raise MetaRejected(
                f"the metadata state machine rejected the command at index {answer.index}: {answer.error}"
            )
        return bytes(answer)

    async def barrier(self, timeout_s: float) -> int:
        """Commit an empty entry, which the state machine never sees, and return its log index.

        When this method returns, every command that any node acknowledged before the call has been applied on this
        node. Raises NotCommitted.
        """
        answer = await self._commit(lambda done: self._core.submit(b"", done), timeout_s)
        return int.from_bytes(answer, "little")

    async def has_applied_all(self, timeout_s: float) -> bool:
        """Return True if no barrier is needed, because nothing can have been committed without this node."""
        try:
            return bool(
                await self._commit(lambda done: done(self._core.has_applied_all(), FAIL_REASON.SUCCESS), timeout_s)
            )
        except NotCommitted:
            return False

    # --- members

    def reach(self, address: str) -> None:
        """Connect to a learner or leader that may be missing from this node's Raft configuration. Thread-safe."""

        def dial() -> None:
            if self._running:
                self._transport.reach(address)

        self._thread.call_soon(dial)

    async def prepare_learner(self, address: str, timeout_s: float) -> tuple[str, ...]:
        """Return the initial voter list for a new learner at ``address``. Raises NotCommitted.

        A barrier first commits any pending membership change, such as the removal of an earlier node at that address.
        """
        await self.barrier(timeout_s)
        voters: tuple[str, ...] = await self._commit(
            lambda done: done(self._transport.prepare_learner(address), FAIL_REASON.SUCCESS), timeout_s
        )
        return voters

    async def add_voter(self, address: str, timeout_s: float) -> None:
        """Promote ``address`` to voter once it is connected and has caught up. Leader only; idempotent.

        Raises NotCommitted, with the reason LEARNER_BEHIND if the learner does not catch up in time.
        """
        check_address(address)
        deadline_s = monotonic_s() + timeout_s
        while address not in self._core.voters:
            self._require_leader()
            lag = self.learner_lag(address)
            if lag is not None and lag <= CAUGHT_UP_ENTRIES:
                await self._change(Change("add", address), deadline_s - monotonic_s())
                return
            if monotonic_s() >= deadline_s:
                raise NotCommitted("LEARNER_BEHIND", outcome_unknown=False)
            self.reach(address)
            await asyncio.sleep(_POLL_S)

    async def remove_voter(self, address: str, timeout_s: float) -> None:
        """Remove the voter ``address``. Leader only; idempotent.

        The leader must transfer leadership before it can be removed itself. Raises NotCommitted.
        """
        check_address(address)
        if address in self._core.voters:
            self._require_leader()
            if address == self.self_address:
                raise NotCommitted("TRANSFER_FIRST", outcome_unknown=False)
            await self._change(Change("rem", address), timeout_s)

    async def _change(self, change: Change, timeout_s: float) -> None:
        await self._commit(lambda done: self._core.change_members(change, done), max(timeout_s, 0.0))

    def _require_leader(self) -> None:
        if not self._running or not self._core.is_leader:
            raise NotCommitted("NOT_LEADER", outcome_unknown=False)

    async def transfer_leadership(self, timeout_s: float) -> None:
        """Transfer leadership to the voter with the longest log, and wait until another node is the leader.

        Raises NotCommitted if this node is not the leader, is still the leader after ``timeout_s``, or no other node
        can be elected.
        """
        self._require_leader()
        deadline_s = monotonic_s() + timeout_s
        next_try_s = 0.0
        while self._core.is_leader or self._core.leader in (None, self.self_address):
            now_s = monotonic_s()
            if now_s >= deadline_s:
                raise NotCommitted("TIMEOUT", outcome_unknown=True)
            if not self._has_voters_for_another():
                raise NotCommitted("NO_QUORUM", outcome_unknown=False)
            if self._core.is_leader and now_s >= next_try_s:
                # The transfer is rejected while the best follower is missing the newest entry.
                self._thread.call_soon(lambda: self._core.transferLeadership(None, None))
                next_try_s = now_s + self.timings.append_period_s
            await asyncio.sleep(_POLL_S)

    def _has_voters_for_another(self) -> bool:
        """Return True if enough voters are connected to elect a new leader. This is often False during a shutdown."""
        voters = self._core.voters
        connected = sum(TCPNode(voter) in self._transport.links for voter in voters if voter != self.self_address)
        return connected > 0 and 2 * (1 + connected) > len(voters)

    def learner_lag(self, address: str) -> int | None:
        """Return how many entries a learner is behind, or None if this node is not replicating to it as the leader."""
        return self._transport.learner_lag(address)

    # --- status

    def status(self) -> RaftStatus:
        """Return the node's status and its view of the cluster. Thread-safe and non-blocking."""
        core = self._core
        if core is None:
            raise RuntimeError("the Raft node has not been started")
        leads, now_s = core.is_leader, monotonic_s()
        peers = tuple(self._peer_status(voter, now_s) for voter in core.voters if voter != self.self_address)
        return RaftStatus(
            self_address=self.self_address,
            role=core.role,
            leader=self.self_address if leads else core.leader,
            term=core.raftCurrentTerm,
            commit_index=core.raftCommitIndex,
            applied_index=core.raftLastApplied,
            last_index=core.journal.last.log_index,
            voters=core.voters,
            is_voter=core.is_voter,
            has_quorum=self._running and core.has_quorum,
            removed=core.removed,
            peers=peers,
            journal_bytes=core.journal.size_bytes,
            fsyncs=core.journal.fsyncs,
            tick_lag_max_s=self._ticker.lag_max_s,
            snapshot_index=core.store.index,
        )

    @property
    def leads_alone(self) -> bool:
        """Whether this node is the leader and the only voter. Thread-safe."""
        return self._running and self._core.is_leader and len(self._core.voters) == 1

    def leader(self) -> str:
        """Return the leader's current address, or "" if no leader is known. Thread-safe."""
        core = self._core
        if core is None:
            raise RuntimeError("the Raft node has not been started")
        return self._locate(self.self_address if core.is_leader else core.leader or "")

    def follows_leader(self) -> bool:
        """Return True if a leader with a quorum is known. Thread-safe."""
        return bool(self.leader()) and self._running and self._core.has_quorum

    def contact_ages_s(self) -> dict[str, float]:
        """Return the seconds since each other voter last sent data, keyed by address. Thread-safe."""
        now_s, voters = monotonic_s(), self._core.voters
        contacts = self._transport.last_contact_s.copy()
        return {address: max(0.0, now_s - at_s) for address, at_s in contacts.items() if address in voters}

    def _peer_status(self, address: str, now_s: float) -> PeerStatus:
        node = TCPNode(address)
        contact_s = self._transport.last_contact_s.get(address)
        return PeerStatus(
            address=address,
            connected=node in self._transport.links,
            last_contact_s=None if contact_s is None else max(0.0, now_s - contact_s),
            match_index=self._core.match_index(node),
        )

    def _report_refusal(self, peer: str, message: str) -> None:
        if self._on_refused is not None and self._refusals.allow((peer, message), monotonic_s()):
            self._on_refused(peer, message)
