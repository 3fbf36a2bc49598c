"""Access to the replicated metadata: the newest state that this node has applied, and proposals that change it.

The rest of the daemon uses only ``Metadata``. Its backend is the local Raft node (``raft_backend``) or, on a non-voter,
a follower of the meta nodes (``dsdbd.cluster.metadata_follower``). A node that stops being a voter switches backends
without a restart.
"""

from __future__ import annotations

import asyncio
import math
import uuid
from typing import TYPE_CHECKING, Protocol, TypeVar

from dsdbd import limits
from dsdbd.errors import DiskFull, MetaRejected, NoLeader, OutcomeUnknown, RequestError
from dsdbd.meta.commands import Command
from dsdbd.meta.envelope import Envelope, encode_envelope
from dsdbd.meta.error_wording import for_display
from dsdbd.meta.raft.node import RaftNode
from dsdbd.meta.results import Result, decode_result
from dsdbd.meta.state import MetaState

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from dsdbd.system.clock import Clock

_ATTEMPT_TIMEOUT_S = 2.0
_MIN_PAUSE_S = 0.05
_MAX_PAUSE_S = 0.5
_CATCH_UP_S = 10.0
"""The longest wait for a committed change to be applied locally.

A non-voter can spend half of this time in a long poll to a partitioned meta node.
"""
_CONFIRMED_S = 0.5
"""How long a confirmation of the metadata is reused, which limits the Raft entries that rejected requests can cause.

It is shorter than the time for which a change waits for a lagging node (``propagate_metadata``).
"""
_READ_ONLY, _NOT_LATEST = "the metadata is temporarily read-only: ", "cannot read the latest metadata: "
"""The beginnings of errors. On a non-voter, the reasons that meta nodes have given start in the same way."""
_Decision = TypeVar("_Decision")


class ProposalFailed(Exception):
    """A backend could not commit a command. If ``outcome_unknown`` is set, the command may still commit."""

    def __init__(self, reason: str, *, outcome_unknown: bool) -> None:
        super().__init__(reason)
        self.reason = reason
        self.outcome_unknown = outcome_unknown


class Backend(Protocol):
    """The interface that commits commands and publishes new states to ``Metadata``."""

    @property
    def raft(self) -> RaftNode | None:
        """The local Raft node, or None for a follower backend."""
        ...

    async def propose(self, envelope: bytes, timeout_s: float) -> bytes:
        """Commit a command and return its encoded result. Raises ProposalFailed, or a peer's DSDBError."""
        ...

    async def barrier(self, timeout_s: float) -> int:
        """Return a Raft index that was committed after this call started. Raises ProposalFailed."""
        ...

    def leader(self) -> str:
        """Return the Raft address of the known leader, or "" if there is none."""
        ...

    async def stop(self) -> None:
        """Stop the backend; idempotent."""
        ...


