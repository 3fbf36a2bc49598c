"""``/debug/vars`` provides the statistics that InfluxDB dashboards read, with correct values."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from tests.live.daemons import Daemon

if TYPE_CHECKING:
    pass

WEEK_S = 7 * 86400


@pytest.fixture(scope="module")
def daemon(shared_cluster) -> Daemon:
    return shared_cluster.add(settings={"http": ["max-body-size = 100000"]}).start()


def figures(daemon: Daemon, name: str, **tags: str) -> list[dict[str, Any]]:
    """Return the values of all statistics that have this name and these tags."""
    found = [
        one for one in daemon.get("/debug/vars").json.values() if isinstance(one, dict) and one.get("name") == name
    ]
    return [one["values"] for one in found if tags.items() <= (one["tags"] or {}).items()]


def test_series_are_counted_once_across_shards(daemon: Daemon) -> None:
    daemon.query("CREATE DATABASE d")
    lines = [f"m{n % 2},host=h{n} v=1 {week * WEEK_S}" for n in range(40) for week in range(1, 4)]
    assert daemon.write("\n".join(lines), db="d", precision="s").status == 204
    assert figures(daemon, "database", database="d") == [{"numMeasurements": 2, "numSeries": 40}]
    shards = figures(daemon, "shard", database="d", retentionPolicy="autogen")
    assert [(one["writePointsOk"], one["seriesCreate"]) for one in shards] == [(40, 40)] * 3
    daemon.query("DROP SERIES FROM m0 WHERE host = 'h2'; DELETE FROM m0 WHERE host = 'h4' AND time < 1", db="d")
    assert figures(daemon, "database", database="d") == [{"numMeasurements": 2, "numSeries": 39}]
    daemon.query("DROP MEASUREMENT m1", db="d")
    assert figures(daemon, "database", database="d") == [{"numMeasurements": 1, "numSeries": 19}]
    daemon.query("DROP DATABASE d")
    assert figures(daemon, "database", database="d") == figures(daemon, "shard", database="d") == []


def test_points_are_counted_by_outcome(daemon: Daemon) -> None:
    daemon.query("CREATE DATABASE day WITH DURATION 1d")

    def counted() -> list[int]:
        (values,) = figures(daemon, "httpd")
        return [values[f"pointsWritten{what}"] for what in ("OK", "Dropped", "Fail")]

    def change(body: str, **params: str) -> tuple[int, list[int]]:
        before = counted()
        status = daemon.write(body, db="day", **params).status
        return status, [now - then for now, then in zip(counted(), before, strict=True)]

    assert change("m v=1\nm,a=b v=2") == (204, [2, 0, 0])
    assert change("\n".join(f"m,n={n} v=1" for n in range(900))) == (204, [900, 0, 0])
    assert change("m v=1\nm v=") == (400, [1, 0, 0])
    assert change("m v=1\nm v=2 1") == (400, [1, 1, 0])
    assert change("m v=1", rp="nosuch") == (404, [0, 0, 1])
