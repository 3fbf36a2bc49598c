"""Tracks the peers that this node rejects or that reject this node, with the reasons.

An ongoing rejection is recorded at least once a minute. It is cleared when the peer connects, or when it has not been
recorded for a while.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

_OVER_S = 150.0
"""How long a rejected connection from or to a peer is remembered.

An ongoing rejection is recorded once a minute, and this value is a little over two such intervals.
"""
_VERDICT_S = 10.0
"""How long to remember whether a peer accepted this node's cluster secret. Peers are contacted every few seconds."""


class SecretVerdicts:
    """Tracks which peers have recently accepted or rejected this node's secret. Use it on the event loop."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._verdicts: dict[str, tuple[bool, float]] = {}

    def note(self, peer: str, *, accepted: bool) -> None:
        """Record whether a peer accepted or rejected this node's cluster secret."""
        if peer not in self._verdicts:
            self._expire()
        self._verdicts[peer] = accepted, self._now_s()

    def rejecting(self, leader: str) -> list[str]:
        """Return the peers that reject this node's secret, or an empty list if this node has the correct secret.

        ``leader`` is the address of the Raft leader, or empty. The leader's secret is authoritative. Without a leader,
        this node's secret is correct if this node and the peers that accept it form a majority of the nodes that have
        responded.
        """
        self._expire()
        rejecting = sorted(peer for peer, (accepted, _) in self._verdicts.items() if not accepted)
        is_wrong = leader in rejecting if leader else 2 * len(rejecting) > len(self._verdicts)
        return rejecting if is_wrong else []

    def _expire(self) -> None:
        oldest_s = self._now_s() - _VERDICT_S
        self._verdicts = {peer: verdict for peer, verdict in self._verdicts.items() if verdict[1] > oldest_s}


class RefusedPeers:
    """Tracks the peers whose connections this node rejects, or that reject this node, with the latest reason.

    Use it on the event loop.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._reasons: dict[str, tuple[str, float]] = {}

    def note(self, peer: str, reason: str) -> None:
        """Record that a peer was rejected or has rejected this node."""
        self._reasons[peer] = reason, self._now_s()

    def over(self, peer: str) -> None:
        """Clear the recorded rejection for a peer."""
        self._reasons.pop(peer, None)

    def current(self, connected: Collection[str]) -> dict[str, str]:
        """Return the current rejections, excluding ``connected`` peers, which have authenticated successfully."""
        now_s = self._now_s()
        self._reasons = {
            peer: (reason, told_s)
            for peer, (reason, told_s) in self._reasons.items()
            if peer not in connected and now_s - told_s < _OVER_S
        }
        return {peer: reason for peer, (reason, _) in self._reasons.items()}
