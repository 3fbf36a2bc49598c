"""Real daemons survive SIGKILL, and stop cleanly on SIGTERM in every phase."""

from __future__ import annotations

import signal
import subprocess
import time
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import free_port, wait_until
from tests.live.timing import without_timeouts
from tests.rules.cluster.test_restarts import check, fill, three_with_lists

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow
NO_TIMEOUTS = without_timeouts(
    "dsdbd.cluster.membership.bootstrap._JOIN_TIMEOUT_S",
    "dsdbd.cluster.membership.voters.CATCH_UP_S",
    "dsdbd.node._STOP_TIMEOUT_S",
)
"""Makes a shutdown hang if it waits for a join, or for anything else that never ends."""


def test_kill_all_and_start_two(cluster: Cluster) -> None:
    daemons = three_with_lists(cluster)
    fill(daemons[0])
    before = daemons[0].servers()
    for daemon in daemons:
        daemon.kill()
    two = daemons[1:]
    for daemon in two:
        daemon.start(wait=False)
    for daemon in two:
        daemon.wait_ready()
    cluster.wait_servers(3)
    assert two[0].servers() == before
    check(two)
    two[0].rows("CREATE DATABASE after")
    daemons[0].start()
    check(daemons)


def waits(daemon: Daemon) -> bool:
    try:
        return "waiting for" in daemon.get("/health").json["message"]
    except OSError:
        return False


def stops(daemon: Daemon) -> None:
    assert daemon.stop() == 0, daemon.log
    assert "Traceback" not in daemon.log, daemon.log
    assert "never retrieved" not in daemon.log, daemon.log
    assert "never awaited" not in daemon.log, daemon.log


def test_sigterm_while_waiting(cluster: Cluster) -> None:
    daemon = cluster.add(join=[f"127.0.0.1:{free_port()}"], environ=NO_TIMEOUTS)
    daemon.start(wait=False)
    wait_until(lambda: waits(daemon), "it waits")
    stops(daemon)


def test_sigterm_while_joining(cluster: Cluster) -> None:
    first, second, third = cluster.grow(3, environ=NO_TIMEOUTS)
    third.kill()
    # One of the two followers is down; with the other one paused, no node can be admitted.
    follower = second if first.is_leader() else first
    leader = first if follower is second else second
    assert follower.process is not None
    joiner = cluster.add(join=[leader.meta_address], environ=NO_TIMEOUTS)
    joiner.start(wait=False)
    wait_until(lambda: (joiner.root / "meta" / "node.json").exists(), "the node starts to join", pause_s=0.005)
    with follower.frozen():
        stops(joiner)
        stops(leader)


def test_sigterm_of_members_with_and_without_quorum(cluster: Cluster) -> None:
    daemons = cluster.grow(3, environ=NO_TIMEOUTS)
    stops(daemons[1])
    daemons[0].rows("CREATE DATABASE d")
    stops(daemons[2])
    stops(daemons[0])


@pytest.mark.parametrize(
    ("installed", "delay_s"), [(True, 0.4), (True, 1.2), (False, 0.02), (False, 0.05), (False, 0.1), (False, 0.2)]
)
def test_sigterm_at_any_point_during_startup(cluster: Cluster, installed: bool, delay_s: float) -> None:
    daemon = cluster.add(installed=installed, environ=NO_TIMEOUTS)
    daemon.start(wait=False)
    time.sleep(delay_s)
    assert daemon.process is not None
    daemon.process.send_signal(signal.SIGTERM)
    code = daemon.wait_exit()
    # Until the daemon has installed its handler, the signal terminates it like any other process.
    assert code in (0, -signal.SIGTERM), daemon.log
    assert "Traceback" not in daemon.log, daemon.log
    daemon.process, daemon.installed = None, False
    daemon.start()
    assert daemon.servers()["meta_nodes"][0][0] == 1


def test_second_sigterm_exits_immediately(cluster: Cluster) -> None:
    daemon = cluster.add().start()
    assert daemon.process is not None
    daemon.rows("CREATE DATABASE d")
    daemon.process.send_signal(signal.SIGTERM)
    daemon.process.send_signal(signal.SIGTERM)
    try:
        code = daemon.wait_exit()
    except subprocess.TimeoutExpired as error:
        raise AssertionError(daemon.log) from error
    # The kernel may merge two signals that arrive together into one.
    assert code in (0, 1), daemon.log
    assert "Traceback" not in daemon.log, daemon.log
