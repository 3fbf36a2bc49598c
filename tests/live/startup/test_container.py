"""The daemon under the restrictions of a container. ``make containers`` tests the real image."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.helpers.control_group import ControlGroup
from tests.live.daemons import wait_until
from tests.live.sql.workers import ask

pytestmark = [pytest.mark.slow, pytest.mark.root]
UNSHARE = ["unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
READ_ONLY = """
mount --bind "$DSDB_STATE_DIR" "$DSDB_STATE_DIR"
for directory in /tmp /var/tmp "$PWD" $0; do
    mount --rbind "$directory" "$directory"
    mount -o remount,bind,ro "$directory"
done
cd /tmp
exec env -u HOME -u TMPDIR "$@"
"""


@pytest.fixture(autouse=True)
def namespaces():
    if subprocess.run(" ".join([*UNSHARE, "true"]), shell=True, capture_output=True).returncode:
        pytest.skip("this user cannot create namespaces")


def read_only_node(cluster, volume):
    """Return a node that has no configured directories, home directory or writable temporary directory."""
    node = cluster.add(prefix=[*UNSHARE, "sh", "-ec", READ_ONLY, ""])
    node.environ = {
        "DSDB_STATE_DIR": str(volume),
        "DSDB_BIND_ADDRESS": node.address,
        "DSDB_META_HTTP_BIND_ADDRESS": node.meta_address,
        "DSDB_HTTP_BIND_ADDRESS": node.address,
    }
    (volume / "ports.conf").write_text(
        '[http]\nalias-bind-address = ""\n[admin]\nenabled = false\n[sql]\npgsql-bind-address = ""\n'
    )
    node.arguments = ["-config", str(volume / "ports.conf")]
    return node


def terminate(node):
    (pid,) = Path(f"/proc/{node.process.pid}/task/{node.process.pid}/children").read_text().split()
    os.kill(int(pid), signal.SIGTERM)
    return node.wait_exit(60)


def test_only_the_state_directory_must_be_writable(cluster, tmp_path_factory):
    volume = tmp_path_factory.mktemp("v")
    (volume / "backups").mkdir()
    node = read_only_node(cluster, volume)
    node.environ |= {"DSDB_DB": "d", "DSDB_BACKUP_DESTINATION": str(volume / "backups"), "DSDB_BACKUP_INTERVAL": "1s"}
    assert node.start().write("m v=1 1", db="d").status == 204
    assert ask(node, "SELECT 1").status == 200
    wait_until(lambda: "backup complete" in node.log or "backup failed" in node.log, "a backup", 90)
    assert "backup failed" not in node.log
    assert terminate(node) == 0
    assert {"meta", "data", "wal", "hh"} <= {path.name for path in volume.iterdir()}


@pytest.mark.parametrize("has_data", [False, True])
def test_read_only_volume_is_reported(cluster, tmp_path_factory, has_data):
    volume = tmp_path_factory.mktemp("v")
    node = read_only_node(cluster, volume)
    if has_data:
        assert terminate(node.start()) == 0
    node.prefix = [*node.prefix[:-1], str(volume)]
    assert node.start(wait=False).wait_exit(60) != 0
    assert node.log.endswith(f"mount a writable volume at {volume}\n") and "Traceback" not in node.log


def test_sigterm_stops_pid_1_during_startup(cluster, tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe.conf")
    node = cluster.add(prefix=UNSHARE, arguments=["-config", str(pipe)]).start(wait=False)
    with pipe.open("w"):
        assert terminate(node) == 0
    node.arguments = []
    for event in ("starting", "memory budget"):
        node.log_path.unlink()
        node.start(wait=False)
        wait_until(lambda event=event: event in node.log, event, 60, 0.001)
        assert terminate(node) == 0 and "Traceback" not in node.log
    assert node.start().rows("SHOW DATABASES") == []


@pytest.mark.parametrize("limit_mib", [32, 128])
def test_small_memory_limit_is_reported(cluster, limit_mib):
    try:
        group = ControlGroup(limit_mib << 20)
    except OSError:
        pytest.skip("this user cannot create a cgroup")
    with group:
        node = cluster.add(prefix=group.prefix).start(wait=False)
        assert node.wait_exit(60) == 2
    (line,) = node.log.splitlines()
    assert f"only {limit_mib} MiB of memory is available" in line
