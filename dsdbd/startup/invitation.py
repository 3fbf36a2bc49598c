"""Uses ``-invitation`` at startup, if this node has no cluster secret or the members reject its secret.

The flag usually remains in the service's options after it was used, so it has no effect while the secret is accepted.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.bootstrap import hello
from dsdbd.cluster.membership.renaming.start import read_alone
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.cluster.rpc.secret import FILE_NAME, link_security, read_secret, store_secrets
from dsdbd.cluster.secrets.invitations import request_grant
from dsdbd.errors import DSDBError, IdentityError, SecretError, SecretRejected
from dsdbd.meta.identity import MOVE_ASIDE
from dsdbd.startup.single_node_cluster import reset_if_empty

if TYPE_CHECKING:
    from dsdbd.config import Config
    from dsdbd.meta.identity import Identity

log = structlog.get_logger("membership")


async def accept_invitation(config: Config, identity: Identity | None) -> Identity | None:
    """Store the cluster secret obtained with the invitation, and return the node identity to use from now on.

    Raises SecretError or IdentityError.
    """
    meta_dir = config.meta.dir
    if not config.invitation or config.secret_source or not await _needs_secret(config):
        return identity
    try:
        grant = await request_grant(config.invitation, config.join)
    except SecretError as error:
        if identity is None or not (meta_dir / FILE_NAME).exists():
            raise
        # The node in -join may be the node with the wrong secret, which must not prevent this member from starting.
        log.warning("invitation not used", reason=error.message)
        return identity
    if identity is not None:
        answers = () if grant.cluster_id else await _fetch_cluster_ids(config, grant.secrets[0])
        cluster_id = grant.cluster_id or next((one for one in answers if isinstance(one, str)), "")
        if cluster_id != identity.cluster_id:
            _leave_own_cluster(config, identity, cluster_id)
            identity = None
    try:
        store_secrets(meta_dir, grant.secrets)
    except OSError as error:
        raise SecretError(
            f"cannot write {meta_dir / FILE_NAME}: {error.strerror}. Fix the problem, then start the node with a "
            'new invitation from "dsdb node invite"'
        ) from error
    log.info("cluster secret received", source=",".join(config.join))
    return identity


async def _needs_secret(config: Config) -> bool:
    """Return True if this node has no usable secret, or if a node in the join list rejects its secret."""
    try:
        secret = read_secret(config.meta.dir / FILE_NAME)
    except SecretError:
        return True
    return any(isinstance(answer, SecretRejected) for answer in await _fetch_cluster_ids(config, secret))


async def _fetch_cluster_ids(config: Config, secret: bytes) -> list[str | DSDBError]:
    """Return the cluster ID of each node in the join list, or the error if the request failed."""
    peers = PeerClient(link_security(config, secret), lambda: ("", ""), write_connections=1)

    async def ask(address: str) -> str | DSDBError:
        try:
            return (await hello(peers, address)).cluster_id
        except DSDBError as error:
            return error

    try:
        return await asyncio.gather(*map(ask, config.join))
    finally:
        await peers.close()


def _leave_own_cluster(config: Config, identity: Identity, invited_to: str) -> None:
    """Reinitialize this node if it has only run standalone and has no user data, or raise IdentityError."""
    if invited_to and read_alone(identity, config.meta.dir) and reset_if_empty(config):
        return
    raise IdentityError(
        f"this node belongs to cluster {identity.cluster_id}, but the invitation is for "
        f"{f'cluster {invited_to}' if invited_to else 'a cluster that could not be identified'}. Nothing was changed. "
        'To keep the node in its cluster, start it without -join and -invitation, or run "dsdb node invite" on a '
        'member of that cluster. To move it, save its data with "dsdb backup" first, stop it, '
        f"{MOVE_ASIDE}, and start it with a new invitation."
    )
