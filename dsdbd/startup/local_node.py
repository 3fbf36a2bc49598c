"""Creates the ``LocalNode`` from the configuration and the directories, before any port is bound."""

from __future__ import annotations

import asyncio
import socket
import uuid
from functools import partial
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.join_progress import JoinProgress
from dsdbd.cluster.local_node import LocalNode
from dsdbd.cluster.membership.advertised_addresses import advertise, misleading_names
from dsdbd.cluster.membership.applicant import forget_recipient_uuid, may_apply, own_refusal, recipient_uuid
from dsdbd.cluster.membership.renaming.copies import reject_outdated_copy
from dsdbd.cluster.membership.renaming.start import read_alone, take_address
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.cluster.rpc.secret import is_generated, link_security, resolve_secret
from dsdbd.cluster.secrets.health import register_checks
from dsdbd.config import directories_of, readable_secret_warnings
from dsdbd.errors import ConfigError, IdentityError
from dsdbd.meta.identity import Phase, load_identity
from dsdbd.meta.metadata import Metadata
from dsdbd.startup.invitation import accept_invitation
from dsdbd.startup.origin import load_origin
from dsdbd.startup.self_repair import is_single_host, record_repairs, repair_metadata
from dsdbd.startup.single_node_cluster import adopt_cluster_file, follow_join_list
from dsdbd.startup.supervised import follow_supervisor
from dsdbd.system.clock import SystemClock
from dsdbd.system.disk import directories
from dsdbd.system.disk.durable_files import make_dirs
from dsdbd.system.disk.free_space import Disks

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.config import Config
    from dsdbd.meta.identity import Identity
    from dsdbd.system.process.supervision import SupervisorLink

log = structlog.get_logger("daemon")


async def create_local_node(config: Config, marks: DiskMarks, link: SupervisorLink | None = None) -> LocalNode:
    """Create the ``LocalNode`` with its directories, identity, addresses and cluster secret."""
    meta_dir = config.meta.dir
    _create_directory(meta_dir)
    # A slow name lookup in the main thread would delay signal handlers.
    addresses, notes = await asyncio.to_thread(advertise, config, socket.gethostname())
    repaired = await asyncio.to_thread(repair_metadata, meta_dir)
    identity, file = load_identity(meta_dir), config.cluster_file
    join, is_detached = _join_list(config, identity)
    identity = identity if file is None or is_detached else adopt_cluster_file(identity, file, config)
    warnings = misleading_names(config)
    for warning in (*notes, *warnings, *readable_secret_warnings(config)):
        log.warning(warning)
    if identity is None:
        directories.reject_unmounted(directories_of(config).values())
    else:
        _check_data_role(identity, config)
    if identity is None and not config.meta.enabled and not config.join:
        raise ConfigError(
            "server not set to join existing cluster must run also as a meta node: set [meta] enabled = true, or "
            "list members with -join"
        )
    identity = identity if is_detached and join != tuple(config.join) else await accept_invitation(config, identity)
    identity = identity if is_detached else follow_join_list(identity, config, addresses)
    applies = identity is None and may_apply(config)
    security = link_security(config, _secret(config, identity, applies=applies))
    node_uuid = identity.uuid if identity is not None else recipient_uuid(meta_dir) or uuid.uuid4().hex
    clock = SystemClock()
    holder: list[LocalNode] = []
    peers = PeerClient(
        security,
        lambda: (holder[0].cluster_id, node_uuid),
        write_connections=config.cluster.max_remote_write_connections,
    )
    node = LocalNode(
        config=config,
        clock=clock,
        uuid=node_uuid,
        addresses=addresses,
        join=join,
        peers=peers,
        metadata=Metadata(clock),
        progress=JoinProgress(),
        fatal=asyncio.get_running_loop().create_future(),
        identity=identity,
        disks=Disks(directories_of(config), config.data.reserve_bytes),
        warnings=warnings,
        applies_for_secret=applies,
        has_generated_secret=is_generated(meta_dir, security.secret),
    )
    holder.append(node)
    register_checks(node)
    if link is not None:
        follow_supervisor(node, link)
    await _take_address(node, marks)
    record_repairs(node, [*repaired, *marks.repaired])
    return node


def _create_directory(meta_dir: Path) -> None:
    directories.reject_unmounted([meta_dir])
    try:
        make_dirs(meta_dir)
    except OSError as error:
        raise ConfigError(f"cannot create [meta] dir {meta_dir}: {error.strerror}") from error


def _secret(config: Config, identity: Identity | None, *, applies: bool) -> bytes:
    """Return the secret with which this node starts. Raises SecretError."""
    if identity is None:
        return resolve_secret(config, lambda: not config.join, applies=applies, refusal=own_refusal(config))
    forget_recipient_uuid(config.meta.dir)
    return resolve_secret(config, lambda: read_alone(identity, config.meta.dir))


async def _take_address(node: LocalNode, marks: DiskMarks) -> None:
    """Load the state of a member's directories, and handle a changed address. Raises IdentityError."""
    if node.identity is None:
        return
    await asyncio.to_thread(marks.load, node.identity)
    await asyncio.to_thread(marks.repair, node.identity, partial(is_single_host, node.identity, node.config.meta.dir))
    if node.identity.tcp_addr != node.addresses.tcp:
        marks.is_moving = True
        await reject_outdated_copy(node, marks)
    node.identity = await take_address(
        node.identity,
        node.addresses.tcp,
        node.config.meta.dir,
        node.peers.security,
        node.join,
        marks.announced_generation,
        is_confirmed=not node.awaited_peers,
    )


def _join_list(config: Config, identity: Identity | None) -> tuple[tuple[str, ...], bool]:
    """Return the join list, and whether the node is a detached copy, whose settings may name the original cluster."""
    origin = load_origin(config.meta.dir)
    if identity is None or origin is None:
        return tuple(config.join), False
    if origin.cluster_id == identity.cluster_id:
        raise IdentityError('detaching this copy was interrupted: run "dsdbd detach" again, then start the node')
    if read_alone(identity, config.meta.dir):
        return (), True
    return tuple(one for one in config.join if one not in origin.addresses), True


def _check_data_role(identity: Identity, config: Config) -> None:
    """Raise IdentityError if a data node is started with its data role disabled. Its shards must be moved first."""
    if identity.phase is Phase.MEMBER and identity.data_id is not None and not config.data.enabled:
        raise IdentityError(
            f"this node is data node {identity.data_id} of cluster {identity.cluster_id}, but [data] enabled is false. "
            f"Run DROP DATA SERVER {identity.data_id} on the cluster first, or set enabled = true."
        )
