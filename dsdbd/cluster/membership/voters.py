"""Changes the Raft configuration on the leader: promotes learners that have caught up and removes voters."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.errors import NoLeader, Unavailable
from dsdbd.meta.raft import NotCommitted

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.raft import RaftNode

_LEARNER_LAG = 16
"""The maximum number of Raft log entries by which a learner may lag when it is promoted to voter.

One round trip delivers this many entries.
"""
CATCH_UP_S = 25.0
_CHANGE_TIMEOUT_S = 10.0


class Voters:
    """Applies voter changes one at a time. Use it on the event loop."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._changing = asyncio.Lock()

    @property
    def are_changing(self) -> bool:
        """Whether a voter change is in progress."""
        return self._changing.locked()

    def raft_if_leader(self) -> RaftNode | None:
        """Return the local Raft node if it is the leader, otherwise None."""
        raft = self._node.metadata.raft
        return raft if raft is not None and raft.status().role == "leader" else None

    def vote_of(self, raft: RaftNode, address: str) -> str:
        """Return the address under which a node votes, which is its previous address if it has just moved."""
        votes = (one for one in raft.status().voters if self._node.peers.current(one) == address)
        return next(votes, address)

    @staticmethod
    async def prepare_learner(raft: RaftNode, address: str) -> tuple[str, ...]:
        """Return the list of Raft voters with which a joining node initializes its log. Raises Unavailable."""
        try:
            return await raft.prepare_learner(address, _CHANGE_TIMEOUT_S)
        except NotCommitted as error:
            raise Unavailable(f"could not commit the voter change ({error.reason.lower()}); try again") from error

    async def promote(self, address: str) -> None:
        """Make a learner a voter once it is connected and has caught up. Raises Unavailable."""
        deadline_s = asyncio.get_running_loop().time() + CATCH_UP_S
        while True:
            if (moved := self._node.peers.current(address)) != address:
                # The node is leaving this address, so the voter would never be used or removed.
                raise Unavailable(f"{address} cannot become a voter: the node has moved to {moved}")
            raft = self.raft_if_leader()
            if raft is None:
                raise NoLeader("leadership moved to another node; the joining node will retry")
            if address in raft.status().voters:
                return
            lag = raft.learner_lag(address)
            if lag is not None and lag <= _LEARNER_LAG:
                # Hold the lock only for the configuration change, so that a node that dies while catching up does not
                # delay other joins.
                async with self._changing:
                    await self._change(raft, address, add=True)
                return
            if asyncio.get_running_loop().time() > deadline_s:
                state = "is not connected" if lag is None else f"is still {lag} entries behind"
                raise Unavailable(f"{address} {state} after {CATCH_UP_S:g}s; it will be admitted when it has caught up")
            if lag is None:
                # The learner connects only to the voters that it knows about, and this node may have become a voter
                # since then.
                raft.reach(address)
            await asyncio.sleep(0.02)

    async def demote(self, address: str) -> None:
        """Remove a voter other than this node; idempotent. Raises Unavailable."""
        async with self._changing:
            raft = self.raft_if_leader()
            if raft is None:
                raise NoLeader("leadership moved to another node")
            if address in raft.status().voters:
                await self._change(raft, address, add=False)

    @staticmethod
    async def _change(raft: RaftNode, address: str, *, add: bool) -> None:
        try:
            if add:
                await raft.add_voter(address, _CHANGE_TIMEOUT_S)
            else:
                await raft.remove_voter(address, _CHANGE_TIMEOUT_S)
        except NotCommitted as error:
            raise Unavailable(f"could not commit the voter change ({error.reason.lower()}); try again") from error
