"""A dashboard behind a load balancer keeps working while a cluster with downsampled data is upgraded node by node.

``MORE_PANELS`` can name a file with further series and panels, in the format of ``dashboard.txt``.
"""

import itertools
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import fmean

import dsdb
import pytest

from tests.helpers.examples import by_profile
from tests.inputs.prometheus.requests import series
from tests.live.cluster import dashboard
from tests.live.daemons import wait_until
from tests.live.released import RELEASES, released_environ
from tests.live.voter_metadata import has_newest_level
from tests.reference.promql.api import Api
from tests.rules.downsampling import history
from tests.rules.downsampling.history import is_close

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
FILES = [Path(__file__).with_name("dashboard.txt"), *map(Path, os.environ.get("MORE_PANELS", "").split())]


class Clients:
    """A dashboard and an agent. ``seen`` has the stage, the panel and the result of every query."""

    def __init__(self, panels):
        self._panels, self._scrapes, self.seen = panels, 0, []

    def refresh(self, nodes, stage):
        """Send every panel to every node, and write through the nodes in turn.

        The quick profile sends each panel to only one node of each version, and rotates through these nodes.
        """
        writers = itertools.cycle(nodes)
        versions = [one for one in nodes if one.environ], [one for one in nodes if not one.environ]
        requests = [
            (panel, node)
            for turn, panel in enumerate(self._panels)
            for alike in filter(None, versions)
            for node in by_profile(quick=[alike[turn % len(alike)]], full=alike)
        ]
        for number, (panel, node) in enumerate(requests):
            self.seen.append((f"{stage}, {'old' if node.environ else 'new'} coordinator", panel, panel.run(node)))
            if number % 20 == 0:
                self._scrape(next(writers))

    def _scrape(self, node):
        second = dashboard.SECONDS.stop + self._scrapes
        response = node.write(f"live v=1 {second}", db="d", precision="s")
        assert response.status == 204, response.body
        histogram = dashboard.native_histogram(second, [1, 2])
        api = Api("", node.url("/api/v1/prom/write", db="d"))
        api.write_encoded(series({"__name__": "live"}, histograms=[histogram]))
        self._scrapes += 1

    def wait_for_scrapes(self, nodes):
        text = "SELECT count(v) FROM live; SELECT count(value) FROM live_bucket WHERE le = '2'"
        expected = [[0, self._scrapes]] * 2
        wait_until(lambda: all(one.rows(text, db="d", epoch="s") == expected for one in nodes), "all writes are read")


def restart_upgraded(node):
    assert node.stop() == 0
    node.environ = {}
    node.start()


def is_allowed(panel, found, raw, old, new):
    """Return True if a result is the old one, or else an estimate that does not mix two rules within a series."""
    if isinstance(found, str):
        return isinstance(old, str)
    if is_close(found, old) or is_close(old, raw):
        return is_close(found, old)
    if panel.language == "promql":  # The owners of every version estimate samples at the level of each summary.
        return is_close(found, new) or is_between(found, old, new)
    results = [one for one in (old, new) if not isinstance(one, str) and one.keys() == found.keys()]
    return bool(results) and all(any(is_close(rows, one[name]) for one in results) for name, rows in found.items())


def is_between(found, old, new):
    """Return True if a chart has the old series and gaps, and is within 10 % of the range of its old and new levels."""
    if isinstance(old, str) or isinstance(new, str) or not found.keys() == old.keys() == new.keys():
        return False
    for name, rows in found.items():
        level, *ends = (fmean(value or 0 for _, value in one[name]) for one in (found, old, new))
        margin = max(map(abs, ends)) / 10
        if dict(rows).keys() != dict(old[name]).keys() or not min(ends) - margin <= level <= max(ends) + margin:
            return False
    return True


@pytest.mark.parametrize("version", list(RELEASES)[2:])
def test_every_node_answers_at_every_stage(cluster, version):
    nodes = cluster.grow(3, environ=released_environ(version), settings=history.SETTINGS)
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 2 SHARD DURATION 3h")
    panels = dashboard.load(nodes[0], "\n".join(path.read_text() for path in FILES))
    raw = {panel: panel.run(nodes[0]) for panel in panels}
    for panel, found in raw.items():
        assert found and not isinstance(found, str), f"{panel} has no result on raw points: {found}"
    history.downsample(*nodes)
    old = {panel: panel.run(nodes[0]) for panel in panels}
    answered = [panel for panel in panels if not isinstance(old[panel], str)]
    exact = sum(is_close(old[panel], raw[panel]) for panel in answered)
    print(f"{version} answers {len(answered)} of {len(panels)} queries, {exact} of them exactly")
    assert len(panels) / 2 < len(answered) > exact > 0

    if version == "0.4.0":  # It estimates points, but ignores the option.
        with dsdb.connect(f"{nodes[0].address}/d") as db, pytest.raises(dsdb.StatementError, match="upgrade the node"):
            db.sql("SELECT busy FROM cpu", downsampled="stored")

    clients = Clients(panels)
    with ThreadPoolExecutor(1) as pool:
        for number, node in enumerate(nodes, 1):
            others = [one for one in nodes if one is not node]
            refreshed = pool.submit(clients.refresh, others, f"node {number} restarts")
            restart_upgraded(node)
            refreshed.result()
            wait_until(lambda: not any(b"is down" in one.get("/health").body for one in nodes), "all nodes are up")
            if number == len(nodes):
                wait_until(lambda: all(map(has_newest_level, nodes)), "the upgrade is complete")
            clients.refresh(nodes, f"node {number} is upgraded")
            clients.wait_for_scrapes(nodes)

    new, problems = {panel: found for _, panel, found in clients.seen}, {}
    for stage, panel, found in clients.seen:
        if not is_allowed(panel, found, raw[panel], old[panel], new[panel]):
            error = found if isinstance(found, str) else f"the result differs: {found!s:.500}"
            problems.setdefault(panel, {}).setdefault(error, []).append(stage)
    if problems:
        pytest.fail("\n".join(f"{panel}\n  {errors}" for panel, errors in problems.items()), pytrace=False)
