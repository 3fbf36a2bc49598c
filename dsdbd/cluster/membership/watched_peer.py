"""What the failure detector knows of one peer: its state, its clock, its link, and what it reported last."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.membership.peer_state import UNTOLD_S, PeerState

if TYPE_CHECKING:
    import asyncio

    from dsdbd.cluster.rpc.link_quality import LinkQuality


class WatchedPeer(msgspec.Struct):
    """One peer; used on the event loop."""

    uuid: str
    address: str
    state: PeerState
    data_id: int | None
    number: int
    """Its number in the versions of writes."""
    serves: bool
    settled: bool
    task: asyncio.Task[None]
    clear_index: int
    probe_now: asyncio.Event
    """Set when there is a reason to probe at once."""
    link: LinkQuality
    kept_for_s: float = UNTOLD_S
    clock_read_s: float = float("-inf")
    clock_begin_ns: int = 0
    """What its clock showed when ``elapsed_s`` was 0, so that a jump of this node's clock does not move it."""
    limit: asyncio.Timeout | None = None
    """Time-out of the probe that is under way."""
    downs: int = 0
    started_ns: int = 0
    """When the process that answered last was started."""
    feature_level: int = 0
    excludes_us: bool = False
    """Whether it counts this node as down, as far as is known."""
    owes_writes: bool | None = False
    """Whether it has writes that this node may miss; None where it cannot tell."""
    recovered_ns: int = 0
    """The last recovery of the metadata that it knows."""
    is_full: bool = False
    restricts_series: bool | None = None
    accepts_batch_lists: bool = False
    expects_leader: bool = True
    protections: dict[str, bool] = {}
    cluster_file: str = ""
    """Digest of the file for all machines that it was started with; empty without one."""

    @property
    def may_restrict_series(self) -> bool:
        """Whether it can reject new series. This is assumed until it responds to the first probe."""
        return bool(self.restricts_series) or not (self.started_ns or self.state.is_down)

    def figures(self, now_s: float) -> dict[str, float]:
        """What is known of the node and its link: names as in ``dsdb_peer`` of the metrics."""
        return {
            "up": float(not self.state.is_down),
            "downs": float(self.downs),
            "seenSecondsAgo": max(0.0, now_s - self.state.seen_s),
            "clockAheadSeconds": self.state.clock_ahead_s,
            "roundTripSeconds": self.link.rtt_s,
            "packetsResentLately": float(self.link.lost[0]),
        }
