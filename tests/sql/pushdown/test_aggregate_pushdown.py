"""Which SELECTs are pushed down. ``tests/sql_reference`` compares their results."""

from __future__ import annotations

import pytest

from dsdbd.sql.pushdown.aggregate_pushdown import AggregatePushdown, find_aggregates
from tests.sql.pushdown.trees import parsed, tables_of


def find(text: str, zone: str = "UTC") -> list[AggregatePushdown]:
    tree = parsed(text)
    return find_aggregates(tree, tables_of(tree), zone)


@pytest.mark.parametrize(
    ("text", "calls", "interval_s"),
    [
        ("SELECT count(*), count(1), count(time) FROM cpu", "", 0),
        ("SELECT RACK, avg(V), sum(v), count(note) FROM cpu WHERE n > $1 GROUP BY ALL", "mean v, count note", 0),
        ("SELECT host, max(v) AS v FROM cpu GROUP BY ROLLUP (host) HAVING v > 1 ORDER BY ALL", "max v", 0),
        ("SELECT min(v) FROM cpu WHERE time > current_date - 1 AND host ~ '^web' AND time_ns > 0", "min v", 0),
        (
            "SELECT time_bucket('10 minutes', c.time), hour(time), round(sum(c.n)) FROM cpu c GROUP BY ALL",
            "mean n",
            600,
        ),
        (
            """SELECT floor(extract(epoch from "time")/300)*300 AS "time", host AS metric, avg(v) AS value FROM cpu
            WHERE "time" BETWEEN '2026-01-01T00:00:00Z' AND '2026-01-01T06:00:00Z' GROUP BY 1,2 ORDER BY time""",
            "mean v",
            300,
        ),
        (
            """SELECT CAST("public"."cpu"."time" AS date) AS "time", SUM("public"."cpu"."v") AS "sum"
            FROM "public"."cpu" GROUP BY CAST("public"."cpu"."time" AS date) ORDER BY CAST(cpu.time AS date) ASC""",
            "mean v",
            86400,
        ),
        ("SELECT max(m) FROM (SELECT max(v) AS m FROM cpu GROUP BY host)", "max v", 0),
        ("WITH g AS (SELECT host, count(*) AS c FROM cpu GROUP BY 1) SELECT * FROM g", "", 0),
        ("SELECT v FROM cpu WHERE v > (SELECT avg(v) FROM cpu)", "mean v", 0),
        ("SELECT 1 UNION ALL SELECT min(n) FROM cpu", "min n", 0),
    ],
)
def test_listed_forms_are_pushed_down(text: str, calls: str, interval_s: int) -> None:
    (found,) = find(text)
    assert ", ".join(f"{call.function} {call.column.name}" for call in found.parts.calls) == calls
    assert found.parts.interval_ns == interval_s * 10**9


def test_buckets_in_a_time_zone_are_quarters_of_an_hour() -> None:
    (found,) = find("SELECT date_trunc('day', time) t, max(v) FROM cpu GROUP BY t", "Asia/Kathmandu")
    assert (found.parts.interval_ns, found.parts.zones) == (900 * 10**9, {"Asia/Kathmandu"})


@pytest.mark.parametrize(
    "text",
    [
        "SELECT host FROM cpu",
        "SELECT count(host), max(v) FROM cpu",
        "SELECT string_agg(host), max(v) FROM cpu",
        "SELECT count(NULL) FROM cpu",
        "SELECT max(note) FROM cpu",
        'SELECT count("v::string") FROM cpu',
        'SELECT max("ä") FROM cpu',
        "SELECT max(v) FILTER (host = 'a') FROM cpu",
        "SELECT count(DISTINCT v) FROM cpu",
        "SELECT max(v + 1) FROM cpu",
        "SELECT max(v, 3) FROM cpu",
        "SELECT sum(v) EXPORT_STATE FROM cpu",
        "SELECT other.sum(v) FROM cpu",
        "SELECT (v).sum() FROM cpu",
        "SELECT v, max(v) FROM cpu GROUP BY v",
        "SELECT time, max(v) FROM cpu GROUP BY time",
        "SELECT max(v) OVER () FROM cpu",
        "SELECT max(v) FROM cpu GROUP BY random()",
        "SELECT max(v) FROM cpu WHERE random() < 0.5",
        "SELECT max(v) FROM cpu WHERE fahrenheit(1) < 0.5",
        "SELECT max(v) FROM cpu WHERE max(v) > 1",
        "SELECT max(v) FROM cpu WHERE v > (SELECT 1)",
        "SELECT max(v) FROM cpu USING SAMPLE 3",
        "SELECT max(v) FROM cpu TABLESAMPLE 3",
        "SELECT max(v) FROM cpu c (v, time)",
        "SELECT max(v) FROM cpu AT (VERSION => 1)",
        "SELECT a.host, max(a.v) FROM cpu a JOIN cpu b USING (host) GROUP BY 1",
        "SELECT (SELECT max(o.v) FROM cpu) AS m FROM other o",
        "SELECT max(v) AS cpu FROM cpu GROUP BY cpu",
        'SELECT max(v) AS "partial:rows", count(*) FROM cpu',
        "SELECT time::DATE - 1 AS time, max(v) FROM cpu GROUP BY 1 HAVING day(time) = 1",
        "SELECT max(v) FROM cpu GROUP BY date_trunc('day', n)",
        "SELECT max(v) FROM cpu GROUP BY GROUPING SETS ((hour(time)), (hour(time), host))",
        "SELECT to_json(r) FROM (SELECT max(v) FROM cpu) r",
        "SELECT to_json(r) FROM (SELECT (SELECT max(v) AS m FROM cpu)) r",
        "SELECT max(v) FROM cpu UNION ALL BY NAME SELECT max(v) FROM other",
    ],
)
def test_other_forms_run_unchanged(text: str) -> None:
    assert find(text) == []
