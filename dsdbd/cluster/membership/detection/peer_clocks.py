"""Reads the peers' clocks from their probe responses, and corrects this node's clock if a majority disagrees."""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.clocks.agreed_time import AgreedTime, agreed_time, correction_ns
from dsdbd.cluster.membership.detection.peer_state import clock_ahead_s, clock_problems
from dsdbd.cluster.membership.detection.watched_peers import run_callbacks
from dsdbd.meta.state import hosts
from dsdbd.system.clock import elapsed_s

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer, WatchedPeers

log = structlog.get_logger("detector")


class PeerClocks:
    """The time according to the other nodes. Use it on the event loop, except where noted."""

    def __init__(self, node: LocalNode, peers: WatchedPeers) -> None:
        self._node = node
        self._peers = peers
        self._agreed_begin_ns: int | None = None
        self._on_version: list[Callable[[int], None]] = []

    def agreed_time(self) -> AgreedTime | None:
        """Return the time agreed by the hosts' clocks, or None if no majority is reachable. Thread-safe."""
        own, begin_ns = self._node.uuid, int(elapsed_s() * 1e9)
        host_of = {own: own} | hosts.by_uuid(self._node.metadata.state)
        clocks_ns = {
            host_of[one.uuid]: one.clock_begin_ns + begin_ns
            for one in tuple(self._peers.by_uuid.values())
            if one.uuid in host_of and one.clock_begin_ns and not one.state.is_down
        }
        clocks_ns[host_of[own]] = self._node.clock.host_ns()
        return agreed_time(clocks_ns.values(), len({*host_of.values()}))

    def agreed_now_ns(self) -> int | None:
        """Return the latest time that a majority of the members' clocks have reached, or None if unknown.

        Use this for irreversible actions such as expiring points, because the node's clock falls back to the host's
        time when no majority agrees.
        """
        agreed = self.agreed_time()
        return None if agreed is None else agreed.now_ns

    def clock_readings(self) -> list[tuple[float, float]]:
        """Return, for each live peer, when its clock was last read and how many seconds it is ahead.

        The offset is measured against this node's corrected clock.
        """
        corrected_s = self._node.clock.correction_ns / 1e9
        return [
            (one.clock_read_s, one.state.clock_ahead_s - corrected_s)
            for one in self._peers.remote
            if not one.state.is_down and one.clock_read_s > float("-inf")
        ]

    def clocks_ahead_s(self) -> dict[str, float]:
        """Return the seconds by which each live peer's clock is ahead of this host's clock, keyed by address."""
        return {one.address: one.state.clock_ahead_s for one in self._peers.running()}

    def problems(self) -> list[str]:
        """Return warnings about clock skew between this node and its peers."""
        return clock_problems({one.address: one.state.clock_ahead_s for one in self._peers.representatives()})

    def on_version(self, callback: Callable[[int], None]) -> None:
        """Register a callback that receives the newest write version that a peer reports in a probe response.

        The callback runs on the event loop.
        """
        self._on_version.append(callback)

    def note_response(self, peer: WatchedPeer, began_s: float, sent_ns: int, sent_s: float) -> None:
        """Record a peer's time, given the start of the probe by the monotonic, wall and ``elapsed_s`` clocks."""
        # This keeps the versions of a newly joined node above those that other nodes have already acknowledged.
        run_callbacks(self._on_version, peer.report.version)
        # Do not read the wall clock again, because it may have been stepped during the probe.
        received_ns = sent_ns + int((elapsed_s() - sent_s) * 1e9)
        peer.state.clock_ahead_s = ahead_s = clock_ahead_s(sent_ns, received_ns, peer.report.now_ns)
        peer.clock_begin_ns, peer.clock_read_s = sent_ns + int((ahead_s - sent_s) * 1e9), began_s

    def correct(self) -> None:
        """Correct this node's clock if a majority of the members agree on a different time.

        While no majority is reachable, the last agreed time is extrapolated.
        """
        clock, begin_ns = self._node.clock, int(elapsed_s() * 1e9)
        agreed = self.agreed_time()
        if agreed is not None and agreed.is_certain:
            self._agreed_begin_ns = agreed.now_ns - begin_ns
        if self._agreed_begin_ns is None:
            return
        was_ns = clock.correction_ns
        clock.correction_ns = correction_ns(self._agreed_begin_ns + begin_ns - clock.host_ns(), was_ns)
        if bool(clock.correction_ns) != bool(was_ns):
            ahead_s = round(-(clock.correction_ns or was_ns) / 1e9, 1)
            if was_ns:
                log.info("clock agrees with the other nodes again", was_ahead_s=ahead_s)
            else:
                log.warning("clock is wrong, using the time of the other nodes", ahead_s=ahead_s)
