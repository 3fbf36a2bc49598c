"""Checks with peers at startup whether this node's directories are stale or the metadata was recovered."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import structlog

from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError

if TYPE_CHECKING:
    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("disks")
_ASK_TIMEOUT_S = 1.0
_BARRIER_TIMEOUT_S = 5.0
_RETRY_DELAY_S = 1.0


class PeerMemory(NamedTuple):
    """What peers remember about this node, which reveals at startup whether its disks are an outdated copy.

    ``number`` is the highest generation number that peers remember for its directories, ``recovered_ns`` is the time of
    the latest metadata recovery, and ``addresses`` are the addresses under which peers know this node. The values are
    zero or empty if no peer is reachable.
    """

    number: int
    recovered_ns: int
    addresses: frozenset[str]


async def query_peer_memory(node: LocalNode, marks: DiskMarks) -> PeerMemory:
    """Ask the peers for their records of this node, to detect that its disks are an outdated copy.

    Call this before opening a storage directory or voting in a Raft election.
    """
    known = {
        *marks.addresses,
        *(node.join if marks.addresses else ()),
        *(() if node.identity is None else node.identity.voters),
    } - {node.addresses.tcp}
    answers = [one for one in await asyncio.gather(*(probe(node, one) for one in known)) if one is not None]
    return PeerMemory(
        max((one.remembered for one in answers), default=0),
        max((one.recovered_ns for one in answers), default=0),
        frozenset(one.known_at for one in answers if one.known_at),
    )


async def catch_up(node: LocalNode, marks: DiskMarks) -> None:
    """Resume Raft voting once a metadata directory that was restored from an outdated copy has caught up."""
    while marks.has_old_metadata:
        try:
            await node.metadata.barrier(_BARRIER_TIMEOUT_S)
            if node.metadata.raft is not None:
                node.metadata.raft.vote_again()
            await asyncio.to_thread(marks.caught_up)
            log.info("older copy of the metadata has caught up")
        except (DSDBError, OSError) as error:
            log.info("older copy of the metadata has not caught up yet", reason=str(error))
            await asyncio.sleep(_RETRY_DELAY_S)


async def probe(node: LocalNode, address: str, *, raises: tuple[type[DSDBError], ...] = ()) -> ProbeResponse | None:
    """Probe the node at ``address`` once, and return None if it does not respond as a member of this cluster."""
    try:
        async with asyncio.timeout(_ASK_TIMEOUT_S):
            raw = await node.peers.call(address, "GET", "/cluster/pulse", timeout_s=_ASK_TIMEOUT_S)
        return decode_json(raw, ProbeResponse)
    except raises:
        raise
    except (DSDBError, msgspec.MsgspecError, TimeoutError):
        return None
