"""Adds or removes this node's meta role when ``[meta] enabled`` has changed since the last startup.

The module also registers all roles again if the node is missing from recovered metadata.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.messages import LeaveRequest, encode
from dsdbd.cluster.membership.renaming.registration import take_data_role
from dsdbd.errors import DSDBError, MembershipRejected, MetaRejected
from dsdbd.meta.commands import CreateMetaNode
from dsdbd.meta.results import NodeRegistered
from dsdbd.meta.state import ROLE_SWITCHED_OFF, Role

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.admission import Admission
    from dsdbd.meta.state import MetaState

log = structlog.get_logger("membership")
_LOOK_S = 1.0
_REFUSED_S = 30.0


def was_dropped(state: MetaState, uuid: str) -> bool:
    """Return True if an administrator dropped the node's meta role, in which case no setting restores it."""
    return any(
        stone.uuid == uuid and stone.role is Role.META and stone.reason != ROLE_SWITCHED_OFF
        for stone in state.tombstones
    )


def is_forgotten(state: MetaState, uuid: str) -> bool:
    """Return True if a member is missing from recovered metadata because it joined just before the quorum was lost."""
    known = {one.uuid for one in state.nodes} | {stone.uuid for stone in state.tombstones}
    return bool(state.recoveries) and uuid not in known


async def follow_setting(node: LocalNode, membership: Admission) -> None:
    """Add or remove this node's meta role in the cluster to match ``[meta] enabled``; runs until cancelled.

    A voter continues to vote until the cluster has applied the change.
    """
    while True:
        assert node.identity is not None
        wanted, state = node.config.meta.enabled, node.metadata.state
        if is_forgotten(state, node.uuid):
            await _join_again(node)
        if wanted == (node.identity.meta_id is not None):
            await node.solitude.pause(_LOOK_S)
            continue
        if wanted and was_dropped(state, node.uuid):
            log.warning("the meta role of this node was dropped, so [meta] enabled has no effect")
            return
        pause_s = _LOOK_S
        # Below feature level 2, nodes that run an earlier version assume that every meta node is a voter.
        if state.feature_level >= 2:
            try:
                await (_register(node) if wanted else _leave(node, membership))
            except (MetaRejected, MembershipRejected) as error:
                log.warning("meta role not changed", enabled=wanted, reason=error.message)
                pause_s = _REFUSED_S
            except DSDBError as error:
                log.info("meta role cannot be changed yet", enabled=wanted, reason=error.message)
        await asyncio.sleep(pause_s)


async def _join_again(node: LocalNode) -> None:
    """Register a member that is missing from recovered metadata; it receives new IDs."""
    try:
        if node.config.data.enabled:
            await take_data_role(node)
        if node.config.meta.enabled:
            await _register(node)
    except DSDBError as error:
        log.info("this node cannot join again yet", reason=error.message)


async def _register(node: LocalNode) -> None:
    """Register as a non-voting meta node; the leader promotes it if there are too few voters."""
    result = await node.metadata.propose(CreateMetaNode(node.uuid, node.addresses.meta_http, node.addresses.tcp))
    assert isinstance(result.value, NodeRegistered)
    await node.update_identity(meta_id=result.value.id, follows=node.metadata.raft is None)
    log.info("meta role added", meta_id=result.value.id)


async def _leave(node: LocalNode, membership: Admission) -> None:
    """Ask the leader to remove this node's meta role; ``RemovalWatch`` then stops Raft locally."""
    assert node.identity is not None
    assert node.identity.meta_id is not None
    request = LeaveRequest(node.identity.meta_id, "meta", may_return=True)
    await membership.leave(encode(request), forwarded=False)
