"""Handles a changed host name, address or port at startup, before the node's services run."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.membership.messages import AddressChange
from dsdbd.cluster.membership.renaming import announcement
from dsdbd.cluster.membership.renaming.announcement import addresses_of_others
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.errors import CorruptData, IdentityError, MembershipRejected, StorageCorrupt, StorageFailed
from dsdbd.meta.identity import Phase, is_being_renamed, save_identity
from dsdbd.meta.raft.log.offline import locked, rename_voter
from dsdbd.meta.state import hosts
from dsdbd.meta.stored_metadata import read_metadata

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from dsdbd.meta.identity import Identity
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.stored_metadata import StoredMetadata
    from dsdbd.system.tls.link_security import LinkSecurity

log = structlog.get_logger("formation")


def votes_alone(identity: Identity, stored: StoredMetadata) -> bool:
    """Return True if this node is the only voter and can therefore change its Raft address offline."""
    names = {identity.tcp_addr, *(identity.voters if is_being_renamed(identity) else ())}
    founded = identity.phase is Phase.FOUNDING or (identity.meta_id is not None and not identity.follows)
    return founded and identity.phase is not Phase.JOINING and len(stored.voters) <= 1 and stored.voters <= names


def is_alone(identity: Identity, stored: StoredMetadata) -> bool:
    """Return True if no other host is a voter or is registered in the cluster."""
    return votes_alone(identity, stored) and not hosts.other_addresses(stored.state, identity.uuid)


def read_alone(identity: Identity, meta_dir: Path) -> bool:
    """Return True if a stopped node's metadata shows a single-node cluster. Raises StorageCorrupt."""
    return identity.phase is not Phase.JOINING and is_alone(identity, read_stopped(meta_dir))


async def take_address(
    identity: Identity,
    tcp_addr: str,
    meta_dir: Path,
    security: LinkSecurity,
    join: Sequence[str] = (),
    generation: tuple[int, int] | None = None,
    *,
    is_confirmed: bool = True,
) -> Identity:
    """Handle a changed node address at startup, and return the node identity to use at ``tcp_addr``.

    The identity keeps the previous address if the Raft configuration can only be updated once the node is running.
    Peers are told to use the new address only if ``is_confirmed``. Raises IdentityError and StorageCorrupt.
    """
    if identity.tcp_addr == tcp_addr and not is_being_renamed(identity):
        return identity
    stored = await asyncio.to_thread(read_stopped, meta_dir)
    if identity.meta_id is None and identity.data_id is None and identity.phase is Phase.JOINING:
        raise IdentityError(
            f"this node started to join its cluster as {identity.tcp_addr} but is now configured as {tcp_addr}: "
            "start it with the previous address, and change the address after it has joined"
        )
    if stored.voters and not votes_alone(identity, stored) and stored.state.feature_level < 2:
        raise IdentityError(
            f"this node is registered as the voter {identity.tcp_addr} but is configured as {tcp_addr}. When it "
            "stopped, some nodes ran an older version that cannot change voter addresses. Start it as "
            f'{identity.tcp_addr}, install this version on all nodes, and change the address once "dsdb status" '
            "shows that they are upgraded"
        )
    peers = PeerClient(security, lambda: (identity.cluster_id, identity.uuid), write_connections=1)
    peers.security.follow(stored.state.feature_level)
    others = addresses_of_others(stored.state, identity.uuid)
    told = [*others, *join] if others and is_confirmed else []
    await _introduce(identity, tcp_addr, stored.state, peers, told, generation)
    if votes_alone(identity, stored):
        with locked(meta_dir / "raft"):
            return await asyncio.to_thread(_rename, identity, tcp_addr, meta_dir)
    # A node that stopped in the middle of an address change may already be a voter at the new address.
    return msgspec.structs.replace(identity, phase=Phase.MEMBER)


def read_stopped(meta_dir: Path) -> StoredMetadata:
    """Read the metadata of a stopped node. Raises StorageCorrupt or StorageFailed."""
    try:
        return read_metadata(meta_dir)
    except (CorruptData, OSError) as error:
        kind = StorageFailed if isinstance(error, OSError) else StorageCorrupt
        raise kind(f"the metadata in {meta_dir} cannot be read: {error}") from error


def _rename(identity: Identity, tcp_addr: str, meta_dir: Path) -> Identity:
    names = dict.fromkeys((*(identity.voters if is_being_renamed(identity) else ()), identity.tcp_addr, tcp_addr))
    save_identity(meta_dir, msgspec.structs.replace(identity, tcp_addr=tcp_addr, voters=tuple(names)))
    rename_voter(meta_dir / "raft", tcp_addr)
    renamed = msgspec.structs.replace(identity, tcp_addr=tcp_addr, voters=(tcp_addr,))
    save_identity(meta_dir, renamed)
    log.warning("node address changed", address=tcp_addr, former=identity.tcp_addr)
    return renamed


async def _introduce(
    identity: Identity,
    tcp_addr: str,
    state: MetaState,
    peers: PeerClient,
    told: Sequence[str],
    generation: tuple[int, int] | None,
) -> None:
    """Announce this node's new address to its peers. Raises IdentityError if they reject it."""
    change = AddressChange(identity.uuid, (identity.tcp_addr,), tcp_addr, generation)
    try:
        await announcement.reject_duplicate(peers, change, identity.tcp_addr)
        answers = await announcement.announce(peers, change, set(told) - {tcp_addr})
        if not any(answer.applied_index for answer in answers.values()):
            announcement.reject_taken_address(state, change)
    except MembershipRejected as error:
        raise IdentityError(error.message) from error
    finally:
        await peers.close()
