"""New writes supersede existing points even if the clock was set back while the daemon was down."""

from __future__ import annotations

import time

import pytest

from dsdbd.cluster.clocks.version_clock import CeilingFile
from tests.inprocess.cluster import InProcessCluster

HOUR_NS = 3600 * 10**9


@pytest.mark.slow
def test_writes_after_restart_win_although_clock_was_set_back(cluster: InProcessCluster) -> None:
    """A stored version ceiling one hour in the future simulates a clock that was set back by an hour."""
    node = cluster.add()
    (node.root / "meta").mkdir(parents=True)
    ahead = time.time_ns() + HOUR_NS
    CeilingFile(node.root / "meta" / "versions").store(ahead)
    node.start()
    node.query("CREATE DATABASE d")
    assert node.write("cpu v=1 1\nmem v=1 1", db="d").status == 204
    node.query("DELETE FROM mem", db="d")
    node.kill()
    node.start()
    assert CeilingFile(node.root / "meta" / "versions").load() > ahead
    assert node.write("cpu v=2 1\nmem v=2 2", db="d").status == 204
    assert node.rows("SELECT v FROM cpu, mem", db="d", epoch="ns") == [[1, 2], [2, 2]]
    node.query("DELETE FROM cpu", db="d")
    assert node.stop() == 0
    node.start()
    assert node.write("cpu v=3 3", db="d").status == 204
    assert node.rows("SELECT v FROM cpu, mem", db="d", epoch="ns") == [[3, 3], [2, 2]]
