"""Obtains the cluster secret for a new node that has only ``-join``. ``open_join`` is the member's side.

Until then, the node uses a random secret that exists only in memory, so that it trusts no other process. That secret
becomes the cluster's if the node bootstraps the cluster.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.membership.messages import Offer, encode
from dsdbd.cluster.rpc.client import PeerClient, UnknownRoute
from dsdbd.cluster.rpc.secret import (
    FILE_NAME,
    is_generated,
    is_loopback,
    missing_secret,
    store_generated,
    store_secrets,
)
from dsdbd.cluster.secrets.invitations import decode_grant
from dsdbd.config import join_address, split_address
from dsdbd.decoding import decode_json
from dsdbd.errors import SecretError, SecretRejected, Unavailable
from dsdbd.system.disk.durable_files import fsync_dir, write_atomic
from dsdbd.system.tls.link_security import LinkSecurity, Mode
from dsdbd.system.tls.node_certificates import ANY_DIGEST

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.messages import JoinRequest
    from dsdbd.config import Config

OFFER_PATH = "/cluster/offer"
GRANT_PATH = "/cluster/open-join"
_RECIPIENT_NAME = "cluster.secret.recipient"
"""The file with the UUID under which this node has received the secret. It exists until the node has an identity."""
_OFFER_TIMEOUT_S, _GRANT_TIMEOUT_S = 2.0, 30.0
log = structlog.get_logger("membership")


def own_refusal(config: Config) -> str:
    """Return the reason why this node's settings forbid it to request the secret, or ""."""
    if config.http.auth_enabled:
        return "[http] auth-enabled is true"
    if not config.cluster.open_join:
        return "[cluster] open-join is false"
    return "it has a cluster file" if config.cluster_file is not None else ""


def may_apply(config: Config) -> bool:
    """Return True if a new node may request the secret, because the operator has not given it one."""
    if not config.join or config.secret_source or not config.host_process.is_first or own_refusal(config):
        return False
    meta_dir = config.meta.dir
    try:
        secret = (meta_dir / FILE_NAME).read_bytes().strip()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return bool(recipient_uuid(meta_dir)) or is_generated(meta_dir, secret)


def recipient_uuid(meta_dir: Path) -> str:
    """Return the UUID with which an interrupted join must continue to match the cluster's record, or ""."""
    path = meta_dir / _RECIPIENT_NAME
    return path.read_text().strip() if path.exists() else ""


def forget_recipient_uuid(meta_dir: Path) -> None:
    """Remove the UUID once the node has an identity, so that a node that loses its identity cannot reuse it."""
    if recipient_uuid(meta_dir):
        (meta_dir / _RECIPIENT_NAME).unlink()
        fsync_dir(meta_dir)


class Applicant:
    """Sends the requests that need no secret, on behalf of a node that is looking for its cluster."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self.is_applying = node.applies_for_secret
        """Whether this node would still accept the secret of a member."""

    async def offer_of(self, address: str) -> Offer:
        """Ask a node whether it admits nodes without a secret. Raises SecretRejected if not, or another DSDBError."""
        # Old versions and nodes without a secret cannot encrypt, and the response is public.
        mode = Mode.ALWAYS if self._node.config.cluster.encryption == Mode.ALWAYS else Mode.AUTO
        try:
            offer = decode_json(await self._call(address, "GET", OFFER_PATH, b"", mode, _OFFER_TIMEOUT_S), Offer)
            api_host, api_port = split_address(offer.api)
        except UnknownRoute as error:
            raise SecretRejected("it runs a version before 0.5.0") from error
        except (msgspec.MsgspecError, ValueError) as error:
            raise Unavailable(f"{address} responded, but is not a DSDB node") from error
        if await asyncio.to_thread(is_loopback, api_host):
            # The member advertises localhost because it does not know its own name.
            return Offer(offer.hello, join_address(split_address(address)[0], api_port))
        return offer

    async def obtain_secret(self, offer: Offer, request: JoinRequest) -> None:
        """Request the secret from a member's client API, store it and start to use it. Raises DSDBError."""
        body = await self._call(
            offer.api, "POST", GRANT_PATH, encode(request), Mode.ALWAYS, _GRANT_TIMEOUT_S, offer.hello.cluster_id
        )
        secrets, meta_dir = decode_grant(body, offer.api).secrets, self._node.config.meta.dir

        def store() -> None:
            # After a crash between the two files, the node requests the secret again.
            write_atomic(meta_dir / _RECIPIENT_NAME, request.uuid.encode() + b"\n", mode=0o600)
            store_secrets(meta_dir, secrets)
            self._node.peers.security.use(*secrets)

        try:
            await asyncio.to_thread(store)
        except OSError as error:
            raise SecretError(f"cannot write {meta_dir / FILE_NAME}: {error.strerror}") from error
        self.is_applying = self._node.has_generated_secret = False
        await self._node.peers.close()  # Open connections were authenticated with the previous secret.
        log.info("cluster secret received", source=offer.api)

    async def keep_own_secret(self) -> None:
        """Store this node's provisional secret, because the node bootstraps the cluster. Raises SecretError."""
        meta_dir, secret = self._node.config.meta.dir, self._node.peers.security.secret
        if secret and not (meta_dir / FILE_NAME).exists() and not self._node.config.secret_source:
            try:
                await asyncio.to_thread(store_generated, meta_dir, secret)
            except OSError as error:
                raise SecretError(f"cannot write {meta_dir / FILE_NAME}: {error.strerror}") from error
            self._node.has_generated_secret = True

    def refused(self, reasons: dict[str, str]) -> SecretError:
        """Return the fatal error for a node that has been refused, given the reason of each address."""
        listed = "; ".join(f"{one} admits no node without it, because {reason}" for one, reason in reasons.items())
        return missing_secret(self._node.config, listed)

    async def _call(
        self, address: str, method: str, path: str, body: bytes, mode: Mode, timeout_s: float, cluster_id: str = ""
    ) -> bytes:
        # Only the administrator's certificates can identify a member to a node that has no secret.
        files = self._node.peers.security.files if method == "POST" else None
        security = LinkSecurity(mode=mode, on_loopback=False, files=files, only_digest="" if files else ANY_DIGEST)
        peers = PeerClient(security, lambda: (cluster_id, ""), write_connections=1)
        try:
            return await peers.call(address, method, path, body, timeout_s=timeout_s)
        finally:
            await peers.close()
