"""Distinguishes a member that has moved from an outdated copy of its directories at another address.

A running member advances its generation on disk, and only then reports it to peers. The directories of a member that
has moved therefore have the newest generation that any peer remembers, even after a crash, unlike an earlier copy.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from dsdbd.cluster.disks.identity import DETACH_ADVICE
from dsdbd.cluster.membership.disk_memory import probe
from dsdbd.cluster.membership.messages import AddressChange
from dsdbd.cluster.membership.renaming.announcement import addresses_of_others, announce, reject_duplicate
from dsdbd.cluster.membership.renaming.start import read_stopped, votes_alone
from dsdbd.errors import IdentityError, MembershipRejected, NodeRemoved, removal_error

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
    from dsdbd.meta.stored_metadata import StoredMetadata

_PERIOD_S = 1.0
_RETRY_DELAY_S = 0.3
_WITNESSES = 4
"""The number of peers to which a node announces a step."""


async def reject_outdated_copy(node: LocalNode, marks: DiskMarks) -> None:
    """Raise IdentityError if a node with a changed address is an outdated copy. Peers are only probed.

    If the responses are not conclusive, the node must wait in ``confirm_move``, unless it is the only voter.
    """
    identity = node.identity
    assert identity is not None
    stored = await asyncio.to_thread(read_stopped, node.config.meta.dir)
    node.peers.security.follow(stored.state.feature_level)
    others = addresses_of_others(stored.state, node.uuid)
    asked = {*others, *marks.addresses, *node.join} - {node.addresses.tcp} if others else set()
    await _reject_running_original(node, marks)
    answers = await _probe_peers(node, asked)
    await _judge(node, marks, answers, abstains=len(stored.voters) > 2)
    if not (votes_alone(identity, stored) or marks.is_accepted_copy or _are_conclusive(node, marks, stored, answers)):
        node.awaited_peers = tuple(sorted(asked))


def _are_conclusive(node: LocalNode, marks: DiskMarks, stored: StoredMetadata, answers: list[ProbeResponse]) -> bool:
    """Return whether the responding peers would know it if the original had continued.

    A peer that was down at the time would not, and could form a majority with the copy. Nor would the further
    processes of this host, which were copied along with it.
    """
    siblings = {one.uuid for one in stored.state.data_nodes if one.first_uuid == node.uuid}
    answers = [one for one in answers if one.uuid not in siblings]
    if not answers:
        return False
    if stored.state.feature_level < 4 or any(one.is_witness for one in answers) or marks.is_original():
        return True
    voters = {one.uuid for one in stored.state.meta_nodes if not stored.voters or one.tcp_addr in stored.voters}
    return len(voters - {one.uuid for one in answers}) <= len(voters) // 2


async def confirm_move(node: LocalNode, marks: DiskMarks) -> None:
    """Wait until peers have confirmed that this node is not an outdated copy. Raises IdentityError."""
    assert node.identity is not None
    if not node.awaited_peers:
        return
    stored = await asyncio.to_thread(read_stopped, node.config.meta.dir)
    asked = set(node.awaited_peers)
    while True:
        await _reject_running_original(node, marks)
        asked = {*asked, *node.announced.values()} - {node.addresses.tcp}
        answers = await _probe_peers(node, asked)
        await _judge(node, marks, answers)
        if _are_conclusive(node, marks, stored, answers):
            node.awaited_peers = ()
            return
        last_resort = (
            f". Only if the other voters are permanently lost, and the original never ran after these directories were "
            f"copied, start once with {marks.flag(marks.generation[0])}"
        )
        node.progress.say(
            f"this node's address was {node.identity.tcp_addr}, and other members must confirm that its directories "
            f"are current: start the other voters, and list new addresses with -join. {DETACH_ADVICE}"
            + (last_resort if answers else "")
        )
        # Without a former address, the announcement only lets the moved nodes find each other.
        with contextlib.suppress(MembershipRejected):
            told = await announce(
                node.peers, AddressChange(node.uuid, (), node.addresses.tcp), asked if answers else ()
            )
            asked.update(*(one.addresses for one in told.values()))
        await asyncio.sleep(_RETRY_DELAY_S)


async def reject_replaced_original(node: LocalNode, marks: DiskMarks) -> None:
    """Raise IdentityError if the member has continued at another address, and left these directories behind."""
    await _judge(node, marks, await _probe_peers(node, {*marks.addresses, *node.join} - {node.addresses.tcp}))


async def _probe_peers(node: LocalNode, addresses: Iterable[str]) -> list[ProbeResponse]:
    try:
        answers = await asyncio.gather(*(probe(node, one, raises=(NodeRemoved,)) for one in addresses))
    except NodeRemoved as error:
        raise removal_error(error.message) from error
    return [one for one in answers if one is not None and one.uuid != node.uuid]


async def _reject_running_original(node: LocalNode, marks: DiskMarks) -> None:
    assert node.identity is not None
    former = node.identity.tcp_addr
    try:
        await reject_duplicate(node.peers, AddressChange(node.uuid, (former,), node.addresses.tcp), former)
    except MembershipRejected as error:
        await asyncio.to_thread(marks.mark_superseded, 0)
        raise IdentityError(error.message) from error


async def _judge(node: LocalNode, marks: DiskMarks, answers: list[ProbeResponse], *, abstains: bool = False) -> None:
    """Raise IdentityError if the original is known to have continued, unless the operator has accepted its loss."""
    newest = max((max((one.remembered, 0), one.remembered_generation) for one in answers), default=(0, 0))
    if marks.is_accepted_copy or (newest <= marks.generation and not marks.is_superseded):
        return
    number = await asyncio.to_thread(marks.mark_superseded, newest[0])
    if not node.awaited_peers and marks.accept_copy(number, abstains=abstains):
        return
    assert node.identity is not None
    original = next((one.known_at for one in answers if one.known_at), node.identity.tcp_addr)
    raise IdentityError(
        f"these directories are an outdated copy of node {original}, which kept running after they were copied, so "
        f"they cannot join its cluster as {node.addresses.tcp}. To move that node, stop it and use its current "
        f"directories. {DETACH_ADVICE}. Only if the original is permanently lost, and this copy must replace it in "
        f"its cluster, start once with {marks.flag(number)}"
    )


async def report_steps(node: LocalNode, marks: DiskMarks, last_version: Callable[[], int]) -> None:
    """Advance the generation in each second in which points or metadata have changed; runs until cancelled.

    From feature level 5, peers read the generation from probe responses, so it needs no requests.
    """
    reported = None
    while True:
        state = node.metadata.state
        stored = (state.index, last_version())
        if stored != reported and await report_step(node, marks, announces=state.feature_level < 5):
            reported = stored
        await node.solitude.pause(_PERIOD_S)


async def report_step(node: LocalNode, marks: DiskMarks, *, announces: bool = True) -> bool:
    """Make all existing copies of this node's directories outdated. Return False if the step must be repeated."""
    live = sorted(one for one in addresses_of_others(node.metadata.state, node.uuid) if not node.peers.is_down(one))
    voters = () if node.identity is None else node.identity.voters
    live.sort(key=lambda address: address not in voters)
    if live and node.metadata.state.feature_level >= 4 and await asyncio.to_thread(marks.step):
        if not announces:
            return True
        report = AddressChange(node.uuid, (), node.addresses.tcp, marks.generation)
        with contextlib.suppress(TimeoutError, MembershipRejected):
            async with asyncio.timeout(_PERIOD_S):
                return bool(await announce(node.peers, report, live[:_WITNESSES]))
    return False
