"""The time expressions that dashboards send are constant within their detected step."""

from __future__ import annotations

from datetime import UTC, datetime

import duckdb
import pytest

from dsdbd.sql.catalog.functions import DEFINITIONS
from dsdbd.sql.pushdown.time_steps import TimeStep, steps_are_exact, time_step
from tests.sql.pushdown.trees import parsed

HOUR, DAY = 3_600, 86_400


@pytest.fixture(scope="module")
def connection() -> duckdb.DuckDBPyConnection:
    connection = duckdb.connect()
    connection.execute("SET TimeZone = 'UTC'")
    for definition in DEFINITIONS:
        connection.execute(f"CREATE TEMP {definition}")
    return connection


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("floor(extract(epoch from time)/300)", 300),
        ("time_bucket('300.000s',time)", 300),
        ("time_bucket(INTERVAL 5 MINUTE, time)", 300),
        ("time_bucket(INTERVAL '1 week', time)", DAY),
        ("time_bucket(INTERVAL 1 DAY, time, 'Europe/Berlin')", 900),
        ("date_bin('15 minutes', time, TIMESTAMP '2001-01-01')", 900),
        ("date_bin('7 minutes', time, TIMESTAMP '1970-01-01')", 60),
        ("time_bucket(INTERVAL '1 month', time, INTERVAL 2 HOUR)", 2 * HOUR),
        ("date_trunc('month', time)", DAY),
        ("date_trunc('day', time, 'Asia/Kathmandu')", 900),
        ("date_trunc('hour', time AT TIME ZONE 'Asia/Kolkata')", 900),
        ("date_trunc('week', time + INTERVAL '1 day')", DAY),
        ("date_trunc('day', CAST(time AS TIMESTAMP) - INTERVAL 6 HOURS)", 6 * HOUR),
        ("CAST(time AS date)", DAY),
        ("floor(extract(minute FROM time) / 5)", 300),
        ("extract(isodow FROM time)", DAY),
        ("floor(extract(minute FROM time) / 7)", 60),
        ("date_trunc('second', time)", 1),
        ("hour(time)", HOUR),
    ],
)
def test_the_value_is_constant_within_a_bucket(connection: duckdb.DuckDBPyConnection, text: str, seconds: int) -> None:
    step = _step(text)
    assert step is not None and (step.seconds, step.column["column_names"]) == (seconds, ["time"])
    starts = ["2026-03-28"] if step.zones else ["1834-06-01", "1969-12-31 23:59", "2026-03-28", "2105-01-01"]
    changing = f"""SELECT bucket FROM (
        SELECT epoch(start)::BIGINT // {seconds} + i AS bucket,
            make_timestamptz(bucket * {seconds * 10**6} + within) AS time
        FROM unnest($1::TIMESTAMPTZ[]) s (start), range(200) r (i), unnest($2) w (within))
        GROUP BY bucket HAVING count(DISTINCT {text}) <> 1"""
    within = [0, 1, seconds * 10**6 // 3, seconds * 10**6 - 1]
    assert connection.execute(changing, [starts, within]).fetchall() == []


@pytest.mark.parametrize(
    "text",
    [
        "time",
        "extract(epoch FROM time)",
        "extract(epoch FROM time) / 300",
        "time_bucket('500ms', time)",
        "time_bucket(INTERVAL 5 MINUTE, time, TIMESTAMP '2026-01-01 00:01:02')",
        "date_trunc('second', time + INTERVAL '5 ms')",
        "date_trunc(host, time)",
        "CAST(time AS TIME)",
        "time_bucket(to_minutes(sqrt(25)::BIGINT), time)",
        "time_bucket(INTERVAL '1 hour 10 minutes', time)",
        "time_bucket($1, time)",
        "date_trunc('day', time::TIMESTAMP_S)",
        "date_trunc('day', time + INTERVAL 1 YEAR)",
        "date_trunc('day', time AT TIME ZONE host)",
        "floor(extract(epoch FROM time) / 0)",
    ],
)
def test_other_expressions_have_no_step(text: str) -> None:
    assert _step(text) is None


def test_an_origin_in_local_mean_time_is_not_aligned() -> None:
    assert _step("date_bin('1 hour', time, TIMESTAMP '1890-01-01')", "Europe/Berlin") is None
    assert _step("date_bin('1 hour', time, TIMESTAMP '1990-01-01')", "Europe/Berlin") is not None


@pytest.mark.parametrize(
    ("zone", "year", "exact"),
    [
        ("Europe/Berlin", 2026, True),
        ("Australia/Lord_Howe", 2026, True),
        ("Europe/Berlin", 1969, False),
        ("Africa/Monrovia", 1971, False),  # the offset was -00:44:30
        ("Africa/Monrovia", 1973, True),
        ("America/St_Johns", 2006, False),  # the clocks changed at 00:01
        ("America/St_Johns", 2013, True),
        ("Europe/Berlin", 2250, False),  # the epoch is rounded
        ("Unknown/Zone", 2026, False),
    ],
)
def test_steps_are_not_exact_in_every_year(zone: str, year: int, exact: bool) -> None:
    time_ns = int(datetime(year, 7, 1, tzinfo=UTC).timestamp()) * 10**9
    assert steps_are_exact([zone], time_ns, time_ns) is exact


def test_every_offset_of_duckdb_is_aligned_since_1980(connection: duckdb.DuckDBPyConnection) -> None:
    odd = """SELECT name FROM pg_timezone_names(), unnest([TIMESTAMP '1980-01-01', '1990-07-01', '2000-01-03']) u (t)
        WHERE epoch(timezone(name, t)) % 900 <> 0"""
    assert connection.execute(odd).fetchall() == []


def _step(text: str, zone: str = "UTC") -> TimeStep | None:
    return time_step(parsed(f"SELECT {text}")["statements"][0]["node"]["select_list"][0], zone)
