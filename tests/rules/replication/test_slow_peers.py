"""What a node concludes from the duration of a probe, and how long it believes a peer that has set it aside."""

import pytest

from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.membership.detection.peer_state import WEDGED_S, PeerState
from dsdbd.cluster.membership.detection.slow_peers import SlowPeers
from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer, WatchedPeers


def with_peer(services, **report):
    """Return an empty view of a running node's peers, to which one peer has been added."""
    peers = WatchedPeers("own")
    peer = WatchedPeer("peer", "peer:1", PeerState.begin(0), None, ProbeResponse("peer", 0, True, **report))
    peers.by_uuid[peer.uuid] = peer
    return SlowPeers(services.node, peers), peer


def test_a_busy_peer_is_not_mistaken_for_a_slow_link(cluster):
    node = cluster.add().start()

    def delay_s(duration_s, lag_s):
        def probe(services):
            slowness, peer = with_peer(services, lag_s=lag_s)
            slowness.note_response(peer, 10, 10 + duration_s)
            return peer.state.delay_s

        return node.call(probe)

    found = [delay_s(*one) for one in ((1.5, None), (1.5, 0.0), (1.5, 1.0), (1.5, 1.4), (0.1, 0.0), (9, 1.0))]
    assert found == pytest.approx([1.5, 1.5, 0.5, 0, 0, 2], abs=0.05)


def test_a_node_stays_set_aside_while_the_peer_runs_and_shortly_after_it_seems_to_be_down(cluster):
    def judge(services):
        slowness, peer = with_peer(services, sets_aside=True)
        peer.set_us_aside_s, found = 10, []
        slowness.note_response(peer, 11, 11)
        for is_down, age_s in ((False, 100), (True, WEDGED_S - 1), (True, WEDGED_S)):
            peer.state.is_down = is_down
            found.append((slowness.sum_up(10 + age_s), slowness.is_set_aside))
        return found

    assert cluster.add().start().call(judge) == [({"peer"}, True), ({"peer"}, True), (set(), False)]
