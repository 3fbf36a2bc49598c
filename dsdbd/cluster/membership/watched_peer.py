"""The failure detector's record of one peer: its liveness, clock, link quality and last reported state."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.membership.peer_state import NOT_REPORTED_S, PeerState

if TYPE_CHECKING:
    import asyncio

    from dsdbd.cluster.rpc.link_quality import LinkQuality


class WatchedPeer(msgspec.Struct):
    """The state of one probed peer. Use it on the event loop."""

    uuid: str
    address: str
    state: PeerState
    data_id: int | None
    number: int
    """The node ID that the peer embeds in write versions."""
    serves: bool
    settled: bool
    task: asyncio.Task[None]
    clear_index: int
    probe_now: asyncio.Event
    """Set to trigger an immediate probe."""
    link: LinkQuality
    kept_for_s: float = NOT_REPORTED_S
    clock_read_s: float = float("-inf")
    clock_begin_ns: int = 0
    """The peer's clock reading at ``elapsed_s`` 0, which is unaffected by jumps of the local clock."""
    limit: asyncio.Timeout | None = None
    """The timeout of the probe in progress."""
    downs: int = 0
    started_ns: int = 0
    """The start time of the peer process that last responded."""
    feature_level: int = 0
    excludes_us: bool = False
    """Whether the peer is believed to consider this node down."""
    owes_writes: bool | None = False
    """Whether the peer holds writes that this node may be missing; None if the peer cannot tell."""
    recovered_ns: int = 0
    """The time of the last metadata recovery known to the peer."""
    is_full: bool = False
    restricts_series: bool | None = None
    accepts_batch_lists: bool = False
    expects_leader: bool = True
    protections: dict[str, bool] = {}
    cluster_file: str = ""
    """The digest of the peer's cluster file, or "" if it has none."""

    @property
    def may_restrict_series(self) -> bool:
        """Whether the peer can reject new series. This is assumed until it responds to the first probe."""
        return bool(self.restricts_series) or not (self.started_ns or self.state.is_down)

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
