"""This version opens the data directories and restores the backups of every release."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING, Any

import pytest

from dsdbd.version import VERSION
from tests.helpers.tools import needs
from tests.live.backup.programs import must_run
from tests.live.daemons import wait_until
from tests.live.released import RELEASES, released_environ

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow

HOUR_NS = 3600 * 10**9
FLUSH_SOON = {"data": ['cache-snapshot-write-cold-duration = "200ms"']}
Points = dict[tuple[int, str], list[Any]]
"""The values of the fields b, f, i and s, by timestamp and host."""


def write(node: Daemon, points: Points, hours: range, offset: int) -> None:
    """Write all field types, with sparse strings and timestamps that need nanosecond precision."""
    lines = []
    for hour in hours:
        for host in ("a", "b", "c"):
            time_ns, number = hour * HOUR_NS + 1, hour + offset
            text = f"é {number}" if hour % 3 == 0 else None
            fields = f"b={number % 2 == 0},f={number}.5,i={number}i" + (f',s="{text}"' if text else "")
            lines.append(f"m,host={host} {fields} {time_ns}")
            points[time_ns, host] = [number % 2 == 0, number + 0.5, number, text]
    assert node.write("\n".join(lines), db="d").status == 204


def without(points: Points, deleted: Any) -> None:
    for key in [key for key, values in points.items() if deleted(*key, values)]:
        del points[key]


def fill(node: Daemon, version: str) -> Points:
    """Create a schema, and points in segment files that are partly deleted and overwritten afterwards."""
    points: Points = {}
    node.rows("CREATE DATABASE d WITH SHARD DURATION 10h NAME raw")
    node.rows("CREATE RETENTION POLICY yearly ON d DURATION 365d REPLICATION 1")
    node.rows("CREATE USER reader WITH PASSWORD 'secret'; GRANT READ ON d TO reader")
    write(node, points, range(30), 0)
    wait_until(lambda: len({path.parent for path in (node.root / "data").rglob("*.parquet")}) >= 3, "segment files")
    node.rows("DELETE FROM m WHERE host = 'c'; DELETE FROM m WHERE time < 2h", db="d")
    without(points, lambda time_ns, host, _: host == "c" or time_ns < 2 * HOUR_NS)
    if version != "0.1.0":
        node.rows("DELETE FROM m WHERE i = 7", db="d")
        without(points, lambda _time, _host, values: values[2] == 7)
    write(node, points, range(25, 35), 100)
    return points


def check(node: Daemon, points: Points) -> None:
    expected = sorted([*key, *values] for key, values in points.items())
    assert sorted(node.rows("SELECT host, b, f, i, s FROM m", db="d", epoch="ns")) == expected
    assert node.get("/sql", db="d", q="SELECT time_ns, host, b, f, i, s FROM m ORDER BY ALL").json["rows"] == expected
    assert {row[0] for row in node.rows("SHOW RETENTION POLICIES ON d")} == {"raw", "yearly"}
    assert node.rows("SHOW GRANTS FOR reader") == [["d", "READ"]]


@pytest.mark.parametrize("version", RELEASES)
def test_released_data_opens_after_crash_and_remains_writable(cluster: Cluster, version: str) -> None:
    node = cluster.add(environ=released_environ(version), settings=FLUSH_SOON).start()
    assert node.status()["version"] == ("0.1.0" if version == "0.2.0" else version)
    points = fill(node, version)
    node.stop()
    node.settings = {}
    node.start()
    write(node, points, range(33, 40), 200)  # only in the WAL
    node.kill()

    node.environ = {}
    node.start()
    assert node.status()["version"] == VERSION
    check(node, points)
    write(node, points, range(10, 13), 300)
    node.rows("DELETE FROM m WHERE i = 20", db="d")
    without(points, lambda _time, _host, values: values[2] == 20)
    assert node.stop() == 0
    check(node.start(), points)


@pytest.mark.parametrize("version", RELEASES)
def test_full_and_incremental_backups_of_release_are_restored(cluster: Cluster, tmp_path: Path, version: str) -> None:
    environ = released_environ(version)
    old = cluster.add(environ=environ, settings=FLUSH_SOON).start()

    def back_up_with_the_release() -> None:
        command = [sys.executable, "-m", "dsdb_cli.main", "backup", "-host", old.address, str(tmp_path / "backup")]
        done = subprocess.run(command, cwd=environ["PYTHONPATH"], env=os.environ | environ, capture_output=True)
        assert done.returncode == 0, done.stderr

    points = fill(old, version)
    back_up_with_the_release()
    write(old, points, range(33, 40), 200)
    old.rows("DELETE FROM m WHERE host = 'b' AND time < 12h", db="d")
    without(points, lambda time_ns, host, _: host == "b" and time_ns < 12 * HOUR_NS)
    back_up_with_the_release()
    old.kill()

    new = cluster.add().start()
    must_run("restore", "-host", new.address, tmp_path / "backup")
    check(new, points)


def test_events_are_recorded_during_an_upgrade(cluster: Cluster) -> None:
    old = cluster.add(environ=released_environ("0.3.0")).start()
    new = cluster.add(join=[old.meta_address]).start()

    def events(node: Daemon, kind: str) -> list[list[str]]:
        text = f"SELECT node, unreachable FROM system.events WHERE kind = '{kind}'"
        return list(node.get("/sql", q=text).json["rows"])

    assert events(new, "node_join") == [[new.address, old.address]]
    wait_until(lambda: events(new, "leader_change"), "the leader is known")
    old.kill()
    wait_until(lambda: events(new, "node_down"), "the outage is recorded")
    old.start()
    assert wait_until(lambda: events(new, "node_restart"), "the restart is recorded") == [[old.address, old.address]]
    old.stop()
    old.environ = {}
    old.start()
    wait_until(lambda: events(old, "node_restart") == [[old.address, None]] * 2, "the upgraded node has the history")


@needs("git")
def test_missing_release_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(RELEASES, "0.1.0", "0" * 40)
    with pytest.raises(pytest.skip.Exception, match="cannot extract version"):
        released_environ()
