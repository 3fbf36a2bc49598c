"""Changes a running member's address in the Raft configuration, and announces the new address to peers."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from dsdbd.cluster.membership.messages import PROTOCOL, AddressChange, JoinRequest, PrepareResponse, encode
from dsdbd.cluster.membership.renaming import announcement
from dsdbd.cluster.membership.renaming.announcement import addresses_by_uuid, addresses_of_others
from dsdbd.cluster.membership.renaming.registration import register_changes
from dsdbd.cluster.rpc.outcomes import NodeIsCopy
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, IdentityError, MembershipRejected, NoLeader, Unavailable
from dsdbd.meta.raft import NotCommitted
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.bootstrap import Bootstrap
    from dsdbd.cluster.own_vote import OwnVote
    from dsdbd.meta.raft import RaftNode

log = structlog.get_logger("formation")
_ASK_TIMEOUT_S = 15.0
_HAND_OVER_S = 5.0
_FIRST_PAUSE_S = 0.2
_LONGEST_PAUSE_S = 1.0


class Renaming:
    """Updates the cluster with the addresses and roles that this node was started with."""

    def __init__(self, node: LocalNode, marks: DiskMarks, own_vote: OwnVote, bootstrap: Bootstrap) -> None:
        self._node = node
        self._marks = marks
        self._own_vote = own_vote
        self._bootstrap = bootstrap
        self._reason = "no other member has responded yet"
        """The reason why the Raft configuration still lists this node under its previous address."""

    async def run(self) -> None:
        """Run until the registrations, the Raft configuration and all peers use this node's current address."""
        node = self._node
        assert node.identity is not None
        names = addresses_by_uuid(node.metadata.state).get(node.uuid, set())
        former = tuple(sorted((names | node.known_at | {node.identity.tcp_addr}) - {node.addresses.tcp}))
        async with asyncio.TaskGroup() as group:
            registering = group.create_task(register_changes(node, self._marks))
            if former:
                node.health.register_warnings("address", self._problems)
                group.create_task(self._announce(AddressChange(node.uuid, former, node.addresses.tcp), registering))
                group.create_task(self._change_vote(registering))

    async def _announce(self, change: AddressChange, registering: asyncio.Task[None]) -> None:
        """Keep announcing this node's new address until the metadata on every peer has it.

        Until ``registering`` is done, this node's metadata may be too old to list every peer.
        """
        node, pause_s = self._node, _FIRST_PAUSE_S
        knowing: set[str] = set()
        moved: set[str] = set()
        while True:
            if self._has_former_vote():
                node.peers.follow(self._vote, change.address)
                knowing.clear()
            others = {*addresses_of_others(node.metadata.state, node.uuid), *node.join, *moved} - {change.address}
            change = replace(change, generation=self._marks.announced_generation)
            try:
                answers = await announcement.announce(node.peers, change, others - knowing)
            except MembershipRejected as error:
                if isinstance(error, NodeIsCopy):
                    await asyncio.to_thread(self._marks.mark_superseded, 0)
                node.fail(IdentityError(error.message))
                return
            moved = {address for answer in answers.values() for address in answer.addresses}
            knowing |= {address for address, answer in answers.items() if answer.known}
            is_current = registering.done() and not self._has_former_vote()
            if is_current and knowing >= addresses_of_others(node.metadata.state, node.uuid):
                return
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, _LONGEST_PAUSE_S)

    @property
    def _vote(self) -> str:
        """The Raft address under which this node is a voter."""
        assert self._node.identity is not None
        return self._node.identity.tcp_addr

    def _has_former_vote(self) -> bool:
        return self._node.metadata.raft is not None and self._vote != self._node.addresses.tcp

    def _problems(self) -> list[str]:
        """Return a health warning while this node still votes under its previous address."""
        if not self._has_former_vote():
            return []
        return [f"this node still votes under its previous address {self._vote}: {self._reason}"]

    async def _change_vote(self, registering: asyncio.Task[None]) -> None:
        """Retry until the vote has moved, and immediately after ``registering``, which the leader requires."""
        pause_s = _FIRST_PAUSE_S
        while (raft := self._node.metadata.raft) is not None and self._has_former_vote():
            was_registered = registering.done()
            try:
                await self._change_vote_once(raft)
            except DSDBError as error:
                if self._reason != error.message:
                    self._reason = error.message
                    log.info("vote stays with the former address", address=self._vote, reason=error.message)
                await (asyncio.sleep(pause_s) if was_registered else asyncio.wait([registering], timeout=pause_s))
                pause_s = min(pause_s * 1.5, _LONGEST_PAUSE_S)

    async def _change_vote_once(self, raft: RaftNode) -> None:
        """Make one attempt to change this node's address in the Raft configuration. Raises DSDBError."""
        node = self._node
        assert node.identity is not None
        if raft.status().role == "leader":
            await self._hand_over(raft)
        answer = await self._end_vote()
        former = self._vote
        node.identity = await self._bootstrap.join(await self._own_vote.change_address(answer.voters))
        if node.identity.follows:
            await self._own_vote.give_up(answer.voters, may_return=True)
        log.warning("node address changed", address=self._vote, former=former)

    async def _hand_over(self, raft: RaftNode) -> None:
        """Transfer Raft leadership, so that the new leader can change this node's voter address.

        Raises Unavailable while this node, as the leader, must still change the address of another voter.
        """
        peers = self._node.peers
        waiting = [
            one.address for one in raft.status().peers if one.connected and peers.current(one.address) != one.address
        ]
        if waiting:
            raise Unavailable(
                f"this node is the leader and must first update the voter addresses of {', '.join(waiting)}"
            )
        try:
            await raft.transfer_leadership(_HAND_OVER_S)
        except NotCommitted as error:
            raise Unavailable(f"no other node can become leader ({error.reason.lower()})") from error

    async def _end_vote(self) -> PrepareResponse:
        """Ask the leader, through any member, to remove the voter at the previous address. Raises DSDBError."""
        node = self._node
        addresses = node.addresses
        request = JoinRequest(
            PROTOCOL, node.uuid, VERSION, addresses.tcp, addresses.meta_http, addresses.data_http, self._vote
        )
        leader = node.metadata.leader()
        known = ([leader] if leader else []) + [*addresses_of_others(node.metadata.state, node.uuid), *node.join]
        last: DSDBError = NoLeader("no other member is known; specify members with -join")
        for address in dict.fromkeys(known):
            if address == addresses.tcp:
                continue
            try:
                raw = await node.peers.call(
                    address, "POST", "/cluster/prepare", encode(request), timeout_s=_ASK_TIMEOUT_S
                )
                return decode_json(raw, PrepareResponse)
            except DSDBError as error:
                last = error
                if address == leader:
                    break
        raise last
