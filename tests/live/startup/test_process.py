"""Tests of the daemon as a process: signals, the exit code after a disk error, and the service's environment."""

from __future__ import annotations

import os
import resource
import signal
from typing import TYPE_CHECKING

import pytest

from dsdbd.errors import StorageFailed
from tests.live.sql.workers import ask, workers

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow
SIGNALS = (signal.SIGUSR1, signal.SIGUSR2, signal.SIGHUP, signal.SIGALRM, signal.SIGRTMIN)


def test_signals_do_not_terminate_a_starting_daemon(cluster: Cluster, tmp_path: Path) -> None:
    # The daemon blocks while it reads its configuration from this pipe.
    os.mkfifo(pipe := tmp_path / "pipe.conf")
    node = cluster.add(installed=True, arguments=["-config", str(pipe)]).start(wait=False)
    with pipe.open("w") as file:
        for number in SIGNALS:
            os.kill(node.process.pid, number)
        file.write(node.write_config().read_text())
    node.wait_ready()


def test_signals_do_not_terminate_the_daemon_or_its_sql_workers(cluster: Cluster) -> None:
    node = cluster.add().start()
    assert ask(node, "SELECT 1").status == 200
    before = workers(node.process.pid)
    assert before
    for pid in before:
        for number in SIGNALS:
            os.kill(pid, number)
    assert ask(node, "SELECT 1").status == 200
    assert set(before) <= set(workers(node.process.pid))
    # Last, because SIGHUP reloads the configuration, which replaces the workers.
    for number in SIGNALS:
        os.kill(node.process.pid, number)
    assert ask(node, "SELECT 1").status == 200


def test_disk_error_exit_code_lets_systemd_restart(cluster: Cluster) -> None:
    node = cluster.add().start()
    node.query("CREATE DATABASE d")
    assert node.write("m v=1 1", db="d").status == 204
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (16384, resource.RLIM_INFINITY))
    node.write("\n".join(f"m v={hash(str(time))} {time}" for time in range(2, 20_000)), db="d")
    assert node.wait_exit() == StorageFailed.exit_code
    assert node.start().rows("SELECT v FROM m WHERE time = 1", db="d")[0][1] == 1


def test_misparsed_join_option_does_not_bootstrap_cluster(cluster: Cluster, tmp_path: Path) -> None:
    settings = tmp_path / "default"
    settings.write_text("INFLUXD_OPTS = -join 127.0.0.1:1\n")
    daemon = cluster.add(environ={"DSDB_DEFAULTS": str(settings)}).start(wait=False)
    assert daemon.wait_exit() == 2
    assert f"{settings}:1: INFLUXD_OPTS was not parsed as intended" in daemon.log
    settings.write_text("")
    daemon.start()
    daemon.stop()
    # A member no longer needs -join, and must still start.
    settings.write_text("INFLUXD_OPTS = -join 127.0.0.1:1\n")
    daemon.start()
    assert any("was not parsed as intended" in line and '"warning"' in line for line in daemon.log.splitlines())
