"""Establishes that a node has missed nothing from peers that are down. This module performs no I/O.

After a restart or a stall, a replica cannot be compared with an owner that is down. That is unnecessary if the replica
has *outlived* the owner: it was up to date at some time after the owner stopped, and the owner has not run since. Every
node observes both facts in its probes, and testifies to them in its responses.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from dsdbd.cluster.membership.detection.peer_state import PROBE_PERIOD_S, WEDGED_S

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

Testimony = dict[str, frozenset[int]]
"""Maps each stopped peer that a node has outlived to the exceptions: the shards that have been behind ever since."""


class Outages:
    """What this node has observed of its peers' outages. Nodes are identified by UUID, and times are monotonic."""

    def __init__(self, own: str) -> None:
        self._own = own
        self._alive_s: dict[str, float] = {}
        self._gone_s: dict[str, float] = {}
        """The start of the first failed probe after each peer's last sign of life."""
        self._failed_s: dict[str, float] = {}
        self._reports: dict[str, tuple[float, frozenset[int]]] = {}
        """When each node last reported the shards in which it is behind, and those shards."""
        self._survivors: dict[str, dict[str, frozenset[int]]] = {}
        """For each stopped peer and each node, the shards that were in all of the node's reports since the stop."""
        self._bypassed: dict[str, Collection[str]] = {}
        self._testimonies: dict[str, tuple[float, Testimony]] = {}
        self._resumed_s = self._watching_since_s = -math.inf

    def note_alive(self, peer: str, now_s: float) -> None:
        """Record any sign that a peer is running."""
        self._alive_s[peer] = now_s
        self._gone_s.pop(peer, None)
        self._survivors.pop(peer, None)

    def note_failed_probe(self, peer: str, began_s: float) -> None:
        """Record a probe without a response."""
        self._failed_s[peer] = began_s
        if began_s >= max(self._alive_s.get(peer, -math.inf), self._watching_since_s):
            self._gone_s.setdefault(peer, began_s)
            for node in self._reports:  # Reports may have arrived while the probe was waiting.
                self._apply_report(node, peer)

    def note_response(self, peer: str, began_s: float, outlived: Testimony, bypassed: Collection[str]) -> None:
        """Record a peer's testimony about this node, and the nodes that are missing the peer's writes."""
        self._testimonies[peer], self._bypassed[peer] = (began_s, outlived), bypassed

    def note_complete(self, node: str, at_s: float, behind: frozenset[int]) -> None:
        """Record that all replicas of a node were up to date, except for those of the shards ``behind``."""
        self._reports[node] = at_s, behind
        for peer in self._gone_s:
            self._apply_report(node, peer)

    def _apply_report(self, node: str, peer: str) -> None:
        at_s, behind = self._reports[node]
        if at_s >= self._gone_s[peer]:
            survivors = self._survivors.setdefault(peer, {})
            survivors[node] = survivors.get(node, behind) & behind

    def note_lost_data(self, node: str) -> None:
        """Record that a node may no longer have the points that it once had."""
        self._reports.pop(node, None)
        for survivors in self._survivors.values():
            survivors.pop(node, None)

    def note_pause(self, pause_s: float, now_s: float) -> None:
        """Record a stall of this process. During a long one, a peer may have run unnoticed."""
        self._resumed_s = now_s
        if pause_s > WEDGED_S:
            self._watching_since_s = now_s
            self._gone_s.clear()
            self._survivors.clear()

    def outlived_by(self, node: str) -> Testimony:
        """Return the peers that a node has outlived, according to this node's own observations."""
        return {
            peer: survivors[node]
            for peer, survivors in self._survivors.items()
            if node in survivors and node not in self._bypassed.get(peer, ())
        }

    def outliving(self, shards: Iterable[int], down: set[str], running: Iterable[str]) -> set[int]:
        """Return the shards whose local replicas have outlived all peers that are down, by the latest testimonies.

        Without a testimony, this node's own observations decide. The result is only a forecast unless ``is_current``.
        """
        testimonies = [self._testimonies[peer][1] for peer in running if peer in self._testimonies]
        found = set(shards)
        for testimony in testimonies or [self.outlived_by(self._own)]:
            if not down <= testimony.keys():
                return set()
            found.difference_update(*(testimony[peer] for peer in down))
        return found

    def is_current(self, down: set[str], running: Collection[str]) -> bool:
        """Return True if all running peers have testified since the others stopped and this node last stalled."""
        if not down <= self._gone_s.keys():
            return False
        since_s = max([self._resumed_s, *(self._gone_s[peer] for peer in down)])
        if running:
            return all(peer in self._testimonies and self._testimonies[peer][0] >= since_s for peer in running)
        # Requests that peers sent during a stall must have been read first.
        return all(self._failed_s[peer] > self._resumed_s + PROBE_PERIOD_S for peer in down)
