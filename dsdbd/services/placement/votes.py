"""Keeps the Raft voter set optimal, using the selection rules in ``meta.placement.votes``."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, ClassVar

import structlog

from dsdbd.cluster.membership.bootstrap import hello
from dsdbd.cluster.membership.messages import VoteOffer, encode
from dsdbd.errors import DSDBError
from dsdbd.meta.placement.votes import Candidate, Presence, VoteChange, next_change
from dsdbd.services.leader_job import LeaderJob

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.cluster.membership.voters import Voters
    from dsdbd.meta.raft import RaftNode

log = structlog.get_logger("services")
_INTERVAL_S = 1.0
_OFFER_TIMEOUT_S = 10.0
_DISCONNECTED_S = 10.0
"""How long a running voter may lack a Raft connection before it is asked whether it still runs Raft."""
_UNFIT_S = 60.0
"""How long a node is excluded from promotion after an attempt to make it a voter has failed."""


class Votes(LeaderJob):
    """The leader job that promotes and demotes Raft voters, one at a time."""

    name: ClassVar[str] = "votes"
    _counters: ClassVar[tuple[str, ...]] = ("given", "taken")

    def __init__(self, node: LocalNode, detector: FailureDetector, voters: Voters) -> None:
        super().__init__(node, detector, _INTERVAL_S)
        self._voters = voters
        self._down_since_s: dict[str, float] = {}
        self._unfit_until_s: dict[str, float] = {}

    def _may_doze(self) -> bool:
        return True

    def has_work(self) -> bool:
        """Return True if the voter set should change, based on this node's view of the cluster."""
        return self._next_change() is not None or bool(self._disconnected_voters())

    async def run_once(self) -> None:
        """Make the next change to the Raft voter set by promoting or demoting one node."""
        change, raft = self._next_change() or await self._abandoned_vote(), self._voters.raft_if_leader()
        if change is None or raft is None:
            return
        if change.votes:
            await self._promote(raft, change.address)
        else:
            await self._voters.demote(self._voters.vote_of(raft, change.address))
        self.counters["given" if change.votes else "taken"] += 1
        log.info("vote given" if change.votes else "vote taken", address=change.address)

    def _disconnected_voters(self) -> list[str]:
        """Return the voters that respond to probes, but have had no Raft connection for a while."""
        raft, latest_s = self._voters.raft_if_leader(), asyncio.get_running_loop().time() - _DISCONNECTED_S
        away = [address for address, since_s in self._down_since_s.items() if since_s < latest_s]
        if raft is None or not away:
            return []
        return sorted(set(away).intersection(raft.status().voters).difference(self._detector.down_reasons()))

    async def _abandoned_vote(self) -> VoteChange | None:
        """Find a voter that has deleted its Raft log. It must be demoted before it can safely vote again."""
        for address in self._disconnected_voters():
            with contextlib.suppress(DSDBError):
                answer = await hello(self._node.peers, address, cluster_id=self._node.cluster_id)
                if answer.ready and not answer.voters:
                    return VoteChange(address, votes=False)
        return None

    async def _promote(self, raft: RaftNode, address: str) -> None:
        voters = await self._voters.prepare_learner(raft, address)
        offer = encode(VoteOffer(voters, self._node.metadata.state.recovered_ns))
        try:
            await self._node.peers.call(address, "POST", "/cluster/vote", offer, timeout_s=_OFFER_TIMEOUT_S)
            await self._voters.promote(address)
        except DSDBError:
            # Exclude this node for a while, so that another node can be promoted instead.
            self._unfit_until_s[address] = asyncio.get_running_loop().time() + _UNFIT_S
            raise

    def _next_change(self) -> VoteChange | None:
        node, raft, state = self._node, self._voters.raft_if_leader(), self._node.metadata.state
        if raft is None or self._voters.are_changing or state.feature_level < 2:
            self._down_since_s.clear()
            return None
        # The Raft configuration and the registrations may still use a node's previous address.
        status, current = raft.status(), node.peers.current
        voters = {current(one) for one in status.voters}
        own = node.addresses.tcp
        connected = {current(peer.address) for peer in status.peers if peer.connected} | {own}
        silent = self._detector.down_reasons()
        now_s, now_ns = asyncio.get_running_loop().time(), node.clock.now_ns()
        candidates = []
        for one in state.meta_nodes:
            # A voter counts as available if Raft can reach it, regardless of what the failure detector reports.
            address = current(one.tcp_addr)
            is_paused = now_ns < one.paused_until_ns
            may_take_one = (
                one.tcp_addr not in silent and not is_paused and self._unfit_until_s.get(address, 0.0) < now_s
            )
            is_there = address in connected if address in voters else may_take_one
            if is_there:
                self._down_since_s.pop(address, None)
                presence = Presence.THERE
            else:
                away_s = now_s - self._down_since_s.setdefault(address, now_s)
                is_expected = is_paused or away_s < node.config.meta.replace_voter_after_s
                presence = Presence.AWAY if is_expected else Presence.LOST
            candidates.append(Candidate(address, one.zone, presence))
        return next_change(candidates, voters, own)
