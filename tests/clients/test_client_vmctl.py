"""Tests with Debian's vmctl (VictoriaMetrics), which reads a whole database with the Go library for InfluxDB 1.x."""

from __future__ import annotations

import json
import shlex
import subprocess
from typing import TYPE_CHECKING

import pytest

from tests.helpers.tools import needs
from tests.live.daemons import free_port, request, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.live.daemons import Daemon

pytestmark = [
    pytest.mark.slow,
    pytest.mark.debian,
    needs("vmctl", "victoria-metrics"),
]
NOW_S = 1_767_225_600


@pytest.fixture
def victoria(tmp_path: Path) -> Iterator[str]:
    """The address of an empty VictoriaMetrics server."""
    address = f"127.0.0.1:{free_port()}"
    command = ["victoria-metrics", f"-storageDataPath={tmp_path}/vm", f"-httpListenAddr={address}"]
    command += ["-retentionPeriod=100y", "-search.latencyOffset=0s"]
    with (tmp_path / "log").open("wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        wait_until(lambda: answers(address), "VictoriaMetrics answers")
        yield address
    finally:
        process.kill()
        process.wait()


def answers(address: str) -> bool:
    try:
        return request("GET", f"http://{address}/health").status == 200
    except OSError:
        return False


def test_vmctl_copies_whole_database(server: Daemon, victoria: str) -> None:
    server.query("CREATE DATABASE moving")
    lines = [f"cpu,host=h{number % 3} load={number},up={number}i {NOW_S + number}" for number in range(300)]
    assert server.write("\n".join(lines), db="moving", precision="s").status == 204
    command = ["vmctl", "influx", "-s", "--vm-disable-progress-bar", "--influx-database", "moving"]
    command += ["--influx-addr", server.url("").rstrip("/"), "--vm-addr", f"http://{victoria}"]
    # vmctl needs a terminal for its progress bars.
    done = subprocess.run(
        ["script", "-qec", shlex.join(command), "/dev/null"], capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr

    def copied() -> list[dict[str, list[float]]]:
        request("GET", f"http://{victoria}/internal/force_flush")
        found = request("GET", f"http://{victoria}/api/v1/export?match[]=cpu_load&match[]=cpu_up")
        return [json.loads(line) for line in found.body.splitlines()]

    series = wait_until(copied, "the points are in VictoriaMetrics")
    assert len(series) == 6
    assert sum(sum(one["values"]) for one in series) == 2 * sum(range(300))
