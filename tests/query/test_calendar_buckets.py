"""Calendar buckets behave like fixed buckets on a time axis on which every month has the same length."""

from __future__ import annotations

import random
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from dsdbd.errors import RequestError
from dsdbd.influxql import parse
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from tests.helpers.examples import by_profile
from tests.query.paging.test_pager import select
from tests.query.query_engine import MemoryShard, Row, run_query

SECOND = 10**9
DAY = 86_400 * SECOND
ZONES = ("UTC", "Europe/Berlin", "America/Asuncion", "America/Havana", "Australia/Lord_Howe", "Pacific/Kiritimati")
CALLS = (
    *("count(v)", "sum(v), max(v)", "first(v)", "last(v), h", "median(v)", "top(v, 2)", "derivative(mean(v))"),
    *("difference(sum(v)), count(v)", "moving_average(sum(v), 3)", "cumulative_sum(sum(v))"),
)
FORMS = (
    "SELECT {call} FROM m WHERE {times} GROUP BY {by}",
    "SELECT {call} FROM m WHERE {times} GROUP BY h, {by}",
    "SELECT {call} FROM (SELECT sum(v) AS v FROM m GROUP BY h) WHERE {times} GROUP BY {by}",
    "SELECT {call} FROM (SELECT sum(v) AS v FROM m GROUP BY h, {month}) WHERE {times} GROUP BY {by}",
)


def month_start(month: int, zone: str = "UTC", hours: int = 0) -> int:
    first = datetime(1970 + month // 12, month % 12 + 1, 1, tzinfo=ZoneInfo(zone))
    return int((first + timedelta(hours=hours)).timestamp()) * SECOND


def shard(points) -> MemoryShard:
    return MemoryShard([Row("m", (("h", host),), time, (("v", value),)) for host, time, value in points])


def rows(text: str, points) -> list[tuple]:
    found = run_query(text, [[shard(points[::2])], [shard(points[1::2])]], MAX_TIME_NS)
    return [row for one in found for row in zip(*(column.to_arrow().to_pylist() for column in one.data), strict=True)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=len(ZONES), full=12)))
