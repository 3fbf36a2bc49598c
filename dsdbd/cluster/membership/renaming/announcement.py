"""Announces a member's new address, so that peers can use it before the metadata is updated.

Peers reject another member's address, and a copy of a node's directory that runs alongside the original.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.disks.identity import DETACH_ADVICE
from dsdbd.cluster.membership.bootstrap import hello
from dsdbd.cluster.membership.messages import AddressChange, AddressChangeResponse, encode
from dsdbd.cluster.rpc.outcomes import NodeIsCopy
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, ForeignCluster, IdentityError, MembershipRejected
from dsdbd.meta.state import hosts

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.rpc.client import PeerClient
    from dsdbd.meta.state import MetaState

PATH = "/cluster/moved"
_ANNOUNCE_TIMEOUT_S = 5.0
"""The timeout for announcing an address change. It must exceed the peer's timeout for probing the old address."""


async def announce(
    peers: PeerClient, change: AddressChange, addresses: Iterable[str]
) -> dict[str, AddressChangeResponse]:
    """Tell peers about this node's new address, and return their responses.

    Raises MembershipRejected if a peer rejects the change.
    """

    async def tell_one(address: str) -> AddressChangeResponse | None:
        try:
            raw = await peers.call(address, "POST", PATH, encode(change), timeout_s=_ANNOUNCE_TIMEOUT_S)
            return decode_json(raw, AddressChangeResponse)
        except ForeignCluster:
            return None  # A peer that has lost its directories cannot judge the change.
        except MembershipRejected:
            raise
        except (DSDBError, msgspec.MsgspecError):
            return None

    told = tuple(dict.fromkeys(addresses))
    answers = await asyncio.gather(*map(tell_one, told))
    return {address: answer for address, answer in zip(told, answers, strict=True) if answer is not None}


async def note(node: LocalNode, marks: DiskMarks, body: bytes) -> AddressChangeResponse:
    """Handle an announced address change by redirecting requests. Raises MembershipRejected."""
    change = decode_json(body, AddressChange)
    state = node.metadata.state
    reject_taken_address(state, change)
    _check_generation(node, marks, change)
    for former in change.former:
        if former == node.addresses.tcp or holder(state, former, change.uuid):
            continue
        if node.peers.current(former) == former:
            await reject_duplicate(node.peers, change, former)
        node.peers.follow(former, change.address)
    known = addresses_by_uuid(state).get(change.uuid) == {change.address}
    if known:
        node.announced.pop(change.uuid, None)
    else:
        node.announced[change.uuid] = change.address
    return AddressChangeResponse(known, state.index, tuple(node.announced.values()))


def _check_generation(node: LocalNode, marks: DiskMarks, change: AddressChange) -> None:
    """Record a member's generation, or raise MembershipRejected for an older generation at another address."""
    known = marks.others.get(change.uuid)
    if known is None or change.generation is None:
        return
    if node.peers.current(known.address) == change.address:
        if not change.former:
            marks.witness(change.uuid, change.generation)
    elif change.generation < max((known.number, 0), marks.generations.get(change.uuid, (0, 0))):
        raise NodeIsCopy(
            f"the directories of {change.address} are an outdated copy of node {known.address}. {DETACH_ADVICE}"
        )


def addresses_by_uuid(state: MetaState) -> dict[str, set[str]]:
    """Return the node-to-node addresses of each registered node; a node has several only while moving."""
    found: dict[str, set[str]] = {}
    for node in state.nodes:
        found.setdefault(node.uuid, set()).add(node.tcp_addr)
    return found


def addresses_of_others(state: MetaState, uuid: str) -> set[str]:
    """Return the addresses of all registered nodes except ``uuid``."""
    return {address for other, addresses in addresses_by_uuid(state).items() if other != uuid for address in addresses}


def holder(state: MetaState, address: str, uuid: str) -> str:
    """Describe the node other than ``uuid`` that is registered at ``address``, or return "" if there is none."""
    host_of = hosts.by_uuid(state)
    for role, nodes in state.nodes_by_role.items():
        for node in nodes:
            is_sibling = host_of[node.uuid] == host_of.get(uuid)
            if node.uuid != uuid and (address == node.tcp_addr or (address == node.http_addr and not is_sibling)):
                return f"{role.value} node {node.id} (uuid {node.uuid})"
    return ""


def reject_taken_address(state: MetaState, change: AddressChange) -> None:
    """Raise MembershipRejected if the new address belongs to another member."""
    if found := holder(state, change.address, change.uuid):
        raise MembershipRejected(
            f"{change.address} is the address of {found}: two nodes cannot swap addresses. Start this node as "
            f"{' or '.join(change.former)} again, or first move the other node to an unused address"
        )


async def reject_duplicate(peers: PeerClient, change: AddressChange, former: str) -> None:
    """Raise MembershipRejected if a process with the same identity still runs at the previous address."""
    try:
        answer = await hello(peers, former, cluster_id="")
    except DSDBError:
        return
    if answer.uuid == change.uuid and answer.tcp_addr == former:
        raise NodeIsCopy(
            f"node {former} (uuid {change.uuid}) is running, and a second node with the same identity is "
            f"configured as {change.address}: if the second node uses a copy of the first node's directories, "
            "give it separate directories; to move the first node to the new address, stop it first. "
            f"{DETACH_ADVICE}"
        )


async def reject_second_process(node: LocalNode, known_at: Collection[str]) -> None:
    """Raise IdentityError if another process with this node's identity runs at an address in ``known_at``.

    ``known_at`` holds the addresses that peers have for this node.
    """
    assert node.identity is not None
    own = node.addresses.tcp
    # This process has bound its other addresses too, and does not respond on them while it starts.
    for address in {*known_at} - {*msgspec.structs.astuple(node.addresses), node.identity.tcp_addr}:
        try:
            await reject_duplicate(node.peers, AddressChange(node.uuid, (address,), own), address)
        except MembershipRejected as error:
            raise IdentityError(error.message) from error
