"""What a node concludes from a probe, whom it sets aside, and how long it believes a peer that has set it aside."""

import pytest

from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.membership.detection.peer_state import WEDGED_S, PeerState
from dsdbd.cluster.membership.detection.slow_peers import SlowPeers
from dsdbd.cluster.membership.detection.slowness import Latency
from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer, WatchedPeers


def with_peer(services, data_id=1, **report):
    """Return an empty view of a running node's peers, to which one peer has been added."""
    peers = WatchedPeers("own")
    peer = WatchedPeer("peer", "peer:1", PeerState.begin(0), None, ProbeResponse("peer", 0, True, **report))
    peer.data_id, peer.host, peers.remote = data_id, peer.uuid, [peer]
    peers.by_uuid[peer.uuid] = peers.by_data_id[data_id] = peer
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


def test_a_node_that_is_set_aside_does_not_set_aside_the_only_other_owner(cluster):
    node, other = cluster.grow(2)
    node.rows("CREATE DATABASE d WITH REPLICATION 2")
    assert node.write("m v=1", db="d").status == 204
    own_id, other_id = (one.call(lambda services: services.node.data_id) for one in (node, other))

    def judge(services, is_set_aside):
        slowness, peer = with_peer(services, data_id=other_id, sync=Latency(1, 1), lag_s=0.0)
        slowness.sync, slowness.is_set_aside = Latency(0.001, 0.001), is_set_aside
        slowness.judge(10)
        return slowness.slow(), slowness.sets_aside(peer.uuid)

    assert node.call(lambda services: judge(services, False)) == ({other_id}, True)
    assert node.call(lambda services: judge(services, True)) == ({own_id, other_id}, False)
