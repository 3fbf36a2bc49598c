"""Handles requests to join and leave the cluster, on any member and on the leader.

To admit a node, the leader calls it back on its advertised address, waits until it has caught up as a learner, promotes
it if there are too few voters, and registers it. Every step is idempotent, so a joining node retries after any failure.
To remove a node, the leader deletes the registration first and the voter second. The leader also removes unregistered
voters, which completes a removal that a crash interrupted.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, TypeVar

import msgspec
import structlog

from dsdbd.cluster.membership.bootstrap import hello
from dsdbd.cluster.membership.lost_node import require_other_replicas
from dsdbd.cluster.membership.messages import (
    PROTOCOL,
    HelloResponse,
    JoinRequest,
    JoinResponse,
    LeaveRequest,
    LeaveResponse,
    Member,
    PrepareResponse,
    encode,
)
from dsdbd.cluster.membership.voters import CATCH_UP_S
from dsdbd.cluster.rpc.outcomes import ADDRESS_TAKEN, AddressTaken
from dsdbd.decoding import decode_json
from dsdbd.errors import (
    DSDBError,
    ForeignCluster,
    MembershipRejected,
    MetaRejected,
    NodeRemoved,
    NoLeader,
    ProcessRetired,
    Unavailable,
)
from dsdbd.meta.commands import (
    CreateDataNode,
    CreateMetaNode,
    CreateProcess,
    CreateQueryNode,
    DropDataNode,
    DropMetaNode,
    RaiseFeatureLevel,
)
from dsdbd.meta.identity import MOVE_ASIDE, Phase
from dsdbd.meta.placement.votes import wanted_votes
from dsdbd.meta.raft import NotCommitted
from dsdbd.meta.refusals import NOT_REPLICATED_CODE
from dsdbd.meta.results import NodeRegistered
from dsdbd.meta.state import FEATURE_LEVEL, ROLE_SWITCHED_OFF, DataNode, MetaNode, Role, hosts, lookups
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.cluster.membership.voters import Voters
    from dsdbd.cluster.secrets.keyring import Keyring
    from dsdbd.meta.raft import RaftNode
    from dsdbd.meta.state import MetaState, Node

T = TypeVar("T")
log = structlog.get_logger("membership")
_CHANGE_TIMEOUT_S = 10.0
_FORWARD_TIMEOUT_S = 30.0
_SWEEP_S = 2.0
_ABANDONED_S = 120.0
"""How long a Raft voter may be missing from the metadata's node list before the leader removes it.

The value is ten times the maximum duration of a join, so that a joining node has time to restart.
"""

_NOBODY = "", float("-inf")
_SETTLE_S = 2.0
"""How long a former leader that is being removed from the cluster waits to see the removal in its metadata.

