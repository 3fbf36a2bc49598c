"""Calendar buckets are equal to those of SQL's date_trunc."""

from __future__ import annotations

import random
from datetime import UTC, datetime

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.query.test_local_days import CHANGES, half_hours

pytestmark = pytest.mark.slow

# Asuncion skipped midnight on 2017-10-01 and 2023-10-01, and Amman on 2016-04-01.
ZONES = ("UTC", "Europe/Berlin", "Asia/Kolkata", "Australia/Lord_Howe", "America/Asuncion", "Asia/Amman")


def test_buckets_equal_date_trunc(cluster: InProcessCluster) -> None:
    node, _ = cluster.grow(2)
    node.rows("CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1000d")
    rng = random.Random(36)
    lines = [
        f"m,h={rng.randrange(4)} v={rng.randrange(1000)}i {int(start.timestamp()) + half_hours * 1800 + second}"
        for start in (datetime(year, month, 1, tzinfo=UTC) for year in range(2016, 2025) for month in range(1, 13))
        for half_hours in (*range(-24, 11), rng.randrange(11, 1300))
        for second in (-1, 0)
    ]
    assert node.write("\n".join(lines), db="d", precision="s").status == 204
    calls = "count(v), sum(v), min(v), max(v)"
    for zone in ZONES:
        for interval, unit in (("1mo", "month"), ("3mo", "quarter"), ("1y", "year")):
            bucket = f"epoch(date_trunc('{unit}', time AT TIME ZONE '{zone}') AT TIME ZONE '{zone}')::BIGINT"
            response = node.get(
                "/sql", db="d", format="csv", q=f"SELECT {bucket}, {calls} FROM m GROUP BY 1 ORDER BY 1"
            )
            assert response.status == 200, response.body
            expected = [list(map(int, line.split(b","))) for line in response.body.splitlines()[1:]]
            text = f"SELECT {calls} FROM m GROUP BY time({interval}) fill(none) tz('{zone}')"
            assert node.rows(text, db="d", epoch="s") == expected, text
            assert sum(row[1] for row in expected) == len(lines)
    assert "time(1y)" in str(node.rows(f"EXPLAIN {text}", db="d"))
    node.rows(text.replace("FROM", "INTO years FROM"), db="d")
    assert node.rows("SELECT count, sum, min, max FROM years", db="d", epoch="s") == expected


def test_sql_days_with_a_clock_change_at_midnight(cluster: InProcessCluster) -> None:
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d WITH SHARD DURATION 1000d")
    for number, (zone, day) in enumerate(CHANGES):
        days = half_hours(zone, day)
        assert node.write("\n".join(f"m{number} v=1 {time}" for one in days for time in one), db="d").status == 204
        for bucket in (
            f"date_trunc('day', time AT TIME ZONE '{zone}')",
            f"date_trunc('day', time, '{zone}')",
            f"time_bucket(INTERVAL '1 day', time, '{zone}')",
            f"(time AT TIME ZONE '{zone}')::date",
        ):
            text = f"SELECT {bucket}, count(v) FROM m{number} GROUP BY 1 ORDER BY 1"
            lines = node.get("/sql", db="d", format="csv", q=text).body.splitlines()[1:]
            assert [int(line.split(b",")[1]) for line in lines] == list(map(len, days)), text
