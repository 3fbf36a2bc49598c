"""Derives from the probe responses whether this node may have missed writes, which is evidence for the ``Verdict``."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from dsdbd.cluster.membership.detection.outages import Outages
from dsdbd.cluster.membership.detection.watched_peers import run_callbacks
from dsdbd.system.clock import elapsed_s

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.link_reports import LinkReports
    from dsdbd.cluster.membership.detection.peer_state import Ticks
    from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer, WatchedPeers


class MissedWrites:
    """The writes that peers may have accepted without this node. Use it on the event loop, except where noted."""

    def __init__(
        self, node: LocalNode, marks: DiskMarks, peers: WatchedPeers, links: LinkReports, ticks: Ticks
    ) -> None:
        self._node = node
        self._marks = marks
        self._peers = peers
        self._links = links
        self._ticks = ticks
        self._bypassing: set[str] = set()
        self.are_reported = False
        """Whether a running peer writes without this node, or holds hints for it."""
        self.stranded: list[set[int]] = []
        """The groups of data nodes that have all missed the writes of a member that is now down. Thread-safe."""
        self.outages = Outages(node.uuid)
        self.on_undelivered: list[Callable[[], None]] = []
        """Called when a peer that wrote without this node disappears, or reconnects but keeps no hints."""

    def are_possible(self) -> bool:
        """Return True if peers may hold writes that have not reached this node yet. Thread-safe."""
        return self.are_reported or self._ticks.was_paused(elapsed_s())

    def are_known_to(self, data_id: int) -> bool:
        """Return True if a data node is able to report whether it holds writes that this node is missing."""
        peer = self._peers.by_data_id.get(data_id)
        return peer is not None and peer.report.owes is not None and not self._ticks.was_paused(elapsed_s())

    def awaits_first_response(self) -> bool:
        """Return True if probing has just begun: no peer has responded yet, but not all of them have failed."""
        peers = self._peers.remote or self._peers.by_uuid.values()
        if not self._peers.is_known or any(one.started_ns for one in peers):
            return False
        return not peers or not all(one.state.reason for one in peers)

    def has_current_testimonies(self) -> bool:
        """Return True if no running peer holds writes for this node, and ``outliving`` is more than a forecast."""
        down = {uuid for uuid, one in self._peers.by_uuid.items() if one.state.is_down}
        return not self.are_possible() and self.outages.is_current(down, self._peers.by_uuid.keys() - down)

    def outliving(self, shards: Iterable[int], owners: Collection[int]) -> set[int]:
        """Return the shards whose local replicas have outlived the given data nodes and all nodes that are down."""
        down = {uuid for uuid, one in self._peers.by_uuid.items() if one.state.is_down or one.data_id in owners}
        if not down or self._marks.may_have_lost_data:
            return set()
        return self.outages.outliving(shards, down, self._peers.by_uuid.keys() - down)

    def note_response(self, peer: WatchedPeer, began_s: float) -> None:
        """Record what a response says about outages. Call this while the peer is still listed as silent."""
        uuid, answer, outages = peer.uuid, peer.report, self.outages
        bypassed = [other for one in answer.links or () if one.origin == uuid for other in one.unreachable + one.owed]
        outages.note_alive(uuid, time.monotonic())
        outages.note_response(uuid, began_s, answer.testimony, bypassed)
        if answer.lost_data:
            outages.note_lost_data(uuid)
        # A peer that was unreachable until now may not know yet that it has missed writes.
        elif answer.serves and answer.behind is not None and uuid not in self._peers.silent:
            outages.note_complete(uuid, began_s, answer.behind)

    def sum_up(self, setting_aside: set[str]) -> None:
        """Combine the latest reports of all peers."""
        running, silent = self._peers.running(), self._peers.silent
        # A peer can set this node aside, write without it and stop, all before its next link report.
        bypassing = self._links.bypassing(self._node.uuid, silent) | setting_aside
        if ended := self._bypassing - bypassing:
            with_hints = {one.uuid for one in running if one.report.owes is not None} - silent.keys()
            if ended - with_hints:
                run_callbacks(self.on_undelivered)
        self._bypassing = bypassing
        self.stranded = [
            {one.id for one in self._node.metadata.state.data_nodes if one.uuid in peers}
            for origin, peers in self._links.stranded.items()
            if origin in self._peers.by_uuid
        ]
        self.are_reported = bool(bypassing) or any(one.excludes_us or one.report.owes for one in running)
