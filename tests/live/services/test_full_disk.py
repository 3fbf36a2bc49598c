"""Retention frees a full disk that also holds the metadata, and writes resume."""

from __future__ import annotations

import random
import shutil
import subprocess
import time
from typing import TYPE_CHECKING

import pytest

from tests.fault.machine.clock import Clock, build_or_skip
from tests.live.daemons import Cluster, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.live.daemons import Daemon

pytestmark = [pytest.mark.slow, pytest.mark.root]
HOUR_S = 3600


@pytest.fixture
def small_cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Return an empty cluster whose second node will have all of its directories on a 40 MiB file system."""
    mount = tmp_path / "node2"
    mount.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "tmpfs", str(mount)], capture_output=True).returncode:
        pytest.skip("cannot mount a tmpfs here")
    cluster = Cluster(tmp_path)
    yield cluster
    cluster.close()
    subprocess.run(["umount", "-l", str(mount)], check=True)


def write_until_full(daemon: Daemon, time_s: int) -> None:
    rng = random.Random(1)
    for number in range(500):
        lines = "\n".join(f'm,h=h{host} s="{rng.randbytes(8000).hex()}" {time_s - number}' for host in range(30))
        response = daemon.write(lines, db="d", precision="s", consistency="all")
        if response.status != 204:
            assert b"disk" in response.body, response.body
            return
    raise AssertionError("the disk did not fill up")


def test_expired_shards_are_deleted_from_full_disk_of_follower(small_cluster: Cluster, tmp_path: Path) -> None:
    clock = Clock(tmp_path / "clock", build_or_skip(tmp_path))
    clock.shift(-4 * HOUR_S)
    leader, full = small_cluster.grow(2, environ=clock.environ, settings={"retention": ['check-interval = "1s"']})
    leader.rows("CREATE DATABASE d WITH DURATION 1h REPLICATION 2 SHARD DURATION 1h")
    write_until_full(leader, int(time.time()) - 4 * HOUR_S)
    clock.shift(0)
    wait_until(lambda: shutil.disk_usage(full.root).used < 6 << 20, "segments and WAL files are gone", 60)
    wait_until(lambda: leader.write("m v=1", db="d", consistency="all").status == 204, "writes resume")
    assert full.get("/ready").status == 200
