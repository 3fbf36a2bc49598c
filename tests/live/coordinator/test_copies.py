"""Every copier reads from a node of the previous release."""

import pytest

from tests.live.preloaded import run_cli
from tests.live.released import released_environ
from tests.rules.coordinator.test_copies import POINTS, Source

pytestmark = pytest.mark.slow


def test_every_copier_reads_the_previous_release(cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    old = cluster.add(environ=released_environ("0.3.0")).start()
    old.rows("CREATE DATABASE copies")
    source = Source(old, old, cluster.add().start(), "d", tmp_path, run_cli)
    source.fill()
    assert {copy() for copy in source.copiers().values()} == {POINTS}
