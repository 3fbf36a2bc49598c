"""Makes this node a cluster member: starts Raft or a metadata follower, and registers a bootstrapping node."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.membership.bootstrap import check_lone_member
from dsdbd.cluster.membership.open_join import own_policy
from dsdbd.coordinator.events.commits import record_join
from dsdbd.coordinator.open_access import notices
from dsdbd.errors import DSDBError, NoLeader, OutcomeUnknown
from dsdbd.meta.commands import CreateDataNode, CreateMetaNode, InitCluster, RaiseFeatureLevel
from dsdbd.meta.identity import FORMAT, Phase, save_identity
from dsdbd.meta.results import NodeRegistered
from dsdbd.meta.state.meta_state import FEATURE_LEVEL

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.bootstrap import Bootstrap
    from dsdbd.cluster.own_vote import OwnVote
    from dsdbd.http.network import Network
    from dsdbd.meta.identity import Identity
    from dsdbd.startup.provisioning import Provisioning

_READ_TIMEOUT_S, _READ_RETRY_S = 5.0, 0.2
log = structlog.get_logger("daemon")


async def become_member(
    node: LocalNode, own_vote: OwnVote, network: Network, bootstrap: Bootstrap, provisioning: Provisioning
) -> None:
    """Bootstrap or join a cluster, or resume this node's existing membership."""
    assert node.identity is not None
    await own_vote.start(network)
    if node.identity.phase is Phase.FOUNDING:
        node.identity = await _register_first_node(node, provisioning)
    elif node.identity.phase is Phase.JOINING:
        identity = await bootstrap.join(node.identity)
        if identity.meta_id is None and identity.data_id is None:
            await _read_registration(node)
        node.identity = identity
        record_join(node, node.uuid, node.addresses.tcp)
        if identity.follows:
            await own_vote.give_up(identity.voters, may_return=True)


async def warn_of_open_access(node: LocalNode) -> None:
    """Log the warnings about insecure access once the metadata, which holds the users, is up to date."""
    while True:
        try:
            await node.metadata.barrier(_READ_TIMEOUT_S)
            break
        except DSDBError:
            await asyncio.sleep(_READ_RETRY_S)
    for notice in notices(node.config, node.metadata.state, creates_admin=node.creates_admin):
        log.warning(notice)


async def _read_registration(node: LocalNode) -> None:
    """Wait for up-to-date metadata. A query-only node needs its ID from the metadata to version its writes."""
    while True:
        try:
            return await node.metadata.barrier(_READ_TIMEOUT_S)
        except DSDBError as error:
            node.progress.say(f"waiting for the metadata: {error.message}")
            await asyncio.sleep(_READ_RETRY_S)


async def check_single_node_join(node: LocalNode) -> None:
    """Abort startup if this node formed a single-node cluster but its join list points to another cluster."""
    # The voters are in the Raft log; the applied metadata may lag behind it until a leader is elected.
    raft = node.metadata.raft
    alone = raft is not None and len(raft.status().voters) <= 1
    if node.identity is not None and alone:
        await check_lone_member(node.identity, node.join, node.peers)


async def _register_first_node(node: LocalNode, provisioning: Provisioning) -> Identity:
    """Register the new cluster's ID and this node, in the order that assigns meta node ID 1 and data node ID 2."""
    assert node.identity is not None
    meta_id = data_id = None
    while True:
        try:
            await node.metadata.propose(InitCluster(node.identity.cluster_id, own_policy(node)))
            created = await node.metadata.propose(
                CreateMetaNode(node.uuid, node.addresses.meta_http, node.addresses.tcp)
            )
            assert isinstance(created.value, NodeRegistered)
            meta_id = created.value.id
            if node.addresses.data_http:
                created = await node.metadata.propose(
                    CreateDataNode(node.uuid, node.addresses.data_http, node.addresses.tcp)
                )
                assert isinstance(created.value, NodeRegistered)
                data_id = created.value.id
            await node.metadata.propose(RaiseFeatureLevel(FEATURE_LEVEL))
            await provisioning.create_all()
            break
        except (NoLeader, OutcomeUnknown) as error:
            # Every step is idempotent: repeating a registration returns the same IDs.
            node.progress.say(f"waiting for this node to become the leader: {error.message}")
    final = msgspec.structs.replace(node.identity, phase=Phase.MEMBER, meta_id=meta_id, data_id=data_id, format=FORMAT)
    await asyncio.to_thread(save_identity, node.config.meta.dir, final)
    return final
