"""Records outages, leader changes, removals and scheduled backups.

Every node does so, because any other node can fail or run an older version.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from dsdbd.cluster.event_history import NODE_DOWN, NODE_UP
from dsdbd.cluster.membership.detection.peer_state import PROBE_PERIOD_S
from dsdbd.coordinator.events.exchange import keeps_events
from dsdbd.limits import MAX_EVENTS_PER_KIND

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer

_STARTUP_S = 30.0
"""How long a peer may take to respond for the first time. Nodes that start together are not an outage."""


class ClusterObserver:
    """Turns the state of the failure detector, Raft and the metadata into events."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        self._started_ns: dict[str, int] = {}
        """The start time of each peer, or 0 if it has never responded and that has been recorded."""
        self._tombstones: object = None
        detector.on_transition.append(self._note_transition)

    async def run(self) -> None:
        """Observe the cluster until cancelled."""
        while True:
            self._note_leader()
            self._note_removals()
            self._note_backup()
            for peer in self._detector.peers():
                self._note_process(peer)
            await self._node.solitude.pause(PROBE_PERIOD_S)

    def _note_transition(self, peer: WatchedPeer) -> None:
        if not peer.state.is_down:
            self._record_up(peer)
        elif peer.started_ns:
            self._note_process(peer)
            self._record_down(peer)

    def _record_down(self, peer: WatchedPeer) -> None:
        # The observer is named because, in a network partition, each side reports the other.
        message = f"Node {peer.address} became unreachable from {self._node.addresses.tcp}."
        self._node.events.record(NODE_DOWN, message, node=peer.address)

    def _record_up(self, peer: WatchedPeer) -> None:
        if (outage := self._node.events.open_outage(peer.address)) is not None:
            # The outage may have been reported by a node whose clock is ahead.
            time_ns = max(self._node.clock.now_ns(), outage.time_ns + 1)
            message = f"Node {peer.address} is reachable again after {(time_ns - outage.time_ns) / 1e9:,.1f} s."
            self._node.events.record(NODE_UP, message, time_ns=time_ns, node=peer.address)

    def _note_process(self, peer: WatchedPeer) -> None:
        """Record what happened to a peer while this node was stopped, and the restarts of older versions."""
        known_ns, events = self._started_ns.get(peer.uuid), self._node.events
        if known_ns == peer.started_ns:
            return
        if not peer.started_ns:
            if not peer.state.is_down or time.monotonic() - peer.state.since_s < _STARTUP_S:
                return
            if events.open_outage(peer.address) is None:
                self._record_down(peer)
        elif not known_ns and not peer.state.is_down:
            self._record_up(peer)
        elif known_ns and not keeps_events(peer):
            key, message = f"{peer.uuid} {peer.started_ns}", f"Node {peer.address} restarted (version before 0.4.0)."
            events.record("node_restart", message, key=key, time_ns=peer.started_ns, node=peer.address)
        self._started_ns[peer.uuid] = peer.started_ns

    def _note_leader(self) -> None:
        if (raft := self._node.metadata.raft) is None:
            return
        leader, status = raft.leader(), raft.status()
        # The Raft thread may have begun another term in between.
        if leader and status.has_quorum and leader == raft.leader():
            message = f"Node {leader} became the leader (Raft term {status.term})."
            self._node.events.record("leader_change", message, key=f"{status.leader} {status.term}", node=leader)

    def _note_backup(self) -> None:
        state = self._node.metadata.state
        if (run := state.backup) is not None and run.ended_ns:
            kind, outcome = ("backup_failure", f"failed: {run.problem}") if run.problem else ("backup", "completed.")
            message = f"The scheduled backup to {run.destination} {outcome}"
            address = next((one.tcp_addr for one in state.nodes if one.uuid == run.node), "")
            self._node.events.record(kind, message, key=str(run.begun_ns), time_ns=run.ended_ns, node=address)

    def _note_removals(self) -> None:
        tombstones = self._node.metadata.state.tombstones
        if tombstones is self._tombstones:
            return
        self._tombstones = tombstones
        for one in tombstones[-MAX_EVENTS_PER_KIND:]:
            if one.uuid not in self._node.members:
                self._started_ns.pop(one.uuid, None)
            self._node.events.record(
                "node_removal",
                f"{one.role.value.capitalize()} node {one.id} ({one.tcp_addr}) was removed from the cluster.",
                key=f"{one.uuid} {one.id}",
                time_ns=one.removed_at_ns,
                node=one.tcp_addr,
            )
