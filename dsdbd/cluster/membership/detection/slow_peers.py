"""Sets slow peers (``slowness``) aside, and tracks which peers do the same with this node.

A peer is set aside in two steps. A probe first tells the peer, which stops serving its replicas. Only after its
response do writes stop waiting for it, so that no read misses an acknowledged write.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.detection.peer_state import WEDGED_S
from dsdbd.cluster.membership.detection.slowness import SLOW_ROUND_TRIP_S, SLOW_SYNC_S, Latency, SlowNodes

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer, WatchedPeers

log = structlog.get_logger("detector")
_MAX_DELAY_S = 2.0
"""The longest round-trip time by which a slow link extends timeouts."""


class SlowPeers:
    """The speed of all nodes, as seen from this node. Use it on the event loop."""

    def __init__(self, node: LocalNode, peers: WatchedPeers) -> None:
        self._node = node
        self._peers = peers
        self._slow = SlowNodes()
        self.sync: Latency | None = None
        """The latency of this node's disk, while ``own_slowness`` measures it."""
        self.aside: set[int] = set()
        """The slow data nodes that know that this node's writes do not wait for them."""
        self.is_set_aside = False
        """Whether the writes of any peer may not wait for this node."""
        self.set_aside_by_most = asyncio.Event()

    def slow(self) -> set[int]:
        """Return the IDs of the running data nodes, including this one, that are slow or that a node has set aside."""
        found = set(filter(self.is_slow, self._peers.by_data_id))
        if self._node.data_id is not None and (self.is_set_aside or self._peers.host in self._slow.reasons):
            found.add(self._node.data_id)
        return found

    def is_slow(self, data_id: int) -> bool:
        """Return True if another data node is running, but is slow or has been set aside by any node."""
        peer = self._peers.by_data_id.get(data_id)
        return (
            peer is not None
            and (peer.report.is_set_aside or peer.host in self._slow.reasons)
            and not peer.state.is_down
        )

    def round_trip_s(self, data_id: int) -> float:
        """Return the shortest recent round-trip time to a data node, or 0 if it is unknown."""
        peer = self._peers.by_data_id.get(data_id)
        return 0.0 if peer is None or peer.round_trips.latency is None else peer.round_trips.latency.least_s

    def knows_slow_sync(self) -> bool:
        """Return True if a recent sync on any running node was slow."""
        syncs = [self.sync, *(one.report.sync for one in self._peers.running())]
        return any(one and one.most_s >= SLOW_SYNC_S for one in syncs)

    def sets_aside(self, uuid: str) -> bool:
        """Return True if this node has set a peer aside, or is about to."""
        return uuid in self._peers.by_uuid and self._peers.by_uuid[uuid].aside_since_s is not None

    def problems(self) -> dict[str, str]:
        """Return a message about each running peer that this node finds slow, keyed by address."""
        found = {}
        for uuid, reason in self._slow.reasons.items():
            if (peer := self._peers.by_uuid.get(uuid)) is not None and not peer.state.is_down:
                action = " and has been set aside" if peer.report.is_set_aside else ""
                found[peer.address] = f"node {peer.address} is slow{action}: {reason}"
        return found

    def note_response(self, peer: WatchedPeer, began_s: float, now_s: float) -> None:
        """Record the duration of a probe, and whether the peer sets this node aside."""
        lag_s = self._node.loop_lag.recent_s() + (peer.report.lag_s or 0.0)
        peer.round_trips.record(began_s, now_s, lag_s)
        delay_s = now_s - began_s - lag_s
        peer.state.delay_s = min(delay_s, _MAX_DELAY_S) if delay_s >= SLOW_ROUND_TRIP_S else 0.0
        # The peer's announcement may have overtaken this response.
        peer.sets_us_aside = peer.report.sets_aside or began_s <= peer.set_us_aside_s

    def sum_up(self, now_s: float) -> set[str]:
        """Update whether this node is set aside, and return the peers whose writes may not wait for it."""
        # A peer that seems to be down may still be able to announce it.
        found = {
            one.uuid
            for one in self._peers.by_uuid.values()
            if one.sets_us_aside and (not one.state.is_down or now_s - one.set_us_aside_s < WEDGED_S)
        }
        self.is_set_aside = bool(found)
        if 2 * len({one.host for one in self._peers.remote if one.uuid in found}) > len(self._peers.representatives()):
            self.set_aside_by_most.set()
        else:
            self.set_aside_by_most.clear()
        return found

    def judge(self, now_s: float) -> None:
        """Decide which peers are slow, and which of them to set aside."""
        running = self._peers.representatives()
        syncs = {one.host: one.report.sync for one in running if one.report.sync}
        if self.sync:
            syncs[self._peers.host] = self.sync
        had_slow = bool(self._slow.reasons)
        self._slow.judge(
            syncs, {one.host: one.round_trips.latency for one in running if one.round_trips.latency}, now_s
        )
        if not (had_slow or self._slow.reasons):
            return
        needed = self._last_owners()
        for peer in self._peers.by_uuid.values():
            reason = self._slow.reasons.get(peer.host)
            peer.has_yielded = bool(reason) and (peer.has_yielded or (peer.sets_us_aside and peer.data_id in needed))
            is_possible = (
                peer.report.lag_s is not None and not peer.has_yielded and self._node.config.hinted_handoff.enabled
            )
            if reason and is_possible and peer.data_id not in needed:
                if peer.aside_since_s is None:
                    log.warning("slow node is set aside", address=peer.address, reason=reason)
                    peer.aside_since_s = now_s
                    peer.probe_now.set()
            elif peer.aside_since_s is not None:
                log.info("node is no longer set aside", address=peer.address)
                peer.aside_since_s = None
        self.aside &= {number for number, peer in self._peers.by_data_id.items() if peer.aside_since_s is not None}

    def _last_owners(self) -> set[int]:
        """Return the owners of the replicated shards that have no healthy owner, because reads need these nodes."""
        impaired = self._peers.down() | self.slow()
        if len(impaired) < 2:
            return set()
        groups = {place.shard.owners for place in self._node.shards.all().values()}
        return {owner for owners in groups if len(owners) > 1 and impaired.issuperset(owners) for owner in owners}
