"""Checks the reachability, latency and clocks of the peers listed in the configuration or the metadata."""

from __future__ import annotations

import time
from email.utils import parsedate_to_datetime
from typing import TYPE_CHECKING

from dsdb_cli.errors import ConnectionFailed
from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import Endpoint
from dsdb_tools.diagnosis.doctor.findings import Finding, Urgency, judged
from dsdbd.config import split_address
from dsdbd.errors import CorruptData, StartError
from dsdbd.meta.identity import load_identity
from dsdbd.meta.raft.api import RaftTimings
from dsdbd.meta.state import hosts
from dsdbd.meta.stored_metadata import read_metadata

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from dsdbd.config import Config

_REQUESTS = 3
_TIMEOUT_S = 3.0
_MAX_ROUND_TRIP_S = RaftTimings().append_period_s
"""The round-trip time that triggers a warning: the Raft heartbeat interval. Higher latency can cause elections."""
_MAX_CLOCK_SKEW_S = 1.0
"""The clock skew that triggers a warning. The nodes use the same threshold."""


def known_peers(config: Config) -> list[str]:
    """Return the peer addresses from the metadata, or the join list if this node is not yet a member."""
    try:
        state, identity = read_metadata(config.meta.dir).state, load_identity(config.meta.dir)
    except (OSError, CorruptData, StartError):  # the metadata is unreadable for this user, or is being written
        return list(config.join)
    if not state.nodes or identity is None:
        return list(config.join)
    return sorted(hosts.other_addresses(state, identity.uuid))


def peer_findings(peers: Iterable[str]) -> Iterator[Finding]:
    """Ping each peer, and yield the results of checking its latency and its clock skew."""
    for peer in peers:
        yield from _check_peer(peer)


def _check_peer(peer: str) -> Iterator[Finding]:
    host, port = split_address(peer)
    client, took_s, apart_s = Client(Endpoint(host, port)), [], 0.0
    subject, needed = f"node {peer}", f"a response within {_MAX_ROUND_TRIP_S * 1000:g} ms"
    try:
        for _ in range(_REQUESTS):
            sent_s, started_s = time.time(), time.perf_counter()
            answer = client.open("GET", "/ping", timeout_s=_TIMEOUT_S)
            for _ in client.pieces(answer):
                pass
            took_s.append(time.perf_counter() - started_s)
            apart_s = clock_skew_s(answer.headers.get("Date", ""), sent_s, time.time())
    except ConnectionFailed as error:
        reason = error.message.splitlines()[0].rpartition(": ")[2]
        advice = "start that node, or fix the network, name resolution or firewall between the hosts"
        yield Finding(Urgency.FAIL, subject, reason, needed, advice)
        return
    finally:
        client.close()
    # Use the fastest ping, because the first request also opens the connection.
    yield judged(
        subject,
        f"{min(took_s) * 1000:.1f} ms",
        needed,
        "reduce the network latency or use a closer node: writes wait for acknowledgements from other owners",
        urgency=Urgency.WARN if min(took_s) > _MAX_ROUND_TRIP_S else None,
    )
    yield judged(
        f"clock of {peer}",
        f"at least {apart_s:.0f} s apart" if apart_s > _MAX_CLOCK_SKEW_S else "within 1 s of this host",
        f"at most {_MAX_CLOCK_SKEW_S:g} s apart",
        "correct the inaccurate clock, and run a time service on both hosts",
        urgency=Urgency.WARN if apart_s > _MAX_CLOCK_SKEW_S else None,
    )


def clock_skew_s(date: str, sent_s: float, received_s: float) -> float:
    """Return a lower bound on the clock skew, given a peer's ``Date`` header and the local request times."""
    try:
        shown_s = parsedate_to_datetime(date).timestamp()
    except ValueError:
        return 0.0
    return max(0.0, shown_s - received_s, sent_s - (shown_s + 1))
