"""Invitations, which let a node without a valid cluster secret fetch it once over an encrypted connection.

An invitation contains a random code and the digest of the issuing member's certificate, which the invited node verifies
before it sends the code. The member keeps unused invitations in memory, so a restart invalidates them.
"""

from __future__ import annotations

import secrets
import time
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd import limits
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.errors import DSDBError, RequestError, SecretError, SecretRejected
from dsdbd.system.tls.link_security import LinkSecurity, Mode

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode

PATH = "/cluster/invitation"
LIFETIME_S = 3600.0
_CODE_BYTES = 16
_GRANT_PREFIX = b"DSDB-GRANT/1\n"
_TIMEOUT_S = 10.0
log = structlog.get_logger("membership")


class Invitation(msgspec.Struct, frozen=True):
    """The ``-join`` and ``-invitation`` values with which to start a new node."""

    join: str
    invitation: str
    seconds: int
    """How long the invitation to join the cluster remains valid."""


class Grant(msgspec.Struct, frozen=True):
    """The cluster secrets that a node receives in exchange for an invitation to join.

    While the secret is being rotated there are several, and the node uses the first.
    """

    secrets: tuple[bytes, ...]
    cluster_id: str = ""
    """The cluster ID; empty if the member runs version 0.2.0, which sends only its secret."""

    def encode(self) -> bytes:
        """Encode the secrets and cluster ID as the response to an invited node that sent ``?grant=1``."""
        return _GRANT_PREFIX + encode(self)


class Invitations:
    """Issues and redeems single-use invitations, with which other nodes obtain the cluster secret."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._open: dict[str, float] = {}

    async def make(self) -> Invitation:
        """Create an invitation. Raises RequestError if the cluster has no secret or too many unused invitations."""
        node = self._node
        contexts = await node.peers.security.contexts()
        if contexts is None or not node.peers.security.secret:
            raise RequestError(
                "this cluster has no secret, because its nodes are reachable only from this host: additional "
                "nodes on this host need only -join, and nodes on other hosts cannot connect"
            )
        now_s = time.monotonic()
        self._open = {code: end_s for code, end_s in self._open.items() if end_s > now_s}
        if len(self._open) >= limits.MAX_INVITATIONS:
            raise RequestError(f"{len(self._open)} invitations are already pending: use one, or wait until they expire")
        code = secrets.token_hex(_CODE_BYTES)
        self._open[code] = now_s + LIFETIME_S
        log.info("invitation made", valid_s=int(LIFETIME_S))
        return Invitation(node.addresses.meta_http or node.addresses.tcp, f"{code}.{contexts.digest}", int(LIFETIME_S))

    def redeem(self, code: str, *, is_encrypted: bool) -> Grant:
        """Return the cluster's secrets to the holder of an invitation, and invalidate it. Raises SecretRejected."""
        if not is_encrypted:
            raise SecretRejected("an invitation can be redeemed only over an encrypted connection")
        end_s = self._open.pop(code, 0.0)
        if end_s <= time.monotonic():
            raise SecretRejected(
                f"the invitation is not valid at {self._node.addresses.tcp}: it was already used, it is older "
                "than an hour, or the node has restarted. Create a new one on that node: dsdb node invite"
            )
        log.info("invitation used")
        return Grant(self._node.peers.security.secrets, self._node.cluster_id)


def decode_grant(body: bytes, address: str) -> Grant:
    """Decode the result of ``Grant.encode``, received from ``address``. Raises ShardUnavailable."""
    return decode_response(body.removeprefix(_GRANT_PREFIX), Grant, address)


async def request_grant(invitation: str, addresses: Sequence[str]) -> Grant:
    """Obtain the cluster secret in exchange for an invitation. Raises SecretError.

    The member that issued the invitation must be one of ``addresses``.
    """
    code, _, digest = invitation.strip().partition(".")
    peers = PeerClient(LinkSecurity(mode=Mode.ALWAYS, only_digest=digest), lambda: ("", ""), write_connections=1)
    reasons = []
    try:
        for address in addresses:
            try:
                body = await peers.call(address, "POST", PATH + "?grant=1", code.encode(), timeout_s=_TIMEOUT_S)
                return decode_grant(body, address) if body.startswith(_GRANT_PREFIX) else Grant((body.strip(),))
            except DSDBError as error:
                reasons.append(f"{address}: {error.message}")
    finally:
        await peers.close()
    reason = "; ".join(reasons) or "-join does not list any member"
    raise SecretError(
        f'the invitation cannot be used: {reason}. Start the node with the complete line printed by "dsdb node invite"'
    )
