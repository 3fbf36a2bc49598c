"""Decides which cluster a new node belongs to, based on responses from the nodes in its join list.

Every node evaluates these rules independently and repeatedly until it is a member:

1. If some addresses respond as members of one cluster, join it through any of them. If they belong to different
   clusters, the join list is wrong and the node fails.
2. Otherwise wait until *all* nodes reachable through the join lists report that they have no cluster and have
   discovered the same set of nodes. The meta node with the lowest address then bootstraps the cluster.

An empty join list is the single-node case of rule 2. Bootstrapping requires every listed node to respond, because an
unreachable node may already belong to a cluster. A waiting node reports which nodes it is waiting for.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TypeAlias

import msgspec

_MAX_REPEATED_REASON_CHARS = 120


class Hello(msgspec.Struct, frozen=True):
    """A node's response to a discovery request.

    ``cluster_id`` is empty if the node has no cluster. ``join`` is its join list. ``heard`` holds the UUIDs of the
    nodes it has discovered, including itself, and is empty until all of them have responded. ``can_found`` is False for
    a node without the meta role.
    """

    uuid: str
    address: str
    cluster_id: str
    join: tuple[str, ...] = ()
    heard: frozenset[str] = frozenset()
    can_found: bool = True


class NoResponse(msgspec.Struct, frozen=True):
    """The reason why an address in the join list returned no usable response to a discovery request."""

    reason: str


Answer: TypeAlias = Hello | NoResponse


class CreateCluster(msgspec.Struct, frozen=True):
    """The decision to bootstrap a new cluster."""


class Join(msgspec.Struct, frozen=True):
    """The decision to join a cluster through the first of ``addresses`` that can admit this node."""

    addresses: tuple[str, ...]
    cluster_id: str


class Conflict(msgspec.Struct, frozen=True):
    """The decision to fail because the join list spans several clusters, which ``reason`` lists."""

    reason: str


class Wait(msgspec.Struct, frozen=True):
    """The decision to neither join nor bootstrap a cluster yet, and to retry later; ``reason`` is logged."""

    reason: str


Decision: TypeAlias = CreateCluster | Join | Conflict | Wait


class LocalCandidate(msgspec.Struct, frozen=True):
    """The local node: its UUID, advertised meta HTTP address, join list, and whether it may bootstrap."""

    uuid: str
    address: str
    join: tuple[str, ...]
    can_found: bool = True


def decide(me: LocalCandidate, answers: Mapping[str, Answer]) -> Decision:
    """Decide whether to bootstrap, join, wait or fail, given the latest response from each queried address."""
    members = {
        address: answer.cluster_id
        for address, answer in answers.items()
        if isinstance(answer, Hello) and answer.cluster_id and answer.uuid != me.uuid
    }
    if len(set(members.values())) > 1:
        listed = ", ".join(f"{address} belongs to cluster {cluster_id}" for address, cluster_id in members.items())
        return Conflict(
            f"the join list refers to different clusters: {listed}. List only members of one cluster in -join."
        )
    if members:
        return Join(tuple(members), next(iter(members.values())))
    unasked = _unasked(me, answers)
    silent = _describe_silent(answers)
    if silent or unasked:
        waiting = silent + [f"{address} (not contacted yet)" for address in unasked]
        return Wait("waiting for " + ", ".join(waiting))
    others = {
        answer.uuid: answer for answer in answers.values() if isinstance(answer, Hello) and answer.uuid != me.uuid
    }
    heard = frozenset(others) | {me.uuid}
    undecided = [other.address for other in others.values() if other.heard != heard]
    if undecided:
        return Wait("waiting for " + ", ".join(sorted(undecided)) + " to discover the same set of nodes")
    founders = [(other.address, other.uuid) for other in others.values() if other.can_found]
    founders += [(me.address, me.uuid)] if me.can_found else []
    if not founders:
        return Wait("waiting for a node with the meta role: none of the listed nodes can bootstrap a cluster")
    first = min(founders)
    if first == (me.address, me.uuid):
        return CreateCluster()
    return Wait(f"waiting for {first[0]} to bootstrap the cluster")


def _describe_silent(answers: Mapping[str, Answer]) -> list[str]:
    """Return each unreachable address with the reason; a long reason is spelled out only once."""
    first_with: dict[str, str] = {}
    described = []
    for address, answer in answers.items():
        if isinstance(answer, NoResponse):
            first = first_with.setdefault(answer.reason.replace(address, ""), address)
            is_repeated = first != address and len(answer.reason) > _MAX_REPEATED_REASON_CHARS
            described.append(f"{address} ({f'same reason as {first}' if is_repeated else answer.reason})")
    return described


def heard_by(me: LocalCandidate, answers: Mapping[str, Answer]) -> frozenset[str]:
    """Return the UUIDs of the nodes discovered through the join lists, including this node.

    The set is empty until all listed nodes have responded.
    """
    if _unasked(me, answers) or any(isinstance(answer, NoResponse) for answer in answers.values()):
        return frozenset()
    return frozenset(answer.uuid for answer in answers.values() if isinstance(answer, Hello)) | {me.uuid}


def addresses_to_query(me: LocalCandidate, answers: Mapping[str, Answer]) -> tuple[str, ...]:
    """Return the addresses to contact next while looking for a cluster to join.

    These are this node's join list, followed by the join lists of the nodes that responded. An address that is no
    longer in any list is dropped, so correcting another node's list ends the wait for it.
    """
    addresses = dict.fromkeys(me.join)
    for answer in answers.values():
        if isinstance(answer, Hello):
            addresses.update((address, None) for address in answer.join if address != me.address)
    return tuple(addresses)


def _unasked(me: LocalCandidate, answers: Mapping[str, Answer]) -> tuple[str, ...]:
    """Return the addresses in any known join list that have not been queried yet."""
    lists: list[Sequence[str]] = [me.join]
    lists += [answer.join for answer in answers.values() if isinstance(answer, Hello)]
    known = set(answers) | {answer.address for answer in answers.values() if isinstance(answer, Hello)} | {me.address}
    unasked: dict[str, None] = {}
    for addresses in lists:
        unasked.update((address, None) for address in addresses if address not in known)
    return tuple(unasked)
