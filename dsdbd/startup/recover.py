"""`dsdbd recover`: makes this stopped node the only voter after a majority of the voters is lost.

``meta.recovery`` decides whether recovery is allowed. The old Raft log is kept next to the new log. A crash at any
point leaves either the old or the new log in place, and the next startup asks the operator to repeat an interrupted
recovery.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.membership.bootstrap import hello
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.cluster.rpc.secret import link_security, resolve_secret
from dsdbd.config import load_config
from dsdbd.errors import CorruptData, DSDBError, ForeignCluster, IdentityError, StorageCorrupt
from dsdbd.meta.identity import FILE_NAME, Phase, load_identity, save_identity
from dsdbd.meta.raft.log.offline import back_up_log, force_sole_voter, locked
from dsdbd.meta.recovery import Survey, Witness, consequences, recovered, refusal
from dsdbd.meta.state import encode_state
from dsdbd.meta.stored_metadata import CACHE_NAME, read_metadata
from dsdbd.system.installation.accounts import become_owner
from dsdbd.system.process.output import write_output

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from dsdbd.config import Config
    from dsdbd.meta.identity import Identity
    from dsdbd.startup.command_line import Invocation

_UNKNOWN = Witness(0)
_DONE = """\
Done: start this node now. Surviving nodes, and previous voters that come back, rejoin it automatically.
Use "dsdb node replace" to remove the nodes that are permanently lost.
"""


def run(invocation: Invocation, environ: Mapping[str, str]) -> int:
    """Print the recovery plan, carry it out if it is confirmed, and return the exit code. Raises DSDBError."""
    config = load_config(invocation.config_path, environ, invocation.flags)
    meta_dir = config.meta.dir
    identity = load_identity(meta_dir)
    if identity is None or identity.phase is not Phase.MEMBER:
        raise IdentityError(f"{meta_dir} does not belong to a cluster member: there is nothing to recover")
    if asyncio.run(_is_running(config, identity)):
        raise IdentityError(f"this node is running at {identity.tcp_addr}: stop it first")
    # Drop privileges only now, because the service account may be unable to load what the steps above need.
    become_owner(meta_dir / FILE_NAME)
    with locked(meta_dir / "raft"):
        survey = asyncio.run(survey_cluster(config, identity))
        reason = refusal(survey)
        if reason:
            raise IdentityError(reason)
        write_output(consequences(survey, _written_ns(meta_dir)))
        if not invocation.yes and not is_confirmed("Continue with this node as the only voter?"):
            write_output("Nothing was changed. Pass -yes to run the recovery.\n")
            return 1
        _recover(meta_dir, identity, survey)
    write_output(_DONE)
    return 0


def _recover(meta_dir: Path, identity: Identity, survey: Survey) -> None:
    state = recovered(survey, time.time_ns())
    back_up_log(meta_dir / "raft", meta_dir / f"raft.before-{state.recovered_ns}")
    # Save the identity first. If it is ahead of the metadata after a crash, the node contacts no other voter and asks
    # the operator to repeat the recovery.
    renewed = msgspec.structs.replace(
        identity, voters=(identity.tcp_addr,), follows=False, recovered_ns=state.recovered_ns
    )
    save_identity(meta_dir, renewed)
    force_sole_voter(meta_dir / "raft", identity.tcp_addr, state.index, encode_state(state))


def _peers(config: Config, identity: Identity) -> PeerClient:
    secret = resolve_secret(config, founds=lambda: False)
    security = link_security(config, secret)
    return PeerClient(security, lambda: (identity.cluster_id, identity.uuid), write_connections=1)


async def _is_running(config: Config, identity: Identity) -> bool:
    """Return True if this node's daemon responds. The Raft lock alone would not detect a running non-voter."""
    peers = _peers(config, identity)
    try:
        return (await hello(peers, identity.tcp_addr, cluster_id=identity.cluster_id)).uuid == identity.uuid
    except DSDBError:
        return False
    finally:
        await peers.close()


async def survey_cluster(config: Config, identity: Identity) -> Survey:
    """Read the local metadata, and request the state of every other member."""
    try:
        stored = read_metadata(config.meta.dir)
    except (CorruptData, OSError) as error:
        raise StorageCorrupt(f"the metadata in {config.meta.dir} cannot be read: {error}") from error
    state = stored.state
    others = {*stored.voters, *(one.tcp_addr for one in state.nodes)}
    peers = _peers(config, identity)
    try:
        asked = sorted(others - {identity.tcp_addr})
        answers = await asyncio.gather(*(_probe_member(peers, address, identity) for address in asked))
    finally:
        await peers.close()
    found = {address: answer for address, answer in zip(asked, answers, strict=True) if answer is not None}
    return Survey(identity.tcp_addr, state, stored.voters, stored.last_index, found)


async def _probe_member(peers: PeerClient, address: str, identity: Identity) -> Witness | None:
    """Return a member's state, or None if it is unreachable or now belongs to another cluster."""
    try:
        answer = await hello(peers, address, cluster_id=identity.cluster_id)
    except (PeerUnreachable, ForeignCluster):
        return None
    except DSDBError:
        # A process responded at this address, so treat the member as present.
        return _UNKNOWN
    if answer.cluster_id != identity.cluster_id:
        return None
    return Witness(answer.applied_index, answer.recovered_ns, answer.leader, answer.voters)


def _written_ns(meta_dir: Path) -> int:
    """Return the time at which the metadata files were last modified, in nanoseconds."""
    files = (meta_dir / "raft" / "raft.journal", meta_dir / "raft" / "raft.snap", meta_dir / CACHE_NAME)
    return max((file.stat().st_mtime_ns for file in files if file.exists()), default=0)


def is_confirmed(question: str) -> bool:
    """Ask a question in a terminal, and return True if the operator agrees."""
    if not sys.stdin.isatty():
        return False
    sys.stdout.write(f"{question} Type yes: ")
    sys.stdout.flush()
    return sys.stdin.readline().strip().lower() in ("y", "yes")
