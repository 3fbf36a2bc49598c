"""Tracks which other data nodes may reject writes that create new series."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer


class SeriesEpochs:
    """Follows the probe responses, so that a write need not examine every peer. Use it on the event loop."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        self._epochs: dict[int, int | None] = {}
        self._seen_state: object = None
        detector.on_response.append(self._note)
        detector.on_transition.append(self._note)

    def current(self) -> dict[int, int | None]:
        """Return the series epoch of each other data node that may reject writes that create new series, by ID.

        The epoch is None for earlier releases, and for nodes that have not responded to a probe yet.
        """
        if (state := self._node.metadata.state) is not self._seen_state:
            self._seen_state, self._epochs = state, {}
            self._detector.follow_members()
            for peer in self._detector.peers():
                self._note(peer)
        return dict(self._epochs)

    def check_address(self, data_id: int) -> str | None:
        """Return the address at which to ask a data node whether it accepts new series.

        Returns None if the node is down or runs a release that does not support this request.
        """
        peer = self._detector.peer(data_id)
        if peer is None or peer.state.is_down or (peer.started_ns and peer.report.restricts_series is None):
            return None
        return peer.address

    def _note(self, peer: WatchedPeer) -> None:
        if peer.data_id is None:
            return
        # A running peer is assumed to restrict series until its first response.
        if peer.report.restricts_series or not (peer.started_ns or peer.state.is_down):
            self._epochs[peer.data_id] = peer.report.series_epoch
        else:
            self._epochs.pop(peer.data_id, None)
