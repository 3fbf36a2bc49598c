"""Point-in-time restore to a time between two backups."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import pytest

from tests.live import daemons
from tests.live.backup.programs import must_run, run
from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def now() -> str:
    daemons.timekeeper.sleep(0.005)  # versions have microsecond resolution; later writes must be newer
    text = datetime.fromtimestamp(time.time(), UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")
    daemons.timekeeper.sleep(0.005)
    return text


def test_point_in_time_restore(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster.add().start()

    def write(*lines: str) -> None:
        assert node.write("\n".join(lines), db="d").status == 204

    def held(database: str) -> dict[str, float]:
        return {row[2]: row[1] for row in node.rows("SELECT v, k FROM m", db=database)}

    path = tmp_path / "backups"
    too_early = now()
    node.query("CREATE DATABASE d")
    write(*(f"m,k={key} v=1 {at}" for at, key in enumerate(("same", "before", "after", "gone", "going"))))
    must_run("backup", "-host", node.address, path)
    write("m,k=before v=2 1", "m,k=late v=2 -1", "m,k=new v=2 9")
    node.query("DELETE FROM m WHERE k = 'gone'", db="d")
    node.query("CREATE DATABASE e")
    assert node.write("other v=2 9", db="e").status == 204
    there = held("d")
    moment = now()
    write("m,k=after v=3 2", "m,k=never v=3 10")
    node.query("DELETE FROM m WHERE k = 'going'", db="d")
    must_run("backup", "-host", node.address, path)
    place = ("restore", "-host", node.address, "-at")
    must_run(*place, moment, "-database", "d", "-newdb", "then", path)
    assert held("then") == there == {"same": 1, "before": 2, "after": 1, "going": 1, "late": 2, "new": 2}
    must_run(*place, now(), "-database", "d", "-newdb", "last", path)
    assert held("last") == held("d")
    assert "contains no complete backup of d from before" in run(*place, too_early, "-database", "d", path).output
    assert "files" in must_run("restore", "-verify", "-at", moment, path)


def test_deletes_are_known_while_most_owners_remember_them(cluster: Cluster, tmp_path: Path) -> None:
    node, *others = cluster.grow(3)
    node.rows("CREATE DATABASE d WITH REPLICATION 3")
    assert node.write("m,k=a v=1 1\nm,k=b v=1 1", db="d", consistency="all").status == 204
    for path in (tmp_path / "0", tmp_path / "1"):
        must_run("backup", "-host", node.address, path)
    moment = now()
    node.rows("DROP SERIES WHERE k = 'a'", db="d", consistency="all")
    for code, other in enumerate(others):
        other.stop()
        other.start()
        wait_until(lambda: node.write("n v=1 1", db="d", consistency="all").status == 204, "all owners respond")
        must_run("backup", "-host", other.address, tmp_path / str(code))
        done = run("restore", "-verify", "-at", moment, tmp_path / str(code))
        assert (done.code, "and deleted" in done.output) == (code, bool(code)), done.output
