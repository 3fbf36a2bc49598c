"""Detects that this node, or one of its roles, was removed from the cluster."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.admission import removed_reason
from dsdbd.cluster.membership.bootstrap import hello
from dsdbd.errors import DSDBError, ForeignCluster, NodeRemoved, removal_error
from dsdbd.meta.identity import MOVE_ASIDE

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.cluster.membership.messages import HelloResponse
    from dsdbd.cluster.own_vote import OwnVote
    from dsdbd.meta.raft import RaftStatus
    from dsdbd.meta.state.meta_state import MetaState

log = structlog.get_logger("node")
_CHECK_EVERY_S = 1.0
_LEADERLESS_S = 2.0


class RemovalWatch:
    """Detects that this node was removed from the cluster, even if that happened while it was down."""

    def __init__(self, node: LocalNode, detector: FailureDetector, own_vote: OwnVote) -> None:
        self._node = node
        self._detector = detector
        self._own_vote = own_vote
        self._leaderless_since_s: float | None = None

    async def run(self) -> None:
        """Check for a removal every second until cancelled."""
        while True:
            await self._node.solitude.pause(_CHECK_EVERY_S)
            if not self._node.is_member:
                continue
            await self._own_vote.yield_to_recovery(self._detector.newest_recovery_ns())
            if not await self._apply_removal(self._node.metadata.state):
                return
            await self._query_members()

    async def _apply_removal(self, state: MetaState) -> bool:
        """Act on any removal recorded in the metadata; return False if the daemon is stopping."""
        node = self._node
        assert node.identity is not None
        if state.cluster_id != node.cluster_id:
            return True
        reason = removed_reason(state, node.uuid)
        if reason:
            node.fail(removal_error(reason))
            return False
        if any(tombstone.id == node.identity.meta_id for tombstone in state.tombstones):
            await self._own_vote.give_up(tuple(meta.tcp_addr for meta in state.meta_nodes), may_return=False)
        if any(tombstone.id == node.identity.data_id for tombstone in state.tombstones):
            await self._lose_shards()
        return True

    async def _lose_shards(self) -> None:
        """Drop the data role and continue as a meta node. The data files remain on disk."""
        node = self._node
        assert node.identity is not None
        log.warning("data role removed, continuing as a meta node", data_id=node.identity.data_id)
        await node.update_identity(data_id=None)

    async def _query_members(self) -> None:
        """Query other members while there is no leader, because Raft never notifies a node that was down."""
        node = self._node
        now_s, raft = asyncio.get_running_loop().time(), node.metadata.raft
        cut_off = not node.metadata.leader() or (raft is not None and raft.status().removed)
        if not cut_off:
            self._leaderless_since_s = None
            return
        self._leaderless_since_s = self._leaderless_since_s or now_s
        if now_s - self._leaderless_since_s < _LEADERLESS_S:
            return
        assert node.identity is not None
        known = [meta.tcp_addr for meta in node.metadata.state.meta_nodes] + list(node.identity.voters)
        for address in dict.fromkeys(known):
            if address != node.addresses.tcp and await self._ask(address):
                return

    async def _ask(self, address: str) -> bool:
        """Ask one member whether this node was removed; return True if the response is conclusive."""
        node = self._node
        assert node.identity is not None
        try:
            answer = await hello(node.peers, address, cluster_id=node.cluster_id)
        except NodeRemoved as error:
            node.fail(removal_error(error.message))
            return True
        except ForeignCluster as error:
            node.refused_peers.note(address, error.message)
            return False
        except DSDBError:
            return False
        if answer.cluster_id and answer.cluster_id != node.cluster_id:
            node.refused_peers.note(
                address,
                f"belongs to cluster {answer.cluster_id}, but this node belongs to {node.cluster_id}; it was "
                "probably started without its directories and without -join. Stop it and restore its "
                f"directories; if they are lost, drop it from this cluster, {MOVE_ASIDE}, and start it with -join",
            )
            return False
        node.refused_peers.over(address)
        if answer.removed:
            node.fail(removal_error(answer.removed))
            return True
        raft, voters = node.metadata.raft, tuple(meta.tcp_addr for meta in answer.meta_nodes)
        is_registered = any(meta.uuid == node.uuid for meta in answer.meta_nodes)
        newer = answer.ready and answer.applied_index > node.metadata.state.index
        if raft is not None and (_confirms_demotion(answer, raft.status()) if is_registered else newer):
            await self._own_vote.give_up(answer.voters or voters, may_return=is_registered)
            return True
        if raft is not None and answer.leader:
            # The leader may have become a voter while this node was down, in which case neither node would connect to
            # the other.
            raft.reach(answer.leader)
        return False


def _confirms_demotion(answer: HelloResponse, own: RaftStatus) -> bool:
    """Return True if this node and a member in contact with the leader agree that this node no longer votes.

    The node's own log is not enough: it may end between an earlier removal of its address and its promotion.
    """
    return own.removed and bool(answer.leader and answer.voters) and own.self_address not in answer.voters
