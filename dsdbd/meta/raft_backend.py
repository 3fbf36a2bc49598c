"""The metadata backend of a voter, in which Raft orders the commands and the state machine applies them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.errors import DiskFull
from dsdbd.meta.apply.command import apply
from dsdbd.meta.commands import (
    CreateContinuousQuery,
    CreateDatabase,
    CreateFields,
    CreateRetentionPolicy,
    CreateShardGroups,
    CreateSubscription,
    CreateUser,
)
from dsdbd.meta.envelope import decode_envelope
from dsdbd.meta.metadata import ProposalFailed
from dsdbd.meta.raft import NotCommitted, RaftNode
from dsdbd.meta.state import MetaState, decode_state, encode_state

if TYPE_CHECKING:
    from collections.abc import Callable

_CREATING = (
    CreateContinuousQuery,
    CreateDatabase,
    CreateFields,
    CreateRetentionPolicy,
    CreateShardGroups,
    CreateSubscription,
    CreateUser,
)


def creates_objects(envelope: bytes) -> bool:
    """Return True if an encoded command creates an object; False for commands unknown to this version.

    Such commands are rejected first as the disk fills, which leaves space for drop commands.
    """
    try:
        return isinstance(decode_envelope(envelope).command, _CREATING)
    except ValueError:
        return False


class MetadataStateMachine:
    """Applies committed commands on the Raft thread and publishes each new state."""

    def __init__(self, publish: Callable[[MetaState], None]) -> None:
        self._publish = publish
        self.state = MetaState()

    def apply(self, index: int, command: bytes) -> bytes:
        """Apply a committed command. A malformed or rejected command returns an error result and never raises."""
        self.state, result = apply(self.state, index, command)
        self._publish(self.state)
        return result

    def dump(self) -> bytes:
        """Serialize the whole state for a snapshot."""
        return encode_state(self.state)

    def load(self, blob: bytes) -> None:
        """Replace the state with the contents of a snapshot."""
        self.state = decode_state(blob)
        self._publish(self.state)


class RaftBackend:
    """The metadata backend of a voter, which proposes commands through the local Raft node."""

    def __init__(self, node: RaftNode) -> None:
        self.raft = node

    async def propose(self, envelope: bytes, timeout_s: float) -> bytes:
        """Commit a command and return its encoded result. Raises DiskFull or ProposalFailed."""
        try:
            return await self.raft.propose(envelope, timeout_s)
        except NotCommitted as error:
            raise self._failure(error) from error

    async def barrier(self, timeout_s: float) -> int:
        """Wait until every command committed before the call is applied locally. Raises ProposalFailed.

        The barrier is an empty log entry that the state machine never sees, so there is no index to wait for and the
        result is 0. Every earlier state has been published to this loop by the time the barrier completes.
        """
        try:
            await self.raft.barrier(timeout_s)
        except NotCommitted as error:
            raise self._failure(error) from error
        return 0

    def leader(self) -> str:
        """Return the leader's Raft address, or "" if no leader is known."""
        return self.raft.leader()

    async def stop(self) -> None:
        """Stop the Raft node."""
        await self.raft.stop()

    def _failure(self, error: NotCommitted) -> DiskFull | ProposalFailed:
        if error.reason == "DISK_FULL":
            return DiskFull(
                f"the metadata cannot be changed: the disk of the leader, meta node {self.leader()}, is full; "
                "free space on that node, or drop data that is not needed"
            )
        return ProposalFailed(self._reason(error), outcome_unknown=error.outcome_unknown)

    def _reason(self, error: NotCommitted) -> str:
        status = self.raft.status()
        missing = [peer.address for peer in status.peers if peer.address in status.voters and not peer.connected]
        have, needed = len(status.voters) - len(missing), len(status.voters) // 2 + 1
        if have < needed:
            return (
                f"{have} of {len(status.voters)} meta nodes are reachable, {needed} are needed; missing: "
                f"{', '.join(missing)}"
            )
        return "no leader has been elected" if not status.leader else f"not committed ({error.reason.lower()})"
