"""Reports of broken links reach the affected node by any path, and dead nodes cause no doubt."""

from __future__ import annotations

import itertools
import random

from dsdbd.cluster.membership.detection.link_reports import LIFETIME_S, LinkReport, LinkReports

NODES = "abcde"
PAIRS = list(itertools.permutations(NODES, 2))


class Probes:
    """Nodes that probe each other twice a second."""

    def __init__(self) -> None:
        self.views = {node: LinkReports(node) for node in NODES}
        self.now_s = 0.0

    def run(self, broken: set[tuple[str, str]]) -> None:
        for _ in range(int(3 * LIFETIME_S)):
            self.now_s += 0.5
            for prober, peer in PAIRS:
                self.views[prober].expire(self.now_s)
                if (prober, peer) not in broken:
                    own = LinkReport(peer, tuple(target for source, target in broken if source == peer))
                    reports = [*self.views[peer].to_relay(prober, self.now_s), own]
                    self.views[prober].record(peer, reports, self.now_s - 0.001, self.now_s)

    def is_quiet(self) -> bool:
        return not any(view.bypassing(node, {}) or view.has_broken_link({}) for node, view in self.views.items())


def test_every_connected_node_learns_exactly_who_cannot_reach_it() -> None:
    chance, probes = random.Random(1), Probes()
    for _ in range(50):
        chain = set(itertools.pairwise(chance.sample(NODES, len(NODES))))
        share = chance.random()
        broken = {pair for pair in PAIRS if chain.isdisjoint((pair, pair[::-1])) and chance.random() < share}
        probes.run(broken)
        for node, view in probes.views.items():
            assert view.bypassing(node, {}) == {source for source, target in broken if target == node}
    probes.run(set())
    assert probes.is_quiet()


def test_reports_by_and_about_a_dead_node_stop() -> None:
    probes = Probes()
    probes.run({("a", "b"), ("b", "a")})
    assert not probes.is_quiet()
    probes.run({pair for pair in PAIRS if "a" in pair})
    assert probes.is_quiet()
    assert not probes.views["c"].to_relay("b", probes.now_s)


def test_older_release_counts_only_if_it_outlives_its_last_response() -> None:
    view = LinkReports("a")
    for now_s, expected in ((10.4, set()), (11.5, {"b"})):
        view.record("c", [LinkReport("b", is_unknown=True)], now_s, now_s)
        assert view.bypassing("a", {"b": 10.0}) == expected
