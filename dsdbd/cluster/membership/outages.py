"""Establishes that a node has missed nothing from peers that are down. This module performs no I/O.

After a restart or a stall, a replica cannot be compared with an owner that is down. That is unnecessary if the node has
*outlived* the owner: it was up to date at some time after the owner stopped, and the owner has not run since. Every
node observes both facts in its probes, and testifies to them in its responses.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from dsdbd.cluster.membership.peer_state import PROBE_PERIOD_S, WEDGED_S

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable


class Outages:
    """What this node has observed of its peers' outages. Nodes are identified by UUID, and times are monotonic."""

    def __init__(self, own: str) -> None:
        self._own = own
        self._alive_s: dict[str, float] = {}
        self._gone_s: dict[str, float] = {}
        """The start of the first failed probe after each peer's last sign of life."""
        self._failed_s: dict[str, float] = {}
        self._complete_s: dict[str, float] = {}
        self._bypassed: dict[str, Collection[str]] = {}
        self._testimonies: dict[str, tuple[float, Collection[str]]] = {}
        self._resumed_s = self._watching_since_s = -math.inf

    def note_alive(self, peer: str, now_s: float) -> None:
        """Record any sign that a peer is running."""
        self._alive_s[peer] = now_s
        self._gone_s.pop(peer, None)

    def note_failed_probe(self, peer: str, began_s: float) -> None:
        """Record a probe without a response."""
        self._failed_s[peer] = began_s
        if began_s >= max(self._alive_s.get(peer, -math.inf), self._watching_since_s):
            self._gone_s.setdefault(peer, began_s)

    def note_response(self, peer: str, began_s: float, outlived: Collection[str], bypassed: Collection[str]) -> None:
        """Record a peer's testimony about this node, and the nodes that are missing the peer's writes."""
        self._testimonies[peer], self._bypassed[peer] = (began_s, outlived), bypassed

    def note_complete(self, node: str, at_s: float) -> None:
        """Record that all replicas of a node were up to date."""
        self._complete_s[node] = at_s

    def note_lost_data(self, node: str) -> None:
        """Record that a node may no longer have the points that it once had."""
        self._complete_s.pop(node, None)

    def note_pause(self, pause_s: float, now_s: float) -> None:
        """Record a stall of this process. During a long one, a peer may have run unnoticed."""
        self._resumed_s = now_s
        if pause_s > WEDGED_S:
            self._watching_since_s = now_s
            self._gone_s.clear()

    def outlived_by(self, node: str) -> list[str]:
        """Return the peers that a node has outlived, according to this node's own observations."""
        complete_s = self._complete_s.get(node, -math.inf)
        return [
            peer
            for peer, gone_s in self._gone_s.items()
            if gone_s <= complete_s and node not in self._bypassed.get(peer, ())
        ]

    def has_outlived(self, down: set[str], running: Iterable[str]) -> bool:
        """Return True if all running peers confirm that this node has outlived all peers that are down.

        If no peer is running, this node's own observations decide.
        """
        if not down or not down <= self._gone_s.keys():
            return False
        since_s = max(self._resumed_s, *(self._gone_s[peer] for peer in down))
        if testimonies := [self._testimonies.get(peer, (-math.inf, ())) for peer in running]:
            return all(at_s >= since_s and down.issubset(outlived) for at_s, outlived in testimonies)
        # Requests that peers sent during a stall must have been read first.
        is_current = all(self._failed_s[peer] > self._resumed_s + PROBE_PERIOD_S for peer in down)
        return is_current and down.issubset(self.outlived_by(self._own))