class Metadata:
    """Holds the latest applied metadata and proposes changes. Use it on the event loop that created it."""

    def __init__(self, clock: Clock) -> None:
        self.state = MetaState()
        self.backend: Backend | None = None
        self.on_commit: Callable[[Command, MetaState], None] = lambda _command, _before: None
        """Called with each command that this node has proposed successfully, and the state before the proposal."""
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._waiters: dict[asyncio.Future[None], int] = {}
        self._listeners: list[Callable[[MetaState], None]] = []
        self._published: MetaState | None = None
        self._stopping = False
        self._confirmation: asyncio.Task[bool] | None = None
        self._confirmation_s = -math.inf

    def on_change(self, listener: Callable[[MetaState], None]) -> None:
        """Register ``listener`` to be called on the event loop after metadata changes; calls may be coalesced."""
        self._listeners.append(listener)

    def publish(self, state: MetaState) -> None:
        """Make ``state`` the metadata that readers on this node see.

        Thread-safe, and cheap enough for thousands of calls a second.
        """
        wake = self._published is None
        self._published = state
        if wake:
            self._loop.call_soon_threadsafe(self._take_published)

    def _take_published(self) -> None:
        state, self._published = self._published, None
        if state is not None:
            self.adopt(state)

    def adopt(self, state: MetaState) -> None:
        """Make a committed state visible immediately, unless a newer state has already arrived by another route."""
        if state.index < self.state.index:
            return
        self.state = state
        for waiter, index in list(self._waiters.items()):
            if state.index >= index and not waiter.done():
                waiter.set_result(None)
        for listener in self._listeners:
            listener(state)

    async def wait_index(self, index: int, timeout_s: float) -> bool:
        """Wait until ``state.index`` reaches ``index``; return False on timeout or shutdown."""
        if self.state.index >= index:
            return True
        if self._stopping:
            return False
        waiter: asyncio.Future[None] = self._loop.create_future()
        self._waiters[waiter] = index
        try:
            await asyncio.wait_for(waiter, timeout_s)
        except TimeoutError:
            return False
        finally:
            del self._waiters[waiter]
        return self.state.index >= index

    def stop_waiting(self) -> None:
        """Wake all waiters at shutdown, so that in-flight requests can finish."""
        self._stopping = True
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(None)

    def leader(self) -> str:
        """Return the Raft address of the known leader, or "" if there is none."""
        return "" if self.backend is None else self.backend.leader()

    @property
    def raft(self) -> RaftNode | None:
        """The local Raft node, or None if this node is not a voter."""
        return None if self.backend is None else self.backend.raft

    def has_leader(self) -> bool:
        """Return True if this node knows a leader that has a quorum."""
        return bool(self.leader()) if self.raft is None else self.raft.follows_leader()

    async def propose(self, command: Command, *, timeout_s: float = 5.0) -> Result:
        """Commit a command and return its successful result; this node's ``state`` then includes the change.

        Raises MetaRejected if the state machine rejects the command, and NoLeader or DiskFull if it was definitely not
        committed. Raises OutcomeUnknown if it may have been committed, or was committed but not applied locally in
        time. All attempts use the same request ID, so the command is applied at most once.
        """
        envelope = Envelope(request_id=uuid.uuid4().hex, now_ns=self._clock.now_ns(), command=command)
        encoded = encode_envelope(envelope)
        if len(encoded) > limits.MAX_COMMAND_BYTES:
            raise RequestError(
                f"the metadata change is {len(encoded)} bytes, which exceeds the limit of "
                f"{limits.MAX_COMMAND_BYTES}; split the request"
            )
        before = self.state
        raw = await self.propose_encoded(encoded, timeout_s=timeout_s)
        result = decode_result(raw)
        applied = await self.wait_index(result.index, _CATCH_UP_S)
        if result.error is not None:
            raise MetaRejected(for_display(result.error.message), result.error.code)
        self.on_commit(command, before)
        if not applied:
            raise OutcomeUnknown(
                f"the metadata change is committed (index {result.index}), but this node has not applied it yet "
                f"(it is at index {self.state.index}) and could act on stale metadata; try again when it has "
                "caught up"
            )
        return result

    async def propose_encoded(self, envelope: bytes, *, timeout_s: float) -> bytes:
        """Commit an already encoded metadata command, and return its encoded result even if it was rejected.

        Raises NoLeader, DiskFull and OutcomeUnknown as ``propose`` does.
        """
        deadline_s = self._loop.time() + timeout_s
        outcome_unknown = False
        pause_s = _MIN_PAUSE_S
        reason = "this node has not joined a cluster yet"
        while True:
            remaining_s = deadline_s - self._loop.time()
            if self.backend is not None and remaining_s > 0:
                try:
                    return await self.backend.propose(envelope, min(remaining_s, _ATTEMPT_TIMEOUT_S))
                except DiskFull as error:
                    if not outcome_unknown:
                        raise
                    reason = error.message
                except ProposalFailed as error:
                    outcome_unknown = outcome_unknown or error.outcome_unknown
                    reason = error.reason
            if self._loop.time() + pause_s >= deadline_s:
                break
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 2, _MAX_PAUSE_S)
        if outcome_unknown:
            raise OutcomeUnknown(f"the metadata change was not confirmed within {timeout_s:g}s: {reason}")
        raise NoLeader(_READ_ONLY + reason.replace(_READ_ONLY, ""))

    async def barrier(self, timeout_s: float) -> None:
        """Wait until this node's state includes every change that was committed before the call. Raises NoLeader."""
        if self.backend is None:
            raise NoLeader("this node has not joined a cluster yet")
        try:
            index = await self.backend.barrier(timeout_s)
        except ProposalFailed as error:
            raise NoLeader(_NOT_LATEST + error.reason.replace(_NOT_LATEST, "")) from error
        if not await self.wait_index(index, timeout_s):
            raise NoLeader(f"this node did not catch up with the metadata within {timeout_s:g}s")

    async def confirm(self, rejection: str) -> None:
        """Bring the state up to date before a request is rejected because of it. The caller must then decide again.

        Agents discard a rejected batch, although a newer user, privilege or retention policy may allow it. Raises
        NoLeader, which they retry, if the state may be outdated. Any client can cause this call, so the error does not
        describe the cluster.
        """
        if self._confirmation is None or self._loop.time() - self._confirmation_s > _CONFIRMED_S:
            self._confirmation_s = self._loop.time()
            self._confirmation = self._loop.create_task(self._is_current(), name="confirm metadata")
        if not await asyncio.shield(self._confirmation):
            raise NoLeader(
                "this node cannot reach the leader of the meta nodes, so its metadata may be outdated; retry, or use "
                f"another node. According to that metadata, the request would be rejected: {rejection}"
            )

    async def decide(self, check: Callable[[], Awaitable[_Decision]]) -> _Decision:
        """Return the result of ``check``, whose RequestError is raised only if ``confirm`` does not change it."""
        index = self.state.index
        try:
            return await check()
        except RequestError as error:
            await self.confirm(error.message)
            if self.state.index == index:
                raise
        return await check()

    async def _is_current(self) -> bool:
        try:
            if self.raft is None or not await self.raft.has_applied_all(_ATTEMPT_TIMEOUT_S):
                await self.barrier(_ATTEMPT_TIMEOUT_S)
        except DiskFull:  # The leader has responded, and it commits nothing until its disk has room.
            return True
        except NoLeader:
            return False
        return True
