"""Gives the cluster secret to a node that has only ``-join``, if that node could administer the cluster anyway.

The node first asks the addresses in its join list for an ``Offer``, and then requests the secret from the client API
that an offer names (``applicant``). The metadata decides whether the cluster is open, and records the node before the
secret is sent. Decision 8 explains the conditions.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.admission import refusal
from dsdbd.cluster.membership.join_decision import Hello
from dsdbd.cluster.membership.messages import Offer
from dsdbd.cluster.rpc.secret import is_loopback
from dsdbd.cluster.secrets.invitations import Grant
from dsdbd.config import split_address
from dsdbd.errors import DSDBError, MetaRejected, NoLeader, SecretRejected, Unavailable
from dsdbd.meta.commands import CloseOpenJoin, RecordSecretRecipient
from dsdbd.meta.identity import Phase
from dsdbd.meta.state.open_join import LEVEL, JoinPolicy

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.messages import JoinRequest
    from dsdbd.meta.state import MetaState

log = structlog.get_logger("membership")
_BARRIER_TIMEOUT_S = 5.0
_FIRST_META_ID = 1
_MAX_LISTED = 5
_REASONS = {
    JoinPolicy.UPGRADED: "the cluster was created by a version before 0.5.0",
    JoinPolicy.SETTING: "the cluster was closed with [cluster] open-join = false",
    JoinPolicy.SUPPLIED_SECRET: "the cluster uses a secret that it did not generate itself",
    JoinPolicy.AUTHENTICATION: "the cluster was closed when authentication was enabled",
    JoinPolicy.USERS: "the cluster was closed when a user was created",
    JoinPolicy.RECOVERED: 'the cluster was closed by "dsdbd recover" or "dsdbd detach"',
}


def own_policy(node: LocalNode) -> JoinPolicy:
    """Return the reason why this node's settings or secret close the cluster, or ``OPEN``."""
    config, identity, secret = node.config, node.identity, node.peers.security.secret
    if not config.cluster.open_join:
        return JoinPolicy.SETTING
    if config.http.auth_enabled:
        return JoinPolicy.AUTHENTICATION
    if config.secret_source or (config.cluster_file is not None and config.cluster_file.secret):
        return JoinPolicy.SUPPLIED_SECRET
    # Only the node that has bootstrapped the cluster knows where the secret came from.
    is_founder = identity is not None and (identity.phase is Phase.FOUNDING or identity.meta_id == _FIRST_META_ID)
    if is_founder and secret and not node.has_generated_secret:
        return JoinPolicy.SUPPLIED_SECRET
    return JoinPolicy.OPEN


def secret_holders(state: MetaState) -> tuple[list[str], list[str]]:
    """Return the problems and the notices about nodes that have received the secret but are not members.

    A renewal is urgent only in a closed cluster, because an open cluster gives away the new secret too.
    """
    outsiders = state.open_join.outsiders({one.uuid for one in state.nodes})
    if not outsiders:
        return [], []
    addresses = sorted({one.remote for one in outsiders})
    more = f" and {len(addresses) - _MAX_LISTED} more" if len(addresses) > _MAX_LISTED else ""
    given = (
        f"the cluster secret was given to a node that is not a member, at {', '.join(addresses[:_MAX_LISTED])}{more}: "
        "it has not completed its join or was removed, and can still read and change everything"
    )
    if state.open_join.is_open:
        return [], [f'{given}. After you enable authentication or close the cluster, run "dsdb node renew-secret"']
    return [f'{given} without a password. Run "dsdb node renew-secret"'], []


class OpenJoin:
    """Responds to nodes that have no cluster secret."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        http = node.config.http
        self._api_problem = ""
        if not http.enabled:
            self._api_problem = "its client API is disabled ([http] enabled)"
        elif is_loopback(split_address(http.bind_address)[0]):
            self._api_problem = "its client API accepts only local clients ([http] bind-address)"

    def why_closed(self) -> str:
        """Return the reason why this node gives its secret to no other node, or "" if it knows of none."""
        node, state = self._node, self._node.metadata.state
        if state.cluster_id and not state.open_join.is_open:
            return _REASONS[state.open_join.policy]
        if (policy := own_policy(node)) is not JoinPolicy.OPEN:
            return _REASONS[policy]
        if not node.peers.security.secret:
            return "its cluster listens only on loopback and has no secret"
        if node.identity is None and not node.applies_for_secret:
            return _REASONS[JoinPolicy.SUPPLIED_SECRET]
        return self._api_problem

    def offer(self) -> Offer:
        """Describe this node to a node without the secret. Raises SecretRejected."""
        node = self._node
        # A node that waits for the secret itself must be discoverable, even if it will not pass the secret on.
        if node.identity is not None or not node.applies_for_secret:
            self._require_open()
        address = node.addresses.meta_http or node.addresses.tcp
        hello = Hello(node.uuid, address, node.cluster_id, node.join, node.progress.heard, node.may_found)
        return Offer(hello, node.addresses.http)

    async def grant(self, request: JoinRequest, cluster_id: str, remote: str) -> Grant:
        """Record a node as a recipient, and return the secrets for it.

        Raises SecretRejected or MembershipRejected if the node is refused, and other errors if a retry may succeed.
        """
        node = self._node
        if not node.is_member or cluster_id != node.cluster_id:
            raise Unavailable(f"{node.addresses.tcp} is not a member of the requested cluster yet")
        self._require_open()
        with contextlib.suppress(NoLeader):
            await node.metadata.barrier(_BARRIER_TIMEOUT_S)
        if not request.replaces_lost_node and (error := refusal(node.metadata.state, request)):
            raise error
        if node.metadata.state.feature_level < LEVEL:
            raise Unavailable(f"{node.addresses.tcp} has no current metadata yet")
        # A renewal that begins after the record forgets it, so the secrets must be read before.
        grant = Grant(node.peers.security.secrets, node.cluster_id)
        try:
            await node.metadata.propose(RecordSecretRecipient(request.uuid, remote))
        except MetaRejected as rejection:
            self._require_open()
            raise SecretRejected(rejection.message) from rejection
        return grant

    def _require_open(self) -> None:
        if reason := self.why_closed():
            raise SecretRejected(reason)


async def close_if_required(node: LocalNode) -> None:
    """Close an open cluster if this node's settings or secret require it. The caller retries periodically."""
    state = node.metadata.state
    if state.open_join.is_open and state.feature_level >= LEVEL and (policy := own_policy(node)) is not JoinPolicy.OPEN:
        with contextlib.suppress(DSDBError):
            await node.metadata.propose(CloseOpenJoin(policy))
            log.info("open join closed", reason=_REASONS[policy])
