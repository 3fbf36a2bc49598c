"""Agent samples during an upgrade from the first release, and in subscriptions and backups."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.inputs.prometheus.requests import request_2
from tests.live.backup.programs import run
from tests.live.daemons import free_port, wait_until
from tests.live.released import released_environ
from tests.rules.inputs.test_remote_write_outcomes import histogram, post
from tests.rules.inputs.test_samples import HOUR_S, NAMES, QUICK, send, settings, stored, wait_stored
from tests.rules.services.sinks import HttpSink

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow


def has_samples_in_wal(node: Daemon) -> bool:
    """Return True if a node's WAL has a batch of samples: a three-element list that starts with format number 6."""
    return any(b"\x93\x06\xcf" in path.read_bytes() for path in (node.root / "wal").rglob("*") if path.is_file())


def test_samples_during_and_after_an_upgrade(cluster: Cluster) -> None:
    environ = released_environ()
    nodes = cluster.grow(3, environ=environ, settings=QUICK)
    nodes[0].query("CREATE DATABASE d WITH REPLICATION 2 SHARD DURATION 1h")
    port = free_port()
    for node in nodes[:2]:
        node.stop()
        node.environ = {}
        node.settings = settings(port) if node is nodes[0] else QUICK
        node.start()
    new, _, old = nodes
    cluster.wait_servers(3)
    send(new, port, range(6))
    wait_stored(nodes, range(6))
    old.kill()
    send(new, port, range(6, 9))
    wait_stored(nodes[:2], range(9))
    old.start()
    wait_stored(nodes, range(9))

    assert not any(has_samples_in_wal(node) for node in nodes), "the first release could not read it"
    old.stop()
    old.environ = {}
    old.start()
    wait_until(lambda: any("feature level raised" in node.log for node in nodes), "the feature level is raised", 60)
    cluster.wait_servers(3)
    send(new, port, range(9, 12))
    wait_stored(nodes, range(12))
    assert all(has_samples_in_wal(node) for node in nodes)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()
    wait_stored(nodes, range(12))


def test_subscriptions_select_into_and_backups_include_samples(cluster: Cluster, tmp_path: Path) -> None:
    port = free_port()
    node = cluster.add(settings=settings(port)).start()
    node.query("CREATE DATABASE d; CREATE DATABASE copy")
    with HttpSink() as sink:
        node.query(f"CREATE SUBSCRIPTION s ON d.autogen DESTINATIONS ALL '{sink.url}'")
        send(node, port, range(3))
        wait_stored([node], range(3))
        wait_until(lambda: len(sink.lines) == 3 * 2 * 3 * NAMES, "the subscription has every sample")
        assert f"carbon7 value=2 {2 * HOUR_S * 10**9}" in sink.lines
    node.query("SELECT * INTO copy.autogen.:MEASUREMENT FROM /.*/ GROUP BY *", db="d")
    assert stored(node, "copy") == stored(node)
    assert run("backup", "-host", node.address, "-database", "d", tmp_path / "backup").code == 0
    assert run("restore", "-host", node.address, "-database", "d", "-newdb", "back", tmp_path / "backup").code == 0
    assert stored(node, "back") == stored(node)


def test_histograms_are_packed_only_after_the_upgrade(cluster: Cluster) -> None:
    new, old = cluster.grow(2, environ=released_environ("0.3.0"))
    new.query("CREATE DATABASE d WITH REPLICATION 2")

    def upgrade(node: Daemon) -> None:
        node.stop()
        node.environ = {}
        node.start()
        cluster.wait_servers(2)

    def write(time_ms: int) -> bool:
        return post(new, request_2(histogram("rpc", time_ms)))[0] == (204, 0, 1)

    upgrade(new)
    wait_until(lambda: write(1), "both owners store the histogram", 60)
    select = "SELECT value FROM rpc_bucket WHERE le = '1'"
    assert old.rows(select, db="d", epoch="ms") == [[1, 2]]
    upgrade(old)
    wait_until(lambda: write(2) and new.rows("SELECT __native__ FROM rpc_bucket", db="d"), "histograms are packed", 60)
    assert old.rows(select, db="d", epoch="ms") == [[1, 2], [2, 2]]
