"""Coordinates a renewal of the cluster secret while the cluster serves requests.

The protocol maintains one invariant: every member accepts every secret that a member uses. A step starts only after all
members have confirmed the previous step, so the invariant holds wherever a renewal is interrupted.

1. ``SURVEY`` checks that every member can take part, and identifies its process.
2. The coordinator commits an entry to the Raft log. The index of this entry is the ID of the renewal, so Raft orders
   all renewals. Secrets are sent directly to the members and never enter the Raft log.
3. ``BEGIN`` makes every member reject the steps of renewals with a lower ID. This fences off an earlier coordinator
   that was paused or whose requests are delayed. No lock has to be released if a coordinator crashes.
4. ``USE`` returns all members to the coordinator's secret, because an interrupted renewal can leave two in use.
5. Three ``SET`` steps make the members accept the new secret, use it, and forget the old secret.

A member keeps the highest ID in memory only. That is sufficient because steps are addressed to the process that
responded to ``SURVEY``: every ID that an earlier process has seen was committed before this renewal's ID.
"""

from __future__ import annotations

import asyncio
import secrets
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.secrets.keyring import TIMEOUT_S, Step, StepRequest, StepResponse
from dsdbd.errors import DSDBError, MembershipRejected, RequestError, SecretRejected, Unavailable
from dsdbd.meta.commands import RaiseFeatureLevel, RecordSecretRenewal

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.secrets.keyring import Keyring

_UNCHANGED = "the secret was not changed"
_UNFINISHED = "the old secret may still be accepted"
_REPEAT = 'run "dsdb node renew-secret" again'
log = structlog.get_logger("membership")


class StaleClusterFile(msgspec.Struct, frozen=True):
    """A cluster file that still contains the previous cluster secret after a rotation.

    The record also names the file on the same node that has the current secret.
    """

    node: str
    path: str
    secret_file: str


class Renewed(msgspec.Struct, frozen=True):
    """The response to ``POST /cluster/renew-secret``."""

    nodes: int
    stale_cluster_files: list[StaleClusterFile]


async def renew_secret(node: LocalNode, keyring: Keyring) -> Renewed:
    """Replace the cluster secret on all members.

    Raises RequestError, MembershipRejected or Unavailable. The members can still authenticate each other after any
    failure.
    """
    await node.metadata.barrier(TIMEOUT_S)
    _check_cluster(node, keyring)
    members, uuids = _members(node), tuple(sorted(node.members))
    survey = await _run(keyring, dict.fromkeys(members, StepRequest(Step.SURVEY)), _UNCHANGED)
    with keyring.coordinating():
        # This command changes nothing, and nodes of every version can apply it. Only its index is needed.
        renewal = (await node.metadata.propose(RaiseFeatureLevel(node.metadata.state.feature_level))).index

        async def run(step: Step, outcome: str, *wanted: bytes) -> dict[str, StepResponse]:
            requests = {one: StepRequest(step, renewal, survey[one].process, wanted) for one in members}
            return await _run(keyring, requests, outcome)

        await run(Step.BEGIN, _UNCHANGED)
        # Admitting a node after this point cancels the renewal (``Keyring.admitting``).
        await node.metadata.barrier(TIMEOUT_S)
        if joined := _members(node) - members:
            raise MembershipRejected(f"{min(joined)} joined the cluster during the renewal; {_UNCHANGED}: {_REPEAT}")
        old, new = node.peers.security.secret, secrets.token_hex(32).encode()
        await run(Step.USE, _UNCHANGED, old)
        await run(Step.SET, _UNCHANGED, old, new)
        await run(Step.SET, _UNFINISHED, new, old)
        await run(Step.SET, _UNFINISHED, new)
        await _record(node, RecordSecretRenewal(renewal, uuids))
    log.info("cluster secret changed", nodes=len(members), renewal=renewal)
    stale = [StaleClusterFile(name, one.cluster_file, one.secret_file) for name, one in survey.items()]
    return Renewed(len(members), [one for one in stale if one.path])


async def _record(node: LocalNode, command: RecordSecretRenewal) -> None:
    """Record a completed renewal, if any node has joined without an invitation. Raises Unavailable."""
    if node.metadata.state.open_join.recipients:
        try:
            await node.metadata.propose(command)
        except DSDBError as error:
            raise Unavailable(
                f"the secret was renewed, but the renewal was not recorded: {error.message}. If dsdb status still asks "
                f"for a renewal, {_REPEAT}"
            ) from error


def _members(node: LocalNode) -> set[str]:
    return {node.addresses.tcp, *(one.tcp_addr for one in node.metadata.state.nodes if one.uuid != node.uuid)}


def _check_cluster(node: LocalNode, keyring: Keyring) -> None:
    """Raise RequestError or MembershipRejected if this node cannot coordinate a rotation of the cluster secret."""
    if not node.peers.security.secret:
        raise RequestError("this cluster has no secret: its nodes can be reached only from this host")
    if node.metadata.state.feature_level < 2:
        raise MembershipRejected("some nodes run version 0.1.0, which cannot change the secret: upgrade them first")
    if not keyring.may_send_secrets:
        raise MembershipRejected(
            "this node does not encrypt its connections, so the new secret could be intercepted: set [cluster] "
            "encryption to auto, or run the command on another node"
        )


async def _run(keyring: Keyring, requests: Mapping[str, StepRequest], outcome: str) -> dict[str, StepResponse]:
    """Run one step of a secret rotation on all members.

    ``outcome`` describes, for the error message, the state of the cluster if the step fails.
    """
    addresses = sorted(requests)
    results = await asyncio.gather(*(keyring.send(one, requests[one]) for one in addresses), return_exceptions=True)
    responses = {}
    for address, result in zip(addresses, results, strict=True):
        if isinstance(result, DSDBError):
            raise _explain(address, result, outcome) from result
        if isinstance(result, BaseException):
            raise result
        responses[address] = result
    return responses


def _explain(address: str, error: DSDBError, outcome: str) -> DSDBError:
    """Return the error to show the operator when a step of a secret rotation fails on a member."""
    if isinstance(error, RequestError):
        return MembershipRejected(
            f"{address} runs an earlier version, which cannot renew the secret safely; {outcome}. Upgrade all nodes, "
            f"then {_REPEAT}"
        )
    if isinstance(error, SecretRejected):
        return Unavailable(f"{outcome}: {error.message.removesuffix('.')}. Then {_REPEAT}")
    if isinstance(error, MembershipRejected):
        return MembershipRejected(f"this renewal was not completed: {error.message}")
    return Unavailable(
        f"{address} cannot take part in the renewal: {error.message}; {outcome}. Bring that node back, then "
        f'{_REPEAT}. If the node stays down, "dsdb status" says what to do'
    )
