"""Handles a node that ran as a single-node cluster before it was started with a cluster file or with ``-join``.

Installing the package starts the service, so each host first forms its own cluster. If that cluster has no user data,
the node restarts as a new node, so that all hosts can form one cluster. A node with user data keeps its cluster, and
the other nodes join it.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.applicant import may_apply
from dsdbd.cluster.membership.renaming.start import read_alone
from dsdbd.cluster.rpc.secret import is_on_loopback
from dsdbd.cluster.secrets.cluster_file import adopt_secret, is_new_to_node
from dsdbd.config import directories_of
from dsdbd.errors import IdentityError
from dsdbd.meta.identity import Phase
from dsdbd.meta.raft.log.offline import locked
from dsdbd.meta.state import INTERNAL_DATABASE
from dsdbd.meta.stored_metadata import read_metadata
from dsdbd.system.disk.durable_files import fsync_dir, make_dirs

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import Addresses
    from dsdbd.config import ClusterFile, Config
    from dsdbd.meta.identity import Identity
    from dsdbd.meta.state import MetaState

log = structlog.get_logger("formation")


def adopt_cluster_file(identity: Identity | None, file: ClusterFile, config: Config) -> Identity | None:
    """Adopt the cluster file's secret if this node needs it, and return the node identity to use from now on.

    A cluster that was bootstrapped with the file is left unchanged, because it may be waiting for other nodes. Raises
    IdentityError, SecretError or StorageCorrupt.
    """
    meta_dir = config.meta.dir
    was_alone = identity is not None and is_new_to_node(file, meta_dir) and read_alone(identity, meta_dir)
    if was_alone and config.join and reset_if_empty(config):
        identity = None
    adopt_secret(file, meta_dir, is_new_node=identity is None or identity.phase is Phase.JOINING or was_alone)
    return identity


def follow_join_list(identity: Identity | None, config: Config, addresses: Addresses) -> Identity | None:
    """Reset an empty single node that has only ``-join``, and return the node identity to use from now on.

    A node that has given away its secret is left unchanged, because the recipient may be joining it. Raises
    IdentityError or StorageCorrupt.
    """
    if identity is None or identity.phase is not Phase.MEMBER or config.invitation or not may_apply(config):
        return identity
    names_others = not set(config.join) <= {addresses.tcp, addresses.meta_http}
    if not names_others or is_on_loopback(config) or not read_alone(identity, config.meta.dir):
        return identity
    open_join = read_metadata(config.meta.dir).state.open_join
    return None if open_join.is_open and not open_join.recipients and reset_if_empty(config) else identity


def reset_if_empty(config: Config) -> bool:
    """Move a single-node cluster's directories aside if it has no user data. Return True if they were moved."""
    is_empty = stores_nothing(read_metadata(config.meta.dir).state)
    if is_empty:
        _move_directories_aside(config)
    return is_empty


def stores_nothing(state: MetaState) -> bool:
    """Return True if the cluster has no users, no dropped objects and no database other than the internal database."""
    return state.databases.keys() <= {INTERNAL_DATABASE} and not state.users and not state.dropped


def _move_directories_aside(config: Config) -> None:
    """Rename the node's directories. The meta directory is renamed last, so that a restart resumes after a crash."""
    ending = time.strftime(".alone-%Y%m%dT%H%M%SZ", time.gmtime())
    found = [path for path in reversed(directories_of(config).values()) if path.exists()]
    with locked(config.meta.dir / "raft"):
        try:
            for path in found:
                path.rename(path.with_name(path.name + ending))
                fsync_dir(path.parent)
        except OSError as error:
            raise IdentityError(
                f"cannot reset this empty standalone node to join the cluster: renaming {error.filename} failed: "
                f"{error.strerror}. Move the contents of {', '.join(map(str, found))} elsewhere, and restart the "
                "node"
            ) from error
    make_dirs(config.meta.dir)
    log.warning(
        "this node ran alone and had stored nothing, starting as a new one", former=[f"{one}{ending}" for one in found]
    )
