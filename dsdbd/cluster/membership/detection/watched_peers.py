"""What the probes have found out about each peer. ``FailureDetector`` updates it, and its helpers read it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.membership.detection.peer_state import PROBE_PERIOD_S, UNREACHABLE_S, PeerState
from dsdbd.cluster.membership.detection.slowness import LatencyWindow
from dsdbd.cluster.rpc.link_quality import LinkQuality

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable

log = structlog.get_logger("detector")


class WatchedPeer(msgspec.Struct):
    """The failure detector's state for one peer. Use it on the event loop."""

    uuid: str
    address: str
    state: PeerState
    task: asyncio.Task[None]
    report: ProbeResponse = ProbeResponse("", 0, True, owes=False)
    """The peer's last response, or what is assumed until its first one."""
    data_id: int | None = None
    number: int = 0
    """The node ID that the peer embeds in write versions."""
    host: str = ""
    probe_now: asyncio.Event = msgspec.field(default_factory=asyncio.Event)
    """Set to trigger an immediate probe."""
    link: LinkQuality = msgspec.field(default_factory=LinkQuality)
    clock_read_s: float = float("-inf")
    clock_begin_ns: int = 0
    """The peer's wall-clock time, extrapolated back to the zero point of the local ``elapsed_s`` clock.

    In this form, the reading is not affected by jumps of the local wall clock.
    """
    limit: asyncio.Timeout | None = None
    """The timeout of the probe in progress."""
    downs: int = 0
    started_ns: int = 0
    """The start time of the peer process that last responded."""
    excludes_us: bool = False
    """Whether the peer is believed to consider this node down."""
    has_diverged: bool = False
    round_trips: LatencyWindow = msgspec.field(default_factory=LatencyWindow)
    aside_since_s: float | None = None
    """When this node decided to set the peer aside, or None if writes wait for the peer."""
    has_yielded: bool = False
    """Whether this node refrains from setting the peer aside, because each of the two finds the other slow."""
    sets_us_aside: bool = False
    set_us_aside_s: float = float("-inf")
    """When a probe from the peer last announced that it sets this node aside."""

    def link_problem(self) -> str:
        """Describe a lossy or slow link. A very slow link gets no new connections for the kernel to time."""
        if self.link.is_doubtful and self.state.delay_s >= PROBE_PERIOD_S:
            return self.link.problem() or f"high latency: the round-trip time is {self.state.delay_s * 1e3:.0f} ms"
        return self.link.problem()

    def is_silent(self, now_s: float) -> bool:
        """Return True if writes may not reach the peer. A link can already be broken when this node starts."""
        longest_s = UNREACHABLE_S + self.state.delay_s if self.started_ns else PROBE_PERIOD_S
        return self.state.is_down or now_s - self.state.seen_s > longest_s

    def figures(self, now_s: float) -> dict[str, float]:
        """Return the ``dsdb_peer`` metrics for this peer and its link."""
        return {
            "up": float(not self.state.is_down),
            "downs": float(self.downs),
            "seenSecondsAgo": max(0.0, now_s - self.state.seen_s),
            "clockAheadSeconds": self.state.clock_ahead_s,
            "roundTripSeconds": self.link.rtt_s,
            "packetsResentLately": float(self.link.lost[0]),
        }


class WatchedPeers:
    """The state of every other member. Use it on the event loop."""

    def __init__(self, own: str) -> None:
        self.is_known = False
        """Whether the members have been read from the metadata."""
        self.by_uuid: dict[str, WatchedPeer] = {}
        self.by_data_id: dict[int, WatchedPeer] = {}
        self.host = own
        """The host of this node."""
        self.remote: list[WatchedPeer] = []
        """The peers on other hosts. Siblings share this node's clock, disk and network, so they confirm nothing."""
        self.silent: dict[str, float] = {}
        """Maps each peer that this node cannot reach to the time of its last response."""

    def running(self) -> list[WatchedPeer]:
        """Return the peers that are not down."""
        return [one for one in self.by_uuid.values() if not one.state.is_down]

    def down(self) -> set[int]:
        """Return the IDs of the data nodes that are down."""
        return {number for number, one in self.by_data_id.items() if one.state.is_down}

    def representatives(self) -> Collection[WatchedPeer]:
        """Return the first running process of each other host."""
        found: dict[str, WatchedPeer] = {}
        for one in self.remote:
            if not one.state.is_down:
                found.setdefault(one.host, one)
        return found.values()


def run_callbacks(callbacks: Iterable[Callable[..., None]], *args: object) -> None:
    """Call each callback, so that an error in one of them stops neither the others nor the probes."""
    for callback in callbacks:
        try:
            callback(*args)
        except Exception:
            log.exception("internal error in a callback of the failure detector")
