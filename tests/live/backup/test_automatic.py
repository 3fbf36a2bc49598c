"""Automatic backups."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from tests.live.backup.programs import must_run
from tests.live.daemons import wait_until
from tests.live.timing import AUTOMATIC_BACKUP_S

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow
ADMIN = {"u": "root", "p": "secret"}


def test_automatic_backup_reports_failure_and_recovers(cluster: Cluster, tmp_path: Path) -> None:
    """Automatic backups need no credentials, even though authentication is enabled."""
    path = tmp_path / "disk" / "backups"
    wanted = [f'destination = "{path}"', 'quick-interval = "1s"']
    node = cluster.add(settings={"http": ["auth-enabled = true"], "backup": wanted}).start()
    node.query("CREATE USER root WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    node.query("CREATE DATABASE d", **ADMIN)
    assert node.write("m v=1 1", db="d", **ADMIN).status == 204

    def status() -> Any:
        return node.get("/cluster/status", **ADMIN).json

    (missing,) = wait_until(
        lambda: [one for one in status()["problems"] if "backup" in one], "the failure is reported", pause_s=0.25
    )
    reason = f"directory {path} does not exist: mount its disk, or create it"
    assert missing == f"the last backup, by {node.address}, failed: {reason}. It will be retried automatically"
    assert "backup" in [check["name"] for check in node.get("/health", **ADMIN).json["checks"]]
    path.mkdir(parents=True)
    wait_until(lambda: (path / "meta.01").exists(), "a regular and a quick backup exist", 2 * AUTOMATIC_BACKUP_S)
    must_run("restore", "-verify", path)
    assert not [one for one in status()["problems"] if "backup" in one]
    found = status()["backup"]
    assert (found["destination"], found["node"]) == (str(path), node.address)
    assert found["age_s"] is not None
