"""`dsdbd detach`: turns a stopped copy of a data node into an independent cluster.

The origin record is written first and the identity last. After a crash in between, the node refuses to start, and
repeating the command completes the change.
"""

from __future__ import annotations

import asyncio
import hashlib
import secrets
import socket
import time
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from dsdbd.cluster.disks.losses import Losses
from dsdbd.cluster.disks.marks import DiskMarks
from dsdbd.cluster.membership.advertised_addresses import advertise
from dsdbd.cluster.membership.renaming.start import read_stopped
from dsdbd.cluster.rpc import secret
from dsdbd.config import HostProcess, load_config
from dsdbd.config.processes import process_config, stored_processes
from dsdbd.errors import ConfigError, IdentityError, StorageFailed
from dsdbd.meta.detachment import detached, missing_shards
from dsdbd.meta.identity import FILE_NAME, Phase, load_identity, save_identity
from dsdbd.meta.raft.log.offline import back_up_log, force_sole_voter, locked
from dsdbd.meta.state import DataNode, MetaNode, encode_state, hosts, lookups
from dsdbd.meta.stored_metadata import CACHE_NAME
from dsdbd.startup.origin import Origin, load_origin, save_origin
from dsdbd.startup.recover import is_confirmed, survey_cluster
from dsdbd.system.disk.durable_files import fsync_dir, make_dirs
from dsdbd.system.installation.accounts import become_owner
from dsdbd.system.process.output import write_output

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from dsdbd.cluster.local_node import Addresses
    from dsdbd.config import Config
    from dsdbd.meta.identity import Identity
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.stored_metadata import StoredMetadata
    from dsdbd.startup.command_line import Invocation


class _Sibling(NamedTuple):
    """An additional process of the copied service, with its entry in the copied metadata."""

    config: Config
    identity: Identity
    entry: DataNode

    def new_uuid(self, origin: Origin) -> str:
        """Return the UUID in the new cluster, which is the same if the command is repeated."""
        return hashlib.sha256(f"{origin.new_uuid} {self.entry.process}".encode()).hexdigest()[:32]


def run(invocation: Invocation, environ: Mapping[str, str]) -> int:
    """Print the plan, carry it out if it is confirmed, and return the exit code. Raises DSDBError."""
    config = load_config(invocation.config_path, environ, invocation.flags)
    meta_dir, marks = config.meta.dir, DiskMarks(config, frozenset())
    identity = load_identity(meta_dir)
    if identity is None or identity.data_id is None:
        raise IdentityError(f"{meta_dir} does not belong to a data node: there is nothing to detach")
    if not (config.meta.enabled and config.data.enabled):
        raise ConfigError("a detached node needs both roles: set enabled = true in [meta] and in [data]")
    if marks.is_in_use():
        raise IdentityError(f"a running node uses {meta_dir} or {config.data.dir}: only a stopped copy can be detached")
    addresses, _ = advertise(config, socket.gethostname())
    origin = load_origin(meta_dir)
    if origin is not None and (origin.new_uuid, addresses.tcp) == (identity.uuid, identity.tcp_addr):
        write_output(f"This node has already been detached from cluster {origin.cluster_id}. Nothing was changed.\n")
        return 0
    if origin is not None and origin.cluster_id != identity.cluster_id:
        origin = None
    if origin is None and addresses.tcp == identity.tcp_addr:
        _reject_member(config, identity)
    become_owner(meta_dir / FILE_NAME)
    with locked(meta_dir / "raft"):
        stored = read_stopped(meta_dir)
        siblings = _siblings(config, identity, stored.state)
        origin = origin or _origin_of(identity, stored.state, siblings)
        for one in siblings:
            DiskMarks(one.config, frozenset()).require_directories_of({one.entry.uuid, one.new_uuid(origin)})
        marks.require_directories_of({identity.uuid, origin.new_uuid})
        write_output(_plan(config, identity, addresses, origin))
        if not invocation.yes and not is_confirmed("Detach these directories from their cluster?"):
            write_output("Nothing was changed. Pass -yes to detach the copy.\n")
            return 1
        try:
            _detach(config, identity, addresses, stored, origin, marks)
        except OSError as error:
            raise StorageFailed(f"the copy is not detached yet: {error}; fix that and repeat the command") from error
    write_output(f"Done: start this node now. It is the only member of cluster {origin.new_cluster_id}.\n")
    return 0


def _reject_member(config: Config, identity: Identity) -> None:
    if answers := asyncio.run(survey_cluster(config, identity)).answers:
        raise IdentityError(
            f"this node has the address of the member {identity.tcp_addr} and reaches {min(answers)}, so it may be the "
            "original. If it is a copy, configure its own host name or address first"
        )