The wait is limited because the new leader may disconnect the node first.
"""


def refusal(state: MetaState, request: JoinRequest, replaced: str = "") -> DSDBError | None:
    """Return the error that prevents a node from joining, according to the metadata, or None if it may join.

    ``replaced`` is the UUID of a member whose addresses the node may take over.
    """
    for tombstone in state.tombstones:
        gave_up = tombstone.reason == ROLE_SWITCHED_OFF
        if tombstone.uuid == request.uuid and not gave_up and not _registered(state, request.uuid):
            if tombstone.reason == hosts.RETIRED:
                return NodeRemoved(ProcessRetired.MESSAGE)
            return NodeRemoved(
                f"this node was removed from the cluster as {tombstone.role.value} node {tombstone.id}. To add "
                f"the host again as a new node, make sure that the daemon is stopped, {MOVE_ASIDE}, and start the "
                "daemon with its cluster file or with -join."
            )
    wanted: list[tuple[Role, str]] = []
    if request.meta_http_addr:
        wanted.append((Role.META, request.meta_http_addr))
    if request.data_http_addr:
        wanted.append((Role.DATA, request.data_http_addr))
    addresses = {request.tcp_addr, *(http_addr for _, http_addr in wanted)}
    host_of = hosts.by_uuid(state)
    taken: list[tuple[Role, Node]] = [
        (role, node)
        for role, nodes in state.nodes_by_role.items()
        for node in nodes
        if node.uuid not in (request.uuid, replaced) and addresses & {node.tcp_addr, node.http_addr}
        # The processes of a host share their client address.
        if host_of[node.uuid] not in (request.first_uuid or request.uuid, replaced) or node.tcp_addr == request.tcp_addr
    ]
    if not taken:
        return None
    names = " and ".join(f"{role.value} node {node.id} ({node.tcp_addr}, uuid {node.uuid})" for role, node in taken)
    drops = " and ".join(role.drop_statement(node.id) for role, node in taken)
    return AddressTaken(
        f"{ADDRESS_TAKEN}: {names} {('is' if len(taken) == 1 else 'are')} registered at this node's address "
        "with another identity. If this is the same host, mount the disk with its metadata directory; if that "
        f"disk is lost, run {drops} on a member and start this node again. If the statement is rejected because "
        "this node had the only replica of a shard, keep its old directories, add FORCE, and afterwards load "
        'them with "dsdb import". If two hosts share the address, assign a different address to one of them. '
        "With [cluster] replace-lost-node, a node replaces its lost predecessor automatically."
    )


def vote_loss(status_voters: tuple[str, ...], connected: frozenset[str], leaving: str) -> str | None:
    """Return why removing the voter ``leaving`` would lose the quorum, or None if a majority remains.

    ``connected`` holds the currently reachable voters, including the leader.
    """
    rest = [voter for voter in status_voters if voter != leaving]
    alive = [voter for voter in rest if voter in connected]
    if len(alive) > len(rest) // 2:
        return None
    silent = ", ".join(voter for voter in rest if voter not in connected)
    return f"only {len(alive)} of the {len(rest)} remaining meta nodes are reachable (unreachable: {silent})"


def votes_without_registration(state: MetaState, voters: Iterable[str]) -> dict[str, bool]:
    """Return the Raft voters that are not registered as meta nodes in the metadata.

    Each voter maps to True if its node was removed from the cluster.
    """
    registered = {meta.tcp_addr for meta in state.meta_nodes}
    removed = {stone.tcp_addr for stone in state.tombstones if stone.role is Role.META}
    return {voter: voter in removed for voter in voters if voter not in registered}


def _registered(state: MetaState, uuid: str) -> bool:
    return any(node.uuid == uuid for node in state.nodes)


def removed_reason(state: MetaState, uuid: str) -> str:
    """Return the error message for a node that was removed with all its roles, or "" for any other node."""
    if uuid not in [tombstone.uuid for tombstone in state.tombstones]:
        return ""
    found = refusal(state, JoinRequest(PROTOCOL, uuid, "", "", "", ""))
    return found.message if isinstance(found, NodeRemoved) else ""


class Admission:
    """Handles membership requests from other nodes."""

    def __init__(self, node: LocalNode, detector: FailureDetector, voters: Voters, keyring: Keyring) -> None:
        self._node = node
        self._detector = detector
        self._voters = voters
        self._keyring = keyring
        self._joining: set[str] = set()
        self._between_votes = _NOBODY
        self._dropping_meta = asyncio.Lock()

    def hello(self, asking_uuid: str) -> HelloResponse:
        """Return this node's identity and join progress to a node that is looking for a cluster."""
        node, state = self._node, self._node.metadata.state
        members = tuple(Member(meta.id, meta.uuid, meta.http_addr, meta.tcp_addr) for meta in state.meta_nodes)
        processes = next((one.processes for one in state.data_nodes if one.uuid == node.uuid), 0)
        return HelloResponse(
            protocol=PROTOCOL,
            uuid=node.uuid,
            version=VERSION,
            meta_addr=node.addresses.meta_http or node.addresses.tcp,
            tcp_addr=node.addresses.tcp,
            cluster_id=node.cluster_id,
            join=node.join,
            heard=tuple(sorted(node.progress.heard)),
            can_found=node.may_found,
            ready=node.is_member,
            waiting="" if node.is_member else node.progress.waiting,
            applied_index=state.index,
            leader=node.metadata.leader(),
            meta_nodes=members,
            removed=removed_reason(state, asking_uuid),
            feature_level=FEATURE_LEVEL,
            recovered_ns=state.recovered_ns,
            voters=() if node.metadata.raft is None else node.metadata.raft.status().voters,
            processes=processes if state.feature_level >= hosts.LEVEL else 0,
        )

    async def prepare(self, body: bytes, *, forwarded: bool) -> bytes:
        """Check that a joining node is reachable at its address, then return the cluster ID and the Raft voters."""
        request = _decode(body, JoinRequest)
        raft = self._voters.raft_if_leader()
        if raft is None:
            return await self._forward("/cluster/prepare", body, forwarded=forwarded)
        if self._node.identity is not None and self._node.identity.phase is Phase.FOUNDING:
            raise Unavailable("the cluster is still being bootstrapped")
        if request.replaces_lost_node:
            await self._drop_lost_node(raft, request)
        await self._check(request)
        if request.former_addr:
            await self._remove_previous_voter(raft, request)
        elif request.tcp_addr in raft.status().voters:
            # Only a node without an identity sends this request, so the voter is a removed node whose disk was wiped.
            # The joining node must not take over that voter, because it has none of its predecessor's votes and log
            # entries.
            await self._voters.demote(request.tcp_addr)
        voters = await self._voters.prepare_learner(raft, request.tcp_addr)
        return encode(PrepareResponse(self._node.cluster_id, voters, self._node.metadata.state.recovered_ns))

    async def _drop_lost_node(self, raft: RaftNode, request: JoinRequest) -> None:
        """Drop the member at a joining node's address, unless that would lose a shard or the quorum.

        Raises Unavailable if a retry may succeed, otherwise MembershipRejected. A retry completes a partial removal.
        """
        async with self._dropping_meta:
            await self._node.metadata.barrier(_CHANGE_TIMEOUT_S)
            state, address = self._node.metadata.state, request.tcp_addr
            lost = [one for one in state.nodes if one.tcp_addr == address and one.uuid != request.uuid]
            if not lost:
                return
            await self._check(request, replaced=lost[0].uuid)
            if not self._detector.counts_as_down(lost[0].uuid):
                raise Unavailable(f"the previous node at {address} is not considered down yet")
            if loss := vote_loss(raft.status().voters, _reachable_voters(raft), address):
                raise Unavailable(f"the previous node at {address} cannot be replaced yet: {loss}")
            # Drop the meta role last, so that nothing changes if the shards have no other replicas.
            for one in sorted(lost, key=lambda one: isinstance(one, MetaNode)):
                if isinstance(one, DataNode):
                    await require_other_replicas(self._node, one)
                command = DropMetaNode if isinstance(one, MetaNode) else DropDataNode
                await self._node.metadata.propose(command(one.id, reason="replace-lost-node"))
            log.warning("lost node dropped for its replacement", address=address, ids=[one.id for one in lost])

    async def _remove_previous_voter(self, raft: RaftNode, request: JoinRequest) -> None:
        """Remove the voter at a member's previous address, so that the member can vote under its new address.

        Raises Unavailable while the quorum depends on that voter, or while another node is making the same change.
        """
        former, state, now_s = request.former_addr, self._node.metadata.state, asyncio.get_running_loop().time()
        holder = _registered_at(state, former)
        if former not in raft.status().voters or former in self._joining or holder not in ("", request.uuid):
            # The voter is already removed, or the address now belongs to another node.
            return
        if _registered_at(state, request.tcp_addr) != request.uuid:
            raise Unavailable(f"{request.tcp_addr} is not registered yet")
        between, since_s = self._between_votes
        # Check the voter set, because a different leader may already have promoted the other node.
        if between not in (request.tcp_addr, *raft.status().voters) and now_s - since_s < CATCH_UP_S:
            raise Unavailable("another node is still registering its new address as a voter")
        loss = vote_loss(raft.status().voters, _reachable_voters(raft), former)
        if loss is not None:
            raise Unavailable(f"the voter {former} is needed for a quorum: {loss}")
        self._between_votes = request.tcp_addr, now_s
        try:
            await self._voters.demote(former)
        except Unavailable:
            if former in raft.status().voters:
                self._between_votes = _NOBODY  # the node still has its vote, so other nodes need not wait for it
            raise
        log.info("vote of a former address ended", address=request.tcp_addr, former=former)

    async def join(self, body: bytes, *, forwarded: bool) -> bytes:
        """Admit a node and return its IDs; a retry returns the same IDs."""
        request = _decode(body, JoinRequest)
        raft = self._voters.raft_if_leader()
        if raft is None:
            return await self._forward("/join", body, forwarded=forwarded)
        await self._check(request)
        # A node that joins at a removed node's address votes before it is registered; the sweep must not remove it.
        self._joining.add(request.tcp_addr)
        try:
            async with self._keyring.admitting(request.tcp_addr, request.uuid):
                answer = await self._admit(raft, request)
        finally:
            self._joining.discard(request.tcp_addr)
        if self._between_votes[0] == request.tcp_addr:
            self._between_votes = _NOBODY
        return answer

    async def _admit(self, raft: RaftNode, request: JoinRequest) -> bytes:
        meta_id = data_id = None
        metadata, votes = self._node.metadata, False
        if request.meta_http_addr:
            votes = self._needs_vote(raft, request)
            if votes:
                await self._voters.promote(request.tcp_addr)
            result = await metadata.propose(CreateMetaNode(request.uuid, request.meta_http_addr, request.tcp_addr))
            assert isinstance(result.value, NodeRegistered)
            meta_id = result.value.id
        if request.data_http_addr:
            node = request.uuid, request.data_http_addr, request.tcp_addr
            result = await metadata.propose(
                CreateProcess(*node, request.first_uuid, request.process)
                if request.first_uuid
                else CreateDataNode(*node)
            )
            assert isinstance(result.value, NodeRegistered)
            data_id = result.value.id
        if meta_id is None and data_id is None:
            if metadata.state.feature_level < 2:
                raise Unavailable("a query-only node can join only after all nodes have been upgraded to this version")
            await metadata.propose(CreateQueryNode(request.uuid, request.tcp_addr, request.tcp_addr))
        log.info("node joined", address=request.tcp_addr, meta_id=meta_id, data_id=data_id)
        self._warn_about_size()
        return encode(JoinResponse(self._node.cluster_id, meta_id, data_id, votes))

    def _needs_vote(self, raft: RaftNode, request: JoinRequest) -> bool:
        """Return True if a joining node should become a voter now; the ``votes`` job rebalances voters later."""
        state, voters = self._node.metadata.state, raft.status().voters
        # Nodes that are joining concurrently may be voters without being registered yet.
        candidates = {*(one.tcp_addr for one in state.meta_nodes), *voters, *self._joining}
        return state.feature_level < 2 or len(voters) < wanted_votes(len(candidates)) or request.tcp_addr in voters

    async def leave(self, body: bytes, *, forwarded: bool) -> bytes:
        """Remove a node's registration; raise MembershipRejected if that would lose data or the quorum."""
        request = _decode(body, LeaveRequest)
        raft = self._voters.raft_if_leader()
        if raft is None:
            return await self._forward_leave(body, forwarded=forwarded)
        state = self._node.metadata.state
        meta = next((node for node in state.meta_nodes if node.id == request.id), None)
        data = next((node for node in state.data_nodes if node.id == request.id), None)
        if meta is not None and request.role in ("", "meta"):
            if meta.tcp_addr == self._node.addresses.tcp and len(state.meta_nodes) > 1:
                return await self._hand_over(raft, meta, request)
            # Serialize removals, so that each quorum check sees the result of the previous removal.
            async with self._dropping_meta:
                await self._drop_meta(raft, meta, request)
        elif data is not None and request.role in ("", "data"):
            await self._drop_data(data, force=request.force)
        elif request.role != "meta" and any(node.id == request.id for node in state.query_nodes):
            await self._node.metadata.propose(DropDataNode(request.id))
            log.info("query node dropped", id=request.id)
        else:
            kind = f"{request.role} node" if request.role else "node"
            raise MembershipRejected(f"node not found: no {kind} has the ID {request.id}; SHOW SERVERS lists the IDs")
        return encode(LeaveResponse(self._node.metadata.state.index))

    async def sweep(self) -> None:
        """On the leader, clean up Raft voters that are not registered nodes; runs until cancelled.

        The loop also raises the cluster's feature level once a rolling upgrade is complete.
        """
        loop = asyncio.get_running_loop()
        unregistered: dict[str, float] = {}
        while True:
            await self._node.solitude.pause(_SWEEP_S)
            raft = self._voters.raft_if_leader()
            if raft is None or self._voters.are_changing:
                unregistered.clear()
                continue
            await self._raise_feature_level()
            # Skip the leader itself and nodes whose address has changed, which request the change themselves.
            peers = self._node.peers
            voters = [one for one in raft.status().voters if one != raft.self_address and peers.current(one) == one]
            found = votes_without_registration(self._node.metadata.state, voters)
            now_s = loop.time()
            unregistered = {voter: unregistered.get(voter, now_s) for voter in found if voter not in self._joining}
            for voter, since_s in unregistered.items():
                # Remove a removed node's voter immediately. A voter that never registered crashed while joining and may
                # still return.
                if found[voter] or now_s - since_s > _ABANDONED_S:
                    await self._sweep_vote(voter)

    async def _raise_feature_level(self) -> None:
        """Raise the feature level once every node supports the next one, which completes a rolling upgrade."""
        node = self._node
        level = self._detector.common_feature_level()
        if level <= node.metadata.state.feature_level or self._joining:
            return
        try:
            await node.metadata.propose(RaiseFeatureLevel(level))
            log.info("feature level raised", feature_level=level)
        except DSDBError as error:
            log.warning("feature level not raised", reason=error.message)

    async def _sweep_vote(self, voter: str) -> None:
        try:
            # A newly elected leader may not have applied the voter's registration yet.
            await self._node.metadata.barrier(_CHANGE_TIMEOUT_S)
            if voter in votes_without_registration(self._node.metadata.state, [voter]) and voter not in self._joining:
                await self._voters.demote(voter)
                log.info("vote of a removed node removed", address=voter)
        except DSDBError as error:
            log.warning("vote of a removed node cannot be removed yet", address=voter, reason=error.message)

    # --- steps performed by the leader

    async def _forward(self, path: str, body: bytes, *, forwarded: bool) -> bytes:
        """Forward a request to the leader at most once, so that nodes that disagree on the leader cannot loop."""
        leader = self._node.metadata.leader()
        if not self._node.is_member or not leader or forwarded or leader == self._node.addresses.tcp:
            waiting = self._node.progress.waiting
            raise NoLeader(
                "no leader has been elected yet" if self._node.is_member else f"this node is not ready: {waiting}"
            )
        return await self._node.peers.call(leader, "POST", path + "?forwarded=1", body, timeout_s=_FORWARD_TIMEOUT_S)

    async def _forward_leave(self, body: bytes, *, forwarded: bool) -> bytes:
        """Let the leader remove the node, and wait until this node's metadata shows it."""
        raw = await self._forward("/leave", body, forwarded=forwarded)
        await self._node.metadata.wait_index(_decode(raw, LeaveResponse).index, _CHANGE_TIMEOUT_S)
        return raw

    async def _check(self, request: JoinRequest, replaced: str = "") -> None:
        if request.protocol != PROTOCOL:
            raise MembershipRejected(
                f"the joining node uses node protocol {request.protocol}, but this cluster uses {PROTOCOL}; run "
                "the same version on all nodes"
            )
        reason = refusal(self._node.metadata.state, request, replaced)
        if reason is not None:
            raise reason
        if (moved := self._node.peers.current(request.tcp_addr)) != request.tcp_addr:
            raise Unavailable(
                f"the address {request.tcp_addr} is not available yet: the node that used it is still changing "
                f"its address to {moved}"
            )
        try:
            answer = await hello(self._node.peers, request.tcp_addr)
        except ForeignCluster:
            raise
        except DSDBError as error:
            raise Unavailable(
                f"cannot connect back to {request.tcp_addr}: {error.message}. A node's advertised address must be "
                "reachable from every member: set hostname (or -hostname) and [meta] bind-address on that node "
                "accordingly."
            ) from error
        level = self._node.metadata.state.feature_level
        if answer.feature_level < level:
            raise MembershipRejected(
                f"the node runs DSDB {answer.version}, which does not support this cluster's metadata (feature "
                f"level {answer.feature_level}, the cluster has {level}); install the same version as on the "
                "other members"
            )
        if answer.uuid != request.uuid:
            raise MembershipRejected(
                f"the address {request.tcp_addr} belongs to another node (uuid {answer.uuid}). Set hostname (or "
                "-hostname) on the joining node to a name that the members resolve to that node; localhost "
                "cannot be used."
            )

    async def _drop_data(self, data: DataNode, *, force: bool) -> None:
        try:
            result = await self._node.metadata.propose(DropDataNode(data.id, force))
        except MetaRejected as error:
            if error.refusal != NOT_REPLICATED_CODE:
                raise
            gone = {data.id} if data.first_uuid else hosts.process_ids(self._node.metadata.state, data.id)
            sole = {(one,) for one in gone}
            dropped = [
                str(entry.id)
                for entry in self._node.metadata.state.dropped
                if any(place.shard.owners in sole for place in lookups.shards_of(entry.content))
            ]
            kept = (
                (
                    f" Some of these shards belong to dropped data that is still retained: see {', '.join(dropped)} "
                    "in SHOW DROPPED."
                )
                if dropped
                else ""
            )
            remedy = (
                f"set processes below {data.process} and restart its service"
                if data.first_uuid
                else f'use "dsdb node remove {data.id}"'
            )
            raise MetaRejected(
                f"{error.message}: data node {data.id} has the only replica of these shards. If that node is "
                f"running, {remedy}, which first moves the shards to another node. If "
                'the node cannot start, keep its data directory, use FORCE, and load the points with "sudo dsdb '
                'import DIRECTORY". Without that directory or a backup, FORCE loses them, unless the handover '
                f"check of /health lists an older copy on another node.{kept}"
            ) from error
        log.info("data node dropped", id=data.id, address=data.tcp_addr, force=force, value=str(result.value))

    async def _drop_meta(self, raft: RaftNode, meta: MetaNode, request: LeaveRequest) -> None:
        if len(self._node.metadata.state.meta_nodes) <= 1:
            raise MembershipRejected("unable to drop the final node in a cluster")
        self._check_quorum_remains(raft, meta, force=request.force)
        reason = ROLE_SWITCHED_OFF if request.may_return else "DROP META SERVER"
        await self._node.metadata.propose(DropMetaNode(meta.id, reason))
        await self._voters.demote(self._voters.vote_of(raft, meta.tcp_addr))
        log.info("meta node dropped", id=meta.id, address=meta.tcp_addr, force=request.force)

    def _check_quorum_remains(self, raft: RaftNode, meta: MetaNode, *, force: bool) -> None:
        voters, reachable = raft.status().voters, _reachable_voters(raft)
        loss = vote_loss(voters, reachable, self._voters.vote_of(raft, meta.tcp_addr))
        if loss is None or force:
            return
        remedy = "Start the unreachable nodes first."
        if self._detector.long_outages().intersection(map(self._node.peers.current, {*voters} - reachable)):
            remedy = "Restart or drop an unreachable node first, or use FORCE to drop this node anyway."
        raise MembershipRejected(
            f"dropping meta node {meta.id} ({meta.tcp_addr}) would lose the metadata quorum: {loss}. {remedy}"
        )

    async def _hand_over(self, raft: RaftNode, meta: MetaNode, request: LeaveRequest) -> bytes:
        """Remove this node, the leader, from the cluster: transfer leadership, then ask the new leader to do it."""
        self._check_quorum_remains(raft, meta, force=request.force)
        try:
            await raft.transfer_leadership(_CHANGE_TIMEOUT_S)
        except NotCommitted as error:
            raise Unavailable(
                f"cannot transfer leadership before leaving: {error.reason.lower()}; try again"
            ) from error
        own = raft.self_address
        deadline_s = asyncio.get_running_loop().time() + _CHANGE_TIMEOUT_S
        while (leader := raft.status().leader or "") in ("", own):
            if asyncio.get_running_loop().time() > deadline_s:
                raise NoLeader("no new leader was elected, so the node is still a member; try again")
            await asyncio.sleep(0.02)
        body = encode(msgspec.structs.replace(request, role="meta"))
        raw = await self._node.peers.call(leader, "POST", "/leave?forwarded=1", body, timeout_s=_FORWARD_TIMEOUT_S)
        await self._node.metadata.wait_index(_decode(raw, LeaveResponse).index, _SETTLE_S)
        return raw

    def _warn_about_size(self) -> None:
        voters = len(self._node.metadata.state.meta_nodes)
        if voters == 2:
            log.warning("two meta nodes tolerate no failure; add a third", meta_nodes=voters)


def _reachable_voters(raft: RaftNode) -> frozenset[str]:
    """Return the currently reachable voters, including this node."""
    return frozenset(peer.address for peer in raft.status().peers if peer.connected) | {raft.self_address}


def _registered_at(state: MetaState, address: str) -> str:
    """Return the UUID of the meta node at ``address``, or "" if there is none."""
    return next((meta.uuid for meta in state.meta_nodes if meta.tcp_addr == address), "")


def _decode(body: bytes, kind: type[T]) -> T:
    try:
        return decode_json(body, kind)
    except msgspec.MsgspecError as error:
        raise MembershipRejected(f"cannot decode the request: {error}. Run the same version on all nodes.") from error