def test_months_equal_fixed_buckets_on_a_uniform_axis(seed: int) -> None:
    rng, zone = random.Random(seed), ZONES[seed % len(ZONES)]
    hours = rng.choice((0, 0, 6, -5, 14 * 24))
    # On the uniform axis, a month is one second. Points are in its first and last nanoseconds.
    real = {month * SECOND + ns: month_start(month, zone, hours) + ns for month in range(480, 760) for ns in (-1, 0, 1)}
    uniform = [(rng.choice("ab"), time, rng.randrange(10**6) / 4) for time in rng.sample(sorted(real)[240:600], 90)]
    points = [(host, real[time], value) for host, time, value in uniform]
    nonempty = 0
    for _ in range(40):
        months = rng.choice((1, 1, 2, 3, 5, 12))
        shift = 0 if hours else rng.randrange(months)
        edges = [(n * months + shift) * SECOND for n in sorted(rng.sample(range(550 // months, 690 // months), 4))]
        times = rng.choice(
            ("time >= {0} AND time < {3}", "time < {3}", "time >= {0} AND time < {1} OR time >= {2} AND time < {3}")
        )
        form, call = rng.choice(FORMS), rng.choice(CALLS)
        form += f" fill({rng.choice(('null', 'none', '7', 'previous', 'linear'))})"
        form += rng.choice(("", " ORDER BY time DESC")) + rng.choice(("", "", " LIMIT 5 OFFSET 1"))
        fixed = form.format(call=call, times=times.format(*edges), by=f"time({months}s, {shift}s)", month="time(1s)")
        by = f"time({months}mo, {hours}h)" if hours else f"time({months}mo, {shift}mo)"
        text = form.format(call=call, times=times.format(*map(real.get, edges)), by=by, month=f"time(1mo, {hours}h)")
        expected = [(real[time], *values) for time, *values in rows(fixed, uniform)]
        assert rows(f"{text} tz('{zone}')", points) == expected, text
        nonempty += bool(expected)
    assert nonempty > 30


DAILY = [("a", month_start(648) + day * DAY, 1.0) for day in range(366)]
FIRST_QUARTER = "FROM m WHERE time >= '2024-01-01' AND time <= '2024-04-01' GROUP BY time(1mo)"


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        ("integral(v, 1d)", [31, 29, 31]),
        ("elapsed(sum(v), 1d)", [31, 29, 31]),
        ("derivative(sum(v), 1d)", pytest.approx([-2 / 30, 2 / 30, -30 / 15.5])),
    ],
)
def test_explicit_units_use_the_real_length_of_a_month(call: str, expected: list[float]) -> None:
    assert [value for _, value in rows(f"SELECT {call} {FIRST_QUARTER}", DAILY)] == expected


METER = [("a", month_start(612) + n * DAY // 4, 6.0 * n) for n in range(4 * 1600)]
RATES = (
    *(f"derivative({call}(v), 1d) FROM m {{where}} {{by}}" for call in ("first", "last", "min", "max", "mean")),
    "derivative(percentile(v, 90), 1d) FROM m {where} {by}",
    "derivative(last(v), 1d) FROM m {where} {by} fill(previous)",
    "derivative(x, 1d) FROM (SELECT last(v) + 1 AS x FROM m {by}) {where}",
    "derivative(y, 1d) FROM (SELECT x AS y FROM (SELECT max(v) AS x FROM m {by})) {where}",
    "derivative(sum(x), 1d) FROM (SELECT last(v) AS x FROM m GROUP BY h) {where} {by}",
    "derivative(last(x), 1d) FROM (SELECT first(v) AS x FROM m {by}) {where} {by}",
    "derivative(last(x), 1d) FROM (SELECT last(v) AS x FROM m GROUP BY time(1mo)) {where} {by}",
)


@pytest.mark.slow
@pytest.mark.parametrize("rate", RATES)
@pytest.mark.parametrize(("interval", "sign"), [("1mo", 1), ("1mo", -1), ("1y", 1)])
def test_steady_meter_has_a_steady_rate(rate: str, interval: str, sign: int) -> None:
    text = rate.format(where="WHERE time >= '2022-01-01' AND time < '2023-03-11'", by=f"GROUP BY time({interval})")
    points = [(host, time, sign * value) for host, time, value in METER]
    for order, expected in (("ASC", 24 * sign), ("DESC", -24 * sign)):
        found = [value for _, value in rows(f"SELECT {text} ORDER BY time {order}", points)]
        assert found
        assert found == pytest.approx([expected] * len(found), rel=0.02 if "percentile" in rate else 1e-9)


def test_rate_of_monthly_readings_uses_their_times() -> None:
    readings = [("a", month_start(648) + day * DAY, 24.0 * day) for day in (14, 33, 88)]
    assert [value for _, value in rows(f"SELECT derivative(last(v), 1d) {FIRST_QUARTER}", readings)] == [24, 24]


def test_running_total_is_at_the_end_of_its_month() -> None:
    totals = "SELECT cumulative_sum(sum(v)) AS x FROM m WHERE time < '2025-01-01' GROUP BY time(1mo)"
    assert [value for _, value in rows(f"SELECT derivative(x, 1d) FROM ({totals})", DAILY)] == [1] * 11


def test_transformation_reads_the_whole_previous_month() -> None:
    text = "SELECT difference(sum(v)) FROM m WHERE time >= '2024-03-31' AND time < '2024-04-01' GROUP BY time(1mo)"
    assert rows(text, DAILY) == [(month_start(650), 2)]


def test_forecast_continues_by_months() -> None:
    text = "SELECT holt_winters_with_fit(sum(v), 3, 0) FROM m GROUP BY time({}) fill(none)"
    months = (600, 601, 602, 604, 605)
    fixed = rows(text.format("1s"), [("a", month * SECOND, month - 590.0) for month in months])
    found = rows(text.format("1mo"), [("a", month_start(month), month - 590.0) for month in months])
    assert found == [(month_start(time // SECOND), value) for time, value in fixed]
    assert len(found) == 9


@pytest.mark.parametrize("order", ["ASC", "DESC"])
@pytest.mark.parametrize("fill", ["none", "0"])
def test_pages_end_at_month_boundaries(order: str, fill: str) -> None:
    nodes = [[shard(DAILY[:31] + DAILY[100:250] + DAILY[340:])]]
    text = f"SELECT sum(v) FROM m WHERE time < '2025-01-01' GROUP BY time(1mo) fill({fill}) ORDER BY {order} LIMIT 3"
    paged = select(text, nodes, goal=5)
    assert paged.rows == select(text, nodes).rows
    assert paged.fetches > 1 or fill != "none"


@pytest.mark.slow_except(interval=["100y"])
@pytest.mark.parametrize("interval", ["1mo", "100y"])
@pytest.mark.parametrize("zone", ["UTC", "Asia/Kolkata"])
def test_extreme_timestamps(interval: str, zone: str) -> None:
    points = [(host, time, 1.0) for time in (MIN_TIME_NS, -DAY, 0, MAX_TIME_NS) for host in "abc"]
    found = rows(f"SELECT count(v) FROM m GROUP BY time({interval}) tz('{zone}')", points)
    assert [count for _, count in found if count] == [3] * 4
    assert found == sorted(found)


def test_cached_and_bound_statements_keep_their_interval() -> None:
    text = "SELECT count(v) FROM m WHERE time < 1700000000s GROUP BY time({})"
    assert len({parse(text.format(one)) for one in ("1m", "1mo", "30d", "2mo", "1y", "12mo") * 2}) == 5
    assert parse(text.format("$i"), {"i": {"duration": "1y6mo"}}) == parse(text.format("18mo"))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("0mo", "at least 1mo"),
        ("101y", "the maximum is 100y"),
        ("1d, 1mo", "requires a calendar interval"),
        ("1mo), time(1d", "multiple time dimensions"),
        *((f"1mo, {offset}", "offset of a calendar interval") for offset in ("now()", "30d", "'2024-01-01'")),
        *((one, "vary in length") for one in ("-1mo", "1mo * 2", "2 * 1mo", "1mo1d", "1d1y")),
    ],
)
def test_invalid_intervals(arguments: str, message: str) -> None:
    with pytest.raises(RequestError, match=message):
        rows(f"SELECT count(v) FROM m GROUP BY time({arguments})", DAILY)