def _siblings(config: Config, identity: Identity, state: MetaState) -> list[_Sibling]:
    entries = {one.process: one for one in hosts.processes(state, identity.data_id)}
    found = []
    for number in stored_processes(config):
        own = process_config(config, HostProcess(number, number))
        if (stored := load_identity(own.meta.dir)) is None or number not in entries:
            raise IdentityError(
                f"process {number} is not a member in this copy, or {own.meta.dir} is missing: copy all directories "
                "while the number of processes is not changing, or load the points with dsdb import instead"
            )
        found.append(_Sibling(own, stored, entries[number]))
    return found


def _origin_of(identity: Identity, state: MetaState, siblings: list[_Sibling]) -> Origin:
    assert identity.data_id is not None
    if lookups.data_node(state, identity.data_id) is None:
        raise IdentityError("the copy's metadata does not list this node: load its points with dsdb import instead")
    addresses = frozenset(address for one in state.nodes for address in (one.tcp_addr, one.http_addr))
    missing = missing_shards(state, {identity.data_id, *(one.entry.id for one in siblings)})
    return Origin(identity.cluster_id, addresses, secrets.token_hex(16), secrets.token_hex(16), missing)


def _plan(config: Config, identity: Identity, addresses: Addresses, origin: Origin) -> str:
    own_secret = "set by the configuration; do not use the original's" if config.secret_source else "replaced"
    missing = "".join(f"  {one}\n" for one in origin.missing.values())
    if missing:
        missing += 'Queries omit their points until you load copies of their data nodes with "dsdb import".\n'
    return f"""\
{config.meta.dir} would become a new cluster at {addresses.tcp}.
Continue only if this is a copy: it can never be node {identity.tcp_addr} of cluster {origin.cluster_id} again.
kept:           points, databases, continuous queries, users and passwords
removed:        other nodes and subscriptions; hints are moved aside, and replication factors become 1
cluster secret: {own_secret}
backups:        need their own destination; the original cluster's backups are never changed
missing shards: {len(origin.missing) or "none"}
{missing}"""


def _detach(
    config: Config, identity: Identity, addresses: Addresses, stored: StoredMetadata, origin: Origin, marks: DiskMarks
) -> None:
    assert identity.data_id is not None
    meta_dir, uuid = config.meta.dir, origin.new_uuid
    meta = MetaNode(identity.meta_id or stored.state.max_node_id + 1, uuid, addresses.meta_http, addresses.tcp)
    siblings = _siblings(config, identity, stored.state)
    count = max((one.entry.process for one in siblings), default=1)
    data = [DataNode(identity.data_id, uuid, addresses.data_http, addresses.tcp, processes=count)]
    for one in siblings:
        entry = replace(data[0], id=one.entry.id, uuid=one.new_uuid(origin), first_uuid=uuid, process=one.entry.process)
        data.append(replace(entry, tcp_addr=advertise(one.config, socket.gethostname())[0].tcp))
    state = detached(stored.state, stored.last_index, origin.new_cluster_id, meta, data, time.time_ns())
    renewed = replace(
        identity,
        uuid=uuid,
        cluster_id=state.cluster_id,
        tcp_addr=addresses.tcp,
        phase=Phase.MEMBER,
        voters=(addresses.tcp,),
        meta_id=meta.id,
        follows=False,
        recovered_ns=state.recovered_ns,
    )
    save_origin(meta_dir, origin)
    if (meta_dir / secret.FILE_NAME).exists():
        secret.store_secrets(meta_dir, [secrets.token_hex(32).encode()])
    _move_hints_aside(config.hinted_handoff.dir, origin)
    Losses(meta_dir).add(incomplete=origin.missing)
    for one, entry in zip(siblings, data[1:], strict=True):
        own = replace(renewed, uuid=entry.uuid, tcp_addr=entry.tcp_addr, meta_id=None, data_id=entry.id)
        _reassign_sibling(one, own, origin)
    marks.reassign(identity, renewed)
    back_up_log(meta_dir / "raft", meta_dir / f"raft.before-{state.recovered_ns}")
    force_sole_voter(meta_dir / "raft", addresses.tcp, state.index, encode_state(state))
    (meta_dir / CACHE_NAME).unlink(missing_ok=True)
    save_identity(meta_dir, renewed)


def _reassign_sibling(sibling: _Sibling, renewed: Identity, origin: Origin) -> None:
    """Make an additional process a member of the new cluster. It inherits the new secret when it starts."""
    config = sibling.config
    _move_hints_aside(config.hinted_handoff.dir, origin)
    DiskMarks(config, frozenset()).reassign(sibling.identity, renewed)
    for name in (CACHE_NAME, secret.FILE_NAME):
        (config.meta.dir / name).unlink(missing_ok=True)
    save_identity(config.meta.dir, renewed)


def _move_hints_aside(directory: Path, origin: Origin) -> None:
    place = directory / f".detached-{origin.cluster_id}"
    for queue in [one for one in directory.glob("*") if one.name.isdecimal()]:
        make_dirs(place)
        queue.rename(place / queue.name)
        fsync_dir(place)
        fsync_dir(directory)
